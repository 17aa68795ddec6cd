//! A dead letter's origin, and the record that it stands for.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use synod_client_core::admin::Admin;
use synod_client_core::cluster::{Isolation, TopicPartition};
use synod_client_core::consumer::{Consumer, ConsumerConfig, ConsumerRecord, OffsetReset, Start};
use synod_client_core::producer::ProducerRecord;
use synod_wire::jobs::DEAD_LETTER_PREFIX;

use crate::terminal::output::Failure;

/// Records of one poll, and so dead letters in one transaction.
const POLL_RECORDS: usize = 200;

pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// A record's partition and offset.
pub(super) type Origin = (TopicPartition, i64);

fn header<'a>(letter: &'a ConsumerRecord, field: &str) -> Option<&'a str> {
    let is_it = |name: &str| name.strip_prefix(DEAD_LETTER_PREFIX) == Some(field);
    // The broker's headers come after the record's own.
    let (_, value) = letter.headers.iter().rfind(|(name, _)| is_it(name))?;
    std::str::from_utf8(value.as_ref()?).ok()
}

/// Where the record of a dead letter stood; `None` if it is not a dead letter of this group.
pub(super) fn origin(letter: &ConsumerRecord, group: &str) -> Option<Origin> {
    let header = |field| header(letter, field);
    header("group").filter(|it| *it == group)?;
    let partition = TopicPartition::new(header("topic")?, header("partition")?.parse().ok()?);
    Some((partition, header("offset")?.parse().ok()?))
}

/// Equal for the two dead letters that a failover can write for one record. The origin alone is not
/// enough, because a topic that was created again has the same offsets.
pub(super) fn fingerprint(letter: &ConsumerRecord) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&letter.key, &letter.value, &letter.headers).hash(&mut hasher);
    hasher.finish()
}

/// Finds the records of dead letters.
#[derive(Default)]
pub(super) struct Originals {
    /// The records last read from a queue's topic.
    originals: Vec<ConsumerRecord>,
}

impl Originals {
    /// The record of a dead letter, ready to be appended again, and its size.
    pub(super) async fn restore(
        &mut self,
        admin: &Admin,
        letter: &ConsumerRecord,
        origin @ (partition, _): &Origin,
    ) -> Result<Option<(ProducerRecord, usize)>, Failure> {
        let key = letter.key.as_ref().filter(|_| header(letter, "key.generated").is_none());
        let (key, found) = if key.is_some() || letter.value.is_some() {
            (key, letter)
        } else {
            let id = admin.cluster().topic(&partition.topic, false).await?.id.to_string();
            let is_same_topic = header(letter, "topic.id").is_none_or(|it| it == id);
            match self.original(admin, origin).await?.filter(|_| is_same_topic) {
                Some(original) => (original.key.as_ref(), original),
                None => return Ok(None),
            }
        };
        let mut record =
            ProducerRecord::new(partition.topic.clone()).partition(partition.partition);
        if let Some(key) = key {
            record = record.key(key.clone());
        }
        if let Some(value) = &found.value {
            record = record.value(value.clone());
        }
        for (name, value) in found.headers.iter().filter(|it| !it.0.starts_with(DEAD_LETTER_PREFIX))
        {
            record = record.header(name, value.clone());
        }
        let size = crate::records::size_of(std::slice::from_ref(found));
        Ok(Some((record, 128 + 10 * found.headers.len() + size)))
    }

    /// Reads a record, unless retention or compaction has removed it.
    async fn original(
        &mut self,
        admin: &Admin,
        (partition, offset): &Origin,
    ) -> Result<Option<&ConsumerRecord>, Failure> {
        let is_wanted = |it: &ConsumerRecord| {
            (it.offset, it.partition, &it.topic) == (*offset, partition.partition, &partition.topic)
        };
        if !self.originals.iter().any(is_wanted) {
            let start = Start::Offset(offset.unsigned_abs());
            let mut consumer =
                consumer(admin, partition, start, Isolation::ReadUncommitted).await?;
            loop {
                self.originals = consumer.poll(POLL_TIMEOUT).await?;
                let (at, end) = (consumer.position(partition)?, consumer.high_watermark(partition));
                if !self.originals.is_empty() || end.is_some_and(|end| at >= end) {
                    break;
                }
            }
        }
        Ok(self.originals.iter().find(|it| is_wanted(it)))
    }
}

pub(super) async fn consumer(
    admin: &Admin,
    partition: &TopicPartition,
    start: Start,
    isolation: Isolation,
) -> Result<Consumer, Failure> {
    let cluster = admin.cluster();
    let config = ConsumerConfig::default()
        .isolation(isolation)
        .offset_reset(OffsetReset::Beginning)
        .max_poll_records(POLL_RECORDS)
        .retry_timeout(Some(cluster.config().operation_timeout));
    let mut consumer = Consumer::new(cluster.clone(), config)?;
    consumer.assign([(partition.clone(), start)]).await?;
    Ok(consumer)
}
