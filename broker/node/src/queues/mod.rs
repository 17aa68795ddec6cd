//! Share partitions: which records of a partition a share group has acquired and finished.

mod fetch;
mod request;

pub use fetch::{Acquired, AcquiredRange, Fetch, FetchLimits, Fetched};
pub use request::{Ack, AckKind, Action, Description, QueueError, QueueRequest};
