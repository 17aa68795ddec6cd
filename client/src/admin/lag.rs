//! The lag of a group, in records and in seconds.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::join;
use futures_util::stream::{self, StreamExt};
use tokio::time::sleep;

use super::Admin;
use crate::Error;
use crate::cluster::{Isolation, OffsetSpec, TopicPartition};
use crate::consumer::group::offsets;
use crate::consumer::{CommittedOffset, peek};

/// Time limit for reading the records whose timestamps give the lag in seconds.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Records that are read at the same time.
const CONCURRENCY: usize = 16;

/// The lag of a group in one partition.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// for (partition, lag) in admin.group_lag("billing", [].into(), usize::MAX).await? {
///     println!("{partition}: {:?} records, {:?} seconds", lag.records, lag.seconds);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct PartitionLag {
    /// The group's committed offset.
    pub committed: Option<i64>,
    /// The high watermark.
    pub end: Option<i64>,
    /// The records that are left to consume. It is unknown if a member of the group has not
    /// committed yet, since the member may have begun at either end of the partition.
    pub records: Option<i64>,
    /// The records that were deleted before the group consumed them.
    pub deleted: i64,
    /// The age of the first unconsumed record; 0 if there is none. It needs Read on the topic.
    pub seconds: Option<f64>,
    /// Why the high watermark is unknown.
    pub error: Option<String>,
}

impl Admin {
    /// The lag of a group in all partitions of the topics for which it has offsets, and in the
    /// `assigned` ones. If that set is empty, the members' assignments are looked up.
    ///
    /// The lag in seconds costs one fetch request for each lagging partition, so it is found only
    /// for the `max_fetches` partitions that lag by the most records.
    ///
    /// # Errors
    /// The group's offsets cannot be read.
    pub async fn group_lag(
        &self,
        id: &str,
        assigned: BTreeSet<TopicPartition>,
        max_fetches: usize,
    ) -> Result<BTreeMap<TopicPartition, PartitionLag>, Error> {
        // This does not wait for open transactions, because one may hang.
        let offsets = offsets::fetch_with(&self.coordinator(id), None, false).await?;
        let mut partitions = assigned;
        if partitions.is_empty() {
            partitions
                .extend(self.group(id).await?.members.into_iter().flat_map(|it| it.assignment));
        }
        let is_idle = partitions.is_empty();
        partitions.extend(offsets.keys().cloned());
        if is_idle {
            for name in BTreeSet::from_iter(offsets.keys().map(|at| &at.topic)) {
                // Its partitions with offsets then report the error.
                let Ok(topic) = self.topic(name).await else { continue };
                let all = topic.partitions.iter();
                partitions.extend(all.map(|it| TopicPartition::new(name.clone(), it.index)));
            }
        }
        Ok(self.measure(partitions, &offsets, is_idle, max_fetches).await)
    }

    /// The lag in these partitions, for offsets that the caller already has.
    pub async fn lags(
        &self,
        partitions: BTreeSet<TopicPartition>,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        max_fetches: usize,
    ) -> BTreeMap<TopicPartition, PartitionLag> {
        self.measure(partitions, offsets, false, max_fetches).await
    }

    /// An idle group has consumed nothing of a partition without an offset.
    async fn measure(
        &self,
        partitions: BTreeSet<TopicPartition>,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        is_idle: bool,
        max_fetches: usize,
    ) -> BTreeMap<TopicPartition, PartitionLag> {
        let list =
            |spec| self.cluster.list_offsets(partitions.clone(), spec, Isolation::ReadUncommitted);
        let (mut starts, ends) = join(list(OffsetSpec::Beginning), list(OffsetSpec::End)).await;
        let (mut lags, mut lagging) = (BTreeMap::new(), Vec::new());
        for (partition, end) in ends {
            let error = end.as_ref().err().map(Error::to_string);
            let end = end.ok().flatten().map(|end| end.offset);
            let start = starts.remove(&partition).and_then(|start| Some(start.ok()??.offset));
            let committed = offsets.get(&partition).map(|it| it.offset);
            let next = committed.map(|at| at.max(start.unwrap_or(0)));
            let next = next.or(start.filter(|_| is_idle || start == end));
            let records = end.zip(next).map(|(end, next)| end.saturating_sub(next).max(0));
            if let (Some(records @ 1..), Some(offset)) = (records, next) {
                lagging.push((Reverse(records), partition.clone(), offset));
            }
            let deleted = next.zip(committed).map_or(0, |(next, at)| next - at.max(0));
            let seconds = (records == Some(0)).then_some(0.0);
            let lag = PartitionLag { committed, end, records, deleted, seconds, error };
            lags.insert(partition, lag);
        }
        lagging.sort();
        lagging.truncate(max_fetches);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        let ages = stream::iter(lagging).map(|(_, partition, offset)| async move {
            let first = peek::first_record(&self.cluster, &partition, offset).await.ok();
            let age = first.map(|it| it.map_or(0.0, |it| now - it.timestamp as f64 / 1000.0));
            (partition, age.map(|age| age.max(0.0)))
        });
        let ages = ages.buffer_unordered(CONCURRENCY).take_until(sleep(TIMEOUT));
        for (partition, age) in ages.collect::<Vec<_>>().await {
            lags.entry(partition).or_default().seconds = age;
        }
        lags
    }
}
