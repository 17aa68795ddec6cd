//! Jobs with a schema, for clients that send and receive JSON.

use bytes::Bytes;
use synod_cluster::kafka_config::{SchemaValidation, SubjectNaming};
use synod_registry::{Codec, KEY_HEADER, VALUE_HEADER, split_with_header};
use synod_wire::Str;
use synod_wire::batch::Record;
use synod_wire::jobs::{JobError, NewJob};

use crate::api::queues::leader::unavailable;

/// Encodes each part that the topic would reject because it names no schema.
pub(super) async fn encode(
    codec: &Codec,
    (topic, rules): (&str, SchemaValidation),
    job: &mut NewJob,
) -> Result<(), JobError> {
    for (part, naming, header_name, slot) in [
        ("key", rules.key, KEY_HEADER, &mut job.key),
        ("value", rules.value, VALUE_HEADER, &mut job.value),
    ] {
        let header = last_header(&job.headers, header_name);
        if let Some(bytes) = slot
            && rules.rejects
            && naming == Some(SubjectNaming::Topic)
            && split_with_header(header, bytes).is_none()
        {
            let encoded = codec.encode(&format!("{topic}-{part}"), bytes.clone()).await;
            *bytes = encoded.map_err(unavailable)?.map_err(|reason| {
                JobError::Invalid(format!("schema validation failed for the {part}: {reason}"))
            })?;
        }
    }
    Ok(())
}

/// A part that cannot be decoded stays as it is.
pub(super) async fn decode(codec: &Codec, record: &mut Record) -> Result<(), JobError> {
    for (header_name, slot) in [(KEY_HEADER, &mut record.key), (VALUE_HEADER, &mut record.value)] {
        let header = last_header(&record.headers, header_name);
        if let Some(bytes) = slot
            && let Some(json) = codec.decode(header, bytes).await.map_err(unavailable)?
        {
            *bytes = json;
            record.headers.retain(|(name, _)| *name != header_name);
        }
    }
    Ok(())
}

fn last_header<'a>(headers: &'a [(Str, Option<Bytes>)], name: &str) -> Option<&'a [u8]> {
    headers.iter().rfind(|(key, _)| *key == name)?.1.as_deref()
}
