//! Connectivity between brokers, as one broker derives it from heartbeats.
//!
//! Every broker reports to the others whose heartbeats it receives. Two brokers are *linked* if
//! each receives the other's: a one-way link does not count, because replicas need responses. A
//! broker that receives nothing from this one is treated as silent, since it would miss leader
//! assignments. This module is pure (time is counted in ticks), and safety does not depend on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::lagging::LagReports;
use super::link_history::{CALM_TICKS, Links};
use super::status::BrokerStatus;
use crate::metadata::membership::Membership;
use crate::metadata::{BrokerId, IncarnationId, image::BrokerImage};

/// A broker is not judged by its links before it has been heard for this long: when it starts, it
/// hears nobody at first.
const STEADY_TIMEOUTS: u64 = 2;

/// A registered broker that was never heard counts as gone only after this many time-outs of this
/// broker's own incarnation: when all start together, some come later.
const START_TIMEOUTS: u64 = 6;

/// A broker withdraws when only its own disk has been stalled for this many timeouts. A stall that
/// all brokers share does not begin and end in the same moment for each.
const WITHDRAWAL_TIMEOUTS: u64 = 2;

/// A stalled or full disk explains missing responses for this many timeouts after it has recovered.
/// Leaders need some time to notice that, and their resignations to expire.
const RECOVERY_TIMEOUTS: u64 = 10;

/// What a broker's heartbeat tells about itself and others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// How many times its data directory has been started.
    pub start: u64,
    /// Its present incarnation.
    pub incarnation: IncarnationId,
    /// How far it has applied the metadata log.
    pub metadata_end: u64,
    /// The brokers that it hears.
    pub hears: BTreeSet<BrokerId>,
    /// The brokers that it is linked to.
    pub linked: BTreeMap<BrokerId, Sighting>,
}

/// What a broker tells of another one that it is linked to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// The other one's incarnation.
    pub incarnation: IncarnationId,
    /// How far that one has applied the metadata log.
    pub metadata_end: u64,
}

/// A broker's last heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Heard {
    /// When it came.
    tick: u64,
    /// Tick of the last heartbeat that told of hearing this broker.
    linked_tick: Option<u64>,
    /// Tick since when there was no gap between those.
    since: u64,
    /// Its process has ended since, as it seems.
    departed: bool,
    report: Report,
    status: Option<BrokerStatus>,
}

/// The heartbeats that one broker hears. Drive it with ticks and heartbeats.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connectivity {
    me: BrokerId,
    timeout_ticks: u64,
    tick: u64,
    heard: BTreeMap<BrokerId, Heard>,
    links: Links,
    membership: Arc<Membership>,
    own_status: Option<BrokerStatus>,
    /// For how many ticks this broker has been stalled while a majority of the voters could write.
    stalled_alone_ticks: u64,
    /// The last tick at which each broker reported a stalled or full disk.
    disk_fault_ticks: BTreeMap<BrokerId, u64>,
    /// The replicas that are not in sync, which brokers report apart from their heartbeats.
    pub lagging: LagReports,
}

impl Connectivity {
    /// Begins with nobody heard. A broker counts as gone after `timeout_ticks` of silence.
    #[must_use]
    pub fn new(me: BrokerId, timeout_ticks: u32) -> Self {
        assert!(timeout_ticks > 0, "a heartbeat has to count for some time");
        let (heard, links) = (BTreeMap::new(), Links::default());
        Self {
            me,
            timeout_ticks: timeout_ticks.into(),
            tick: 0,
            heard,
            links,
            membership: Arc::default(),
            own_status: None,
            stalled_alone_ticks: 0,
            disk_fault_ticks: BTreeMap::new(),
            lagging: LagReports::default(),
        }
    }

    /// Changes the silence after which a broker counts as gone.
    pub fn set_timeout(&mut self, ticks: u32) {
        self.timeout_ticks = ticks.into();
    }

    /// The cluster has these brokers from now on.
    pub fn handle_membership(&mut self, membership: Arc<Membership>) {
        self.heard.retain(|broker, _| membership.member(*broker).is_some());
        self.membership = membership;
    }

    /// See [`Membership::is_hub`]. Two others count as linked while both are linked to this broker.
    #[must_use]
    pub fn is_hub(&self, broker: BrokerId) -> bool {
        self.membership.is_hub(broker)
    }

    /// Whose link to `other` is known, and stands for that of `broker`.
    fn witness(&self, broker: BrokerId, other: BrokerId) -> BrokerId {
        if self.is_hub(broker) || self.is_hub(other) { broker } else { self.me }
    }

    /// Whether a broker has been heard for a while, and has the metadata log up to its own start.
    #[must_use]
    pub fn follows(&self, broker: &BrokerImage) -> bool {
        let has_log = self.fresh(broker.id).is_some_and(|it| it.report.metadata_end > broker.since);
        broker.id == self.me || has_log && self.is_reliable(broker.id)
    }

    /// A tick passed.
    pub fn handle_tick(&mut self) {
        self.tick += 1;
        let can_write = |it| self.status(it).is_some_and(|it| !it.is_stalled && !it.is_full);
        let is_stalled_alone = self.own_status.is_some_and(|it| it.is_stalled)
            && is_majority(&self.membership.voters, can_write);
        self.stalled_alone_ticks = if is_stalled_alone { self.stalled_alone_ticks + 1 } else { 0 };
        let brokers: BTreeSet<BrokerId> = self.heard.keys().copied().chain([self.me]).collect();
        let hubs: Vec<BrokerId> = brokers.iter().copied().filter(|it| self.is_hub(*it)).collect();
        for a in &hubs {
            for b in brokers.iter().filter(|b| *b > a || !hubs.contains(b)) {
                // Of two that are both out of sight nothing is known.
                if self.sees(*a) || self.sees(*b) {
                    let is_up = self.is_linked(*a, *b);
                    self.links.note(self.tick, *a, *b, is_up);
                }
            }
        }
    }

    /// Takes a heartbeat, and tells whether it is news: one of an earlier start than known is not.
    pub fn handle_heartbeat(&mut self, from: BrokerId, report: Report) -> bool {
        let known = self.heard.get(&from);
        if from == self.me || known.is_some_and(|known| known.report.start > report.start) {
            return false;
        }
        let same = known.filter(|known| known.report.incarnation == report.incarnation);
        let linked = report.hears.contains(&self.me);
        let linked_tick =
            if linked { Some(self.tick) } else { same.and_then(|known| known.linked_tick) };
        let since = match same {
            Some(known) if self.is_linked_lately(known) => known.since,
            Some(known) if known.linked_tick.is_none() && !linked => known.since,
            _ => self.tick,
        };
        let heard =
            Heard { tick: self.tick, linked_tick, since, departed: false, report, status: None };
        self.heard.insert(from, heard);
        true
    }

    /// Takes this broker's own status, or the one in the heartbeat that was just handled.
    pub fn handle_status(&mut self, broker: BrokerId, status: BrokerStatus) {
        if status.is_stalled || status.is_full {
            self.disk_fault_ticks.insert(broker, self.tick);
        }
        if broker == self.me {
            self.own_status = Some(status);
        } else if let Some(heard) = self.heard.get_mut(&broker) {
            heard.status = Some(status);
        }
    }

    /// The latest status of this broker, or of one that it hears.
    #[must_use]
    pub fn status(&self, broker: BrokerId) -> Option<&BrokerStatus> {
        if broker == self.me {
            return self.own_status.as_ref();
        }
        self.heard.get(&broker).filter(|_| self.is_heard(broker))?.status.as_ref()
    }

    /// Whether a broker reports that it cannot append.
    #[must_use]
    pub fn is_full(&self, broker: BrokerId) -> bool {
        self.status(broker).is_some_and(|it| it.is_full)
    }

    /// Whether a broker reports a stalled or full disk, or did so a moment ago.
    #[must_use]
    pub fn had_disk_fault(&self, broker: BrokerId) -> bool {
        let last = self.disk_fault_ticks.get(&broker);
        last.is_some_and(|tick| self.tick - tick < RECOVERY_TIMEOUTS * self.timeout_ticks)
    }

    /// Whether the cluster is better off without this broker, because its disk is stalled. Its
    /// heartbeats then say that it hears no other broker, so that the controller declares it lost.
    #[must_use]
    pub fn is_withdrawn(&self) -> bool {
        self.stalled_alone_ticks >= WITHDRAWAL_TIMEOUTS * self.timeout_ticks
    }

    /// Whether the last heartbeat of a broker, however old, came from its registered incarnation.
    #[must_use]
    pub fn was_heard(&self, broker: &BrokerImage) -> bool {
        self.heard.get(&broker.id).is_some_and(|it| it.report.incarnation == broker.incarnation)
    }

    /// The process of a broker has ended, as it seems: it counts as silent until it is heard again.
    /// Tells whether that is news.
    pub fn handle_departed(&mut self, broker: BrokerId, incarnation: IncarnationId) -> bool {
        let known = self.heard.get_mut(&broker);
        let known = known.filter(|it| !it.departed && it.report.incarnation == incarnation);
        known.is_some_and(|known| {
            known.departed = true;
            true
        })
    }

    /// Another broker asks to be registered, perhaps before its first heartbeat came. That is a
    /// sign of life like a heartbeat that tells of hearing nobody yet.
    pub fn handle_registration(&mut self, from: BrokerId, start: u64, incarnation: IncarnationId) {
        if self.heard.get(&from).is_none_or(|known| known.report.incarnation != incarnation) {
            let (hears, linked) = (BTreeSet::new(), BTreeMap::new());
            let report = Report { start, incarnation, metadata_end: 0, hears, linked };
            self.handle_heartbeat(from, report);
        }
    }

    /// Ticks of this broker's incarnation.
    #[must_use]
    pub fn tick(&self) -> u64 {
        self.tick
    }

    /// The other brokers that this one hears, whether or not they hear it.
    pub fn heard(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.heard.keys().copied().filter(|broker| self.is_heard(*broker))
    }

    /// Whether a broker is one of them.
    #[must_use]
    pub fn is_heard(&self, broker: BrokerId) -> bool {
        self.heard
            .get(&broker)
            .is_some_and(|it| !it.departed && self.tick - it.tick < self.timeout_ticks)
    }

    /// The other brokers that this one is linked to, to be told to all. Told of for a shorter time
    /// than a silent broker counts as there: whoever is told must not wait longer for that.
    pub fn linked(&self) -> impl Iterator<Item = (BrokerId, Sighting)> + '_ {
        let lately = |tick: u64| 5 * (self.tick - tick) < 3 * self.timeout_ticks;
        let is_told = move |it: &Heard| !it.departed && it.linked_tick.is_some_and(lately);
        let linked = self.heard.iter().filter(move |(_, it)| is_told(it));
        linked.map(|(broker, Heard { report, .. })| {
            let Report { incarnation, metadata_end, .. } = *report;
            (*broker, Sighting { incarnation, metadata_end })
        })
    }

    /// Whether `a` and `b` hear each other. Of two others, only what they tell themselves counts;
    /// where this broker is linked to one of them alone, its word does for both.
    #[must_use]
    pub fn is_linked(&self, a: BrokerId, b: BrokerId) -> bool {
        if a != b && !self.is_hub(a) && !self.is_hub(b) {
            let is_there =
                |it| self.sees(it) || self.membership.voters.iter().any(|hub| self.tells(*hub, it));
            return is_there(a) && is_there(b);
        }
        a == b || self.hears(a, b) && self.hears(b, a) || self.tells(a, b) || self.tells(b, a)
    }

    fn hears(&self, a: BrokerId, b: BrokerId) -> bool {
        if a == self.me {
            return self.fresh(b).is_some();
        }
        self.fresh(a).is_some_and(|heard| heard.report.hears.contains(&b))
    }

    /// Whether `teller` says that it is linked to a broker that this one is not linked to.
    fn tells(&self, teller: BrokerId, of: BrokerId) -> bool {
        of != self.me
            && self.fresh(of).is_none()
            && self.fresh(teller).is_some_and(|heard| heard.report.linked.contains_key(&of))
    }

    /// Whether the broker is heard in the very incarnation that is registered.
    #[must_use]
    pub fn is_up(&self, broker: &BrokerImage) -> bool {
        broker.id == self.me
            || self.fresh(broker.id).is_some_and(|it| it.report.incarnation == broker.incarnation)
    }

    /// Whether the registered incarnation of the broker must be taken to have ended.
    #[must_use]
    pub fn is_gone(&self, broker: &BrokerImage) -> bool {
        self.is_silent(broker) && self.sighting(broker).is_none()
    }

    /// If this broker hears nothing of the registered incarnation of the other one, and others are
    /// linked to it: how far that one has applied the metadata log, of which it learns no more.
    #[must_use]
    pub fn detached_end(&self, broker: &BrokerImage) -> Option<u64> {
        self.sighting(broker).filter(|_| self.is_silent(broker))
    }

    /// How far the registered incarnation of the broker has applied the metadata log, as others
    /// tell that are linked to it.
    fn sighting(&self, broker: &BrokerImage) -> Option<u64> {
        let tellers = self.heard.values().filter(|heard| self.is_linked_lately(heard));
        let sightings = tellers.filter_map(|heard| heard.report.linked.get(&broker.id));
        let current = sightings.filter(|it| it.incarnation == broker.incarnation);
        current.map(|it| it.metadata_end).max()
    }

    /// Whether this broker should have heard of the registered incarnation of the other one, and
    /// has not.
    fn is_silent(&self, broker: &BrokerImage) -> bool {
        if self.is_up(broker) {
            return false;
        }
        match self.heard.get(&broker.id) {
            None => self.tick >= START_TIMEOUTS * self.timeout_ticks,
            Some(heard) if heard.report.incarnation == broker.incarnation => {
                // At first it hears nobody.
                heard.departed
                    || heard.linked_tick.is_some()
                    || self.tick - heard.since >= self.timeout_ticks
            }
            // Its next incarnation is on the way to register itself.
            Some(heard) => self.tick - heard.since >= self.timeout_ticks,
        }
    }

    /// For how long the broker has been heard without a gap, in ticks.
    #[must_use]
    pub fn steady_ticks(&self, broker: BrokerId) -> u64 {
        if broker == self.me {
            return self.tick;
        }
        self.fresh(broker).map_or(0, |heard| self.tick - heard.since)
    }

    /// Whether the broker is known to have been reachable for [`CALM_TICKS`]. This broker knows
    /// that of itself only by a link to another one.
    #[must_use]
    pub fn has_stayed(&self, broker: BrokerId) -> bool {
        let is_heard = |other: &BrokerId| self.steady_ticks(*other) >= CALM_TICKS;
        if broker == self.me { self.heard.keys().any(is_heard) } else { is_heard(&broker) }
    }

    /// Whether the broker is linked to a majority of the replicas, itself included.
    #[must_use]
    pub fn reaches_majority(&self, broker: BrokerId, replicas: &[BrokerId]) -> bool {
        is_majority(replicas, |replica| self.is_linked(broker, replica))
    }

    /// Whether this broker is linked to a majority of `brokers`, itself included, and has been for
    /// long enough to have heard of whoever else is there.
    #[must_use]
    pub fn is_informed(&self, brokers: &[BrokerId]) -> bool {
        let is_up = |other| self.links.is_up_for(self.tick, self.me, other, self.timeout_ticks);
        self.reaches_majority(self.me, brokers) && is_majority(brokers, is_up)
    }

    /// Whether links that were not lost lately join the broker to this one, and to a majority of
    /// the replicas.
    #[must_use]
    pub fn is_steady(&self, broker: BrokerId, replicas: &[BrokerId]) -> bool {
        let is_steady = |other| self.links.is_steady(self.tick, self.witness(broker, other), other);
        is_steady(self.me) && is_majority(replicas, is_steady)
    }

    /// Whether the broker has been heard without a gap for [`CALM_TICKS`], and links that have been
    /// there for as long, and did not come and go before, join it to this one, and to a majority of
    /// the replicas.
    #[must_use]
    pub fn is_calm(&self, broker: BrokerId, replicas: &[BrokerId]) -> bool {
        let is_calm = |other| self.links.is_calm(self.tick, self.witness(broker, other), other);
        self.steady_ticks(broker) >= CALM_TICKS
            && is_calm(self.me)
            && is_majority(replicas, is_calm)
    }

    /// For how many ticks the broker, one of the replicas, has surely been linked to no majority of
    /// them; 0 if it is, or nothing is known.
    #[must_use]
    pub fn alone_ticks(&self, broker: BrokerId, replicas: &[BrokerId]) -> u64 {
        let others = replicas.iter().filter(|other| **other != broker);
        let missing = others.map(|other| self.links.missing_ticks(self.tick, broker, *other));
        let mut missing: Vec<u64> = missing.collect();
        missing.sort_unstable();
        // So many others make a majority; at most one less has been there since this one is not.
        let needed = replicas.len() / 2;
        needed.checked_sub(1).and_then(|last| missing.get(last)).copied().unwrap_or_default()
    }

    /// Whether what the broker's heartbeats tell of its links can be relied on.
    #[must_use]
    pub fn is_reliable(&self, broker: BrokerId) -> bool {
        self.steady_ticks(broker) >= STEADY_TIMEOUTS * self.timeout_ticks
    }

    fn is_linked_lately(&self, heard: &Heard) -> bool {
        !heard.departed
            && heard.linked_tick.is_some_and(|tick| self.tick - tick < self.timeout_ticks)
    }

    fn sees(&self, broker: BrokerId) -> bool {
        broker == self.me || self.fresh(broker).is_some()
    }

    /// What is known of a broker that is linked to this one.
    fn fresh(&self, broker: BrokerId) -> Option<&Heard> {
        self.heard.get(&broker).filter(|heard| self.is_linked_lately(heard))
    }
}

fn is_majority(replicas: &[BrokerId], counts: impl Fn(BrokerId) -> bool) -> bool {
    2 * replicas.iter().filter(|replica| counts(**replica)).count() > replicas.len()
}

#[cfg(test)]
mod tests;
