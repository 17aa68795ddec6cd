//! The consumer's position in a partition, and the lookup of start offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::OffsetReset;
use super::failures::FailureStreak;
use super::fetch::Content;
use super::group::offsets::{self, CommittedOffset};
use crate::Error;
use crate::backoff::Backoff;
use crate::cluster::{Cluster, FoundOffset, Isolation, OffsetSpec, PerPartition, TopicPartition};
use crate::coordinator::Coordinator;

/// Where reading begins.
///
/// ```no_run
/// use synod_client::cluster::TopicPartition;
/// use synod_client::consumer::Start;
/// # async fn example(mut consumer: synod_client::consumer::Consumer)
/// # -> Result<(), synod_client::Error> {
/// let partition = TopicPartition::new("orders", 0);
/// for start in [Start::Last(10), Start::Offset(42), Start::Timestamp(1_704_067_200_000)] {
///     consumer.seek(&partition, start).await?;
///     println!("{start:?} is offset {}", consumer.position(&partition)?);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// At the log start offset.
    Beginning,
    /// At the current end of the log.
    End,
    /// At this offset.
    Offset(u64),
    /// This many offsets before the end, or at the beginning if there are fewer.
    Last(u64),
    /// At the first record with this timestamp (ms since 1970) or a later one; at the end if there
    /// is none.
    Timestamp(i64),
}

/// How long to fetch from a preferred read replica before checking with the leader again.
const FOLLOWER_LEASE: Duration = Duration::from_secs(300);

/// The consumer's position and fetch state in one partition.
#[derive(Debug)]
pub(super) struct Position {
    /// Offset of the next record to return.
    pub(super) offset: i64,
    /// Offset of the next fetch; ahead of `offset` by the buffered records.
    pub(super) fetch_offset: i64,
    /// Responses to requests of an older generation are ignored.
    pub(super) generation: u64,
    /// Leader epoch of the last batch before `fetch_offset`; -1 if unknown.
    pub(super) last_epoch: i32,
    /// Leader epoch of the batch that precedes or contains `offset`; -1 if unknown.
    pub(super) read_epoch: i32,
    /// Leader epoch in which the position was last checked for truncation; -1 if never.
    pub(super) shared_epoch: i32,
    pub(super) high_watermark: Option<i64>,
    pub(super) is_paused: bool,
    /// The start offset is still being looked up.
    pub(super) is_starting: bool,
    /// The partition is being revoked, so its records are no longer returned.
    pub(super) is_leaving: bool,
    /// An offset reset is in progress.
    pub(super) is_resetting: bool,
    pub(super) retry_at: Option<Instant>,
    /// The preferred read replica, and when that preference expires.
    follower: Option<(i32, Instant)>,
    /// Consecutive failures of requests for this partition.
    pub(super) failures: FailureStreak,
    backoff: Backoff,
}

impl Position {
    pub(super) fn new(offset: i64, generation: u64, backoff: Backoff) -> Self {
        Self {
            offset,
            fetch_offset: offset,
            generation,
            last_epoch: -1,
            read_epoch: -1,
            shared_epoch: -1,
            high_watermark: None,
            is_paused: false,
            is_starting: false,
            is_leaving: false,
            is_resetting: false,
            retry_at: None,
            follower: None,
            failures: FailureStreak::default(),
            backoff,
        }
    }

    /// Whether the partition is paused or being revoked.
    pub(super) fn is_held(&self) -> bool {
        self.is_paused || self.is_leaving
    }

    /// The broker to fetch from: the preferred read replica, or else the leader.
    pub(super) fn source(&mut self, leader: i32, now: Instant) -> i32 {
        self.follower = self.follower.filter(|(_, until)| *until > now);
        self.follower.map_or(leader, |(follower, _)| follower)
    }

    /// Whether fetches currently go to a follower.
    pub(super) fn is_following(&self) -> bool {
        self.follower.is_some()
    }

    /// Advances the fetch offset after a successful fetch.
    pub(super) fn handle_fetched(&mut self, content: &Content, now: Instant) {
        if let Some(follower) = content.preferred {
            self.follower = Some((follower, now + FOLLOWER_LEASE));
        }
        self.fetch_offset = content.next_offset;
        if let Some(last) = content.batches.back() {
            self.last_epoch = last.header().partition_leader_epoch;
        }
        self.high_watermark = Some(content.high_watermark);
        self.retry_at = None;
        self.failures = FailureStreak::default();
        self.backoff.reset();
    }

    /// Schedules a retry on the leader after a failed fetch.
    pub(super) fn postpone(&mut self, now: Instant) {
        self.follower = None;
        self.retry_at = Some(now + self.backoff.next());
    }

    /// Rewinds the fetch offset after the prefetched records were discarded.
    pub(super) fn refetch(&mut self, generation: u64) {
        self.generation = generation;
        self.fetch_offset = self.offset;
        self.last_epoch = -1;
    }

    /// Moves to another offset. No records of the partition may be buffered.
    pub(super) fn move_to(&mut self, offset: i64) {
        self.offset = offset;
        self.fetch_offset = offset;
        self.last_epoch = -1;
        self.read_epoch = -1;
        self.shared_epoch = -1;
        self.is_resetting = false;
    }

    /// Starts at a committed offset. Its leader epoch lets the leader detect a truncation.
    pub(super) fn begin(&mut self, committed: &CommittedOffset) {
        self.move_to(committed.offset);
        self.last_epoch = committed.leader_epoch.unwrap_or(-1);
        self.read_epoch = self.last_epoch;
        self.is_starting = false;
        self.failures = FailureStreak::default();
    }

    /// Builds the offset to commit, with its leader epoch if known.
    pub(super) fn to_commit(&self, offset: i64) -> CommittedOffset {
        // `read_epoch` is valid only for `self.offset`.
        let is_known = offset == self.offset && self.read_epoch >= 0;
        let leader_epoch = is_known.then_some(self.read_epoch);
        CommittedOffset { leader_epoch, ..CommittedOffset::new(offset) }
    }
}

/// Resolves each partition's [`Start`] to an offset. Boxed so that it is compiled only once.
pub fn resolve<'a>(
    cluster: &'a Cluster,
    starts: &'a BTreeMap<TopicPartition, Start>,
    isolation: Isolation,
) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, i64>, Error>> {
    Box::pin(async move {
        let mut offsets = BTreeMap::new();
        // Looking up the log start offsets checks that the partitions exist, and gives lower
        // bounds.
        let beginnings =
            cluster.list_offsets(starts.keys().cloned(), OffsetSpec::Beginning, isolation).await;
        let beginnings = all_found(beginnings)?;
        let needs_end = starts.iter().filter(|(_, start)| {
            matches!(start, Start::End | Start::Last(_) | Start::Timestamp(_))
        });
        let needs_end = needs_end.map(|(partition, _)| partition.clone()).collect::<Vec<_>>();
        let ends = cluster.list_offsets(needs_end, OffsetSpec::End, isolation).await;
        let ends = all_found(ends)?;
        for (partition, start) in starts {
            let beginning = beginnings.get(partition).copied().unwrap_or(0);
            let end = ends.get(partition).copied().unwrap_or(beginning);
            let offset = match *start {
                Start::Beginning => beginning,
                Start::End => end,
                Start::Offset(offset) => i64::try_from(offset).unwrap_or(i64::MAX),
                Start::Last(count) => {
                    let count = i64::try_from(count).unwrap_or(i64::MAX);
                    end.saturating_sub(count).max(beginning)
                }
                Start::Timestamp(timestamp) => {
                    at_time(cluster, partition, timestamp, isolation).await?.unwrap_or(end)
                }
            };
            offsets.insert(partition.clone(), offset);
        }
        Ok(offsets)
    })
}

/// Looks up start offsets: the group's committed ones, or else those of the reset policy.
pub(super) async fn committed(
    coordinator: &Coordinator,
    cluster: &Cluster,
    partitions: &BTreeSet<TopicPartition>,
    reset: OffsetReset,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
    let list: Vec<_> = partitions.iter().cloned().collect();
    let mut found = offsets::fetch(coordinator, Some(&list)).await?;
    let fresh = list.into_iter().filter(|partition| !found.contains_key(partition));
    let start = match reset {
        OffsetReset::Beginning => Start::Beginning,
        OffsetReset::End => Start::End,
        OffsetReset::Fail => {
            return match fresh.into_iter().next() {
                None => Ok(found),
                Some(partition) => Err(Error::config(format!(
                    "{partition}: no committed offset and no offset reset policy"
                ))),
            };
        }
    };
    let fresh: BTreeMap<_, _> = fresh.map(|partition| (partition, start)).collect();
    if !fresh.is_empty() {
        let places = resolve(cluster, &fresh, isolation).await?;
        found.extend(places.into_iter().map(|(p, offset)| (p, CommittedOffset::new(offset))));
    }
    Ok(found)
}

async fn at_time(
    cluster: &Cluster,
    partition: &TopicPartition,
    timestamp: i64,
    isolation: Isolation,
) -> Result<Option<i64>, Error> {
    if timestamp < 0 {
        return Err(Error::config("the timestamp must not be before 1970"));
    }
    let spec = OffsetSpec::Timestamp(timestamp);
    let found = cluster.list_offsets([partition.clone()], spec, isolation).await;
    match found.into_values().next() {
        Some(result) => Ok(result?.map(|found| found.offset)),
        None => Ok(None),
    }
}

/// Every partition's offset, or the first error.
fn all_found(
    results: PerPartition<Option<FoundOffset>>,
) -> Result<BTreeMap<TopicPartition, i64>, Error> {
    let offset = |(partition, result): (TopicPartition, Result<Option<FoundOffset>, Error>)| {
        let found = result?.map_or(0, |found| found.offset);
        Ok((partition, found))
    };
    results.into_iter().map(offset).collect()
}
