//! Backoff for leadership changes, based on the controller's recent decisions.
//!
//! A flapping link or broker must not cause unlimited new rounds. A partition's backoff grows with
//! each leader assignment, and a broker's with each failure, until they have been stable for a
//! while. The state is in memory only: a new controller starts without it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use synod_log::key::PartitionKey;

use crate::metadata::{BrokerId, IncarnationId};

/// Wait after a first event.
const FIRST_WAIT_TICKS: u64 = 10;

/// Longest wait.
const LONGEST_WAIT_TICKS: u64 = 600;

/// For how long a broker that could not replicate gets no leaderships back: 5 minutes. Only leading
/// shows whether it has recovered, and each failed attempt stops its partitions for seconds.
const PROBATION_TICKS: u64 = 6_000;

/// Leaderships move after reports of slowness for this long: 3.5 s. One slow sync or one large
/// batch causes fewer.
const SLOW_TICKS: u64 = 70;

/// Such reports come once a second, so their series has ended after 1.75 s without one.
const SLOW_GAP_TICKS: u64 = 35;

/// Peace of this many waits takes one event back.
const PEACE_WAITS: u64 = 4;

/// Level at which the wait is longest.
const HIGHEST_LEVEL: u32 = 7;

const _: () = assert!(FIRST_WAIT_TICKS << (HIGHEST_LEVEL - 1) >= LONGEST_WAIT_TICKS);

/// How long to wait at a level.
fn wait_ticks(level: u32) -> u64 {
    match level.checked_sub(1) {
        None => 0,
        Some(doublings) => (FIRST_WAIT_TICKS << doublings).min(LONGEST_WAIT_TICKS),
    }
}

/// Exponential back-off of one thing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Backoff {
    level: u32,
    event_tick: u64,
}

impl Backoff {
    fn note(&mut self, tick: u64) {
        self.level = (self.level_at(tick) + 1).min(HIGHEST_LEVEL);
        self.event_tick = tick;
    }

    /// The level after the peace since the last event.
    fn level_at(&self, tick: u64) -> u32 {
        let mut peace = tick - self.event_tick;
        let mut level = self.level;
        while level > 0 && peace >= PEACE_WAITS * wait_ticks(level) {
            peace -= PEACE_WAITS * wait_ticks(level);
            level -= 1;
        }
        level
    }

    fn due_tick(&self) -> u64 {
        self.event_tick + wait_ticks(self.level)
    }
}

/// The waits of all partitions and brokers. Drive it with ticks and with what was decided.
#[derive(Clone, Debug, Default)]
pub struct Pacing {
    tick: u64,
    partitions: BTreeMap<PartitionKey, Backoff>,
    brokers: BTreeMap<BrokerId, Backoff>,
    /// Brokers that could not lead a partition, and until when they are rather not asked again.
    unfit: BTreeMap<(PartitionKey, BrokerId), u64>,
    /// Incarnations that could not replicate although they were linked, and the tick of that.
    on_probation: BTreeMap<BrokerId, (IncarnationId, u64)>,
    /// The ticks of the first and the last report in each broker's latest series.
    slow: BTreeMap<BrokerId, RangeInclusive<u64>>,
    /// Lives that said they are ending.
    leaving: BTreeSet<(BrokerId, IncarnationId)>,
}

impl Pacing {
    /// A tick passed.
    pub fn handle_tick(&mut self) {
        self.tick += 1;
        if self.tick.is_multiple_of(LONGEST_WAIT_TICKS) {
            let tick = self.tick;
            self.partitions.retain(|_, backoff| backoff.level_at(tick) > 0);
            self.unfit.retain(|_, until_tick| *until_tick > tick);
            self.brokers.retain(|_, backoff| backoff.level_at(tick) > 0);
        }
    }

    /// A leader was assigned.
    pub fn note_assigned(&mut self, partition: PartitionKey) {
        self.partitions.entry(partition).or_default().note(self.tick);
    }

    /// A broker could not lead a partition that it was assigned.
    pub fn note_unfit(&mut self, partition: PartitionKey, broker: BrokerId) {
        self.unfit.insert((partition, broker), self.tick + LONGEST_WAIT_TICKS);
    }

    /// Whether the broker could not lead the partition lately: others are asked first.
    #[must_use]
    pub fn is_unfit(&self, partition: PartitionKey, broker: BrokerId) -> bool {
        self.unfit.get(&(partition, broker)).is_some_and(|until_tick| *until_tick > self.tick)
    }

    /// A broker reports that it leads too slowly. Returns whether it has for long enough.
    pub fn note_slow(&mut self, broker: BrokerId) -> bool {
        let series = self.slow.get(&broker).filter(|_| self.is_slow(broker));
        let first = series.map_or(self.tick, |ticks| *ticks.start());
        self.slow.insert(broker, first..=self.tick);
        self.tick - first >= SLOW_TICKS
    }

    /// Whether a broker has just reported that.
    #[must_use]
    pub fn is_slow(&self, broker: BrokerId) -> bool {
        self.slow.get(&broker).is_some_and(|ticks| self.tick - ticks.end() < SLOW_GAP_TICKS)
    }

    /// A leader is too slow, or has lost its quorum although its heartbeats reach a majority.
    pub fn note_replication_failure(&mut self, broker: BrokerId, incarnation: IncarnationId) {
        self.on_probation.insert(broker, (incarnation, self.tick));
    }

    /// Whether that happened to this incarnation recently.
    #[must_use]
    pub fn is_on_probation(&self, broker: BrokerId, incarnation: IncarnationId) -> bool {
        let failure = self.on_probation.get(&broker);
        failure.is_some_and(|(failed, tick)| {
            *failed == incarnation && self.tick < tick + PROBATION_TICKS
        })
    }

    /// A broker was lost.
    pub fn note_lost(&mut self, broker: BrokerId) {
        self.brokers.entry(broker).or_default().note(self.tick);
    }

    /// A broker in this incarnation is about to stop.
    pub fn note_leaving(&mut self, broker: BrokerId, incarnation: IncarnationId) {
        self.leaving.retain(|(other, _)| *other != broker);
        self.leaving.insert((broker, incarnation));
    }

    /// Whether the partition's leader may be replaced now.
    #[must_use]
    pub fn may_assign(&self, partition: PartitionKey) -> bool {
        self.partitions.get(&partition).is_none_or(|backoff| backoff.due_tick() <= self.tick)
    }

    /// Whether the partition has been left in peace: what is merely better is allowed then.
    #[must_use]
    pub fn is_quiet(&self, partition: PartitionKey) -> bool {
        self.partitions.get(&partition).is_none_or(|backoff| backoff.level_at(self.tick) == 0)
    }

    /// Whether a lost broker that has been heard for `steady_ticks` may return.
    #[must_use]
    pub fn may_return(
        &self,
        broker: BrokerId,
        incarnation: IncarnationId,
        steady_ticks: u64,
    ) -> bool {
        let wait = match self.brokers.get(&broker) {
            None => wait_ticks(1),
            Some(backoff) if backoff.due_tick() > self.tick => return false,
            Some(backoff) => wait_ticks(backoff.level_at(self.tick).max(1)),
        };
        steady_ticks >= wait && !self.leaving.contains(&(broker, incarnation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::TopicId;

    const P: PartitionKey = TopicId::from_bytes([1; 16]).partition(0);

    fn pass(pacing: &mut Pacing, ticks: u64) {
        (0..ticks).for_each(|_| pacing.handle_tick());
    }

    /// Ten minutes with a fault of `length` ticks every `period`, and a leader assignment whenever
    /// it is there and that is allowed; returns the leader assignments' ticks.
    fn assignments(period: u64, length: u64) -> Vec<u64> {
        let mut pacing = Pacing::default();
        let mut assigned = Vec::new();
        for tick in 0..12_000 {
            if tick % period < length && pacing.may_assign(P) {
                pacing.note_assigned(P);
                assigned.push(tick);
            }
            pacing.handle_tick();
        }
        assigned
    }

    #[test]
    fn persistent_or_flapping_fault_causes_few_rounds() {
        for (period, length) in [(1, 1), (20, 10)] {
            let rounds = assignments(period, length);
            assert!(rounds.len() < 28, "{period}: {rounds:?}");
            let late = &rounds[rounds.len() - 5..];
            assert!(late.windows(2).all(|pair| pair[1] - pair[0] >= 600), "{rounds:?}");
        }
    }

    #[test]
    fn infrequent_faults_cause_no_backoff() {
        // A broker that is killed every five seconds.
        let rounds = assignments(100, 1);
        assert_eq!(rounds.len(), 120, "{rounds:?}");
    }

    #[test]
    fn partition_backoff_expires_after_a_stable_period() {
        let mut pacing = Pacing::default();
        assert!(pacing.is_quiet(P) && pacing.may_assign(P));
        pacing.note_assigned(P);
        assert!(!pacing.is_quiet(P) && !pacing.may_assign(P));
        assert!(pacing.may_assign(TopicId::of(P).partition(1)));
        pass(&mut pacing, 10);
        assert!(!pacing.is_quiet(P) && pacing.may_assign(P));
        pass(&mut pacing, 30);
        assert!(pacing.is_quiet(P));
        pass(&mut pacing, 600);
        assert!(pacing.partitions.is_empty(), "nothing is remembered for ever");
    }

    #[test]
    fn broker_that_failed_to_lead_is_marked_unfit_for_a_limited_time() {
        let mut pacing = Pacing::default();
        pacing.note_unfit(P, BrokerId(1));
        assert!(pacing.is_unfit(P, BrokerId(1)) && !pacing.is_unfit(P, BrokerId(2)));
        assert!(!pacing.is_unfit(TopicId::of(P).partition(1), BrokerId(1)), "another partition");
        pass(&mut pacing, LONGEST_WAIT_TICKS - 1);
        assert!(pacing.is_unfit(P, BrokerId(1)));
        pass(&mut pacing, 1);
        assert!(!pacing.is_unfit(P, BrokerId(1)) && pacing.unfit.is_empty());
    }

    #[test]
    fn lost_broker_returns_after_it_has_been_stable_long_enough() {
        let (broker, incarnation) = (BrokerId(1), IncarnationId([1; 16]));
        let mut pacing = Pacing::default();
        assert!(
            !pacing.may_return(broker, incarnation, 9)
                && pacing.may_return(broker, incarnation, 10)
        );
        for expected in [10, 20, 40] {
            pacing.note_lost(broker);
            pass(&mut pacing, expected - 1);
            assert!(!pacing.may_return(broker, incarnation, 1000), "{expected}");
            pass(&mut pacing, 1);
            assert!(!pacing.may_return(broker, incarnation, expected - 1), "{expected}");
            assert!(pacing.may_return(broker, incarnation, expected), "{expected}");
        }
        pacing.note_leaving(broker, incarnation);
        assert!(!pacing.may_return(broker, incarnation, 1000));
        assert!(pacing.may_return(broker, IncarnationId([9; 16]), 1000), "its next incarnation");
    }
}
