//! The shared write-ahead log (WAL): one sync makes the small appends of many logs durable.
//!
//! The cost of syncing grows with the number of files. So when many partitions each get small
//! appends, their batches are written twice: together as one frame to their shard's WAL, which
//! makes them durable, and later to their segments, with the next segment sync or in the
//! background. Until then, readers find them in the segments' buffers, which share the frame's
//! memory.
//!
//! A WAL has two files of a fixed size and fills them in turn. A file is used again when everything
//! in it is synced to the segments, and the journal's marks say so. Until then startup [replays]
//! the batches that the segments may lack. The durability mark of a log follows its segment-synced
//! end, since batches missing from the segments below the mark count as corruption.
//!
//! The WAL knows nothing of truncation: the next startup would replay entries that were truncated
//! from the log. So before a log is truncated, a durable *invalidation* cancels all of its earlier
//! entries.
//!
//! Like the journal's store, [`Wal`] has no thread or clock; it returns jobs that do the blocking
//! IO. `frame.rs` has the file format and `recover.rs` the recovery rules. The guarantees: after
//! any crash, batches that a round made durable are recovered, or their log is reported as faulty,
//! or startup fails; and invalidated entries are not replayed.
//!
//! [replays]: replay

mod error;
mod frame;
mod frame_memory;
#[cfg(feature = "planted-bugs")]
pub mod inspect;
mod parity;
mod recover;
mod replay;
mod round;
mod segment_syncs;
mod store;
#[cfg(test)]
mod tests;

pub use self::error::WalError;
pub use self::replay::{MAX_FILE_SIZE, ReplayReport, discard, replay};
pub use self::round::{WalDone, WalPreparation, WalPrepared, WalRound};
pub use self::store::{MAX_MEMORY_SIZE, MIN_FILE_SIZE, Wal, WalOutcome};
