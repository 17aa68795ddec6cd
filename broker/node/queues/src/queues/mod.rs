//! Share partitions: which records of a partition a share group has acquired and finished.
//!
//! | module | owns |
//! |---|---|
//! | `service` | all groups of one partition: timers, calls, confirmation of the leadership |
//! | `share_partition` | one group: loading, waiting fetches, acknowledgements |
//! | `store`, `encoding` | the durable state at the group coordinator |
//! | `dead_letters` | appends to the dead-letter topic |
//! | `queue`, `acquire`, `linger` | the next records to deliver, how many go together, and when |
//! | `key_order` | the first unfinished record of each key |
//! | `records` | the state of each record |
//! | `cache`, `batch` | reading, parsing and cutting batches |
//! | `fetch`, `request` | what the server and the simulator send |

mod acquire;
mod batch;
mod cache;
mod context;
mod dead_letters;
mod encoding;
mod fetch;
mod key_order;
mod linger;
mod queue;
mod range_map;
mod records;
mod request;
mod service;
mod share_partition;
mod store;
#[cfg(test)]
mod tests;

pub use fetch::{Acquired, AcquiredRange, Fetch, FetchLimits, Fetched};
pub use request::{Ack, AckKind, Action, Description, QueueError, QueueRequest, Resume};
pub use service::kind;
