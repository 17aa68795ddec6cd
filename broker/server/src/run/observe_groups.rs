//! Takes a snapshot of the consumer groups for a metrics scrape.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::task::Poll;

use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_groups::groups::{Cause, GroupFacts, Overview, TopicPartition};
use synod_log::batch::BatchHeader;
use synod_log::key::PartitionKey;
use synod_queues::queues::Summary;
use synod_replica::partition::PartitionView;

use super::lags::Lags;
use crate::broker::Broker;
use crate::clock;
use crate::metrics::{
    DeadLettersSnapshot, GroupOffsetSnapshot, GroupSnapshot, GroupsSnapshot, QueueSnapshot,
    RebalanceSnapshot,
};

/// Committed offsets whose lag in seconds one scrape looks up: each may read from the disk.
const LAGS_IN_SECONDS: usize = 10_000;

/// Batches without a record to consume that one lookup skips before it gives up.
const SKIPPED_BATCHES: usize = 256;

/// A timestamp whose age is always zero, also on a broker of an older release that receives it.
const CAUGHT_UP_MS: i64 = i64::MAX;

/// The groups that this broker coordinates, as of the last second; lag in partitions without a
/// replica here as their leaders have told it lately.
pub(super) fn groups(broker: &Broker, image: &MetadataImage, lags: &Lags) -> GroupsSnapshot {
    let now_ms = clock::now().wall_ms;
    let mut look = Look { broker, image, lags, now_ms, lags_left: LAGS_IN_SECONDS };
    let mut groups = Vec::new();
    for overview in broker.group_overviews().all() {
        look.add(&overview, &mut groups);
    }
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    let rebalances = Cause::ALL.map(|cause| {
        let counter = broker.group_counters().rebalances(cause);
        let seconds = counter.paused_ms() as f64 / 1000.0;
        RebalanceSnapshot { cause: cause.name(), count: counter.count(), seconds }
    });
    let dead_letters = dead_letters(broker, image);
    GroupsSnapshot { groups, dead_letters, rebalances: rebalances.into() }
}

fn dead_letters(broker: &Broker, image: &MetadataImage) -> Vec<DeadLettersSnapshot> {
    let hosted = broker.directory().all();
    let one_view_each = hosted.values().filter_map(|partitions| partitions.iter().next());
    let snapshots = one_view_each.filter_map(|(_, view)| {
        let topic = &image.topic_by_id(TopicId::of(view.key()))?.name;
        let is_read = image.queues_reading(topic).next().is_some();
        let queue = image.queues_using(topic).next().filter(|_| !is_read)?.name.clone();
        let expired = view.metrics().expired_records.value();
        Some(DeadLettersSnapshot { queue, topic: topic.clone(), expired })
    });
    snapshots.collect()
}

/// A group's committed offsets. Without members, it has also not consumed the other partitions of
/// these topics, such as added ones. Where a member is in such a partition is unknown.
pub(super) fn committed(
    facts: &GroupFacts,
    member_count: usize,
    image: &MetadataImage,
) -> BTreeMap<TopicPartition, Option<i64>> {
    let offsets = facts.visible_offsets(image);
    let mut all = BTreeMap::from_iter(offsets.map(|(at, it)| (at, Some(it.offset))));
    if member_count == 0 {
        for topic in BTreeSet::from_iter(all.keys().map(|at| at.topic.clone())) {
            let count = image.topic(&topic).map_or(0, |found| found.partitions.len() as i32);
            for partition in 0..count {
                all.entry(TopicPartition { topic: topic.clone(), partition }).or_default();
            }
        }
    }
    all
}

struct Look<'a> {
    broker: &'a Broker,
    image: &'a MetadataImage,
    lags: &'a Lags,
    now_ms: i64,
    lags_left: usize,
}

impl Look<'_> {
    fn add(&mut self, overview: &Overview, groups: &mut Vec<GroupSnapshot>) {
        for (group, state, member_count) in overview.groups() {
            let facts = overview.state().group(group);
            let all = facts.map(|facts| committed(facts, member_count, self.image));
            let all = all.into_iter().flatten();
            let mut offsets: Vec<_> = all.map(|(at, offset)| self.offset(&at, offset)).collect();
            offsets.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
            groups.push(GroupSnapshot {
                group: group.as_str().into(),
                state,
                member_count,
                offsets,
                queues: facts.map_or(Vec::new(), |facts| self.queues(facts)),
            });
        }
    }

    fn offset(&mut self, at: &TopicPartition, offset: Option<i64>) -> GroupOffsetSnapshot {
        let found = u64::try_from(offset.unwrap_or(0)).ok().and_then(|next| {
            let key = self.image.topic_id(&at.topic)?.partition(at.partition.try_into().ok()?);
            self.lag(key, next, |log| log.end.saturating_sub(next.max(log.start)))
        });
        GroupOffsetSnapshot {
            topic: at.topic.as_str().into(),
            partition: at.partition,
            offset,
            lag: found.map(|(lag, _)| lag),
            lag_seconds: found.and_then(|(_, seconds)| seconds),
        }
    }

    /// Sums up a share group's partitions by topic.
    fn queues(&mut self, facts: &GroupFacts) -> Vec<QueueSnapshot> {
        let mut by_topic = BTreeMap::new();
        for (key, stored) in &facts.states_with_added(self.image) {
            let Some(found) = self.image.topic_by_id(TopicId::of(*key)) else { continue };
            let new = || QueueSnapshot { topic: found.name.clone(), ..QueueSnapshot::default() };
            let queue = by_topic.entry(found.name.clone()).or_insert_with(new);
            let Some(state) = &facts.whole_state(*key).or_else(|| stored.state.clone()) else {
                continue;
            };
            let found = self.lag(*key, state.start_offset, |log| {
                let summary = Summary::new(state, log.clone(), clock::now());
                queue.expired += summary.map_or(0, |it| it.expired_count());
                state.lag(log)
            });
            let (lag, seconds) = found.unwrap_or_default();
            queue.lag += lag;
            queue.oldest_seconds = queue.oldest_seconds.max(seconds.unwrap_or_default());
            queue.in_flight += state.counts.in_flight;
            queue.retrying += state.counts.retrying;
            queue.archiving += state.counts.archiving;
            queue.dead += state.counts.dead;
            queue.blocked += u64::from(state.counts.dead_letter_error != 0);
        }
        by_topic.into_values().collect()
    }

    /// Records and seconds from `next` to the end of a partition, as far as known. `behind` counts
    /// the records, given the offsets of the log.
    fn lag(
        &mut self,
        key: PartitionKey,
        next: u64,
        behind: impl FnOnce(Range<u64>) -> u64,
    ) -> Option<(u64, Option<f64>)> {
        let (lag, time_ms) =
            match self.broker.directory().partition(TopicId::of(key), key.partition) {
                Some(view) => {
                    let lag = behind(view.start()..view.high_watermark());
                    let looks = lag > 0 && self.lags_left > 0;
                    self.lags_left -= usize::from(looks);
                    (lag, looks.then(|| first_time_ms(&view, next)).flatten())
                }
                None => {
                    let known = self.lags.known(key)?;
                    (behind(known.log_start..known.high_watermark), known.first_time_ms(next))
                }
            };
        let age = |time_ms: i64| self.now_ms.saturating_sub(time_ms).max(0) as f64 / 1000.0;
        Some((lag, if lag == 0 { Some(0.0) } else { time_ms.map(age) }))
    }
}

/// Timestamp of the first batch from an offset on that a consumer has to read. Transaction markers,
/// aborted batches and empty batches do not count: consumers need not commit an offset past them.
/// If there is no other, the timestamp is [`CAUGHT_UP_MS`]. `None`: unknown.
pub(super) fn first_time_ms(view: &PartitionView, offset: u64) -> Option<i64> {
    let (log, end) = (view.log(), view.high_watermark());
    let reader = view.reader();
    let mut from = offset.max(reader.local_start());
    match reader.poll_remote_time(view.key(), offset) {
        Poll::Ready(None) => {}
        Poll::Ready(Some(time_ms)) => return (time_ms >= 0).then_some(time_ms),
        Poll::Pending => return None,
    }
    for _ in 0..SKIPPED_BATCHES {
        if from >= end {
            return Some(CAUGHT_UP_MS);
        }
        let slice = log.read(from, 0, true, end).ok()?;
        let header = BatchHeader::parse(slice.batches.first()?).ok()?;
        let is_aborted = || {
            let aborted = log.aborted_transactions(header.base_offset(), header.end_offset());
            aborted.iter().any(|it| Some(it.producer_id) == header.producer_id())
        };
        let is_hidden = header.is_control() || (header.is_transactional() && is_aborted());
        if !is_hidden && header.record_count() > 0 {
            return Some(header.base_timestamp()).filter(|time_ms| *time_ms >= 0);
        }
        from = header.end_offset();
    }
    None
}
