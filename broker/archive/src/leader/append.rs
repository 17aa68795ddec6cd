//! Appends batches at given offsets, and fills the offsets before them.

use std::sync::Arc;

use synod_log::{Batch, Marker};
use synod_replica::partition::{Acks, AppendItem, AppendOutcome, AppendReply, AppendRequest};

use super::Leader;
use crate::context::request;
use crate::fault::{Fault, Result, unavailable};

/// Most batches of one request to the shard.
const APPEND_COUNT: usize = 1024;

impl Leader {
    /// Skips the batches that the log already has.
    pub(super) async fn append(&self, mut batches: &[Batch]) -> Result {
        loop {
            let end = self.view.log_end();
            batches = &batches[batches.partition_point(|batch| batch.end_offset() <= end)..];
            match batches.first() {
                None => return Ok(()),
                Some(first) if first.base_offset() == end => {
                    let run = batches.chunk_by(|a, b| a.end_offset() == b.base_offset()).take(1);
                    self.send(run.flatten().take(APPEND_COUNT).cloned().collect()).await?;
                }
                Some(first) if first.base_offset() > end => self.fill(first.base_offset()).await?,
                // Compaction has joined it with an earlier one.
                Some(first) if first.header().is_gap() => self.fill(first.end_offset()).await?,
                Some(_) => {
                    return Err(Fault::Corrupt(format!("two batches overlap at offset {end}")));
                }
            }
        }
    }

    /// Appends empty batches up to an offset.
    pub(super) async fn fill(&self, end: u64) -> Result {
        while let start = self.view.log_end()
            && start < end
        {
            self.send(vec![Batch::gap(&(start..end.min(start + Batch::GAP_LENGTH)), -1)]).await?;
        }
        Ok(())
    }

    /// Succeeds if the first batch is decided. The replica may be too busy for later ones.
    async fn send(&self, batches: Vec<Batch>) -> Result {
        let key = self.view.key();
        let mirrored_in = Some(self.round);
        let items = batches
            .into_iter()
            .map(|batch| AppendItem { mirrored_in, ..AppendItem::new(key, batch) })
            .collect();
        let outcomes: Vec<AppendOutcome> = request(|reply| {
            let reply = AppendReply::Outcomes(reply);
            let request = AppendRequest { items, acks: Acks::All, reply, share: Arc::new(()) };
            self.archive.calls.append_here(self.view.shard(), request);
        })
        .await?;
        let first = outcomes.into_iter().next().transpose();
        first.map(drop).map_err(|error| unavailable(format!("cannot append: {error}")))
    }

    /// Markers for the open transactions, from the log's end on.
    pub(super) fn markers(&self, committed: &[i64]) -> Vec<Batch> {
        let marker = |(offset, (producer_id, _))| {
            let is_commit = committed.contains(&producer_id);
            let marker = Marker {
                producer_id,
                producer_epoch: 0,
                is_commit,
                coordinator_epoch: 0,
                number: 0,
            };
            at(offset, marker.batch(self.archive.now().wall_ms))
        };
        (self.view.log_end()..).zip(self.view.log().open_transactions()).map(marker).collect()
    }

    /// Makes the local log begin at an offset up to which the store has the records. If the log
    /// ends earlier, its open transactions have their real markers in the store too.
    pub(super) async fn skip_to(&self, offset: u64) -> Result {
        self.fill_aborting(offset).await?;
        self.delete_local(offset).await
    }

    /// As [`Leader::fill`], but first aborts the open transactions. Their markers may have been at
    /// these offsets, and the commit of a later transaction must not apply to them.
    pub(super) async fn fill_aborting(&self, end: u64) -> Result {
        let mut markers = self.markers(&[]);
        markers.retain(|marker| marker.end_offset() <= end);
        self.append(&markers).await?;
        self.fill(end).await
    }
}

pub(super) fn at(offset: u64, mut batch: Batch) -> Batch {
    batch.stamp(offset, -1);
    batch
}
