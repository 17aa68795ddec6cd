//! Transactions: the coordinator of the transactional ids of one partition of
//! `__transaction_state`.
//!
//! A transaction is a two-phase commit whose outcome is a decided record of that topic, so only the
//! loss of a majority can hold it up. The leader of a partition coordinates the ids that hash to
//! it:
//!
//! ```text
//! Empty ─► Ongoing        its partitions are decided before any of them gets data
//!   ▲         │
//!   │      Prepared       the outcome is decided; the client gets its response
//!   │         │           markers go to all its partitions, with retries until each has one
//!   └───── Complete       only now may the next one begin
//! ```
//!
//! With Kafka's `transaction.version` 2, partition leaders add their partitions to the transaction
//! on the client's behalf, and the producer's epoch is bumped at the end of each transaction.
//!
//! A new coordinator finds every Prepared transaction in the log, and resends its markers. This
//! module does no I/O and reads no clock: a [`Host`](synod_replica::host::Host) passes in requests
//! and decided records, and markers are sent as [calls](synod_replica::calls).

mod coordinator;
mod error;
mod expiry;
mod marker_sender;
mod marker_targets;
mod marker_writer;
mod marking;
mod memory;
mod record;
mod request;
mod rules;
mod state;
#[cfg(test)]
mod tests;
mod unfinished;
mod verification;

pub use coordinator::Coordinator;
pub use error::TransactionError;
pub use marker_writer::{reject_markers, write_markers};
use marking::Marking;
pub use record::TransactionRecord;
pub use request::{End, Ended, Init, Next, TransactionRequest};
pub use state::{Outcome, Phase, Producer, Transaction, TransactionsState};
pub use synod_cluster::metadata::internal_topics::TRANSACTIONS_TOPIC;
pub use unfinished::HasUnfinishedCommits;
pub use verification::{Verification, serve_verification};

/// How long markers and verifications wait for another broker.
const CALL_TIMEOUT_MS: u64 = 1000;
