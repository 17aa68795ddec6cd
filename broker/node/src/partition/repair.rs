//! Repair by range: a replica gets only its corrupt batches from a peer, and keeps the rest.
//!
//! To the consensus core a log ends at its first corrupt batch, and everything behind that is
//! faulty. The files keep it all until the first write. Before that write, any copy of the corrupt
//! batch that arrives is tried in place; if it fits, the replica is opened again with its whole
//! log. That restores bytes which the replica had accepted, and never denied, so it needs no ballot
//! and no leader.
//!
//! A repair request is a `Read`, and its response `Entries`, with [`Ballot::ZERO`], which no
//! candidate has. Brokers without repair by range decode and drop them.

use synod_paxos::{Ballot, Entries, Message, NodeId, Read};

use super::{Effects, EndReason, Partition, PartitionError};
use crate::limits::REPAIR_TICKS;
use crate::metadata::{BrokerId, named};

impl Partition {
    /// Requests the first corrupt batch from the other replicas, if there is one and it is time.
    /// To be called after each tick.
    pub fn request_repair(
        &mut self,
        replicas: impl FnOnce() -> Vec<NodeId>,
        effects: &mut Effects,
    ) {
        let Some((from, end)) = self.repairable().filter(|_| self.ticks % REPAIR_TICKS == 1) else {
            return;
        };
        let me = self.replica.node();
        for peer in replicas().into_iter().filter(|peer| *peer != me) {
            self.send(peer, Message::Read(Read { ballot: Ballot::ZERO, from, end }), effects);
        }
    }

    /// Serves a repair request, or repairs the log with the batches of any message. True if the
    /// message is used up, and not for the core.
    pub(super) fn handle_repair(
        &mut self,
        from: NodeId,
        message: &Message,
        effects: &mut Effects,
    ) -> Result<bool, PartitionError> {
        match message {
            Message::Read(request) if request.ballot == Ballot::ZERO => {
                let size = self.replica.config().message_size;
                let batches = self.describe(request.from, request.end, size);
                if !batches.is_empty() {
                    let entries = Entries { ballot: Ballot::ZERO, from: request.from, batches };
                    self.send(from, Message::Entries(entries), effects);
                }
                return Ok(true);
            }
            _ => self.repair_in_place(from)?,
        }
        Ok(self.ended.is_some())
    }

    fn repair_in_place(&mut self, peer: NodeId) -> Result<(), PartitionError> {
        let Some((from, end)) = self.repairable() else { return Ok(()) };
        let copies = self.transit.incoming.make_contiguous();
        let Some(first) = copies.iter().position(|copy| copy.base_offset() == from) else {
            return Ok(());
        };
        match self.log.repair(&copies[first..], end) {
            Ok(false) => {}
            Ok(true) => {
                tracing::info!(
                    partition = %named(self.key), peer = %BrokerId(peer.0), from,
                    "repaired corrupt batches with a peer's copies; reopening the replica"
                );
                self.end(EndReason::Corrupt);
            }
            Err(error) => self.end_if_short(error)?,
        }
        Ok(())
    }

    /// The first corrupt offset and the end of what is faulty, while the files still hold it.
    fn repairable(&self) -> Option<(u64, u64)> {
        let is_untouched = self.ended.is_none() && !self.durability.writes.has_cut();
        self.unreadable_from.filter(|_| is_untouched).zip(self.replica.faulty_end())
    }

    /// No other broker has a copy any more. A replica that withholds intact records until a peer
    /// repairs it is opened again, to serve them.
    pub fn handle_last_copy(&mut self) {
        if self.unreadable_from.is_some_and(|from| from < self.log.end()) {
            self.end(EndReason::Corrupt);
        }
    }
}
