//! Tests of changes to a log while one of its jobs is in flight.

use std::path::Path;
use std::sync::{Arc, Barrier};
use std::thread;

use crate::batch::{Batch, HEADER_SIZE, MAGIC, checksum, field};
use crate::config::LogConfig;
use crate::jobs::{BackgroundJob, SyncJob, WorkKind};
use crate::log::Log;
use crate::log_error::LogError;
use crate::memory::{Fault, MemoryStorage};
use crate::storage::Storage as _;

const DIR: &str = "/log";
const BODY_SIZE: usize = 40;

/// A log that indexes each batch.
fn log(disk: &MemoryStorage) -> Log {
    let config = LogConfig {
        segment_size: 40_000.try_into().expect("not zero"),
        index_interval_size: 1.try_into().expect("not zero"),
        segment_ms: None,
        carry_max_size: 1000,
        ..LogConfig::default()
    };
    disk.create_dir(Path::new(DIR)).expect("a healthy disk");
    Log::create(Arc::new(disk.clone()), Path::new(DIR), config).expect("a new log")
}

/// Appends a batch of one record.
fn append(log: &mut Log) {
    let mut bytes = [7; HEADER_SIZE + BODY_SIZE];
    let (header, _) = bytes.split_first_chunk_mut().expect("long enough");
    field::BATCH_LENGTH.put(header, (HEADER_SIZE + BODY_SIZE - 12) as i32);
    field::MAGIC.put(header, MAGIC);
    field::LAST_OFFSET_DELTA.put(header, 0);
    field::PRODUCER_ID.put(header, -1);
    field::RECORD_COUNT.put(header, 1);
    let crc = checksum(&bytes);
    let (header, _) = bytes.split_first_chunk_mut().expect("long enough");
    field::CRC.put(header, crc);
    let (mut batch, _) = Batch::parse(bytes.to_vec().into()).expect("a batch");
    batch.stamp(log.end(), 1);
    log.append(&[batch]).expect("a healthy disk");
}

fn sync(log: &mut Log) {
    let job = log.poll_sync().expect("a sync is due");
    log.handle_synced(job.run()).expect("a healthy disk");
}

/// Runs background jobs until one of `kind` is polled, and returns that job without running it.
fn maintain_until(log: &mut Log, kind: WorkKind) -> BackgroundJob {
    loop {
        let job = log.poll_background().expect("a background job is due");
        if job.0.kind() == kind {
            return job;
        }
        log.handle_background(job.run()).expect("a healthy disk");
    }
}

fn read_all(log: &Log) -> u64 {
    let (view, end) = (log.view(), log.end());
    let mut next = view.start();
    while next < end {
        let slice = view.read(next, 1 << 20, true, end).expect("readable");
        assert!(!slice.is_empty(), "stuck at {next}");
        next = slice.next_offset;
    }
    next
}

#[test]
fn index_rebuild_that_overlaps_a_roll_loses_no_batch() {
    let disk = MemoryStorage::new(0);
    let mut log = log(&disk);
    (0..300).for_each(|_| append(&mut log));
    sync(&mut log);
    let store = maintain_until(&mut log, WorkKind::StoreIndex);
    log.handle_background(store.run()).expect("a healthy disk");
    // The truncation deletes the index file.
    log.truncate(299).expect("a healthy disk");
    let late = maintain_until(&mut log, WorkKind::Seal);
    while log.view().segment_count() == 1 {
        append(&mut log);
    }
    log.handle_background(late.run()).expect("a healthy disk");
    assert_eq!(read_all(&log), log.end());
}

#[test]
fn a_late_segment_sync_is_ignored_after_a_failed_truncation() {
    let disk = MemoryStorage::new(0);
    let mut log = log(&disk);
    while log.view().segment_count() == 1 {
        append(&mut log);
    }
    sync(&mut log);
    append(&mut log);
    let done = log.poll_sync().expect("a sync is due").done_by_wal(None);
    log.handle_synced(done).expect("a healthy disk");
    log.want_segment_sync();
    let late = maintain_until(&mut log, WorkKind::SegmentSync);
    disk.schedule(disk.operation_count(), Fault::DiskFull);
    assert!(matches!(log.truncate(1), Err(LogError::ResourceExhausted { .. })));
    log.handle_background(late.run()).expect("a healthy disk");
}

#[test]
fn index_store_can_run_concurrently_with_close() {
    for seed in 0..300 {
        let disk = MemoryStorage::new(seed);
        let mut log = log(&disk);
        log.set_config(LogConfig { segment_ms: None, ..LogConfig::default() });
        (0..700).for_each(|_| append(&mut log));
        sync(&mut log);
        let store = maintain_until(&mut log, WorkKind::StoreIndex);
        let ready = Barrier::new(2);
        let stored = thread::scope(|scope| {
            let job = scope.spawn(|| {
                ready.wait();
                store.run()
            });
            ready.wait();
            log.close().expect("a healthy disk");
            job.join()
        });
        assert!(stored.is_ok(), "seed {seed}");
    }
}

/// A synced log with three more batches, each with its own sync in flight.
fn with_overlapping_syncs(disk: &MemoryStorage) -> (Log, [SyncJob; 3]) {
    let mut log = log(disk);
    append(&mut log);
    assert!(log.poll_overlapping_sync().is_none(), "there is no sync to overlap");
    sync(&mut log);
    let jobs =
        [Log::poll_sync, Log::poll_overlapping_sync, Log::poll_overlapping_sync].map(|poll| {
            append(&mut log);
            poll(&mut log).expect("a sync is due")
        });
    assert!(log.poll_overlapping_sync().is_none(), "all batches have a sync");
    (log, jobs)
}

#[test]
fn overlapping_sync_counts_only_after_the_earlier_ones() {
    let (mut log, [first, second, third]) = with_overlapping_syncs(&MemoryStorage::new(0));
    let ends = [third, first, second].map(|job| log.handle_synced(job.run()).expect("synced"));
    assert_eq!(ends, [1, 2, 4]);
    assert!(!log.is_syncing());
}

#[test]
fn segment_whose_last_sync_overlapped_is_rolled_and_sealed() {
    let mut log = log(&MemoryStorage::new(0));
    append(&mut log);
    sync(&mut log);
    append(&mut log);
    let first = log.poll_sync().expect("a sync is due").run();
    append(&mut log);
    let second = log.poll_overlapping_sync().expect("a sync is due").run();
    log.handle_synced(first).expect("synced");
    assert_eq!(log.handle_synced(second).expect("synced"), 3);
    let segment = log.active.clone();
    log.roll().expect("rolled");
    let seal = maintain_until(&mut log, WorkKind::Seal);
    log.handle_background(seal.run()).expect("sealed");
    assert!(segment.kept_file().is_none(), "the seal closes the file");
}

#[test]
fn failed_overlapping_sync_invalidates_the_later_ones() {
    let disk = MemoryStorage::new(0);
    let (mut log, [first, second, third]) = with_overlapping_syncs(&disk);
    assert_eq!(log.handle_synced(first.run()).expect("synced"), 2);
    assert_eq!(log.handle_synced(third.run()).expect("synced"), 2);
    disk.schedule(disk.operation_count(), Fault::SyncError);
    assert!(matches!(log.handle_synced(second.run()), Err(LogError::Io { .. })));
    assert_eq!(log.durable_end(), 2);
}

#[test]
fn overlapping_syncs_from_before_a_truncation_do_not_cover_later_batches() {
    let (mut log, jobs) = with_overlapping_syncs(&MemoryStorage::new(0));
    let done = jobs.map(SyncJob::run);
    log.truncate(2).expect("a healthy disk");
    (0..3).for_each(|_| append(&mut log));
    assert_eq!(done.map(|done| log.handle_synced(done).expect("synced")), [2, 2, 2]);
    sync(&mut log);
    assert_eq!(log.durable_end(), 5);
}
