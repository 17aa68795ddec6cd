//! Responses that the metadata state log has released, queued for delivery to their requesters.

use std::sync::{Arc, Mutex, PoisonError};

use synod_cluster::controller::Answer;
use synod_cluster::controller::dispatch::Reply;
use synod_cluster::state_log::NotDone;
use synod_paxos::NodeId;

/// Whose request it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// This broker's, by its number among the broker's own.
    Own(u64),
    /// Another broker's, by that broker's number.
    Peer(NodeId, u64),
}

/// An answer and whom it is for.
pub(super) type ReleasedAnswer = (Origin, Result<Answer, NotDone>);

/// Gathers answers; the lock is only ever taken by the one thread that runs the group.
#[derive(Clone, Debug, Default)]
pub(super) struct Released(Arc<Mutex<Vec<ReleasedAnswer>>>);

impl Released {
    /// Where the answer to a request of `origin` goes.
    pub(super) fn reply(&self, origin: Origin) -> Reply {
        let released = self.clone();
        Reply::new(move |outcome| released.push(origin, outcome))
    }

    pub(super) fn push(&self, origin: Origin, outcome: Result<Answer, NotDone>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push((origin, outcome));
    }

    pub(super) fn take(&self) -> Vec<ReleasedAnswer> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
