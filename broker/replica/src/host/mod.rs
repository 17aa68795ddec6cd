//! The generic host for state that is built from a replicated log. It connects a [`Service`] to the
//! local replica of its log.
//!
//! The host applies decided records, on another thread if there are many, and triggers the repair
//! of unreadable ones from peers. It starts and stops the service as the replica gains and loses
//! leadership. It proposes the records of requests, and snapshots that keep the log short. It
//! confirms reads with a quorum, and writes checkpoints of large states.
//!
//! A new kind of state is a folder with a [`StateMachine`](synod_cluster::state_log::StateMachine)
//! and a [`TopicService`], and one line where the shard registers its [`Kind`]s.

mod checkpoints;
mod load;
mod service;
#[cfg(test)]
pub(crate) mod tests;
mod topics;

use std::fmt;

use checkpoints::Saving;
use load::ReadError;
pub use load::{Load, Loaded};
pub use service::TopicService;
use synod_cluster::metadata::named;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::batches::encode;
use synod_cluster::state_log::{AppliedState, NotDone, Now, Service, StateMachine, step_size};
use synod_log::LogError;
use synod_paxos::Role;
pub use topics::{Hosts, Kind, PartitionTable};

use crate::partition::{AppendError, Effects, Partition, PartitionError};

/// Bytes of decided records that are applied at a time. What is more, and hurries nobody, is
/// applied on another thread.
const READ_SIZE: usize = 64 << 10;

/// A service with what is known of its log's replica. The loop that owns both calls it after
/// anything has happened to either:
///
/// ```text
/// host.follow(partition, now)?;            whether it began to lead just now
/// …                                        requests to the service
/// host.propose(partition, now, effects)?;
/// while let Some(load) = host.poll_load(partition) { run it elsewhere; host.handle_loaded(…) }
/// ```
pub struct Host<S: Service> {
    service: S,
    /// The round in which the service takes requests.
    round: Option<u32>,
    load: LoadState,
    saving: Saving<S::State>,
    /// Whether a replay may begin with a checkpoint: not once one was found corrupt.
    may_restore: bool,
    /// The last replay applied nothing. The next records are applied here, which shows any error.
    is_replay_stuck: bool,
    cache_check: LoadState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LoadState {
    None,
    Wanted,
    InProgress,
    /// The next records are not in the page cache.
    Cold,
    /// They have just been loaded, and are read even if they still look cold.
    Cached,
}

/// What another thread has done with the page cache.
enum CacheWork {
    Loaded,
    Checked,
}

impl<S: Service> Host<S> {
    pub fn new(service: S) -> Host<S> {
        let may_restore = S::State::CHECKPOINTING.is_some();
        let load = if may_restore { LoadState::Wanted } else { LoadState::None };
        Host {
            service,
            round: None,
            load,
            saving: Saving::Idle,
            may_restore,
            is_replay_stuck: false,
            cache_check: LoadState::None,
        }
    }

    pub fn service(&self) -> &S {
        &self.service
    }

    pub fn service_mut(&mut self) -> &mut S {
        &mut self.service
    }

    /// Whether the service takes requests.
    pub fn is_leading(&self) -> bool {
        self.round.is_some()
    }

    /// Applies what was decided, and ends or begins the service's time as the leader. Returns
    /// whether it began just now.
    ///
    /// # Errors
    /// The log cannot be read or applied, and nobody can repair it.
    pub fn follow(&mut self, partition: &mut Partition, now: Now) -> Result<bool, PartitionError> {
        let leading = partition.view().leading_round();
        let is_over = self.round.is_some() && self.round != leading;
        if is_over && !is_planted(PlantedBug::ServedTooLong) {
            // Before anything of the next leader is applied.
            self.end_round();
        }
        self.drop_if_corrupt(partition);
        self.apply_decided(partition)?;
        // What an interrupted time of leading left in the log is decided before more is proposed.
        let is_applied = self.service.log().end() == partition.replica().log_end()
            || is_planted(PlantedBug::BegunTooEarly);
        let Some(round) = leading.filter(|_| self.round.is_none() && is_applied) else {
            return Ok(false);
        };
        if !self.service.log().state().is_whole() {
            let error = "the log starts in the middle of a snapshot whose beginning is lost";
            return Err(PartitionError::State(error.into()));
        }
        if let Some(checkpointing) = S::State::CHECKPOINTING {
            let log = partition.view().log().clone();
            (checkpointing.attach)(self.service.log_mut().state_mut(), log);
        }
        self.round = Some(round);
        self.service.log_mut().handle_leading();
        self.service.begin(round, now);
        Ok(true)
    }

    fn end_round(&mut self) {
        self.round = None;
        self.service.log_mut().handle_lost_leadership();
        self.service.end();
    }

    /// A state whose checkpoint cannot be read is rebuilt from the log.
    fn drop_if_corrupt(&mut self, partition: &Partition) {
        let Some(checkpointing) = S::State::CHECKPOINTING else { return };
        let is_corrupt = (checkpointing.status)(self.service.log().state()).is_corrupt;
        if is_corrupt && self.load != LoadState::InProgress {
            tracing::warn!(
                partition = %named(partition.key()),
                "the checkpoint is corrupt; replaying the whole log"
            );
            self.end_round();
            self.service.log_mut().handle_loaded(AppliedState::new(partition.view().log().start()));
            (self.load, self.may_restore) = (LoadState::Wanted, false);
        }
    }

    fn apply_decided(&mut self, partition: &mut Partition) -> Result<(), PartitionError> {
        // Another thread may be moving the log's start.
        if partition.log().is_lent() && partition.is_being_cut() {
            return Ok(());
        }
        while matches!(self.load, LoadState::None | LoadState::Cached) {
            let is_cached = std::mem::replace(&mut self.load, LoadState::None) == LoadState::Cached;
            let (end, decided_end) = (self.service.log().end(), partition.decided_end());
            let start = partition.view().log().start();
            if end.max(start) >= decided_end {
                break;
            }
            let (from, size) = (end.max(start), step_size(READ_SIZE));
            if !is_cached && !partition.view().log().is_resident(from, size) {
                self.load = LoadState::Cold;
                break;
            }
            // If the pages are gone again since they were loaded, progress comes first.
            let may_wait = is_cached.then(synod_log::waiting::allow);
            let read = load::read(partition.view(), from, size);
            drop(may_wait);
            let batches = match read {
                Ok(batches) => batches,
                // The others have it: what is applied so far holds, and goes on once it is
                // repaired.
                Err(ReadError::Log(LogError::Corrupt { offsets, .. }))
                    if partition.has_peers() && !offsets.is_empty() =>
                {
                    partition.handle_unreadable(offsets);
                    break;
                }
                // Nothing is wrong with the records; the next turn tries again.
                Err(ReadError::Log(LogError::ResourceExhausted { .. })) => break,
                Err(ReadError::Log(error)) => return Err(error.into()),
                // Only what can be read is shown as decided; never spin if that fails.
                Err(error @ ReadError::Missing(_)) => {
                    tracing::error!(partition = %named(partition.key()), %error);
                    break;
                }
            };
            if end < start {
                // What this replica lacks is dropped: the replay starts over with a snapshot.
                self.load = LoadState::Wanted;
                break;
            }
            let is_stuck = std::mem::take(&mut self.is_replay_stuck);
            // A leader has just read the same for its proposal.
            if self.round.is_none() && self.service.log().state().is_cold() && !is_stuck {
                self.load = LoadState::Wanted;
                break;
            }
            for bytes in batches {
                load::each_run(bytes, |run| self.service.handle_run(&run))
                    .map_err(PartitionError::State)?;
            }
            if self.round.is_none() && self.service.log().end() < decided_end {
                self.load = LoadState::Wanted;
            }
        }
        Ok(())
    }

    /// The next that is to be done on another thread.
    pub fn poll_load(&mut self, partition: &Partition) -> Option<Load> {
        if self.load == LoadState::InProgress {
            return None;
        }
        if self.load == LoadState::Cold {
            self.load = LoadState::InProgress;
            let (log, end) = (partition.view().log().clone(), self.service.log().end());
            return Some(Load::of(move || {
                log.load(end.max(log.start()), step_size(READ_SIZE));
                CacheWork::Loaded
            }));
        }
        if let Some(work) = self.service.log_mut().poll_handling() {
            return Some(Load::of(work));
        }
        if let Some(checkpointing) = S::State::CHECKPOINTING
            && self.cache_check == LoadState::Wanted
        {
            self.cache_check = LoadState::InProgress;
            let state = self.service.log().state().clone();
            return Some(Load::of(move || {
                (checkpointing.check_cache)(&state);
                CacheWork::Checked
            }));
        }
        let saving = self.saving.poll(self.service.log_mut(), partition);
        let is_due = self.load == LoadState::Wanted && !self.saving.is_behind(self.service.log());
        if saving.is_some() || !is_due {
            return saving;
        }
        self.load = LoadState::InProgress;
        let (applied, start) = (self.service.log().applied(), partition.view().log().start());
        let applied = match applied.end() < start {
            true if is_planted(PlantedBug::GapSkipped) => applied.clone().beyond_gap(start),
            true => AppliedState::new(start),
            false => applied.clone(),
        };
        Some(Load::replay(partition, applied, self.may_restore))
    }

    /// The log is replayed, as far as it could be read.
    pub fn handle_loaded(&mut self, loaded: Loaded) {
        let applied = match loaded.take::<AppliedState<S::State>>().map_err(Loaded::take) {
            Ok(applied) => applied,
            Err(Ok(saving)) => return self.saving = saving,
            Err(Err(other)) => {
                return match other.take() {
                    Ok(CacheWork::Loaded) if self.load == LoadState::InProgress => {
                        self.load = LoadState::Cached
                    }
                    Ok(CacheWork::Checked) => self.cache_check = LoadState::None,
                    Ok(CacheWork::Loaded) | Err(_) => {}
                };
            }
        };
        self.load = LoadState::None;
        // One that was begun for an earlier leadership may come late.
        let is_news = applied.end() > self.service.log().end() && !applied.is_empty();
        self.is_replay_stuck = !is_news;
        if self.round.is_none() && is_news {
            self.service.log_mut().handle_loaded(applied);
            self.service.handle_applied(None);
            self.service.handle_answered();
        }
    }

    /// Proposes what was asked, and answers what was only read.
    ///
    /// # Errors
    /// The log failed.
    pub fn propose(
        &mut self,
        partition: &mut Partition,
        now: Now,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        let has_majority = !matches!(partition.role(), Role::Leader { quorum: false, .. });
        while (has_majority || !self.service.waits_for_majority())
            && (!partition.is_ready() || partition.prepare_append(None, effects))
            && let Some(proposal) = self.service.poll_proposal()
        {
            let proposed = match encode(&proposal, now.wall_ms) {
                Ok(batch) => partition.propose(batch, effects)?.map_err(|refusal| {
                    let is_full = refusal == AppendError::ResourceExhausted;
                    let reason = if is_full { NotDone::DiskFull } else { NotDone::Refused };
                    (reason, refusal.to_string())
                }),
                Err(error) => Err((NotDone::Refused, error.to_string())),
            };
            match proposed {
                Ok((base, _)) => assert_eq!(base, proposal.base_offset, "one writer"),
                Err((reason, error)) => self.handle_refused(partition, reason, &error),
            }
        }
        let reads = self.service.log_mut().reads_mut();
        if reads.needs_confirmation()
            && let Some(number) = partition.confirm(effects)?
        {
            reads.handle_asked(number);
        }
        reads.handle_confirmed(partition.confirmed());
        if !has_majority {
            reads.handle_unconfirmed();
        }
        self.service.handle_answered();
        Ok(())
    }

    fn handle_refused(&mut self, partition: &Partition, reason: NotDone, error: &str) {
        tracing::warn!(
            partition = %named(partition.key()), error,
            "cannot append to the state log; rejecting the pending requests"
        );
        self.service.handle_refused(reason);
        let wrote_nothing = self.service.log().end() == partition.replica().log_end();
        if wrote_nothing && !self.service.has_begun() {
            self.end_round();
        }
    }

    /// Whether a compaction would write most of the log again as it is.
    pub fn is_mostly_live(&self, partition: &Partition) -> bool {
        let status = S::State::CHECKPOINTING.map(|it| (it.status)(self.service.log().state()));
        status.is_some_and(|it| partition.view().log().size() / 2 < it.live_size)
    }

    /// Keeps the log short. To be called each second or so.
    ///
    /// # Errors
    /// The log failed.
    pub fn keep_short(
        &mut self,
        partition: &mut Partition,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.saving.handle_maintenance();
        if self.cache_check == LoadState::None {
            self.cache_check = LoadState::Wanted;
        }
        if self.round.is_none() {
            return Ok(());
        }
        let log = self.service.log_mut();
        log.keep_short();
        let before = log.useless_before();
        if partition.view().log().start() < before {
            partition.delete(Some(before), None, effects)?;
        }
        Ok(())
    }

    /// Ends the service together with its host.
    pub fn into_service(mut self) -> S {
        self.service.log_mut().handle_lost_leadership();
        self.service
    }
}

impl<S: Service + fmt::Debug> fmt::Debug for Host<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Host { service, round, load, .. } = self;
        f.debug_tuple("Host").field(service).field(round).field(load).finish()
    }
}
