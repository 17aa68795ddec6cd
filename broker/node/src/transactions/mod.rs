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
//!   │      Prepared       the outcome; whoever asked is answered
//!   │         │           markers go to all its partitions, again and again until each has one
//!   └───── Complete       only now may the next one begin
//! ```
//!
//! Clients of Kafka's `transaction.version` 2 leave it to the leaders of partitions to add them,
//! and get a newer epoch with each transaction's end.
//!
//! Whoever coordinates next finds every Prepared transaction in the log, and sends its markers
//! again. Nothing in here does IO or reads a clock: a [`Host`](crate::host::Host) hands in requests
//! and what was decided, and markers leave as [calls](crate::calls).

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
mod verification;

pub use coordinator::Coordinator;
pub use error::TransactionError;
pub use marker_writer::{reject_markers, write_markers};
use marking::Marking;
pub use record::TransactionRecord;
pub use request::{End, Ended, Init, Next, TransactionRequest};
pub use state::{Outcome, Phase, Producer, Transaction, TransactionsState};
pub use verification::{Verification, serve_verification};

pub use crate::metadata::internal_topics::TRANSACTIONS_TOPIC;

/// How long markers and verifications wait for another broker.
const CALL_TIMEOUT_MS: u64 = 1000;
