//! Watches the markers that coordinators send to the partitions of ended transactions.

use std::sync::{Arc, Mutex, PoisonError};

use synod_groups::transactions::Ended;
use synod_replica::messages::ControlMessage;
use synod_wire::ApiKey;

use crate::agenda::{MS, Micros};
use crate::checks::violation::Checked;
use crate::invariants::s11_transactions;
use crate::workloads::transactions::state_key;
use crate::world::World;

impl World {
    /// Checks the transactions whose markers a broker began to send in its last turn.
    pub(crate) fn check_markers(&mut self, broker: usize, all: Vec<Arc<Ended>>) -> Checked {
        for ended in all {
            let key = state_key(&ended.id);
            let replica = self.machines[broker].process.as_ref().and_then(|it| it.replica(key));
            if let Some(replica) = replica {
                let log = self.invariants.compaction.entry(key).or_default();
                s11_transactions::check_markers(log, replica.decided_end(), &ended)?;
            }
            self.transactions.marking.push(Arc::downgrade(&ended));
        }
        Ok(())
    }

    /// After how long a request with markers arrives again, if it does. A request that timed out
    /// can arrive behind its retry in this way, but runs are too short to see that often.
    pub(crate) fn marker_repeat_delay(&mut self, message: &ControlMessage) -> Option<Micros> {
        let ControlMessage::Request { body, .. } = message else { return None };
        let has_markers = body.starts_with(&ApiKey::WRITE_TXN_MARKERS.0.to_be_bytes());
        (has_markers && self.random.chance(20)).then(|| self.random.range(MS, 500 * MS))
    }
}

/// Where the coordinators on one broker report the transactions that they have marked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outgoing(Arc<Mutex<Vec<Arc<Ended>>>>);

impl Outgoing {
    pub(crate) fn push(&self, ended: Arc<Ended>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(ended);
    }

    pub(crate) fn take(&self) -> Vec<Arc<Ended>> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
