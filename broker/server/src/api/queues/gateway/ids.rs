//! The texts of job ids and receipts.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use ring::digest::{SHA256, digest};
use synod_log::key::PartitionKey;
use synod_queues::queues::Receipt;
use synod_wire::Uuid;
use synod_wire::batch::Record;
use synod_wire::jobs::JobError;

use crate::api::queues::leader::unavailable;
use crate::random::random_id;

/// The header with the id of a delayed job, whose position is not known when it is sent.
pub(super) const JOB_ID: &str = "synod-job-id";

const RECEIPT_VERSION: u8 = 1;

pub(super) fn random() -> Result<u128, JobError> {
    random_id().map(u128::from_be_bytes).map_err(unavailable)
}

/// Formats bits as a version 4 UUID.
pub(super) fn uuid(bits: u128) -> String {
    const FIXED_BITS: u128 = 0xf << 76 | 3 << 62;
    const VERSION_AND_VARIANT: u128 = 4 << 76 | 2 << 62;
    let hex = format!("{:032x}", bits & !FIXED_BITS | VERSION_AND_VARIANT);
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

pub(super) fn id_at(key: PartitionKey, offset: u64) -> String {
    let position = [&key.topic[..], &key.partition.to_be_bytes(), &offset.to_be_bytes()].concat();
    uuid(digest(&SHA256, &position).as_ref().get_u128())
}

/// The id in the record's header, or else that of its first position.
pub(super) fn id_of(key: PartitionKey, record: &Record) -> String {
    let header = |name: &str| {
        let (_, value) = record.headers.iter().find(|(key, _)| *key == name)?;
        str::from_utf8(value.as_ref()?).ok()
    };
    let own = header(JOB_ID).and_then(|text| u128::from_str_radix(&text.replace('-', ""), 16).ok());
    let original = || {
        let Uuid(topic) = header("__dlq.errors.topic.id")?.parse().ok()?;
        let partition = header("__dlq.errors.partition")?.parse().ok()?;
        Some(id_at(PartitionKey { topic, partition }, header("__dlq.errors.offset")?.parse().ok()?))
    };
    own.map(uuid).or_else(original).unwrap_or_else(|| id_at(key, record.offset.cast_unsigned()))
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

    const KEY: PartitionKey = PartitionKey { topic: [1; 16], partition: 2 };
    const OTHER_KEY: PartitionKey = PartitionKey { topic: [3; 16], partition: 0 };

    fn record(offset: i64, headers: &[(&'static str, String)]) -> Record {
        let headers =
            headers.iter().map(|(name, value)| ((*name).into(), Some(value.clone().into())));
        Record { offset, timestamp: 0, key: None, value: None, headers: headers.collect() }
    }

    #[test]
    fn any_bits_become_a_version_4_uuid() {
        assert_eq!(uuid(0), "00000000-0000-4000-8000-000000000000");
        assert_eq!(uuid(u128::MAX), "ffffffff-ffff-4fff-bfff-ffffffffffff");
    }

    #[test]
    fn dead_letter_has_the_id_of_its_first_position() {
        let headers = [
            ("__dlq.errors.topic.id", Uuid(KEY.topic).to_string()),
            ("__dlq.errors.partition", "2".into()),
            ("__dlq.errors.offset", "7".into()),
        ];
        assert_eq!(id_of(OTHER_KEY, &record(0, &headers)), id_of(KEY, &record(7, &[])));
        assert_ne!(id_at(KEY, 7), id_at(KEY, 8));
    }

    #[test]
    fn delayed_job_keeps_the_id_in_its_header_unless_that_is_malformed() {
        assert_eq!(id_of(KEY, &record(7, &[(JOB_ID, uuid(5))])), uuid(5));
        assert_eq!(id_of(KEY, &record(7, &[(JOB_ID, "<text>".into())])), id_at(KEY, 7));
    }

    #[test]
    fn receipt_is_decoded_only_if_it_is_whole_and_of_this_version() {
        let receipt = Receipt { offset: 1, delivery_count: 2, signature: u64::MAX };
        let text = encode_receipt(3, receipt);
        assert_eq!(decode_receipt(&text), Some((3, receipt)));
        assert_eq!(decode_receipt(&text[..text.len() - 1]), None);
        assert_eq!(decode_receipt(&URL_SAFE_NO_PAD.encode([2; 23])), None);
    }
}
