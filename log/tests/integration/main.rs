//! Tests of logs, the journal and the storage below them, in one binary. Tests that change process
//! limits or spawn themselves repeatedly have their own binaries.

#[path = "../support/mod.rs"]
mod support;

mod arbitrary;
mod basic;
mod behind_wal;
mod blank;
mod combined;
mod compaction;
mod corruption;
mod crash;
mod failed_sync;
mod fixtures;
mod fuzz_replay;
mod journal;
mod memory;
mod model;
mod os;
mod repair;
mod scrub;
mod sealing;
mod transactions;
mod wal;
