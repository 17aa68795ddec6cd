//! Leadership checks, for linearizable reads of the leader's decided state.

use super::phase2::Phase2;
use crate::core::Core;
use crate::{Confirm, Confirmed, Message, NodeId, ProposeError};

impl Phase2 {
    /// Sends `Confirm` to all voters. Returns the number to compare with [`Phase2::confirmed`].
    pub(crate) fn confirm(&mut self, core: &mut Core) -> Result<u64, ProposeError> {
        if !self.is_ready() {
            return Err(ProposeError::NotReady);
        }
        self.asked += 1;
        self.ask_unconfirmed(core);
        Ok(self.asked)
    }

    /// Number of the latest check that a quorum has confirmed, counting this leader.
    pub(crate) fn confirmed(&self, core: &Core) -> u64 {
        let node = core.node();
        let of = |voter| match voter == node {
            true => Some(self.asked),
            false => self.followers.get(&voter).map(|progress| progress.confirmed),
        };
        self.set().quorum_end(of).unwrap_or(0)
    }

    pub(crate) fn handle_confirmed(&mut self, core: &Core, from: NodeId, message: &Confirmed) {
        let Some(progress) = self.followers.get_mut(&from) else { return };
        progress.heard_tick = core.tick;
        // A follower cannot confirm a check that was not sent yet.
        progress.confirmed = progress.confirmed.max(message.number.min(self.asked));
    }

    /// Sends the latest check to the voters that have not confirmed it, unless a quorum has.
    pub(super) fn ask_unconfirmed(&self, core: &mut Core) {
        if self.confirmed(core) == self.asked {
            return;
        }
        for (node, progress) in &self.followers {
            if progress.confirmed < self.asked && self.set().is_voter(*node) {
                let confirm = Confirm { ballot: self.ballot, number: self.asked };
                core.send(*node, Message::Confirm(confirm));
            }
        }
    }
}
