//! Permanent deletion of the log's head. Once a quorum has persisted a deleted end, no later leader
//! serves records below it.
//!
//! The deleted end only grows. A replica persists it, acknowledges it to the leader that it has
//! promised, and reports it in its next promise. Quorums intersect, so a candidate learns of every
//! deletion that an earlier leader completed. It adopts the greatest deleted end and is ready only
//! once a quorum has persisted that too, so records that it shows as deleted never reappear.

use super::phase2::Phase2;
use super::progress::Stage;
use crate::core::Core;
use crate::planted::PlantedBug;
use crate::{Delete, Deleted, Message, NodeId, ProposeError};

impl Phase2 {
    pub(crate) fn delete(&mut self, core: &mut Core, end: u64) -> Result<(), ProposeError> {
        if !self.is_ready() {
            return Err(ProposeError::NotReady);
        }
        if end > core.deleted_end {
            core.delete(end);
            self.tell_deleted(core);
        }
        Ok(())
    }

    /// Recomputes the deleted end that a quorum has persisted, after one replica's has advanced.
    pub(crate) fn advance_deleted(&mut self, core: &mut Core) {
        let node = core.node();
        let of = |voter| match voter == node {
            true => Some(core.deleted_durable_end),
            false => self.followers.get(&voter).map(|progress| progress.deleted_end),
        };
        let mut deleted_end = self.set().quorum_end(of).unwrap_or(0);
        if core.planted(PlantedBug::DeletedByLeaderAlone) {
            deleted_end = core.deleted_durable_end;
        }
        self.deleted_end = self.deleted_end.max(deleted_end);
        self.advance(core);
    }

    pub(crate) fn handle_deleted(&mut self, core: &mut Core, from: NodeId, message: &Deleted) {
        let Some(progress) = self.followers.get_mut(&from) else { return };
        progress.heard_tick = core.tick;
        // A follower's deleted end counts only up to the one that this leader knows of.
        progress.deleted_end = progress.deleted_end.max(message.end.min(core.deleted_end));
        self.advance_deleted(core);
    }

    /// Sends `Delete` to the prepared followers that have not acknowledged the deleted end.
    pub(super) fn tell_deleted(&self, core: &mut Core) {
        let (ballot, end) = (self.ballot, core.deleted_end);
        for (node, progress) in &self.followers {
            if progress.deleted_end < end && progress.stage != Stage::Preparing {
                core.send(*node, Message::Delete(Delete { ballot, end }));
            }
        }
    }
}
