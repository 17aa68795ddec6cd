//! Detects from a peer's connections that its process has exited.
//!
//! When a process exits, its host resets its connections and refuses new ones, so there is no need
//! to wait for the heartbeat timeout. A proxy or firewall can cause the same errors for a running
//! peer. So a peer counts as departed only if its own connection to this broker is closed as well.
//! A departure is treated like a heartbeat timeout: the next heartbeat cancels it.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Instant;

use synod_paxos::NodeId;
use tokio::sync::watch;

use super::dial::DialError;
use super::frame::FrameError;
use crate::limits::LEADER_DOUBT;
use synod_replica::messages::Incarnation;

/// What the connections with each peer tell. Written where they begin and end.
#[derive(Debug, Default)]
pub(super) struct Presences(watch::Sender<BTreeMap<NodeId, Presence>>);

/// Follows what the connections tell.
pub(crate) type PresenceReader = watch::Receiver<BTreeMap<NodeId, Presence>>;

/// One peer's connections.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Presence {
    /// Control connections that it dialed.
    inbound: usize,
    /// When one to it broke, unless one has been made since.
    broke: Option<Instant>,
    /// Nobody took the next control connection. The last one had led to this process.
    refused: Option<Incarnation>,
}

impl Presence {
    pub(super) fn has_dialed(&self) -> bool {
        self.inbound > 0
    }

    /// The peer's process, if it has ended.
    pub(crate) fn departed(&self) -> Option<Incarnation> {
        self.refused.filter(|_| self.inbound == 0)
    }

    /// Until when nobody should be sent to the peer without need.
    pub(crate) fn doubted_until(&self) -> Option<Instant> {
        self.broke.map(|broke| broke + LEADER_DOUBT)
    }
}

impl Presences {
    pub(super) fn reader(&self) -> PresenceReader {
        self.0.subscribe()
    }

    /// The peer's control connection begins to be read.
    pub(super) fn came(&self, peer: NodeId) {
        self.change(peer, |presence| presence.inbound += 1);
    }

    /// It ended, and all that came on it was passed on.
    pub(super) fn went(&self, peer: NodeId) {
        self.change(peer, |presence| presence.inbound -= 1);
    }

    /// The peer took a connection.
    pub(super) fn reached(&self, peer: NodeId) {
        self.change(peer, |presence| (presence.broke, presence.refused) = (None, None));
    }

    /// A connection to it broke.
    pub(super) fn lost(&self, peer: NodeId) {
        self.change(peer, |presence| presence.broke = Some(Instant::now()));
    }

    /// The peer was dialed in vain for control; `last` is the process that was there before.
    pub(super) fn missed(&self, peer: NodeId, last: Option<Incarnation>, error: &DialError) {
        if let Some(last) = last.filter(|_| found_nobody(error)) {
            self.change(peer, |presence| presence.refused = Some(last));
        }
    }

    fn change(&self, peer: NodeId, change: impl FnOnce(&mut Presence)) {
        self.0.send_modify(|peers| change(peers.entry(peer).or_default()));
    }
}

/// Whether a dial failed as it does where no process listens: refused, or, through a proxy, closed
/// before any answer.
fn found_nobody(error: &DialError) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
    match error {
        DialError::Io(error) | DialError::Frame(FrameError::Io(error)) => {
            matches!(error.kind(), ConnectionRefused | ConnectionReset | UnexpectedEof | BrokenPipe)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    #[test]
    fn peer_has_departed_only_if_it_refuses_connections_and_its_own_is_closed() {
        let presences = Presences::default();
        let reader = presences.reader();
        let departed = || reader.borrow()[&PEER].departed().map(|incarnation| incarnation.start);
        let is_doubted = || reader.borrow()[&PEER].doubted_until().is_some();
        let incarnation = |start| Some(Incarnation { start, random: [1; 16] });
        let refused = || DialError::Io(ErrorKind::ConnectionRefused.into());
        presences.came(PEER);
        presences.missed(PEER, None, &refused());
        assert!(!is_doubted(), "it was never reached");
        presences.reached(PEER);
        presences.lost(PEER);
        assert!(is_doubted());
        presences.missed(PEER, incarnation(1), &DialError::NoConnection);
        presences.went(PEER);
        assert_eq!(departed(), None, "silence is no refusal");
        presences.missed(PEER, incarnation(1), &refused());
        assert_eq!(departed(), Some(1));
        presences.came(PEER);
        assert_eq!(departed(), None, "its own connection stands");
        presences.reached(PEER);
        presences.went(PEER);
        assert!(departed().is_none() && !is_doubted());
    }
}
