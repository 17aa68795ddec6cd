//! The produce path: appends producers' batches, and acknowledges them once `acks` is satisfied.

pub(super) mod admission;
pub(super) mod answers;
pub(super) mod append;
pub mod fence;
pub(super) mod producer_limit;
pub(super) mod rejections;
pub(super) mod schedule;
pub(super) mod schedule_headers;
pub(super) mod sequences;
pub(super) mod transactions;
pub mod validate;

use std::iter;
use std::sync::Arc;

use admission::Admission;
use answers::{Awaited, Waiting};
use append::{Stored, Verdict};
use producer_limit::ProducerLimit;
use smallvec::SmallVec;
use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::limits::REPLICA_MESSAGE_SIZE;
use synod_cluster::metadata::named;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::Now;
use synod_log::LogError;
use synod_log::batch::Batch;
use synod_log::producers::{ProducerBatch, ProducerCheck};
use synod_paxos::{Ballot, Proposal, ProposeError, Role};

use super::replication::payload;
use super::replication::payload::Written;
use super::{
    Acks, AppendError, AppendItem, Appended, Effects, Partition, PartitionError, Produced,
};
use crate::memory::Budget;

impl Partition {
    /// Appends producers' batches in order. Each slot is filled when its batch is as durable as its
    /// `acks` requires. The batches are proposed together, in one message to each follower.
    ///
    /// Returns the batches that the caller must resubmit in the next turn: a large batch is written
    /// in pieces, so that it does not delay other partitions. All batches wait while the log is
    /// lent.
    ///
    /// # Errors
    /// The log failed permanently. Rejections go to the slots instead.
    pub fn append(
        &mut self,
        run: impl IntoIterator<Item = Produced>,
        now: Now,
        effects: &mut Effects,
    ) -> Result<Vec<Produced>, PartitionError> {
        let mut written = Written::new();
        let mut size = 0;
        let mut run = run.into_iter();
        let mut rest = Vec::new();
        while let Some(produced) = run.next() {
            let batch = &produced.item.batch;
            let is_staged = self.is_large(batch) && self.would_append(batch);
            if is_staged {
                // Its position in the log depends on the earlier batches, so propose those first.
                self.propose_written(std::mem::take(&mut written), effects)?;
            }
            let must_wait = self.is_ready() && !self.prepare_append(Some(batch), effects);
            if must_wait || (is_staged && self.is_ready() && !self.stage(batch)?) {
                rest = iter::once(produced).chain(run).collect();
                break;
            }
            size += produced.item.batch.size();
            self.append_one(produced, now, &mut written)?;
            if size >= REPLICA_MESSAGE_SIZE {
                size = 0;
                self.propose_written(std::mem::take(&mut written), effects)?;
            }
        }
        self.propose_written(written, effects)?;
        self.answer_clients();
        Ok(rest)
    }

    /// Predicts, before a batch is written, that it will be neither rejected nor a duplicate.
    fn would_append(&self, batch: &Batch) -> bool {
        let check = self.log.producers().check(&ProducerBatch::from(batch.header()));
        self.is_ready()
            && self.replica.check_propose(1).is_ok()
            && matches!(check, ProducerCheck::Append)
    }

    /// Writes a batch to the log, to be proposed with all in `written`, unless it is rejected or
    /// was appended before.
    fn append_one(
        &mut self,
        produced: Produced,
        now: Now,
        written: &mut Written,
    ) -> Result<(), PartitionError> {
        let Produced { item, acks, slot } = produced;
        let (header, connection) = (*item.batch.header(), item.connection);
        let config = self.view.config();
        let awaited = match acks {
            Acks::None => Awaited::Nothing,
            Acks::One if config.leader_acks => Awaited::LeaderSync,
            Acks::One => Awaited::Decision,
            Acks::All => Awaited::EnoughReplicas,
        };
        let verdict = self.check_leads(awaited).and_then(|()| self.admission(&config).check(&item));
        let outcome = match verdict {
            Ok(Verdict::Append) => self.write_item(item, &config, now, written)?,
            Ok(Verdict::Repeated(stored)) => Ok(stored),
            Err(error) => Err(error),
        };
        match outcome {
            Ok(Stored { base_offset, end, log_append_time }) => {
                let log_start_offset = self.view.start();
                let appended = Appended { base_offset, log_append_time, log_start_offset };
                self.answers.wait(Waiting { end, slot, appended, awaited });
            }
            Err(error) => {
                match error.for_later_batches() {
                    Some(for_later) => self.view.note_rejection(&header, connection, for_later),
                    None => self.view.note_failure(&header),
                }
                slot.fill(Err(error));
            }
        }
        Ok(())
    }

    fn admission<'a>(&'a self, config: &'a TopicConfig) -> Admission<'a> {
        Admission { key: self.key, log: &self.log, view: &self.view, config }
    }

    fn write_item(
        &mut self,
        item: AppendItem,
        config: &TopicConfig,
        now: Now,
        written: &mut Written,
    ) -> Result<Result<Stored, AppendError>, PartitionError> {
        if !self.admission(config).admit_scheduled(item.batch.header()) {
            return Ok(Err(AppendError::TooManySchedules));
        }
        if !self.producer_limit.admit(self.key, &self.log, item.batch.header()) {
            return Ok(Err(AppendError::TooManyProducers));
        }
        let now_ms = match config.schedule_target {
            Some(_) => now.delay_start_ms(|| schedule_headers::longest_delay_ms(&item.batch)),
            None => now.wall_ms,
        };
        let (mut batch, log_append_time) = (item.batch, item.log_append_time.then_some(now_ms));
        if item.log_append_time {
            batch.set_log_append_time(now_ms);
        }
        let header = *batch.header();
        Ok(self.write_ahead(batch, written)?.map(|(base_offset, end)| {
            self.view.rejections().handle_appended(&header);
            let metrics = self.view.metrics();
            self.view.note_received(header.size() as u64);
            if let Some(share) = item.disk_share {
                share.note_written(header.size() as u64);
                self.answers.hold_until_synced(end, share);
            }
            metrics.received_records.add(header.record_count().unsigned_abs().into());
            Stored { base_offset, end, log_append_time }
        }))
    }

    /// Rejects a batch if this replica is not a ready leader, or if too few replicas are in sync
    /// to acknowledge it. A follower must not even check for duplicates: its log may still be
    /// overruled.
    fn check_leads(&mut self, awaited: Awaited) -> Result<(), AppendError> {
        if !self.is_ready() {
            let refusal = self.replica.check_propose(1).err().map(|refusal| self.refusal(refusal));
            return Err(refusal.unwrap_or(AppendError::NotReady));
        }
        let needed = self.in_sync.needed();
        let counts_replicas = match awaited {
            Awaited::Nothing | Awaited::LeaderSync => false,
            Awaited::Decision => self.in_sync.lacks_second_replica(),
            Awaited::EnoughReplicas => true,
        };
        if !counts_replicas || needed <= 1 || self.in_sync_count() >= needed {
            return Ok(());
        }
        self.look_at_followers(0);
        if self.in_sync_count() >= needed { Ok(()) } else { Err(AppendError::NotEnoughReplicas) }
    }

    /// Appends a batch that the broker itself generated.
    ///
    /// # Errors
    /// The log failed permanently. A rejection is the inner error.
    pub fn propose(
        &mut self,
        batch: Batch,
        effects: &mut Effects,
    ) -> Result<Result<(u64, u64), AppendError>, PartitionError> {
        let mut written = Written::new();
        let outcome = self.write_ahead(batch, &mut written)?;
        self.propose_written(written, effects)?;
        Ok(outcome)
    }

    /// Stamps a batch with its offset and leader epoch, and appends it after those in `written`,
    /// which are not proposed yet. Writing before proposing makes resource exhaustion an ordinary
    /// rejection that never reaches the core.
    fn write_ahead(
        &mut self,
        mut batch: Batch,
        written: &mut Written,
    ) -> Result<Result<(u64, u64), AppendError>, PartitionError> {
        let header = batch.header();
        if u32::try_from(header.offset_count()).is_err() || u32::try_from(batch.size()).is_err() {
            return Ok(Err(AppendError::Busy));
        }
        if !self.is_ready() {
            return Ok(Err(AppendError::NotReady));
        }
        let ballot = match self.replica.check_propose(written.len() + 1) {
            Ok(ballot) => ballot,
            Err(refusal) => return Ok(Err(self.refusal(refusal))),
        };
        let base_offset = self.log.end();
        let keeps_epoch = is_planted(PlantedBug::SourceEpochInBatch) && batch.leader_epoch() > 0;
        batch.stamp(
            base_offset,
            if keeps_epoch { batch.leader_epoch() } else { leader_epoch(ballot) },
        );
        match self.append_to_log(std::slice::from_ref(&batch)) {
            Ok(()) => self.note_exhaustion(None),
            Err(error @ LogError::ResourceExhausted { .. }) => {
                self.note_exhaustion(Some(&error));
                self.view.metrics().refused_appends.add(1);
                return Ok(Err(AppendError::ResourceExhausted));
            }
            Err(LogError::Faulty(_)) => return Ok(Err(AppendError::Faulty)),
            Err(error) => return Err(error.into()),
        }
        written.push(batch);
        Ok(Ok((base_offset, self.log.end())))
    }

    /// Proposes batches that were just written to the log. They stay in memory for the messages
    /// that replicate them.
    fn propose_written(
        &mut self,
        written: Written,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        let Some(first) = written.first() else { return Ok(()) };
        let (base, end) = (first.base_offset(), self.log.end());
        let proposals: SmallVec<Proposal, 4> =
            written.iter().filter_map(payload::proposal).collect();
        self.transit.in_hand.take(written);
        self.transit.written_ahead = Some(end);
        let range = self
            .replica
            .handle_propose(&proposals)
            .unwrap_or_else(|refusal| unreachable!("checked before: {refusal}"));
        assert_eq!(range, base..end, "core and log agree on offsets");
        self.begin_timing(effects);
        let done = self.step(effects);
        self.transit.in_hand.clear();
        done?;
        assert!(
            self.transit.written_ahead.is_none() || self.has_ended(),
            "the core did not append the proposed batches"
        );
        Ok(())
    }

    /// Whether the last append ran out of disk space or file descriptors.
    pub fn is_short(&self) -> bool {
        self.is_short
    }

    /// Records that disk space is available again.
    pub fn note_space(&mut self) {
        self.note_exhaustion(None);
    }

    /// Logs when this partition starts and stops rejecting producers because a resource is
    /// exhausted.
    fn note_exhaustion(&mut self, error: Option<&LogError>) {
        match error {
            Some(error) if !self.is_short => {
                tracing::warn!(
                    partition = %named(self.key), %error,
                    "out of disk space or file descriptors; rejecting produce requests until some \
                     are freed"
                );
            }
            None if self.is_short => {
                tracing::info!(partition = %named(self.key), "accepting produce requests again");
            }
            _ => {}
        }
        self.is_short = error.is_some();
    }

    fn refusal(&self, refusal: ProposeError) -> AppendError {
        match refusal {
            ProposeError::NotLeader { .. } if self.log.faulty().is_some() => AppendError::Faulty,
            ProposeError::NotLeader { .. } => AppendError::NotLeader,
            ProposeError::NotReady => AppendError::NotReady,
            ProposeError::QuorumLost => AppendError::NotEnoughReplicas,
            ProposeError::WindowFull => AppendError::Busy,
        }
    }

    /// Responds to the requests that have reached their required durability.
    pub(super) fn answer_clients(&mut self) {
        let start = self.log.start();
        self.answers.deleted(start.min(self.replica.deleted_end()), start);
        if self.leader_assignment.is_none() || self.replica.role() == Role::Follower {
            // The next leader may drop what only this replica has synced.
            self.answers.require_decision();
        }
        self.answers.finished(self.replica.durable_end().min(self.replica.decided_end()));
        if self.answers.has_undecided() {
            let acked_end = self.acked_end();
            self.answers.acked(acked_end);
            if acked_end < self.replica.decided_end() && !self.in_sync.lacks_second_replica() {
                self.answers.decided(self.replica.decided_end());
            }
        }
        self.answers.synced(self.replica.durable_end());
    }

    /// End of the batches that are decided and held by at least `min.insync.replicas` replicas.
    fn acked_end(&self) -> u64 {
        let decided_end = self.replica.decided_end();
        if self.in_sync.is_majority_enough() {
            return decided_end;
        }
        // Only a leader knows what the other replicas hold.
        let Some(set) = self.replica.replica_set() else { return 0 };
        let followers = self.replica.followers();
        let followers = followers.iter().filter(|(node, _)| set.is_voter(*node));
        let mut ends: Vec<u64> = followers.filter_map(|(_, status)| status.match_end).collect();
        ends.push(self.replica.durable_end());
        ends.sort_unstable_by(|a, b| b.cmp(a));
        ends.get(self.in_sync.needed() - 1).map_or(0, |end| decided_end.min(*end))
    }

    /// Fails the decided batches that still wait for replicas, if too few replicas are in sync.
    pub(super) fn refuse_missing_replicas(&mut self) {
        if self.answers.has_undecided() && self.in_sync_count() < self.in_sync.needed() {
            self.answers.held_by_too_few(self.replica.decided_end());
        }
    }

    /// Completes or fails all pending requests of a replica that no longer leads.
    pub(super) fn give_up_waiting(&mut self) {
        self.answer_clients();
        self.answers.give_up(self.replica.decided_end());
    }

    /// Sets the offset before which producer ids are those of a mirror's source.
    pub fn set_own_start(&mut self, offset: u64) {
        if std::mem::replace(&mut self.own_start, offset) != offset {
            self.forget_mirrored_producers();
        }
    }

    /// Drops the source cluster's producer states, so that batches of a local producer with the
    /// same id are not mistaken for retries. Replaying the log restores those states, so each new
    /// leader does this too.
    pub(super) fn forget_mirrored_producers(&mut self) {
        if self.own_start > 0 && !is_planted(PlantedBug::MirroredProducersKept) {
            self.log.forget_producers_before(self.own_start);
        }
    }

    /// Counts this replica's producers against a budget from now on.
    pub fn limit_producers(&mut self, budget: &Arc<Budget>) {
        self.producer_limit = ProducerLimit::new(budget);
        self.producer_limit.update(&self.log);
    }
}

/// The round as the batch header carries it.
fn leader_epoch(ballot: Ballot) -> i32 {
    i32::try_from(ballot.round)
        .unwrap_or_else(|_| unreachable!("rounds are bounded at leader assignment"))
}
