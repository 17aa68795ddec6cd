//! A dead letter's origin, and the record that it stands for.

use std::hash::{DefaultHasher, Hash, Hasher};

use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, TopicPartition};
use synod_client::consumer::{ConsumerRecord, Start};
use synod_client::producer::ProducerRecord;
use synod_wire::job_id::{self, JobId};
use synod_wire::jobs::{ADDRESS, DEAD_LETTER_PREFIX, Queue};
use synod_wire::partition_for_key;
use synod_wire::schedule::{DELAY, DELIVER_AT, SCHEDULE_ID};

use crate::inspection::reading::{POLL_TIMEOUT, consumer};
use crate::terminal::output::Failure;

/// Headers that a redriven job loses. Its delay has passed, and it gets a new address.
const DROPPED_HEADERS: [&str; 4] = [DELAY, DELIVER_AT, SCHEDULE_ID, ADDRESS];

/// A record's partition and offset.
pub(super) type Origin = (TopicPartition, i64);

pub(super) fn header<'a>(letter: &'a ConsumerRecord, field: &str) -> Option<&'a str> {
    let is_it = |name: &str| name.strip_prefix(DEAD_LETTER_PREFIX) == Some(field);
    // The broker's headers come after the record's own.
    let (_, value) = letter.headers.iter().rfind(|(name, _)| is_it(name))?;
    std::str::from_utf8(value.as_ref()?).ok()
}

/// Whether a record is a job of this queue in `topic`, and not one that was sent to another queue.
pub(super) fn is_for_queue(record: &ConsumerRecord, group: &str, topic: &str) -> bool {
    let address = record.headers.iter().rfind(|(name, _)| *name == ADDRESS);
    let queue = || Queue { group: group.into(), topic: topic.into() };
    !address.and_then(|(_, value)| value.as_deref()).is_some_and(|address| queue().skips(address))
}

/// The job's own error, or else why the broker has given up on it.
pub(super) fn reason(letter: &ConsumerRecord) -> Option<&str> {
    header(letter, "reason").or_else(|| header(letter, "message"))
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

/// The partition of a key that was in partition `old` of `old_count`, now that there are `count`.
/// It stays the same unless its producer has hashed it as Java does.
fn moved_partition(key: &[u8], old: i32, old_count: u32, count: u32) -> i32 {
    let among = |count| partition_for_key(key, count).cast_signed();
    if (1..count).contains(&old_count) && among(old_count) == old { among(count) } else { old }
}

/// Finds the records of dead letters.
#[derive(Default)]
pub(super) struct Originals {
    /// The records last read from a queue's topic.
    originals: Vec<ConsumerRecord>,
}

impl Originals {
    /// The record of a dead letter, ready to be appended again for this group, and its size.
    pub(super) async fn restore(
        &mut self,
        admin: &Admin,
        group: &str,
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
        let mut index = partition.partition;
        let old_count = header(letter, "partition.count").and_then(|count| count.parse().ok());
        if let Some((key, old_count)) = key.zip(old_count) {
            let count = admin.cluster().topic(&partition.topic, false).await?.partitions.len();
            index = moved_partition(key, index, old_count, count as u32);
        }
        let mut record = ProducerRecord::new(partition.topic.clone()).partition(index);
        if let Some(key) = key {
            record = record.key(key.clone());
        }
        if let Some(value) = &found.value {
            record = record.value(value.clone());
        }
        let is_kept =
            |name: &str| !name.starts_with(DEAD_LETTER_PREFIX) && !DROPPED_HEADERS.contains(&name);
        for (name, value) in found.headers.iter().filter(|(name, _)| is_kept(name)) {
            record = record.header(name, value.clone());
        }
        // The id must no longer follow from the position.
        if !found.headers.iter().any(|(name, _)| *name == job_id::HEADER)
            && let Some(id) = JobId::in_headers(&letter.headers)
        {
            record = record.header(job_id::HEADER, Some(id.to_string().into()));
        }
        let address = Queue { group: group.into(), topic: partition.topic.to_string() }.address();
        let size = crate::records::size_of(std::slice::from_ref(found));
        let size = 220 + address.len() + 10 * found.headers.len() + size;
        Ok(Some((record.header(ADDRESS, Some(address.into())), size)))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_follows_added_partitions_only_if_it_was_hashed_as_in_java() {
        for key in (0..50).map(|number: u32| number.to_be_bytes()) {
            let [old, new] = [2, 7].map(|count| partition_for_key(&key, count).cast_signed());
            assert_eq!(moved_partition(&key, old, 2, 7), new);
            assert_eq!(moved_partition(&key, 1 - old, 2, 7), 1 - old);
            assert_eq!(moved_partition(&key, old, 2, 2), old);
            assert_eq!(moved_partition(&key, old, 0, 7), old);
        }
    }
}
