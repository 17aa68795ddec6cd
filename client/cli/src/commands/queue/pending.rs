//! The dead letters of one partition that are neither moved nor discarded.
//!
//! The consumer group `GROUP.redrive` stores them: all from its offset on, and the earlier ranges
//! in that offset's metadata. If the dead-letter topic is a queue itself, as with SQS, the letters
//! that its workers have finished are not pending either.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::future::LocalBoxFuture;
use synod_client::Error;
use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::consumer::CommittedOffset;
use synod_wire::jobs::{Command, Queue};
use synod_wire::queues::TopicRole;

use super::configure::{definition, own_configs};
use super::settings::DEAD_LETTER_TOPIC;

/// Kafka's default limit for the metadata of an offset.
const METADATA_SIZE: usize = 4096;

/// The pending dead letters of a queue in one partition.
#[derive(Clone, Debug)]
pub struct PendingLetters {
    /// Ascending. The last one has no end.
    ranges: Vec<Range<i64>>,
    /// What the dead-letter queue has not finished, if there is one.
    unfinished: Option<Vec<Range<i64>>>,
    /// The end of the partition.
    pub(super) end: i64,
}

/// The consumer group with the progress. It is also the transactional id.
pub(super) fn progress_id(group: &str) -> String {
    format!("{group}.redrive")
}

fn contains(ranges: &[Range<i64>], offset: i64) -> bool {
    ranges.get(ranges.partition_point(|it| it.end <= offset)).is_some_and(|it| it.start <= offset)
}

impl PendingLetters {
    /// The topics that may hold a queue's dead letters: its former ones, and then its current one.
    pub fn topics<'a>(
        admin: &'a Admin,
        group: &'a str,
    ) -> LocalBoxFuture<'a, Result<Vec<String>, Error>> {
        Box::pin(async move {
            let current = own_configs(admin, group).await?.remove(DEAD_LETTER_TOPIC);
            let current = current.filter(|name| !name.is_empty());
            let all = definition(admin, group).await?.into_iter().flat_map(|queue| queue.topics);
            let letters = all.filter(|it| it.role == TopicRole::DeadLetters).map(|it| it.name);
            let mut topics = Vec::from_iter(letters.filter(|name| current.as_ref() != Some(name)));
            topics.extend(current);
            Ok(topics)
        })
    }

    /// Reads them for each partition of a dead-letter topic.
    pub fn load<'a>(
        admin: &'a Admin,
        group: &'a str,
        topic: &'a str,
    ) -> LocalBoxFuture<'a, Result<BTreeMap<i32, Self>, Error>> {
        Box::pin(async move {
            let committed = admin.group_offsets(&progress_id(group)).await?;
            let is_queue = match admin.share_group_offsets(topic).await {
                Err(error) if error.is_retriable() => return Err(error),
                found => found.is_ok_and(|it| !it.is_empty()) && admin.has_job_commands().await?,
            };
            let found = admin.topic(topic).await?;
            let sources = Vec::from_iter(
                found.partitions.iter().map(|it| TopicPartition::new(topic, it.index)),
            );
            let mut all = BTreeMap::new();
            for (source, end) in admin
                .cluster()
                .list_offsets(sources, OffsetSpec::End, Isolation::ReadCommitted)
                .await
            {
                let mut pending = Self::new(committed.get(&source), end?.map_or(0, |it| it.offset));
                if is_queue {
                    let (queue, partition) =
                        (Queue::named(topic), source.partition.cast_unsigned());
                    pending.unfinished = admin
                        .job_command(topic, &Command::ListUnfinished { queue, partition })
                        .await?;
                }
                all.insert(source.partition, pending);
            }
            Ok(all)
        })
    }

    fn new(committed: Option<&CommittedOffset>, end: i64) -> Self {
        // An offset beyond the end is that of an earlier topic with this name.
        let (done, metadata) =
            committed.filter(|it| it.offset <= end).map_or((0, ""), |it| (it.offset, &it.metadata));
        let range = |text: &str| {
            let (start, end) = text.split_once("..")?;
            Some(start.parse().ok()?..end.parse().ok()?)
        };
        let mut ranges = Vec::from_iter(metadata.split(' ').filter_map(range));
        ranges.push(done..i64::MAX);
        Self { ranges, unfinished: None, end }
    }

    /// Whether a dead letter at this offset is pending.
    pub fn contains(&self, offset: i64) -> bool {
        contains(&self.ranges, offset)
            && self.unfinished.as_ref().is_none_or(|it| offset >= self.end || contains(it, offset))
    }

    /// Whether any is pending, in a partition that begins at `start`.
    pub fn has_any(&self, start: i64) -> bool {
        let edges = self.ranges.iter().chain(self.unfinished.iter().flatten());
        edges.map(|it| it.start.max(start)).any(|it| it < self.end && self.contains(it))
    }

    pub(super) fn remove(&mut self, gone: Range<i64>) {
        if !gone.is_empty() {
            let rests = |it: &Range<i64>| {
                [it.start..it.end.min(gone.start), it.start.max(gone.end)..it.end]
            };
            self.ranges = self.ranges.iter().flat_map(rests).filter(|it| !it.is_empty()).collect();
        }
    }

    /// `None` if there are too many ranges.
    pub(super) fn to_offset(&self) -> Option<CommittedOffset> {
        let (last, earlier) = self.ranges.split_last()?;
        let mut offset = CommittedOffset::new(last.start);
        offset.metadata = Vec::from_iter(earlier.iter().map(|it| format!("{it:?}"))).join(" ");
        Some(offset).filter(|it| it.metadata.len() <= METADATA_SIZE)
    }

    /// Takes letters out of the dead-letter queue, if there is one.
    pub(super) async fn finish(
        &self,
        admin: &Admin,
        source: &TopicPartition,
        offsets: &[i64],
    ) -> Result<(), Error> {
        for run in offsets.chunk_by(|a, b| a + 1 == *b).filter(|_| self.unfinished.is_some()) {
            let (queue, partition) =
                (Queue::named(&source.topic), source.partition.cast_unsigned());
            let offsets = run[0].cast_unsigned()..run[0].cast_unsigned() + run.len() as u64;
            admin
                .job_command::<u64>(
                    &source.topic,
                    &Command::FinishJobs { queue, partition, offsets },
                )
                .await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_before_the_committed_offset_stay_pending() {
        let mut pending = PendingLetters::new(Some(&CommittedOffset::new(2)), 9);
        [3..4, 6..8, 4..4].into_iter().for_each(|it| pending.remove(it));
        let stored = pending.to_offset().unwrap();
        assert_eq!((stored.offset, &*stored.metadata), (8, "2..3 4..6"));
        let read = PendingLetters::new(Some(&stored), 9);
        assert_eq!(Vec::from_iter((0..9).filter(|it| read.contains(*it))), [2, 4, 5, 8]);
        assert!(PendingLetters::new(Some(&stored), 7).contains(0));
    }
}
