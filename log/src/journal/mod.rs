//! The journal: the broker's small file of persisted promises and durability marks.
//!
//! One journal serves all partitions of a broker, so however many of them make a promise at once,
//! one sync makes them all durable. [`Journal`] is the handle: [`Journal::submit`] hands records to
//! the journal's own thread, which writes whatever has gathered since its last sync as one frame,
//! syncs once, and then calls back. Nothing waits for a timer, except marks given to
//! [`Journal::submit_lazy`], which are written with the next submission, or alone after a delay.
//!
//! `frame.rs` has the file format and `recover.rs` the recovery rules. The guarantees: a record
//! that was reported as durable survives any crash and any single flipped bit; recovery returns
//! only submitted records; and a file that is more corrupt than that, truncated, or from another
//! node is rejected.

mod error;
mod frame;
mod group;
mod queue;
mod record;
mod recover;
mod state;
mod store;
#[cfg(test)]
mod tests;

pub use self::error::{JournalError, JournalOpenError};
pub use self::group::{Journal, JournalConfig, JournalDone, LAZY_DELAY, OpenedJournal};
pub use self::queue::{JournalQueue, Submission};
pub use self::record::{Ballot, JournalRecord, PersistedPromise};
pub(crate) use self::record::{take, take_key, take_u32, take_u64};
pub use self::state::PartitionDurable;
pub use self::store::{JournalProgress, JournalReport, JournalStore};
