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

use synod_paxos::{Ballot, Message, NodeId, Read};

use super::change::Change;
use super::cold_reads::{self, Reader};
use super::{Effects, EndReason, Partition};
use crate::limits::REPAIR_TICKS;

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
    ) -> bool {
        if let Message::Read(request) = message
            && request.ballot == Ballot::ZERO
        {
            let (reader, max_size) = (Reader::Repair(from), self.replica.config().message_size);
            let read = cold_reads::Read { reader, from: request.from, end: request.end, max_size };
            self.answer_read(read, effects);
            return true;
        }
        let Some((first, end)) = self.repairable() else { return false };
        let copies = self.transit.incoming.iter().skip_while(|copy| copy.base_offset() != first);
        let copies: Vec<_> = copies.cloned().collect();
        if copies.is_empty() {
            return false;
        }
        if self.log.is_lent() {
            // The core must not overwrite the log before these copies are tried. They come again.
            return true;
        }
        // The core's writes wait for the result, and are never made if the repair succeeds.
        self.begin_change(Change::Repair { peer: from, copies, end }, effects);
        false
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
