//! Producer states that a replica receives from a peer when it restarts its log at a later offset.
//! They cannot be rebuilt from the batches that follow.
//!
//! A replica that copies a trimmed log cannot replay the earlier batches, and would append a retry
//! of one of them as a new batch. So any message that can make a replica restart its log carries
//! the producer states: the leader's `Adopt`, a `Learned`, or a `Promise` to a candidate whose
//! decided end is below the sender's log start.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_log::producers::ProducerStates;
use synod_paxos::{Ballot, Message, Promise};

/// Maximum number of snapshots kept at once. Each promise may name a different restart offset.
const MOST_PLACES: usize = 8;

/// Received snapshots, and the candidate that may need one.
#[derive(Debug, Default)]
pub(crate) struct ProducerSnapshots {
    /// Received snapshots, by restart offset.
    came: BTreeMap<u64, Bytes>,
    /// The latest candidate's ballot and decided end.
    candidate: Option<(Ballot, u64)>,
}

impl ProducerSnapshots {
    /// Stores a message's producer snapshot, if any, and records the candidate of a `Prepare`.
    ///
    /// # Errors
    /// The snapshot is corrupt. The caller must drop the message, which the peer will resend.
    pub(crate) fn note(&mut self, message: &Message, producers: Bytes) -> Result<(), &'static str> {
        if let Message::Prepare(prepare) = message {
            self.candidate = Some((prepare.ballot, prepare.decided_end));
        }
        if !producers.is_empty() {
            let offset = ProducerStates::image_offset(&producers);
            let offset = offset.ok_or("the message's producer snapshot is corrupt")?;
            self.came.insert(offset, producers);
            if self.came.len() > MOST_PLACES {
                self.came.pop_first();
            }
        }
        Ok(())
    }

    /// Drops the received snapshots, once no restart can need them.
    pub(crate) fn clear(&mut self) {
        self.came.clear();
    }

    /// Takes the snapshot for a restart at `offset`. Empty if none was received.
    pub(crate) fn take(&mut self, offset: u64) -> Bytes {
        self.came.remove(&offset).unwrap_or_default()
    }

    /// The offset at which a message's receiver may have to restart its log.
    pub(crate) fn place(&self, message: &Message) -> Option<u64> {
        match message {
            Message::Learned(learned) => learned.restart.then_some(learned.from),
            Message::Adopt(adopt) => adopt.restart.then_some(adopt.from),
            Message::Promise(Promise { ballot, log_start, .. }) => {
                let (candidate, decided_end) = self.candidate?;
                (candidate == *ballot && decided_end < *log_start).then_some(*log_start)
            }
            _ => None,
        }
    }
}
