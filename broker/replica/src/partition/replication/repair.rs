//! Repair by range: a replica gets only its corrupt batches from a peer, and keeps the rest.
//!
//! For the consensus core, a log ends at its first corrupt batch, and all later offsets are faulty.
//! The files keep the later batches until the first write. Until then, any received copy of the
//! corrupt batch is tried in place; if it matches, the replica is reopened with its whole log. This
//! only restores bytes that the replica had accepted and never reported as absent, so it needs no
//! ballot and no leader.
//!
//! A repair request is a `Read`, and its response `Entries`, with [`Ballot::ZERO`], which no
//! candidate has. Brokers without repair by range decode and drop them.

use synod_cluster::limits::REPAIR_TICKS;
use synod_paxos::{Ballot, Message, NodeId, Read};

use super::cold_reads;
use super::cold_reads::Reader;
use crate::partition::durability::change::Change;
use crate::partition::{Effects, EndReason, Partition};

impl Partition {
    /// Requests the first corrupt batch, if any, from the other replicas every `REPAIR_TICKS`. Call
    /// this after each tick.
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

    /// Serves a repair request, or repairs the log with the batches of any message. Returns true if
    /// the message was consumed and must not be passed to the core.
    pub(crate) fn handle_repair(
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
            // Drop the message, which will be resent: the core must not overwrite the log before
            // these copies are tried.
            return true;
        }
        // The core's writes wait for the result, and are never made if the repair succeeds.
        self.begin_change(Change::Repair { peer: from, copies, end }, effects);
        false
    }

    /// The start and end of the faulty range, as long as it has not been truncated from the files.
    fn repairable(&self) -> Option<(u64, u64)> {
        let is_untouched = self.ended.is_none() && !self.durability.writes.has_cut();
        self.unreadable_from.filter(|_| is_untouched).zip(self.replica.faulty_end())
    }

    /// Handles this replica becoming the only copy. If it withholds intact records while it waits
    /// for a repair, it is reopened to serve them.
    pub fn handle_last_copy(&mut self) {
        if self.unreadable_from.is_some_and(|from| from < self.log.end()) {
            self.end(EndReason::Corrupt);
        }
    }
}
