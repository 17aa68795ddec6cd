//! Records for unit tests.

use bytes::Bytes;
use synod_client::consumer::ConsumerRecord;
use synod_wire::batch::Record;

pub(crate) fn record(
    topic: &str,
    partition: i32,
    offset: i64,
    key: Option<&str>,
    value: Option<&str>,
) -> ConsumerRecord {
    let bytes = |text: Option<&str>| text.map(|text| Bytes::copy_from_slice(text.as_bytes()));
    let (key, value) = (bytes(key), bytes(value));
    let record = Record { offset, timestamp: 0, key, value, headers: Vec::new() };
    ConsumerRecord::new(topic.into(), partition, -1, record)
}
