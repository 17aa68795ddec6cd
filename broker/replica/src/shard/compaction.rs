//! Compacts a shard's partitions one at a time, up to the offsets that the controller decided.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use synod_cluster::controller::Ask;
use synod_cluster::controller::request::{CompactionReport, DueCompaction, LedPartition};
use synod_cluster::kafka_config::CompactionConfig;
use synod_cluster::limits::{COMPACTION_BACKOFF, LEADERSHIP_REQUEST_PARTITIONS};
use synod_cluster::metadata::{TopicId, named};
use synod_cluster::state_log::Now;
use synod_log::LogError;
use synod_log::key::PartitionKey;

use super::leadership::InFlight;
use super::{Shard, Work};
use crate::calls::Task;
use crate::compaction::{Goal, Pass, PassStep};
use crate::device::DeviceBudget;
use crate::partition::{Partition, PartitionError};

/// While clients write, the step size is divided by this.
const SHORT_STEP: usize = 8;

/// Limits a broker to one compaction pass per [`Lane`] across all shards, because each pass needs
/// memory for its keys.
#[derive(Clone, Debug, Default)]
pub struct CompactionTurn(Arc<[AtomicBool; LANES.len()]>);

/// Separates internal topics from client topics. The logs of groups and transactions must stay
/// short, because their next coordinator replays them. So their compaction neither yields to
/// clients nor waits for a client topic's pass, which may take hours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lane {
    Clients,
    Internal,
}

const LANES: [Lane; 2] = [Lane::Clients, Lane::Internal];

impl Lane {
    fn of(partition: &Partition) -> Lane {
        if partition.view().config().is_internal { Lane::Internal } else { Lane::Clients }
    }
}

/// A lane's permit, held while a partition is compacted.
#[derive(Debug)]
struct Turn(CompactionTurn, Lane);

impl CompactionTurn {
    fn take(&self, lane: Lane) -> Option<Turn> {
        let was_taken = self.0[lane as usize].swap(true, Ordering::AcqRel);
        (!was_taken).then(|| Turn(self.clone(), lane))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.0[self.1 as usize].store(false, Ordering::Release);
    }
}

/// A shard's compaction state.
#[derive(Debug)]
pub(super) struct Compactor {
    turn: CompactionTurn,
    /// One for each of [`LANES`].
    rounds: [Round; LANES.len()],
    reporting: InFlight,
}

/// The state of one lane, which compacts its partitions round-robin.
#[derive(Debug, Default)]
struct Round {
    current: Option<Current>,
    /// The partition that was compacted last.
    last: Option<PartitionKey>,
    /// The last pass failed, usually because the disk was full.
    has_failed: bool,
    /// Earliest time for the next pass.
    again_ms: u64,
}

#[derive(Debug)]
struct Current {
    key: PartitionKey,
    _turn: Turn,
    /// The pass between two of its steps.
    pass: Option<Box<Pass>>,
    pace: Pace,
}

/// When the steps of a pass begin, and how large they are.
#[derive(Debug, Default)]
struct Pace {
    /// Start time and size in bytes of the last step.
    began_ms: u64,
    step_size: usize,
    /// End of the pause after that step, and earliest start of the next. `None` while it runs.
    rested_ms: Option<u64>,
    due_ms: Option<u64>,
}

impl Pace {
    /// Returns the size of the next step if it may begin now. Call only between steps.
    fn poll_step(
        &mut self,
        config: &CompactionConfig,
        budget: Option<&DeviceBudget>,
        now_ms: u64,
    ) -> Option<usize> {
        let is_busy = budget.is_some_and(|it| it.is_busy(now_ms));
        let charge = || {
            budget.map_or(now_ms, |it| it.charge_step(self.step_size as u64, self.began_ms, now_ms))
        };
        let rested_ms = *self.rested_ms.get_or_insert_with(charge);
        // Each byte is read, and most are written again. The limit may change meanwhile.
        let least_ms = 2000 * self.step_size as u64 / config.size_per_second.max(1);
        if now_ms < *self.due_ms.insert(rested_ms.max(self.began_ms + least_ms)) {
            return None;
        }
        let step_size = config.step_size / if is_busy { SHORT_STEP } else { 1 };
        *self = Pace { began_ms: now_ms, step_size, ..Pace::default() };
        Some(step_size)
    }
}

impl Compactor {
    pub(super) fn new(turn: CompactionTurn) -> Compactor {
        Compactor { turn, rounds: Default::default(), reporting: InFlight::default() }
    }

    /// When the next step is due.
    pub(super) fn next_timer_ms(&self) -> Option<u64> {
        self.rounds.iter().filter_map(|round| round.current.as_ref()?.pace.due_ms).min()
    }

    fn round_of(&mut self, key: PartitionKey) -> Option<&mut Round> {
        self.rounds.iter_mut().find(|round| round.current.as_ref().is_some_and(|it| it.key == key))
    }
}

impl Round {
    /// Postpones compaction after a failed pass. Only a device failure is fatal: other errors are
    /// transient or get repaired.
    fn put_off(&mut self, key: PartitionKey, error: LogError) -> Result<(), PartitionError> {
        if matches!(error, LogError::Io { .. } | LogError::Poisoned) {
            return Err(error.into());
        }
        tracing::warn!(
            partition = %named(key), %error,
            "cannot compact the partition; retrying later"
        );
        self.has_failed = true;
        Ok(())
    }

    /// Whether the next pass may begin.
    fn is_free(&mut self, now: Now) -> bool {
        if std::mem::take(&mut self.has_failed) {
            self.again_ms = now.mono_ms + COMPACTION_BACKOFF.as_millis() as u64;
        }
        self.current.is_none() && now.mono_ms >= self.again_ms
    }
}

impl Shard {
    /// Reports finished and due compactions to the controller, and begins the next passes.
    pub(super) fn compact(&mut self, now: Now) -> Result<(), PartitionError> {
        self.report_compaction(now);
        LANES.into_iter().try_for_each(|lane| self.begin_compaction(lane, now))
    }

    fn begin_compaction(&mut self, lane: Lane, now: Now) -> Result<(), PartitionError> {
        if !self.compactor.rounds[lane as usize].is_free(now) {
            return Ok(());
        }
        let Some(turn) = self.compactor.turn.take(lane) else { return Ok(()) };
        let mut behind: Vec<(PartitionKey, Goal)> = self.partitions_behind(lane).collect();
        behind.sort_unstable_by_key(|(key, _)| *key);
        let round = &mut self.compactor.rounds[lane as usize];
        let after = behind.partition_point(|(key, _)| round.last.is_some_and(|last| *key <= last));
        behind.rotate_left(after);
        for (key, goal) in behind {
            let Some(partition) = self.partitions.activate(&key) else { continue };
            match partition.begin_compaction(goal, now.wall_ms) {
                Ok(None) => {}
                Ok(Some(pass)) => {
                    let pace = Pace { began_ms: now.mono_ms, ..Pace::default() };
                    round.current =
                        Some(Current { key, _turn: turn, pass: Some(pass.into()), pace });
                    round.last = Some(key);
                    break;
                }
                Err(error) => return round.put_off(key, error),
            }
        }
        Ok(())
    }

    /// A lane's partitions that are not yet compacted up to the decided offset.
    fn partitions_behind(&self, lane: Lane) -> impl Iterator<Item = (PartitionKey, Goal)> + '_ {
        let image = self.reconciler.image();
        let compacted = self.compacted().filter(move |(_, partition)| Lane::of(partition) == lane);
        compacted.filter_map(move |(key, partition)| {
            let known = image.partition(TopicId::of(key), key.partition)?;
            let decided = known.compaction.as_deref()?;
            let goal = Goal { end: decided.end, removed_end: decided.removed_end };
            (partition.compacted_end() < goal.end).then_some((key, goal))
        })
    }

    /// The partitions of compacted topics.
    fn compacted(&self) -> impl Iterator<Item = (PartitionKey, &Partition)> {
        let compacted = self.partitions.active().filter(|it| it.view().config().compact);
        compacted.map(|partition| (partition.key(), partition))
    }

    /// Starts the next step of each pass, if it is due.
    pub(super) fn resume_compaction(&mut self, now: Now) {
        LANES.into_iter().for_each(|lane| self.resume_pass(lane, now));
    }

    fn resume_pass(&mut self, lane: Lane, now: Now) {
        let budget = (lane == Lane::Clients).then(|| self.inbox.calls().device_budget());
        let round = &mut self.compactor.rounds[lane as usize];
        let Some(current) = round.current.as_mut().filter(|it| it.pass.is_some()) else { return };
        let Some(partition) = self.partitions.get(&current.key) else {
            round.current = None;
            return;
        };
        let config = partition.view().config().compaction;
        if let Some(step_size) = current.pace.poll_step(&config, budget, now.mono_ms)
            && let Some(mut pass) = current.pass.take()
        {
            pass.set_step_size(step_size);
            self.outputs.work.push(Work::Compact(current.key, pass));
        }
    }

    /// Handles the result of a compaction step.
    pub(super) fn handle_compacted(
        &mut self,
        key: PartitionKey,
        mut pass: Box<Pass>,
        step: Result<PassStep, LogError>,
    ) -> Result<(), PartitionError> {
        let Some(round) = self.compactor.round_of(key) else { return Ok(()) };
        let Some(partition) = self.partitions.activate(&key) else {
            round.current = None;
            return Ok(());
        };
        let is_done = matches!(step, Ok(PassStep::Done));
        let goes_on = partition.handle_compacted(&mut pass);
        match step {
            Ok(PassStep::More) if goes_on => {
                if let Some(current) = &mut round.current {
                    current.pass = Some(pass);
                }
                return Ok(());
            }
            Ok(_) => {}
            Err(error) => round.put_off(key, error)?,
        }
        partition.end_compaction()?;
        if is_done {
            // Closing the replaced segments frees their space, which is slow.
            self.outputs.work.push(Work::Run(Task(Box::new(move || drop(pass)))));
        }
        round.current = None;
        Ok(())
    }

    fn report_compaction(&mut self, now: Now) {
        let (me, image) = (self.place.broker, self.reconciler.image());
        if !self.compactor.reporting.is_free() {
            return;
        }
        let (mut done, mut due) = (Vec::new(), Vec::new());
        for (key, partition) in self.compacted() {
            let topic = TopicId::of(key);
            let Some(known) = image.partition(topic, key.partition) else { continue };
            let decided = known.compaction.as_deref();
            let end = partition.compacted_end();
            if decided.is_some_and(|it| it.end <= end && !it.done.contains(&me)) {
                done.push((topic, key.partition, end));
            }
            if let Some(round) = partition.view().leading_round()
                && let Some(end) = partition.due_compaction(now.expiry_ms())
                && !self.hosts.is_mostly_live(partition)
                && decided.is_none_or(|it| it.end < end && it.done.contains(&me))
            {
                let led = LedPartition { topic, partition: key.partition, round };
                due.push(DueCompaction { led, end });
            }
        }
        done.truncate(LEADERSHIP_REQUEST_PARTITIONS);
        due.truncate(LEADERSHIP_REQUEST_PARTITIONS);
        if !done.is_empty() || !due.is_empty() {
            // A report has one timestamp, which starts tombstone retention for `done` and ends it
            // for `due`. While the clock is uncertain they need different times, and so separate
            // reports.
            let time_ms = if done.is_empty() { now.expiry_ms() } else { now.wall_ms };
            if time_ms != now.expiry_ms() {
                due.clear();
            }
            let report = CompactionReport { broker: me, time_ms, done, due };
            let request = self.compactor.reporting.request(Ask::Compact(report));
            self.outputs.requests.push(request);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn limited(size_per_second: u64) -> CompactionConfig {
        let (lag_min, lag_max, step_size) = (Duration::ZERO, Duration::MAX, 8_000);
        CompactionConfig {
            dirty_share: 0,
            lag_min,
            lag_max,
            delete_retention: Duration::ZERO,
            memory_size: 0,
            size_per_second,
            step_size,
        }
    }

    #[test]
    fn pass_runs_at_the_io_limit_with_or_without_client_writes() {
        let busy = DeviceBudget::default();
        busy.note_client_writes(1 << 30, 10_000);
        for budget in [None, Some(&busy)] {
            let mut pace = Pace::default();
            let steps = (0..10_000).filter_map(|now| pace.poll_step(&limited(16_000), budget, now));
            assert_eq!(2 * steps.sum::<usize>(), 10 * 16_000);
        }
    }

    #[test]
    fn raising_the_io_limit_ends_the_current_wait() {
        let mut pace = Pace::default();
        assert!(pace.poll_step(&limited(1), None, 0).is_some());
        assert!(pace.poll_step(&limited(1), None, 1_000).is_none());
        assert!(pace.poll_step(&limited(16_000), None, 1_001).is_some());
    }
}
