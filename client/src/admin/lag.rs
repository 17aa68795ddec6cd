//! The lag of a group, in records and in seconds.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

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
    /// Their difference.
    pub records: Option<i64>,
    /// The age of the first unconsumed record; 0 if there is none. It needs Read on the topic.
    pub seconds: Option<f64>,
    /// Why the high watermark is unknown.
    pub error: Option<String>,
}

impl Admin {
    /// The lag of a group in the partitions for which it has offsets, and in the `assigned` ones.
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
        partitions.extend(offsets.keys().cloned());
        Ok(self.lags(partitions, &offsets, max_fetches).await)
    }

    /// As [`Admin::group_lag`], for offsets that the caller already has.
    pub async fn lags(
        &self,
        partitions: BTreeSet<TopicPartition>,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        max_fetches: usize,
    ) -> BTreeMap<TopicPartition, PartitionLag> {
        let ends =
            self.cluster.list_offsets(partitions, OffsetSpec::End, Isolation::ReadUncommitted);
        let (mut lags, mut lagging) = (BTreeMap::new(), Vec::new());
        for (partition, end) in ends.await {
            let error = end.as_ref().err().map(Error::to_string);
            let end = end.ok().flatten().map(|end| end.offset);
            let committed = offsets.get(&partition).map(|it| it.offset);
            let records = end.zip(committed).map(|(end, at)| end.saturating_sub(at).max(0));
            if let (Some(records @ 1..), Some(offset @ 0..)) = (records, committed) {
                lagging.push((Reverse(records), partition.clone(), offset));
            }
            let seconds = (records == Some(0)).then_some(0.0);
            lags.insert(partition, PartitionLag { committed, end, records, seconds, error });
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
