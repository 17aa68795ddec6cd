//! Share partitions: which records of a partition a share group has acquired and finished.
//!
//! | module | owns |
//! |---|---|
//! | `service` | all groups of one partition: timers, calls, memory |
//! | `share_partition` | one group: loading its state, and the steps |
//! | `waiting` | the fetches that wait |
//! | `update`, `members`, `receipts` | acknowledgements with and without a session |
//! | `store`, `pages`, `encoding`, `summary` | the durable state at the group coordinator |
//! | `dead_letters` | appends to the dead-letter topic |
//! | `queue`, `acquire`, `turns`, `linger`, `pace` | the next records to deliver, how many, and when |
//! | `permits` | the share of a group's limits that this partition may use |
//! | `key_order` | the first unfinished record of each key |
//! | `records`, `state_map`, `timers` | the state of each record |
//! | `cache`, `batch` | reading, parsing and cutting batches |
//! | `fetch`, `request`, `calls` | what the server and the simulator send |

mod acquire;
mod batch;
mod cache;
mod calls;
mod context;
mod dead_letters;
mod encoding;
mod export;
mod fetch;
mod key_order;
mod linger;
mod members;
mod pace;
mod pages;
mod permits;
mod queue;
mod range_map;
mod receipts;
mod records;
mod request;
mod service;
mod share_partition;
mod state_map;
mod store;
mod summary;
#[cfg(test)]
mod tests;
mod timers;
mod turns;
mod update;
mod waiting;

pub use calls::{Change, FindTime, Receive, ReceiveRuns, Receiver, Resume, Update, Updated, Watch};
pub use export::exported;
pub use fetch::{Acquired, AcquiredRange, Fetch, FetchLimits, Fetched, Worker};
pub use pages::PAGE_SIZE;
pub use receipts::{Receipt, ReceiptKey};
pub use request::{Ack, AckKind, Action, Description, QueueError, QueueRequest};
pub use service::kind;
pub use summary::Summary;
