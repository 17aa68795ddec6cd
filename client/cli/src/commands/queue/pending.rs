//! The dead letters of one partition that are neither moved nor discarded.
//!
//! The consumer group `GROUP.redrive` stores them: all from its offset on, and the earlier ranges
//! in that offset's metadata. If the dead-letter topic is a queue itself, as with SQS, the letters
//! that its workers have finished are not pending either.
//!
//! A filter may take every second of a million letters, which no list of ranges could store. So the
//! metadata has the filter itself, as a [`Sweep`], until no earlier letter is left.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use synod_client::Error;
use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::consumer::{CommittedOffset, ConsumerRecord};
use synod_wire::jobs::{Command, Queue};
use synod_wire::queues::TopicRole;

use super::configure::{definition, own_configs};
use super::filter::LetterFilter;
use super::letter::origin;
use super::settings::DEAD_LETTER_TOPIC;
use crate::inspection::reading;
use crate::terminal::output::Failure;

/// Kafka's default limit for the metadata of an offset.
const METADATA_SIZE: usize = 4096;

/// Most letters of a partition that are read in order to count them.
const MAX_READ_COUNT: i64 = 1000;

/// The pending dead letters of a queue in one partition.
#[derive(Clone, Debug)]
pub(crate) struct PendingLetters {
    /// Ascending. The last one has no end.
    ranges: Vec<Range<i64>>,
    sweeps: Vec<Sweep>,
    /// What the dead-letter queue has not finished, if there is one.
    unfinished: Option<Vec<Range<i64>>>,
    /// The end of the partition.
    pub(super) end: i64,
}

/// The letters at these offsets that match the filter are not pending.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Sweep {
    offsets: Range<i64>,
    filter: LetterFilter,
}

impl Sweep {
    /// A word without spaces and dots, which is thus not a range.
    fn encode(&self) -> Option<String> {
        Some(URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).ok()?))
    }

    fn decode(word: &str) -> Option<Sweep> {
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(word).ok()?).ok()
    }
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
    pub(crate) async fn topics(admin: &Admin, group: &str) -> Result<Vec<String>, Error> {
        let current = own_configs(admin, group).await?.remove(DEAD_LETTER_TOPIC);
        let current = current.filter(|name| !name.is_empty());
        let all = definition(admin, group).await?.into_iter().flat_map(|queue| queue.topics);
        let letters = all.filter(|it| it.role == TopicRole::DeadLetters).map(|it| it.name);
        let mut topics = Vec::from_iter(letters.filter(|name| current.as_ref() != Some(name)));
        topics.extend(current);
        Ok(topics)
    }

    /// Reads them for each partition of a dead-letter topic.
    pub(crate) async fn load(
        admin: &Admin,
        group: &str,
        topic: &str,
    ) -> Result<BTreeMap<i32, Self>, Error> {
        let committed = admin.group_offsets(&progress_id(group)).await?;
        let is_queue = match admin.share_group_offsets(topic).await {
            Err(error) if error.is_retriable() => return Err(error),
            found => found.is_ok_and(|it| !it.is_empty()) && admin.has_job_commands().await?,
        };
        let found = admin.topic(topic).await?;
        let sources =
            Vec::from_iter(found.partitions.iter().map(|it| TopicPartition::new(topic, it.index)));
        let mut all = BTreeMap::new();
        for (source, end) in
            admin.cluster().list_offsets(sources, OffsetSpec::End, Isolation::ReadCommitted).await
        {
            let mut pending = Self::new(committed.get(&source), end?.map_or(0, |it| it.offset));
            if is_queue {
                let (queue, partition) = (Queue::named(topic), source.partition.cast_unsigned());
                pending.unfinished =
                    admin.job_command(topic, &Command::ListUnfinished { queue, partition }).await?;
            }
            all.insert(source.partition, pending);
        }
        Ok(all)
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
        let sweeps = metadata.split(' ').filter_map(Sweep::decode).collect();
        Self { ranges, sweeps, unfinished: None, end }
    }

    /// No letter before this offset is pending.
    pub(super) fn first(&self) -> i64 {
        self.ranges.first().map_or(self.end, |range| range.start)
    }

    pub(super) fn contains(&self, letter: &ConsumerRecord) -> bool {
        let has_taken =
            |sweep: &Sweep| sweep.offsets.contains(&letter.offset) && sweep.filter.matches(letter);
        self.covers(letter.offset) && !self.sweeps.iter().any(has_taken)
    }

    fn covers(&self, offset: i64) -> bool {
        contains(&self.ranges, offset)
            && self.unfinished.as_ref().is_none_or(|it| offset >= self.end || contains(it, offset))
    }

    /// Whether any is pending, in a partition that begins at `start`.
    pub(crate) fn has_any(&self, start: i64) -> bool {
        let edges = self.ranges.iter().chain(self.unfinished.iter().flatten());
        edges.map(|it| it.start.max(start)).any(|it| it < self.end && self.covers(it))
    }

    /// The pending offsets, in a partition that begins at `start`. `None` after a filtered run.
    fn offset_count(&self, start: i64) -> Option<i64> {
        let all = start..self.end;
        let open = self.unfinished.as_deref().unwrap_or(std::slice::from_ref(&all));
        let overlap = |a: &Range<i64>, b: &Range<i64>| {
            (a.end.min(b.end).min(self.end) - a.start.max(b.start).max(start)).max(0)
        };
        let overlaps = self.ranges.iter().flat_map(|a| open.iter().map(move |b| overlap(a, b)));
        self.sweeps.is_empty().then(|| overlaps.sum())
    }

    /// The pending letters of a queue in one topic. Many are counted by their offsets, which is
    /// right only in a topic that the queue owns.
    pub(super) async fn count(
        admin: &Admin,
        group: &str,
        topic: &str,
        is_owned: bool,
    ) -> Result<Option<i64>, Failure> {
        let mut ranges = reading::ranges(admin, topic).await?;
        ranges.retain(|(_, offsets)| !offsets.is_empty());
        if ranges.is_empty() {
            return Ok(Some(0));
        }
        let (all, mut total) = (Self::load(admin, group, topic).await?, 0);
        for (at, Range { start, .. }) in ranges {
            let Some(pending) = all.get(&at.partition).filter(|it| it.has_any(start)) else {
                continue;
            };
            let offsets = start.max(pending.first())..pending.end;
            if offsets.end - offsets.start > MAX_READ_COUNT {
                let Some(count) = pending.offset_count(start).filter(|_| is_owned) else {
                    return Ok(None);
                };
                total += count;
                continue;
            }
            let mut visit = |letter| {
                total += i64::from(origin(&letter, group).is_some() && pending.contains(&letter));
                ControlFlow::Continue(())
            };
            reading::scan(admin, &at, offsets, &mut visit).await?;
        }
        Ok(Some(total))
    }

    pub(super) fn remove(&mut self, gone: Range<i64>) {
        if !gone.is_empty() {
            let rests = |it: &Range<i64>| {
                [it.start..it.end.min(gone.start), it.start.max(gone.end)..it.end]
            };
            self.ranges = self.ranges.iter().flat_map(rests).filter(|it| !it.is_empty()).collect();
            let first = self.first();
            self.sweeps.retain(|sweep| sweep.offsets.end > first);
        }
    }

    /// Removes the letters at these offsets that match. It replaces a part of the same sweep.
    pub(super) fn sweep(&mut self, offsets: Range<i64>, filter: &LetterFilter) {
        let is_part = |known: &Sweep| {
            known.filter == *filter
                && offsets.start <= known.offsets.start
                && known.offsets.end <= offsets.end
        };
        self.sweeps.retain(|known| !is_part(known));
        self.sweeps.push(Sweep { offsets, filter: filter.clone() });
    }

    /// `None` if there are too many ranges or sweeps.
    pub(super) fn to_offset(&self) -> Option<CommittedOffset> {
        let (last, earlier) = self.ranges.split_last()?;
        let mut offset = CommittedOffset::new(last.start);
        let ranges = earlier.iter().map(|range| Some(format!("{range:?}")));
        let words: Option<Vec<_>> = ranges.chain(self.sweeps.iter().map(Sweep::encode)).collect();
        offset.metadata = words?.join(" ");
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
        assert_eq!(Vec::from_iter((0..9).filter(|it| read.covers(*it))), [2, 4, 5, 8]);
        assert_eq!([0, 5, 9].map(|start| read.offset_count(start)), [4, 2, 0].map(Some));
        assert!(PendingLetters::new(Some(&stored), 7).covers(0));
    }

    #[test]
    fn sweep_is_stored_once_and_ends_when_no_earlier_letter_is_left() {
        let filter = crate::commands::diagnostics::parse(&["--reason", "a .. b"]).unwrap();
        let mut pending = PendingLetters::new(None, 9000);
        (1..5000).for_each(|end| pending.sweep(0..end, &filter));
        let mut read = PendingLetters::new(pending.to_offset().as_ref(), 9000);
        let [Sweep { offsets, filter: stored }] = &read.sweeps[..] else { panic!("{read:?}") };
        assert_eq!((offsets, stored, read.ranges.len()), (&(0..4999), &filter, 1));
        read.remove(0..4998);
        assert_eq!(read.sweeps.len(), 1);
        read.remove(4998..4999);
        assert_eq!(read.to_offset().unwrap().metadata, "");
    }
}
