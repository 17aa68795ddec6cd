//! Starts a replica's writes and log changes in order, and handles their results.

use synod_cluster::metadata::{BrokerId, named};
use synod_log::LogError;
use synod_log::batch::Batch;
use synod_log::jobs::{BackgroundDone, SyncDone, SyncJob};
use synod_log::journal::{JournalRecord, PersistedPromise};
use synod_log::key::PartitionKey;

use super::Marks;
use super::change::{Change, ChangeDone, ChangeJob, JobResult};
use super::writes::{Cut, Write};
use crate::partition::{Effects, EndReason, Partition, PartitionError};
use crate::write_policy::{BatchWrite, batch_write, piece_size};

impl Partition {
    /// Handles the result of a sync.
    ///
    /// # Errors
    /// The sync failed, so it is no longer known which data is durable.
    pub fn handle_synced(
        &mut self,
        done: SyncDone,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.take_result(JobResult::Sync(done))?;
        self.step(effects)
    }

    /// Handles a journal record of this partition that has become durable.
    ///
    /// # Errors
    /// As [`Partition::handle_synced`].
    pub fn handle_journaled(
        &mut self,
        record: &JournalRecord,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        match record {
            JournalRecord::Promise { promise, .. } => {
                self.durability.promise = Some(*promise);
                self.durability.writes.promise_durable();
            }
            JournalRecord::Mark { durable_end, .. } => {
                let cut = self.durability.handle_mark(self.key, *durable_end, effects);
                self.cut_log(cut, effects);
            }
            JournalRecord::Start { offset, .. } => {
                self.durability.journaled_start = self.durability.journaled_start.max(*offset);
                self.replica.handle_deleted(*offset);
            }
            // It refers to a previous replica of this partition on this broker.
            JournalRecord::Forget { .. } => return Ok(()),
            // Nothing waits for it.
            JournalRecord::Decided { .. } => return Ok(()),
            other => unreachable!("no partition journals {other:?}"),
        }
        self.step(effects)
    }

    /// Notes that the log's earlier WAL entries will no longer be replayed.
    ///
    /// # Errors
    /// As [`Partition::handle_synced`].
    pub fn handle_invalidated(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        let cut = self.durability.handle_invalidated();
        self.cut_log(cut, effects);
        self.step(effects)
    }

    /// Handles the result of a background maintenance job.
    ///
    /// # Errors
    /// As [`Partition::handle_synced`].
    pub fn handle_background(
        &mut self,
        done: BackgroundDone,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.take_result(JobResult::Background(done))?;
        self.step(effects)
    }

    /// Starts all queued writes that the write order allows.
    pub(crate) fn start_writes(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        while self.ended.is_none() && !self.log.is_lent() {
            if let Some(change) = self.change_before_next_write() {
                self.begin_change(change, effects);
                break;
            }
            if !self.stage_next()? {
                effects.unfinished.insert(self.key);
                return Ok(());
            }
            let Some(write) = self.durability.writes.start_next() else { return Ok(()) };
            match write {
                Write::Promise(promise) => self.write_promise(promise, effects),
                Write::Append { end, batches } => match self.append_to_log(&batches) {
                    Ok(()) => assert_eq!(self.log.end(), end, "core and log agree"),
                    Err(error) => self.end_if_short(error)?,
                },
                Write::Cut(cut) => {
                    let cut = self.durability.begin_cut(self.key, &self.log, cut, effects);
                    self.cut_log(cut, effects);
                }
            }
        }
        Ok(())
    }

    /// The change that the log needs before the next write can start.
    ///
    /// Unreadable records are truncated before this incarnation's first write to the log. The mark
    /// is not lowered, so the replica still detects the loss after a crash.
    fn change_before_next_write(&self) -> Option<Change> {
        let drop_unreadable = || self.unreadable_from.map(Change::DropUnreadable);
        match self.durability.writes.next()? {
            // The batches after the corruption were not accepted under the new ballot. Truncate
            // them first, or a repair could restore them after a crash.
            Write::Promise(promise) => {
                let accepted = self.durability.promise.unwrap_or_default().accepted;
                drop_unreadable().filter(|_| promise.accepted != accepted)
            }
            Write::Append { batches, .. } => drop_unreadable().or_else(|| {
                self.log.needs_preparation(batches.first()).then_some(Change::PrepareAppends)
            }),
            Write::Cut(_) => {
                let is_unsynced = self.log.segment_synced_end() < self.log.end();
                (self.durability.may_be_in_wal && is_unsynced).then_some(Change::SyncSegments)
            }
        }
    }

    /// Calls [`Partition::stage`] if the next queued write starts with a large batch from a peer.
    fn stage_next(&mut self) -> Result<bool, PartitionError> {
        let Some(Write::Append { batches, .. }) = self.durability.writes.next() else {
            return Ok(true);
        };
        match batches.first() {
            Some(batch) if self.is_large(batch) => self.stage(&batch.clone()),
            _ => Ok(true),
        }
    }

    /// Whether a batch is large enough (over 1 MiB) to be written over several turns.
    pub(crate) fn is_large(&self, batch: &Batch) -> bool {
        batch_write(batch.body().len(), self.replica.config().message_size) == BatchWrite::InPieces
    }

    /// Writes one piece of the next batch to be appended. Returns false while more than one piece
    /// remains.
    pub(crate) fn stage(&mut self, batch: &Batch) -> Result<bool, PartitionError> {
        if !self.has_space_for(std::slice::from_ref(batch)) {
            return Ok(true);
        }
        match self.log.stage(batch, piece_size(self.replica.config().message_size)) {
            // The append will hit the same error and report it.
            Err(LogError::ResourceExhausted { .. } | LogError::Faulty(_)) => Ok(true),
            staged => Ok(staged?),
        }
    }

    fn write_promise(&mut self, promise: PersistedPromise, effects: &mut Effects) {
        effects.journal.push(JournalRecord::Promise { key: self.key, promise });
    }

    /// Runs a cut that no longer waits for the journal or the WAL.
    fn cut_log(&mut self, cut: Option<Cut>, effects: &mut Effects) {
        let Some(cut) = cut.filter(|_| self.ended.is_none()) else { return };
        let producers = match cut {
            Cut::Truncate { .. } => Default::default(),
            Cut::Restart { at } => self.transit.producer_snapshots.take(at),
        };
        let unreadable_from = self.unreadable_from;
        self.begin_change(Change::Cut { unreadable_from, cut, producers }, effects);
    }

    /// Ends this incarnation if the error is resource exhaustion, which is temporary: the next
    /// incarnation recovers the log's end. Returns any other error.
    pub(crate) fn end_if_short(&mut self, error: LogError) -> Result<(), PartitionError> {
        if !matches!(error, LogError::ResourceExhausted { .. }) {
            return Err(error.into());
        }
        tracing::warn!(
            partition = %named(self.key), %error,
            "cannot write the log: out of disk space or file descriptors; the replica is offline \
             until some are freed"
        );
        self.end(EndReason::ResourceExhausted);
        Ok(())
    }

    // ---- the shared WAL -------------------------------------------------------------------------

    /// Sets whether the shared WAL may hold batches of this log.
    pub fn set_may_be_in_wal(&mut self, may_be_in_wal: bool) {
        self.durability.may_be_in_wal = may_be_in_wal;
    }

    /// An additional segment sync that runs concurrently with those in flight.
    pub fn poll_overlapping_sync(&mut self) -> Option<SyncJob> {
        let job = self.ended.is_none().then(|| self.log.poll_overlapping_sync())??;
        self.jobs_out += 1;
        Some(job)
    }

    /// As [`Log::poll_overlapping_append`](synod_log::Log::poll_overlapping_append).
    pub(crate) fn poll_overlapping_append(&mut self, count: usize) -> Option<SyncJob> {
        let job = self.may_sync_more().then(|| self.log.poll_overlapping_append(count))??;
        self.jobs_out += 1;
        Some(self.durability.offer_to_wal(job))
    }

    /// As [`Log::extend_sync`](synod_log::Log::extend_sync).
    pub(crate) fn extend_sync(&mut self, job: &mut SyncJob) {
        // A replica that has become the only one needs a protected frame for its new batches.
        let is_sole = self.durability.marks == Marks::BeforeAnswers && job.is_wal_eligible();
        if self.may_sync_more() && is_sole == job.is_sole_copy() {
            self.log.extend_sync(job);
        }
    }

    fn may_sync_more(&self) -> bool {
        self.ended.is_none() && !self.log.is_lent() && self.durability.may_use_wal(&self.log)
    }

    pub(crate) fn average_sync_size(&self) -> u64 {
        if self.log.is_lent() { 0 } else { self.log.average_sync_size() }
    }

    /// Requests a background sync of the segments up to `end`, or up to the durable end if that is
    /// lower. Returns true if there is nothing to do now.
    pub fn sync_segments_to(&mut self, end: u64, effects: &mut Effects) -> bool {
        let segment_synced_end = self.log.segment_synced_end();
        // The WAL asks again after its next tick.
        if self.ended.is_some()
            || self.log.is_lent()
            || segment_synced_end >= end
            || segment_synced_end == self.log.durable_end()
        {
            return true;
        }
        self.log.want_segment_sync();
        self.poll_jobs(effects);
        false
    }

    /// Syncs the segments of an ended incarnation, and then raises the mark. Otherwise the log
    /// would be reopened while some of its batches are durable only in the WAL.
    pub(crate) fn sync_ended_log(&mut self, effects: &mut Effects) {
        if self.durability.cut.is_none() && !self.are_segments_synced() && !self.log.is_lent() {
            self.begin_change(Change::SyncSegments, effects);
        }
    }

    pub(crate) fn are_segments_synced(&self) -> bool {
        self.log.segment_synced_end() >= self.log.durable_end()
    }

    /// Syncs and closes the log. Returns the durability mark to write, if the journal's is lower.
    ///
    /// # Errors
    /// A sync failed.
    pub fn stop(self) -> Result<Option<(PartitionKey, u64)>, LogError> {
        let (key, mark, is_cut) =
            (self.key, self.durability.mark.wanted(), self.durability.cut.is_some());
        let log = self.close();
        // A log that is not loaded has never held a batch.
        let end = if log.is_loaded() { log.into_inner().close()? } else { 0 };
        Ok((end > mark && !is_cut).then_some((key, end)))
    }

    pub(crate) fn begin_change(&mut self, change: Change, effects: &mut Effects) {
        effects.changes.push((self.key, ChangeJob { loan: self.log.lend(), change }));
        self.jobs_out += 1;
    }

    /// Whether a batch can be appended now. If not, retry after [`Partition::handle_changed`].
    #[inline]
    pub fn prepare_append(&mut self, batch: Option<&Batch>, effects: &mut Effects) -> bool {
        if self.log.is_loaded() && self.log.needs_preparation(batch) {
            self.begin_change(Change::PrepareAppends, effects);
        }
        !self.log.is_lent()
    }

    /// Takes the log back from a finished change job, and resumes the work that waited for it.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn handle_changed(
        &mut self,
        done: ChangeDone,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.jobs_out -= 1;
        let old_end = self.log.end();
        self.log.take_back();
        match done.result {
            Ok(true) => self.finish_change(done.change, old_end, effects),
            Ok(false) => {}
            Err(error) => self.fail_change(&done.change, error)?,
        }
        self.forget_mirrored_producers();
        for result in std::mem::take(&mut self.transit.held_results) {
            self.take_result(result)?;
        }
        self.retry_reads(effects)
    }

    /// Passes a job's result to the log, or queues it while the log is lent.
    pub(crate) fn take_result(&mut self, result: JobResult) -> Result<(), PartitionError> {
        if self.log.is_lent() {
            self.transit.held_results.push(result);
            return Ok(());
        }
        self.jobs_out -= 1;
        match result {
            JobResult::Sync(done) => match self.log.handle_synced(done) {
                Err(error @ LogError::ResourceExhausted { .. }) => tracing::warn!(
                    partition = %named(self.key), %error,
                    "cannot sync the log: out of disk space or file descriptors; retrying"
                ),
                synced => drop(synced?),
            },
            JobResult::Background(done) => {
                self.log.handle_background(done)?;
                if self.has_new_corruption() && self.has_peers() {
                    self.end(EndReason::Corrupt);
                }
            }
            JobResult::CompactionEnd => self.log.end_compaction(),
        }
        Ok(())
    }

    fn finish_change(&mut self, change: Change, old_end: u64, effects: &mut Effects) {
        let partition = named(self.key);
        if matches!(change, Change::DropUnreadable(_) | Change::Cut { .. })
            && let Some(end) = self.unreadable_from.take()
        {
            tracing::warn!(
                %partition, end,
                "truncating unreadable records from the log to replicate them again"
            );
        }
        match change {
            Change::SyncSegments if self.ended.is_some() => {
                self.durability.set_mark(
                    self.key,
                    self.mark().max(self.log.segment_synced_end()),
                    effects,
                );
            }
            Change::Cut { .. } => {
                let now = self.log.start()..self.log.end();
                tracing::info!(
                    %partition, old_end, ?now,
                    "truncated the log to match the leader's"
                );
                self.durability.writes.cut_done();
            }
            Change::Repair { peer, copies, .. } => {
                tracing::info!(
                    %partition, peer = %BrokerId(peer.0), from = copies[0].base_offset(),
                    "repaired corrupt batches with a peer's copies; reopening the replica"
                );
                self.end(EndReason::Corrupt);
            }
            _ => {}
        }
    }

    fn fail_change(&mut self, change: &Change, error: LogError) -> Result<(), PartitionError> {
        let is_retried = match change {
            Change::PrepareAppends | Change::Roll => true,
            Change::SyncSegments => self.ended.is_some() || !self.durability.writes.has_cut(),
            Change::DropUnreadable(_) | Change::Cut { .. } | Change::Repair { .. } => false,
        };
        match error {
            LogError::ResourceExhausted { .. } if is_retried => {}
            // The next incarnation treats these offsets as unreadable too.
            LogError::Corrupt { .. } if self.has_peers() => {
                self.note_unreadable(error);
                self.end(EndReason::Corrupt);
            }
            // Only a peer with a wrong view of its log requests this. Nothing was truncated.
            LogError::InsideBatch { .. } if matches!(change, Change::Cut { .. }) => {
                tracing::error!(
                    partition = %named(self.key), %error,
                    "a peer requested a truncation inside a batch; reopening the replica without \
                     truncating"
                );
                self.end(EndReason::Misled);
            }
            _ => self.end_if_short(error)?,
        }
        Ok(())
    }
}
