//! Permanent deletion of the start of a log, by DeleteRecords or by retention.
//!
//! The core replicates the offset up to which records are deleted, and the journal persists it. The
//! log is trimmed afterwards, once no other operation blocks that. A new leader trims before it
//! serves clients.

use synod_cluster::metadata::named;
use synod_log::journal::JournalRecord;

use super::first_batch_base;
use crate::partition::durability::change::Change;
use crate::partition::produce::answers::{DeleteReply, DeletionError};
use crate::partition::{Effects, Partition, PartitionError};

impl Partition {
    /// Deletes the records before an offset; `None` means the high watermark. The reply, if any, is
    /// sent once no later leader can restore the records.
    ///
    /// # Errors
    /// The log failed permanently. Rejections are sent to `reply` instead.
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

    /// Persists in the journal the offset up to which records are deleted.
    pub(crate) fn journal_deletion(&mut self, end: u64, effects: &mut Effects) {
        effects.journal.push(JournalRecord::Start { key: self.key, offset: end });
    }

    /// Trims the deleted records from the log, unless a sync, read or log change must finish first.
    pub(crate) fn trim_deleted(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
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

    /// Advances the log start offset and reports it to the core.
    pub(crate) fn advance_start(&mut self, start: u64) -> Result<(), PartitionError> {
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

    /// Whether all deleted records are trimmed from the log. A leader must not serve them.
    pub(crate) fn is_trimmed(&self) -> bool {
        self.log.start() >= self.replica.deleted_end()
    }
}
