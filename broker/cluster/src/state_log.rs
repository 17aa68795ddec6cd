//! The I/O-free part of the runtime shared by all states that are built from a replicated log.
//!
//! A [`StateMachine`] applies records deterministically. [`StateLog`] holds its live value and
//! turns requests into proposals. A request's handler is a pure function of the state that returns
//! records and a response; the records go into the next proposal and the response is parked until
//! they are decided. The live state changes only by records that were read from the bytes that were
//! decided, so it always equals a replay. The leader applies its records to a copy when it proposes
//! them, and that copy becomes the live state when the same bytes are decided.
//!
//! The log grows with every change, even if the state does not. So the runtime periodically writes
//! a snapshot of the state into the same log, as ordinary records, and the log before it is
//! trimmed:
//!
//! ```text
//! offsets   0 ........ 700 .............. 760 ............ 900
//!           old records | snapshot, other   | records since
//!                       | records in between|
//!           dropped     ^ the log begins here, and so does every replay
//! ```
//!
//! Mechanisms that protect a replica's records, such as repair from peers, therefore also protect
//! snapshots. A state in which each record holds its key's complete value needs no snapshots: its
//! log is compacted instead.
//!
//! This module has no I/O, clock or lock. `Host` drives it with this loop:
//!
//! ```text
//! when time has passed:     log.handle_time(now), at the latest at log.next_timer_ms()
//! on a request:             log.submit(handler, reply)
//! when its replica leads and has applied all that is decided:   log.handle_leading()
//! whenever it may propose:  if let Some(proposal) = log.poll_proposal() { propose it }
//!                           a definite rejection:               log.handle_refused(reason)
//! on each decided batch:    let decided = log.handle_decided(base, &records)?;
//!                           publish log.state(); decided.send()
//! then, each time:          drive log.reads_mut(); see Reads
//! each second or so:        log.keep_short(); drop the log before log.useless_before()
//! when it no longer leads:  log.handle_lost_leadership()
//! ```
//!
//! Requests that arrive while a proposal is in flight wait for it, and are then handled in order,
//! each seeing the records of the earlier ones, and proposed as one batch. Batches thus grow with
//! the load. If the proposal takes long, as across regions, the next one overlaps it.
//!
//! Responses that need no record are batched too: a replica may not know that it was superseded, so
//! they are held until a quorum has confirmed its leadership after they were computed.

mod applied;
pub mod batches;
pub mod checkpoint;
mod gathering;
mod log;
mod overlap;
mod reads;
mod service;
mod snapshot;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use applied::AppliedState;
use bytes::Bytes;
pub use gathering::{PROPOSAL_RECORDS, PROPOSAL_SIZE};
pub use log::{Decided, StateLog, WAITING_REQUESTS};
pub use reads::{Reads, Responses};
use serde::{Deserialize, Serialize};
pub use service::{Doubt, Now, Request, Service, Unserved};
#[cfg(any(test, feature = "simulator"))]
pub use snapshot::set_small_log_size;
pub use snapshot::{small_log_size, step_size};

/// Why a record could not be read or applied. The owner stops: going on would be a guess.
pub type StateError = Box<dyn std::error::Error + Send + Sync>;

/// Makes the records that say one part of a state again, such as one topic, as it is by then; none
/// if it is gone. They change nothing where the part is known.
pub type Restate<S> = Box<dyn FnOnce(&S) -> Vec<<S as StateMachine>::Record> + Send>;

/// What a snapshot has to write, in that order.
pub type Parts<S> = Box<dyn Iterator<Item = Restate<S>> + Send>;

/// A state to which records are applied deterministically.
///
/// `clone` must be cheap: each proposal is prepared on a copy of the live state.
pub trait StateMachine: Clone + Default + Send + 'static {
    /// What the log is made of.
    type Record: Send;

    /// For a state that may be too large to rebuild at each startup.
    const CHECKPOINTING: Option<checkpoint::Checkpointing<Self>> = None;

    /// Whether using the state may wait for the disk. Requests and records then go to another
    /// thread.
    fn is_cold(&self) -> bool {
        false
    }

    /// A proposal stops gathering requests once it holds this many records.
    const PROPOSAL_RECORDS: usize = PROPOSAL_RECORDS;

    /// Or this many bytes. If that is less than the default, the next proposal follows at once, so
    /// a state that reads its batches again can keep them small.
    const PROPOSAL_SIZE: usize = PROPOSAL_SIZE;

    /// Applies the record at `offset`; only compaction leaves gaps between offsets. A refused
    /// record leaves the state as it was.
    ///
    /// # Errors
    /// The record contradicts the state: a bug or a corrupt log.
    fn apply(&mut self, offset: u64, record: &Self::Record) -> Result<(), StateError>;

    /// The record's key and value in the log.
    fn encode(record: &Self::Record) -> EncodedRecord;

    /// The inverse of [`StateMachine::encode`].
    ///
    /// # Errors
    /// The bytes are no record, or one of a newer version.
    fn decode(record: &EncodedRecord) -> Result<Self::Record, StateError>;

    /// Whether decoding would return this very record, which keeps no request's buffer in memory.
    /// The leader then skips that step for its own proposals.
    fn is_canonical(_: &Self::Record) -> bool {
        false
    }

    /// What a snapshot of this state has to write. `None`: there are none, since the log is
    /// compacted by key.
    ///
    /// A replay that begins with the first record of a snapshot comes to the same state as one that
    /// began earlier, once it has passed the last, whatever else was decided in between.
    fn parts(&self) -> Option<Parts<Self>> {
        None
    }

    /// A quick, low estimate of the bytes of a snapshot.
    fn snapshot_size(&self) -> u64 {
        0
    }

    /// The work of applying a record that changes much more than it says, in bytes of ordinary
    /// records. It brings the next snapshot forward.
    fn replay_cost(&self, _: &Self::Record) -> u64 {
        0
    }

    /// Whether nothing is missing of the snapshot that the replay began with.
    fn is_whole(&self) -> bool {
        true
    }
}

/// A record's key and value as bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncodedRecord {
    /// The key, for logs that are compacted by key.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Option<Bytes>,
}

impl EncodedRecord {
    /// Bytes that it adds to a batch, more or less.
    fn size(&self) -> usize {
        const FRAME: usize = 8;
        FRAME + self.key.as_ref().map_or(0, Bytes::len) + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// Records to be proposed as one batch, decided together or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The offset that the first record must get.
    pub base_offset: u64,
    /// The records; never empty.
    pub records: Arc<[EncodedRecord]>,
}

/// Why a request got no response from its handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum NotDone {
    /// This replica does not lead; nothing was proposed.
    #[error("this broker is not the log's leader")]
    NotLeading,
    /// Too many requests wait; nothing was proposed.
    #[error("too many requests are waiting")]
    Busy,
    /// The log refused the records; nothing was proposed.
    #[error("the log is temporarily not accepting records")]
    Refused,
    /// The request cannot be passed on to the broker that leads; nothing was proposed.
    #[error(
        "the request is too large to forward to the controller: split it into smaller requests"
    )]
    TooLarge,
    /// The records were proposed and may or may not be decided later.
    #[error("leadership was lost before the outcome was known")]
    Unknown,
    /// There is no space for the records; nothing was proposed.
    #[error("the disk that stores this state is full: free some space, then retry")]
    DiskFull,
}
