//! Scheduled delivery: a topic with `schedule.target` holds its records until they are due, then
//! they are appended to the target exactly once.
//!
//! Every replica keeps an index of the pending records, so a new leader starts warm. The leader
//! works in steps:
//!
//! 1. It confirms its leadership, and indexes everything that was decided by then. So it knows each
//!    cancellation that was acknowledged before the step began.
//! 2. It reads the due records and groups them into numbered deliveries, one for each partition of
//!    the target.
//! 3. It stores the deliveries, and a cursor that covers their records, with the group coordinator.
//! 4. It appends each delivery as one batch. The target drops a batch whose number it has seen, so
//!    this leader or the next may repeat a delivery.
//!
//! | module | owns |
//! |---|---|
//! | `progress` | the durable state: cursor and outbox |
//! | `index`, `ids` | the pending records, by due time and by schedule id |
//! | `reader` | reading the log, off the shard |
//! | `tail` | keeping the index up to date |
//! | `store` | the leader's calls to the coordinator |
//! | `batches` | turning due records into batches for the target |
//! | `outbox` | appending stored deliveries |
//! | `leader` | the steps |
//! | `query` | questions about the pending records |
//! | `service` | the attached service on every replica |

mod batches;
mod ids;
mod index;
mod leader;
mod outbox;
mod progress;
mod query;
mod reader;
mod service;
mod store;
mod tail;
#[cfg(test)]
mod tests;

pub use query::{CountPending, FindPending};
pub use service::{is_paused, kind};
pub use store::exported;
