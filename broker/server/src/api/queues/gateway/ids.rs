//! The texts of job ids and receipts.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use synod_log::key::PartitionKey;
use synod_queues::queues::Receipt;
use synod_wire::Uuid;
use synod_wire::batch::Record;
use synod_wire::job_id::JobId;
use synod_wire::jobs::JobError;

use crate::api::queues::leader::unavailable;
use crate::random::random_id;

const RECEIPT_VERSION: u8 = 1;

pub(super) fn random() -> Result<u128, JobError> {
    random_id().map(u128::from_be_bytes).map_err(unavailable)
}

pub(super) fn id_at(key: PartitionKey, offset: u64) -> JobId {
    JobId::at(Uuid(key.topic), key.partition, offset)
}

/// The id in the record's header, or else that of its first position.
pub(super) fn id_of(key: PartitionKey, record: &Record) -> JobId {
    JobId::in_headers(&record.headers).unwrap_or_else(|| id_at(key, record.offset.cast_unsigned()))
}

/// The signature binds it to the group, the topic and the partition.
pub(super) fn encode_receipt(partition: u32, receipt: Receipt) -> String {
    let mut bytes = vec![RECEIPT_VERSION];
    bytes.put_u32(partition);
    bytes.put_u64(receipt.offset);
    bytes.put_u16(receipt.delivery_count);
    bytes.put_u64(receipt.signature);
    URL_SAFE_NO_PAD.encode(bytes)
}

pub(super) fn decode_receipt(text: &str) -> Option<(u32, Receipt)> {
    let bytes: [u8; 23] = URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok()?;
    let mut fields = bytes.strip_prefix(&[RECEIPT_VERSION])?;
    let partition = fields.get_u32();
    let offset = fields.get_u64();
    let delivery_count = fields.get_u16();
    let signature = fields.get_u64();
    Some((partition, Receipt { offset, delivery_count, signature }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipt_is_decoded_only_if_it_is_whole_and_of_this_version() {
        let receipt = Receipt { offset: 1, delivery_count: 2, signature: u64::MAX };
        let text = encode_receipt(3, receipt);
        assert_eq!(decode_receipt(&text), Some((3, receipt)));
        assert_eq!(decode_receipt(&text[..text.len() - 1]), None);
        assert_eq!(decode_receipt(&URL_SAFE_NO_PAD.encode([2; 23])), None);
    }
}
