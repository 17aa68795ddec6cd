//! Has the leaders upload or download their partitions, and follows their progress.

use std::ops::Range;

use synod_cluster::metadata::{TopicId, named};
use synod_log::PartitionKey;

use super::Run;
use crate::fault::{Fault, Result};
use crate::format::SavedPartition;
use crate::peers::{Progress, Request};

/// Partitions that are transferred at one time, for each broker.
const PARTITIONS_PER_BROKER: usize = 32;

/// After this many failures in a row, in about 15 periods, a backup goes on without a partition.
const MAX_FAILURE_COUNT: u64 = 8;

/// The upload or download of one partition.
pub(super) struct Transfer {
    pub(super) key: PartitionKey,
    pub(super) request: Request,
    pub(super) offsets: Range<u64>,
    pub(super) size: u64,
}

impl Run<'_> {
    pub(super) fn concurrency(&self) -> usize {
        PARTITIONS_PER_BROKER * self.archive.live_brokers().len().max(1)
    }

    /// Begins to count the progress.
    pub(super) fn expect_bytes(&self, total_size: u64) {
        let mut status = self.status.borrow_mut();
        status.done_bytes = 0;
        status.total_bytes = total_size;
    }

    /// Repeats the request to the partition's current leader until that has finished.
    pub(super) async fn transfer(&self, transfer: &Transfer) -> Result<SavedPartition> {
        let Transfer { key, request, offsets, size } = transfer;
        let mut last_offset = offsets.start;
        let mut done_size = 0;
        let mut failure_count = 0;
        loop {
            let leader = self
                .archive
                .image()
                .partition(TopicId::of(*key), key.partition)
                .map(|partition| partition.leader);
            let leader = leader.ok_or_else(|| Fault::Outdated("the topic was purged".into()))?;
            match self.archive.call(leader, request).await {
                Ok(Progress::Done(saved)) => {
                    self.advance(size - done_size);
                    return Ok(saved);
                }
                Ok(Progress::At(offset)) if offset == last_offset => {}
                Ok(Progress::At(offset)) => {
                    let reached = share(*size, offsets.start..offset, offsets).max(done_size);
                    self.advance(reached - done_size);
                    last_offset = offset;
                    done_size = reached;
                    failure_count = 0;
                }
                Err(Fault::Unavailable(reason)) => {
                    if failure_count >= MAX_FAILURE_COUNT && self.may_give_up(request).await {
                        return Err(Fault::Outdated(reason));
                    }
                    self.back_off(Fault::Unavailable(reason).of(self.name_of(*key)), failure_count)
                        .await;
                    failure_count += 1;
                }
                Err(fault) => return Err(fault),
            }
        }
    }

    /// Unlike [`named`], it does not call a topic deleted while that is being restored.
    pub(super) fn name_of(&self, key: PartitionKey) -> String {
        match self.archive.image().stored_topic(TopicId::of(key)) {
            Some(topic) => format!("{}-{}", topic.name, key.partition),
            None => named(key).to_string(),
        }
    }

    /// Whether this is an upload that fails although the store works.
    async fn may_give_up(&self, request: &Request) -> bool {
        let marker = self.archive.image().catalog().state.marker.clone().unwrap_or_default();
        let is_upload = matches!(request, Request::Save(..) | Request::SaveRemaining(..));
        is_upload && self.archive.check_access(&marker).await.is_ok()
    }

    fn advance(&self, size: u64) {
        let mut status = self.status.borrow_mut();
        status.done_bytes += size;
        status.problem = None;
        self.progress_ms.set(self.archive.now().mono_ms);
    }
}

/// An estimate of the bytes in a part of some offsets.
pub(super) fn share(size: u64, part: Range<u64>, all: &Range<u64>) -> u64 {
    let count = part.end.min(all.end).saturating_sub(part.start.max(all.start));
    (u128::from(size) * u128::from(count) / u128::from(all.end.saturating_sub(all.start).max(1)))
        as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_counts_only_the_offsets_within_the_whole() {
        assert_eq!(share(100, 10..15, &(10..20)), 50);
        assert_eq!(share(100, 0..99, &(10..20)), 100);
        assert_eq!(share(100, 0..5, &(10..20)), 0);
        assert_eq!(share(100, 0..5, &(3..3)), 0);
        assert_eq!(share(u64::MAX, 0..u64::MAX, &(0..u64::MAX)), u64::MAX);
    }
}
