//! The texts of job ids and receipts.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use ring::digest::{SHA256, digest};
use synod_log::key::PartitionKey;
use synod_node::queues::Receipt;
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
    let it = format!("{:032x}", bits & !(0xf << 76 | 3 << 62) | 4 << 76 | 2 << 62);
    [&it[..8], &it[8..12], &it[12..16], &it[16..20], &it[20..]].join("-")
}

pub(super) fn id_at(key: PartitionKey, offset: u64) -> String {
    let position = [&key.topic[..], &key.partition.to_be_bytes(), &offset.to_be_bytes()].concat();
    uuid(digest(&SHA256, &position).as_ref().get_u128())
}

/// The id in the record's header, or else that of its first position.
pub(super) fn id_of(key: PartitionKey, record: &Record) -> String {
    let header = |name: &str| {
        let (_, value) = record.headers.iter().find(|it| it.0 == name)?;
        str::from_utf8(value.as_ref()?).ok()
    };
    let own = header(JOB_ID).and_then(|it| u128::from_str_radix(&it.replace('-', ""), 16).ok());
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
    let mut it = bytes.strip_prefix(&[RECEIPT_VERSION])?;
    let (partition, offset) = (it.get_u32(), it.get_u64());
    Some((partition, Receipt { offset, delivery_count: it.get_u16(), signature: it.get_u64() }))
}
