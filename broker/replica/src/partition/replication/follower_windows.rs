//! The flow control that a shard's leaders share: one [`Window`] for each broker that follows them.
//!
//! A slow disk or a narrow link thus gets only what it can finish soon. The follower lags in its
//! leaders' logs, and not in its own memory or in a queue that other partitions wait behind.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;

use synod_cluster::limits::{CHECK_QUORUM_TICKS, MIN_WINDOW_SIZE, REPLICA_MESSAGE_SIZE};
use synod_log::key::PartitionKey;
use synod_paxos::{NodeId, ReplicaConfig};

use crate::device::{Baseline, Began, Window, target_ms};

/// A missing response is held against a broker for this long after its leader has been replaced, so
/// that the shard's other leaders reach the same conclusion.
const OVERDUE_TICKS: u32 = 2 * CHECK_QUORUM_TICKS;

/// The way to one broker's disk.
#[derive(Debug)]
struct Path {
    window: Window<PartitionKey>,
    baseline: Baseline,
}

#[derive(Debug)]
pub(crate) struct FollowerWindows {
    bounds: RangeInclusive<u64>,
    peers: BTreeMap<NodeId, Peer>,
    /// The time of the shard's last turn.
    pub(crate) now_ms: u64,
}

#[derive(Debug)]
struct Peer {
    path: Rc<RefCell<Path>>,
    /// Replica ticks since any of its replicas responded to a leader of this shard.
    silent_ticks: u32,
    /// Counts down from the last tick in which some leader had waited too long for a response.
    overdue_ticks_left: u32,
    /// Counts down from the last progress of a slow transfer to or from it.
    transfer_ticks_left: u32,
}

/// A message of batches, which takes a part of its window until it is dropped.
#[derive(Debug)]
pub(crate) struct InFlight {
    path: Rc<RefCell<Path>>,
    key: PartitionKey,
    size: u64,
    began: Began,
    slack_ms: u64,
}

impl Default for FollowerWindows {
    fn default() -> FollowerWindows {
        FollowerWindows::new(&ReplicaConfig::new(NodeId(0)), 1)
    }
}

impl FollowerWindows {
    /// The bounds follow the sizes in `config`, which the simulator lowers.
    pub(crate) fn new(config: &ReplicaConfig, shard_count: usize) -> FollowerWindows {
        let of_broker = MIN_WINDOW_SIZE * config.message_size / REPLICA_MESSAGE_SIZE as u64;
        let min = (of_broker / shard_count as u64).max(1);
        FollowerWindows {
            bounds: min..=config.window_size.max(min),
            peers: BTreeMap::new(),
            now_ms: 0,
        }
    }

    /// The size of the message that a leader with `backlog_size` unsent bytes may send now.
    pub(super) fn request(
        &mut self,
        to: NodeId,
        key: PartitionKey,
        backlog_size: u64,
    ) -> Option<u64> {
        let window = &mut self.peer(to).path.borrow_mut().window;
        // The follower syncs one half while the other is on its way.
        let max_size = window.limit().div_ceil(2);
        window.request(key, backlog_size.min(max_size)).then_some(max_size)
    }

    /// The message may take `slack_ms` longer than the target.
    pub(super) fn begin(
        &mut self,
        to: NodeId,
        key: PartitionKey,
        size: u64,
        slack_ms: u64,
    ) -> InFlight {
        let path = self.peer(to).path.clone();
        path.borrow_mut().window.begin(key, size);
        let began = path.borrow_mut().baseline.begin(self.now_ms);
        InFlight { path, key, size, began, slack_ms }
    }

    /// A waiting leader whose turn has come.
    pub(crate) fn due(&self) -> Option<(NodeId, PartitionKey)> {
        self.peers.iter().find_map(|(node, peer)| Some((*node, peer.path.borrow().window.due()?)))
    }

    /// Passes over a leader that has not used its turn.
    pub(crate) fn skip_if_due(&mut self, to: NodeId, key: PartitionKey) {
        let window = &mut self.peer(to).path.borrow_mut().window;
        if window.due() == Some(key) {
            window.withdraw(key);
        }
    }

    pub(super) fn note_response(&mut self, from: NodeId) {
        let peer = self.peer(from);
        peer.silent_ticks = 0;
        peer.overdue_ticks_left = 0;
    }

    pub(crate) fn note_transfer(&mut self, node: NodeId) {
        self.note_response(node);
        self.peer(node).transfer_ticks_left = CHECK_QUORUM_TICKS;
    }

    /// Whether messages to or from a broker wait behind a slow transfer that makes progress.
    pub(super) fn is_transferring(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.transfer_ticks_left > 0)
    }

    pub(super) fn note_overdue(&mut self, from: NodeId) {
        self.peer(from).overdue_ticks_left = OVERDUE_TICKS;
    }

    /// Begins a replica tick. Returns the brokers that owe a response, and of whose replicas none
    /// responds. A broker with a slow or hung disk is not among them: it responds to probes.
    pub(crate) fn handle_tick(&mut self) -> Vec<NodeId> {
        let mut unresponsive = Vec::new();
        for (node, peer) in &mut self.peers {
            peer.silent_ticks = peer.silent_ticks.saturating_add(1);
            if peer.overdue_ticks_left > 0 && peer.silent_ticks >= CHECK_QUORUM_TICKS {
                unresponsive.push(*node);
            }
            peer.overdue_ticks_left = peer.overdue_ticks_left.saturating_sub(1);
            peer.transfer_ticks_left = peer.transfer_ticks_left.saturating_sub(1);
        }
        unresponsive
    }

    fn peer(&mut self, node: NodeId) -> &mut Peer {
        self.peers.entry(node).or_insert_with(|| Peer {
            path: Rc::new(RefCell::new(Path {
                window: Window::new(self.bounds.clone()),
                baseline: Baseline::default(),
            })),
            silent_ticks: 0,
            overdue_ticks_left: 0,
            transfer_ticks_left: 0,
        })
    }
}

impl InFlight {
    /// The follower has synced the batches.
    pub(super) fn finish(self, now_ms: u64) {
        let Path { window, baseline } = &mut *self.path.borrow_mut();
        baseline.finish(self.began, now_ms);
        let target_ms = target_ms(baseline.ms()) + self.slack_ms;
        window.adapt(self.size, self.began.elapsed_ms(now_ms), target_ms);
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let Path { window, baseline } = &mut *self.path.borrow_mut();
        window.end(self.key, self.size);
        baseline.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn key(partition: u32) -> PartitionKey {
        PartitionKey { topic: [7; 16], partition }
    }

    #[test]
    fn full_window_delays_only_large_backlogs_for_the_same_broker() {
        let mut windows = FollowerWindows::default();
        let sent = [0, 1].map(|index| windows.begin(PEER, key(index), MIN_WINDOW_SIZE, 1));
        assert_eq!(windows.request(PEER, key(2), MIN_WINDOW_SIZE), None);
        assert!(windows.request(PEER, key(3), 1_000).is_some());
        assert!(windows.request(NodeId(3), key(2), MIN_WINDOW_SIZE).is_some());
        assert_eq!(windows.due(), None);
        drop(sent);
        assert_eq!(windows.due(), Some((PEER, key(2))));
        windows.skip_if_due(PEER, key(2));
        assert_eq!(windows.due(), None);
    }

    #[test]
    fn broker_is_unresponsive_only_while_it_owes_a_response_and_sends_none() {
        let mut windows = FollowerWindows::default();
        windows.note_response(PEER);
        assert!((0..100).all(|_| windows.handle_tick().is_empty()), "it is idle");
        windows.note_overdue(PEER);
        assert!((0..OVERDUE_TICKS).all(|_| windows.handle_tick() == [PEER]));
        assert_eq!(windows.handle_tick(), [], "no leader waits any more");
        windows.note_response(PEER);
        windows.note_overdue(PEER);
        assert_eq!(windows.handle_tick(), [], "only one of its replicas is offline");
    }

    #[test]
    fn slow_transfer_counts_as_contact_only_while_it_makes_progress() {
        let mut windows = FollowerWindows::default();
        windows.note_overdue(PEER);
        for _ in 0..100 {
            windows.note_transfer(PEER);
            assert!(windows.handle_tick().is_empty() && windows.is_transferring(PEER));
        }
        (0..CHECK_QUORUM_TICKS).for_each(|_| drop(windows.handle_tick()));
        assert!(!windows.is_transferring(PEER));
        windows.note_overdue(PEER);
        assert_eq!(windows.handle_tick(), [PEER]);
    }
}
