//! The permission that a request lacked. Most responses have no place for a message, so a Synod
//! broker gives it to Synod's own client in a tagged field of the response header.

use bytes::Bytes;

use crate::{ApiKey, EncodeError, Frame, LENGTH_SIZE, Reader, ResponseHeader};

const TAG: u32 = 21337;

/// The size of a correlation id, after which a header's tagged fields begin.
const ID_SIZE: usize = 4;

/// A response without tagged fields in its header, with this text in one if its version has them.
///
/// # Errors
/// The response is too long.
pub fn add(frame: Frame, key: ApiKey, version: i16, text: &str) -> Result<Frame, EncodeError> {
    let tags_at = LENGTH_SIZE + ID_SIZE;
    let (first, others) = match frame.segments() {
        [first, others @ ..] if ResponseHeader::has_tags(key, version) && first.len() > tags_at => {
            (first, others)
        }
        _ => return Ok(frame),
    };
    Frame::encode(|w| {
        w.put(&first[LENGTH_SIZE..tags_at]);
        [1, TAG, text.len() as u32].into_iter().for_each(|number| w.put_unsigned_varint(number));
        w.put(text.as_bytes());
        w.put_shared(&first.slice(tags_at + 1..));
        others.iter().for_each(|segment| w.put_shared(segment));
        Ok(())
    })
}

/// The text in a response, which is without its length.
pub fn find(response: &Bytes, key: ApiKey, version: i16) -> Option<String> {
    if response.get(ID_SIZE) != Some(&1) || !ResponseHeader::has_tags(key, version) {
        return None;
    }
    let mut r = Reader::new(response.slice(ID_SIZE + 1..));
    r.unsigned_varint().ok().filter(|tag| *tag == TAG)?;
    let size = r.unsigned_varint().ok()?;
    String::from_utf8(r.bytes(size as usize).ok()?.into()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::metadata::{MetadataRequest, MetadataResponse};
    use crate::{decode_response, encode_response};

    #[test]
    fn text_travels_in_flexible_versions_and_leaves_the_response_as_it_is() {
        let response = MetadataResponse { controller_id: 7, ..Default::default() };
        for (version, expected) in [(8, None), (12, Some("lacks Read"))] {
            let frame = encode_response(1, version, &response).unwrap();
            assert_eq!(find(&frame.to_body(), ApiKey::METADATA, version), None);
            let body = add(frame, ApiKey::METADATA, version, "lacks Read").unwrap().to_body();
            assert_eq!(find(&body, ApiKey::METADATA, version).as_deref(), expected);
            assert_eq!(decode_response::<MetadataRequest>(body, version).unwrap().1, response);
        }
    }
}
