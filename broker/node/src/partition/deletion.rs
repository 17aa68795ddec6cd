//! Deleting a log's head for good: by a client's request, and by retention.
//!
//! The core agrees with the other replicas how much is deleted, and the journal keeps it. The log
//! follows: it is trimmed once nothing here is in the way, on a leader before anybody is served.

use synod_log::journal::JournalRecord;

use super::change::Change;
use super::maintenance::first_batch_base;
use super::{Effects, Partition, PartitionError};
use crate::metadata::named;
use crate::reply::Reply;

/// The way back to whoever wants records deleted: where the log starts then.
pub type DeleteReply = Reply<Result<u64, DeletionError>>;

/// Why records were not deleted, or perhaps not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeletionError {
    #[error("this broker has no replica of the partition")]
    NotHosted,
    #[error("this broker is not the partition's leader")]
    NotLeader,
    #[error("the offset is beyond the high watermark")]
    OutOfRange,
}

impl Partition {
    /// Deletes the records before an offset; `None` is the high watermark. Whoever asked, if
    /// anybody did, hears of it when no later leader can bring them back.
    ///
    /// # Errors
    /// The log failed for good. Refusals are replies.
    pub fn delete(
        &mut self,
        before: Option<u64>,
        reply: Option<DeleteReply>,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        let decided_end = self.replica.decided_end();
        let end = before.unwrap_or(decided_end);
        let refusal = if !self.is_ready() {
            Some(DeletionError::NotLeader)
        } else if end > decided_end {
            Some(DeletionError::OutOfRange)
        } else {
            self.replica.handle_delete(end).err().map(|_| DeletionError::NotLeader)
        };
        match (refusal, reply) {
            (Some(refusal), Some(reply)) => reply.send(Err(refusal)),
            (None, Some(reply)) => self.answers.wait_for_deletion(end, reply),
            (_, None) => {}
        }
        self.step(effects)
    }

    /// Has the journal keep how much is deleted.
    pub(super) fn journal_deletion(&mut self, end: u64, effects: &mut Effects) {
        effects.journal.push(JournalRecord::Start { key: self.key, offset: end });
    }

    /// Trims the log as far as it is deleted, unless that has to wait for something.
    pub(super) fn trim_deleted(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        let (end, start) = (self.replica.deleted_end(), self.log.start());
        let reached_end = self.log.durable_end().min(self.replica.decided_end());
        if end <= start || end > reached_end || self.is_being_cut() || self.log.is_lent() {
            return Ok(());
        }
        if end > self.log.segment_synced_end() {
            if !self.log.is_short() {
                self.begin_change(Change::SyncSegments, effects);
            }
        } else if self.log.is_segment_boundary(end) || self.prepare_read(end, 0, effects) {
            self.advance_start(end)?;
        }
        Ok(())
    }

    /// Moves the log's start, and tells the core.
    pub(super) fn advance_start(&mut self, start: u64) -> Result<(), PartitionError> {
        let before = self.log.start();
        if start > before {
            self.log.advance_start(start);
            tracing::info!(
                partition = %named(self.key), from = before, to = start,
                "advanced the log start offset"
            );
            match first_batch_base(&self.log) {
                Ok(base) => self.replica.handle_trimmed(base),
                Err(error) => self.end_if_short(error)?,
            }
        }
        Ok(())
    }

    /// Whether nothing is left here that a leader must not serve.
    pub(super) fn is_trimmed(&self) -> bool {
        self.log.start() >= self.replica.deleted_end()
    }
}
