//! Producer states that a replica receives from a peer when it restarts its log at a later offset.
//! They cannot be rebuilt from the batches that follow.
//!
//! A log may begin behind what was trimmed. Whoever gets it from there on cannot replay the earlier
//! batches, and would take one of them that is sent again for news. So a replica that may have to
//! begin where another one's log begins is told of them beside the message that makes it do so: the
//! leader's `Adopt`, or a `Promise` to a candidate that knows less to be decided.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_log::producers::ProducerStates;
use synod_paxos::{Ballot, Message, Promise};

/// Most places where the log may have to begin that are remembered at once: each promise may name
/// another one.
const MOST_PLACES: usize = 8;

/// What came, and who has to be told.
#[derive(Debug, Default)]
pub(super) struct ProducerSnapshots {
    /// Snapshots of producers by the offset that they are for.
    came: BTreeMap<u64, Bytes>,
    /// The latest candidate, and what it knows to be decided.
    candidate: Option<(Ballot, u64)>,
}

impl ProducerSnapshots {
    /// Takes in what comes beside a message.
    ///
    /// # Errors
    /// It is corrupt: the message is to be dropped, and will be repeated.
    pub(super) fn note(&mut self, message: &Message, producers: Bytes) -> Result<(), &'static str> {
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

    /// No log is going to begin again with what came.
    pub(super) fn clear(&mut self) {
        self.came.clear();
    }

    /// What came for a log that begins at an offset; empty if nothing did.
    pub(super) fn take(&mut self, offset: u64) -> Bytes {
        self.came.remove(&offset).unwrap_or_default()
    }

    /// Where the receiver of a message may have to begin its log again.
    pub(super) fn place(&self, message: &Message) -> Option<u64> {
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
