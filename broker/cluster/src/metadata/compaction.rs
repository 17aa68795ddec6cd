//! A partition's compaction state in the cluster metadata.
//!
//! A replica that lacks a record may get it back from one that has not dropped it yet. So a
//! tombstone is removed only after all replicas have dropped the records that it deletes, and a
//! marker only when no replica has its transaction. That takes two decisions: the offset to compact
//! up to and, once all replicas have reached it long enough ago, the offset up to which tombstones
//! and markers are removed.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::image::{Applied, ensure};
use super::{BrokerId, MetadataRecord, PartitionImage, ReplicaChange};

/// How far the replicas of a partition are to compact it, and how far they have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionImage {
    /// Before this offset only the last record of each key stays.
    pub end: u64,
    /// Before this one tombstones and transaction markers go, too.
    pub removed_end: u64,
    /// When that was decided, in ms since 1970.
    pub time_ms: i64,
    /// The replicas that have come to `end`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub done: Vec<BrokerId>,
    /// An end that all replicas have come to, and when the last of them had: tombstones before it
    /// stay for `delete.retention.ms` from then on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<(u64, i64)>,
}

impl CompactionImage {
    /// What follows when the replicas are to go on up to `end`.
    #[must_use]
    pub fn next(known: Option<&Self>, end: u64, removed_end: u64, time_ms: i64) -> Self {
        let kept = known.and_then(|known| known.kept).filter(|(kept, _)| *kept > removed_end);
        Self { end, removed_end, time_ms, done: Vec::new(), kept }
    }

    /// Notes that a replica has come to the end.
    pub(super) fn note_done(&mut self, broker: BrokerId, replicas: &[BrokerId], time_ms: i64) {
        self.done.push(broker);
        if self.is_done_by(replicas) && self.end > self.removed_end {
            self.kept.get_or_insert((self.end, time_ms));
        }
    }

    /// Whether all these replicas have come to the end.
    #[must_use]
    pub fn is_done_by(&self, replicas: &[BrokerId]) -> bool {
        replicas.iter().all(|replica| self.done.contains(replica))
    }

    /// Up to where tombstones may go at that time, if they are kept for `retention_ms`.
    #[must_use]
    pub fn removable_end(&self, now_ms: i64, retention_ms: i64) -> u64 {
        let is_over = |since: i64| now_ms.saturating_sub(since) >= retention_ms;
        let ripe = self.kept.filter(|(_, since)| is_over(*since)).map(|(end, _)| end);
        ripe.unwrap_or(self.removed_end).max(self.removed_end)
    }
}

impl PartitionImage {
    /// Adding replicas copy the log while others compact it. They may get a value from before and
    /// miss the tombstone behind it, unless tombstones stay until the adding replicas have
    /// compacted, too.
    pub(super) fn note_adding_replicas(&mut self) {
        let adding_replicas = self.adding();
        if matches!(self.change.as_deref(), Some(ReplicaChange::Copying(_)))
            && !adding_replicas.is_empty()
            && let Some(compaction) = &mut self.compaction
        {
            let compaction = Arc::make_mut(compaction);
            compaction.done.retain(|broker| !adding_replicas.contains(broker));
            compaction.kept = None;
        }
    }

    /// Applies what a record says about this partition's compaction.
    pub(super) fn apply_compaction(&mut self, record: &MetadataRecord) -> Applied {
        match record {
            MetadataRecord::CompactionDecided { end, removed_end, time_ms, .. } => {
                let last = self.compaction.as_deref();
                let is_next = last.is_none_or(|it| it.end < *end && it.removed_end <= *removed_end);
                ensure(is_next && removed_end <= end, "the compaction offset must advance")?;
                let next = CompactionImage::next(last, *end, *removed_end, *time_ms);
                self.compaction = Some(Arc::new(next));
            }
            MetadataRecord::CompactionDone { broker, time_ms, .. } => {
                ensure(
                    self.is_hosted_by(*broker),
                    "the broker is not a replica of the compacted partition",
                )?;
                let hosts: Vec<BrokerId> = self.hosts().collect();
                let compaction = self.compaction.as_mut().ok_or("no compaction is in progress")?;
                ensure(
                    !compaction.done.contains(broker),
                    "the replica has already completed this compaction",
                )?;
                Arc::make_mut(compaction).note_done(*broker, &hosts, *time_ms);
            }
            _ => {}
        }
        Ok(())
    }
}
