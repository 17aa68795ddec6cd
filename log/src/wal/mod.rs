//! Small appends of many logs in one file, so that one sync makes all of them durable.
//!
//! A device syncs one file about as fast as another, and a thousand files a thousand times as
//! slowly. So where many partitions get a little each, their batches are written twice: together
//! as one frame to their shard's shared write-ahead log (WAL), which makes them durable, and later
//! to their segments, with the next sync that goes to those or in the background. Until then,
//! readers find them in the segments' buffers, which share the frame's memory.
//!
//! A WAL has two files of a fixed size and fills them in turn. A file is used again when everything
//! in it is synced to the segments, and the journal's marks say so. Until then a start [replays]
//! what the segments may lack. The durability mark of a log follows its segment-synced end, since
//! what is missing below the mark is corruption of segments.
//!
//! The WAL knows nothing of truncation: the next startup would replay entries that were cut from
//! the log. So before a log is cut, a durable *invalidation* cancels all of its earlier entries.
//!
//! Like the journal's store, this is without a thread and without a clock: [`Wal`] decides, what it
//! hands out blocks. The form of the files is in `frame.rs`, the rules of reading them back in
//! `recover.rs`. Its promise: what a round made durable is there after any crash, or the log is
//! reported as faulty, or the start refused; and what was invalidated is not replayed.
//!
//! [replays]: replay

mod error;
mod frame;
mod frame_memory;
mod gather;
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
