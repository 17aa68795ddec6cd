//! The time of the last heartbeat from each peer, and what its connections have measured.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use synod_paxos::NodeId;
use synod_wire::health::MajorityLost;

use crate::limits::GONE_AFTER;
use synod_cluster::metadata::{BrokerId, Membership};

/// When a heartbeat of each peer arrived last, by the monotonic clock. Written where heartbeats
/// arrive, read by all shards without a lock. Nothing here is needed for safety.
#[derive(Debug)]
pub(crate) struct Contacts {
    origin: Instant,
    me: BrokerId,
    peers: ArcSwap<Peers>,
    /// When a heartbeat last said that this broker is lost, in the unit of [`Contact::heard`].
    reported_lost: AtomicU64,
}

#[derive(Debug, Default)]
struct Peers {
    membership: Arc<Membership>,
    contacts: BTreeMap<NodeId, Arc<Contact>>,
}

#[derive(Debug, Default)]
struct Contact {
    /// Microseconds after `origin`, plus one; 0 = never.
    heard: AtomicU64,
    /// When a slow transfer to or from it last made progress, in the same unit.
    transferred: AtomicU64,
    /// In microseconds; 0 = not measured.
    round_trip: AtomicU64,
    /// It was refused since, because its data directory is an older copy.
    is_older_copy: AtomicBool,
}

impl Contacts {
    /// Nobody has been heard yet.
    pub(crate) fn new(me: BrokerId, membership: Arc<Membership>) -> Contacts {
        let contacts = Contacts {
            origin: Instant::now(),
            me,
            peers: ArcSwap::default(),
            reported_lost: AtomicU64::default(),
        };
        contacts.set_membership(membership);
        contacts
    }

    /// Broker 1 among the founders 1 to `count`.
    #[cfg(test)]
    pub(crate) fn among(count: u32) -> Contacts {
        Contacts::new(
            BrokerId(1),
            Arc::new(Membership::of((1..=count).map(|id| (id, String::new(), String::new())))),
        )
    }

    /// All are heard, for ever.
    #[cfg(test)]
    pub(crate) fn heard(self) -> Contacts {
        self.peers.load().contacts.values().for_each(|it| it.heard.store(u64::MAX, Relaxed));
        self
    }

    pub(super) fn set_membership(&self, membership: Arc<Membership>) {
        let contacts = membership
            .ids()
            .map(|id| (NodeId(id.0), self.of(NodeId(id.0)).unwrap_or_default()))
            .collect();
        self.peers.store(Arc::new(Peers { membership, contacts }));
    }

    /// The newest membership that this broker knows.
    pub(crate) fn membership(&self) -> Arc<Membership> {
        self.peers.load().membership.clone()
    }

    /// Notes that a heartbeat of `node` arrived now. Nodes that are not peers are not noted.
    pub(crate) fn note(&self, node: NodeId) {
        if let Some(contact) = self.of(node) {
            contact.heard.fetch_max(self.stamp(Instant::now()), Relaxed);
            contact.is_older_copy.store(false, Relaxed);
        }
    }

    /// Notes that a part of a slow frame to or from `node` has arrived.
    pub(super) fn note_transfer(&self, node: NodeId) {
        if let Some(contact) = self.of(node) {
            contact.transferred.store(self.stamp(Instant::now()), Relaxed);
        }
    }

    /// Calls `visit` for each peer with such a transfer at or after `instant`.
    pub(crate) fn for_transfers_since(&self, instant: Instant, visit: impl FnMut(NodeId)) {
        let peers = self.peers.load();
        let since = self.stamp(instant);
        let recent = peers.contacts.iter().filter(|(_, it)| it.transferred.load(Relaxed) >= since);
        recent.map(|(node, _)| *node).for_each(visit);
    }

    pub(super) fn note_round_trip(&self, node: NodeId, round_trip: Duration) {
        if let Some(contact) = self.of(node) {
            contact.round_trip.store((round_trip.as_micros() as u64).max(1), Relaxed);
        }
    }

    /// The last measurement, however old.
    pub(crate) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        let micros = self.of(node)?.round_trip.load(Relaxed);
        (micros > 0).then(|| Duration::from_micros(micros))
    }

    /// The round trip to the farthest peer.
    pub(crate) fn longest_round_trip_ms(&self) -> u64 {
        let peers = self.peers.load();
        peers.contacts.values().map(|it| it.round_trip.load(Relaxed)).max().unwrap_or(0) / 1000
    }

    /// Notes that a peer's metadata has this broker as lost.
    pub(super) fn note_reported_lost(&self) {
        self.reported_lost.store(self.stamp(Instant::now()), Relaxed);
    }

    pub(crate) fn was_reported_lost_since(&self, instant: Instant) -> bool {
        self.reported_lost.load(Relaxed) >= self.stamp(instant)
    }

    /// Notes that `node` came with an older copy of its data directory and was refused.
    pub(super) fn note_older_copy(&self, node: NodeId) {
        if let Some(contact) = self.of(node) {
            contact.is_older_copy.store(true, Relaxed);
        }
    }

    /// Whether that was the last that was seen of `node`.
    pub(crate) fn is_older_copy(&self, node: NodeId) -> bool {
        self.of(node).is_some_and(|contact| contact.is_older_copy.load(Relaxed))
    }

    /// Whether a heartbeat of `node` arrived at or after `instant`.
    pub(crate) fn heard_since(&self, node: NodeId, instant: Instant) -> bool {
        self.of(node).is_some_and(|contact| contact.heard.load(Relaxed) >= self.stamp(instant))
    }

    /// When the last heartbeat of a broker arrived, if the two exchange heartbeats.
    pub(crate) fn last_heard(&self, other: BrokerId) -> Option<Instant> {
        let membership = self.membership();
        let is_linked = membership.is_hub(self.me) || membership.is_hub(other);
        let heard = self.of(NodeId(other.0)).filter(|_| is_linked)?.heard.load(Relaxed);
        self.origin.checked_add(Duration::from_micros(heard.checked_sub(1)?))
    }

    /// Whether no heartbeat of another broker has arrived for [`GONE_AFTER`].
    pub(crate) fn is_silent(&self, broker: BrokerId) -> bool {
        let since = Instant::now().checked_sub(GONE_AFTER);
        broker != self.me && since.is_some_and(|it| !self.heard_since(NodeId(broker.0), it))
    }

    /// The cluster's majority is out of reach, as far as heartbeats tell.
    pub(crate) fn majority_lost(&self) -> Option<MajorityLost> {
        let voters = &self.membership().voters;
        let silent = voters.iter().filter(|id| self.is_silent(**id));
        MajorityLost::of(&silent.map(|id| id.as_wire()).collect::<Vec<_>>(), voters.len())
    }

    fn of(&self, node: NodeId) -> Option<Arc<Contact>> {
        self.peers.load().contacts.get(&node).cloned()
    }

    fn stamp(&self, instant: Instant) -> u64 {
        let since = instant.saturating_duration_since(self.origin).as_micros();
        u64::try_from(since).unwrap_or(u64::MAX - 1) + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeat_time_is_recorded_per_known_peer() {
        let (a, b, unknown) = (NodeId(2), NodeId(3), NodeId(4));
        let contacts = Contacts::among(3);
        let before = Instant::now();
        assert!(!contacts.heard_since(a, before));
        contacts.note(a);
        contacts.note(unknown);
        assert!(contacts.heard_since(a, before));
        let later = Instant::now() + Duration::from_millis(1);
        assert!(!contacts.heard_since(a, later));
        assert!(!contacts.heard_since(b, before), "another one's note");
        assert!(!contacts.heard_since(unknown, before), "not a peer");
    }

    #[test]
    fn older_copy_flag_is_cleared_by_the_next_heartbeat() {
        let contacts = Contacts::among(3);
        contacts.note_older_copy(NodeId(2));
        assert!(contacts.is_older_copy(NodeId(2)) && !contacts.is_older_copy(NodeId(3)));
        contacts.note(NodeId(2));
        assert!(!contacts.is_older_copy(NodeId(2)));
    }

    #[test]
    fn majority_is_lost_while_most_brokers_send_no_heartbeats() {
        let contacts = Contacts::among(3);
        let lost = contacts.majority_lost().expect("nobody has been heard");
        assert_eq!((lost.gone, lost.total), (vec![2, 3], 3));
        contacts.note(NodeId(3));
        assert_eq!(contacts.majority_lost(), None);
        assert_eq!(Contacts::among(1).majority_lost(), None, "a broker of its own");
    }
}
