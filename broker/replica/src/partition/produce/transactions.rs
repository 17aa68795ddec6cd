//! Transaction checks of a partition: verifies first batches and detects duplicate markers.

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::batch::{Batch, BatchHeader, Marker};

use super::admission::Admission;
use super::append::{Stored, Verdict, Verified};
use crate::partition::{AppendError, PartitionView};

impl PartitionView {
    /// Prepares to ask the coordinator about a transactional batch. `None` if that is not needed,
    /// because its transaction is already open in this partition.
    ///
    /// # Errors
    /// This replica is not the leader.
    pub fn verification(
        &self,
        header: &BatchHeader,
        has_own_epoch: bool,
    ) -> Result<Option<Verified>, AppendError> {
        // The last transaction may still be open here when the next one begins with a new epoch,
        // for example on a leader that has not heard of its successor.
        let begins = header.base_sequence() == 0;
        let open = header.producer_id().and_then(|id| self.log().open_transaction(id));
        if !begins && open.is_some() {
            return Ok(None);
        }
        let round = self.leading_round().ok_or(AppendError::NotLeader)?;
        Ok(Some(Verified { round, end: self.log_end(), has_own_epoch }))
    }
}

impl Admission<'_> {
    /// Checks a batch for a soft-deleted topic. Returns `None` only for the marker of a transaction
    /// that is open here. Markers for a new topic of the same name also arrive, and are not stored.
    pub(crate) fn judge_deleted(
        &self,
        header: &BatchHeader,
    ) -> Option<Result<Verdict, AppendError>> {
        if !header.is_control() {
            return Some(Err(AppendError::NotLeader));
        }
        let open = header.producer_id().and_then(|id| self.log.transactions().first_offset(id));
        let end = self.log.end();
        let stored = Stored { base_offset: end, end, log_append_time: None };
        open.is_none().then_some(Ok(Verdict::Repeated(stored)))
    }

    /// Rejects a non-transactional batch of a producer whose transaction is open here. With a
    /// higher epoch it would fence the marker, and the transaction would never end.
    pub(crate) fn check_outside_transaction(
        &self,
        header: &BatchHeader,
    ) -> Result<(), AppendError> {
        let open = header.producer_id().and_then(|id| self.log.transactions().first_offset(id));
        match open.is_none() || is_planted(PlantedBug::PlainBatchInTransaction) {
            true => Ok(()),
            false => Err(AppendError::OpenTransaction),
        }
    }

    /// Checks a transactional batch. A transaction's first batch is accepted only if the
    /// coordinator has verified it; otherwise no marker would ever end the transaction.
    pub(crate) fn judge(
        &self,
        batch: &Batch,
        verified: Option<Verified>,
    ) -> Result<Verdict, AppendError> {
        let header = batch.header();
        let producer_id = header.producer_id().ok_or(AppendError::NoTransaction)?;
        let (log, transactions) = (&self.log, self.log.transactions());
        let last = transactions.last_marker(producer_id);
        if let Some(Marker { number, .. }) = Marker::parse(header, batch.body()) {
            let is_news = number == 0
                || last.is_none_or(|last| number > last.number)
                || is_planted(PlantedBug::LateMarkerObeyed);
            // A repeated marker may come when the next transaction has begun, and must not end it.
            let stored = Stored { base_offset: log.end(), end: log.end(), log_append_time: None };
            return Ok(if is_news { Verdict::Append } else { Verdict::Repeated(stored) });
        }
        let epoch = log.producers().state(producer_id).map(|it| it.producer_epoch);
        let is_open = transactions.first_offset(producer_id).is_some()
            && epoch == Some(header.producer_epoch());
        if !is_open && verified.is_some_and(|it| it.has_own_epoch) && header.base_sequence() != 0 {
            return Err(AppendError::OutOfOrderSequence);
        }
        if is_open || is_planted(PlantedBug::UnverifiedBatchTaken) {
            return Ok(Verdict::Append);
        }
        match verified.filter(|seen| self.view.leading_round() == Some(seen.round)) {
            // With one epoch per transaction, the epoch check rejects batches after the marker.
            Some(seen) if seen.has_own_epoch || last.is_none_or(|last| last.end <= seen.end) => {
                Ok(Verdict::Append)
            }
            // A new round may have changed the log since the batch arrived. Its retry is verified.
            None if (verified.is_some() || transactions.first_offset(producer_id).is_none())
                && !is_planted(PlantedBug::NewRoundFailsTransaction) =>
            {
                Err(AppendError::NotReady)
            }
            _ => Err(AppendError::NoTransaction),
        }
    }
}
