//! The disk starts to fail at each operation in turn. The process restarts with the page cache
//! kept, and the power is cut later: the log must then match what that process reported as durable.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use synod_log::batch::Batch;
use synod_log::memory::{Fault, MemoryStorage};
use synod_log::storage::Storage;
use synod_log::{Log, LogError, bit_flip};

use crate::support::{BatchSpec, read_all, run_background, small_config, sync};

const DIR: &str = "/p";
const FIRST_SEGMENT: &str = "/p/00000000000000000000.log";
const SEED_COUNT: u64 = 12;

/// One batch per offset. A segment holds 17 of them.
fn batches(offsets: Range<u64>) -> Vec<Batch> {
    offsets.map(|offset| BatchSpec::new(offset, 1).body(vec![7; 900]).batch()).collect()
}

fn open(disk: &MemoryStorage, mark: u64) -> Result<Log, LogError> {
    Ok(Log::open(Arc::new(disk.clone()), DIR.as_ref(), small_config(), mark)?.0)
}

fn disk_with(batch_count: u64) -> MemoryStorage {
    let disk = MemoryStorage::new(1);
    disk.create_dir(DIR.as_ref()).expect("created");
    disk.sync_dir("/".as_ref()).expect("synced");
    let mut log = open(&disk, 0).expect("opened");
    log.append(&batches(0..batch_count)).expect("appended");
    sync(&mut log);
    run_background(&mut log);
    disk
}

/// `None` if the log is corrupt.
fn content(log: &Log, from: u64) -> Option<Vec<Bytes>> {
    let is_intact = log.corrupt().is_empty() && log.is_intact(&(from..log.end()));
    is_intact.then(|| read_all(&log.view(), from, log.end()))
}

/// Copies of the disk after a fault has ended a process that ran `act`, one for each operation.
fn after_each_fault<T>(
    disk: &MemoryStorage,
    (seed, fault): (u64, Fault),
    act: impl Fn(&MemoryStorage) -> Result<T, LogError>,
) -> Vec<MemoryStorage> {
    let failed = (0..).map_while(|after| {
        let disk = disk.fork(seed * 10_000 + after);
        disk.schedule(disk.operation_count() + after, fault);
        act(&disk).err()?;
        disk.clear_faults();
        disk.kill();
        Some(disk)
    });
    failed.collect()
}

fn assert_restart_is_durable<T>(
    disk: &MemoryStorage,
    mark: u64,
    act: impl Fn(&MemoryStorage) -> Result<T, LogError>,
) {
    let mut checked_count = 0;
    for seed in 0..SEED_COUNT {
        let disks = after_each_fault(disk, (seed, Fault::SyncError), &act);
        for (after, disk) in disks.iter().enumerate() {
            let mut log = open(disk, mark).expect("opened");
            let (start, end) = (log.start(), sync(&mut log));
            let Some(durable) = content(&log, start) else { continue };
            disk.crash();
            let found = content(&open(disk, end).expect("opened"), start);
            assert!(found == Some(durable), "seed {seed}, failure after {after} operations");
            checked_count += 1;
        }
    }
    assert!(checked_count >= SEED_COUNT, "only {checked_count} restarts found an intact log");
}

/// Appends across a roll.
fn append(disk: &MemoryStorage) -> Result<u64, LogError> {
    let mut log = open(disk, 14)?;
    log.append(&batches(14..20))?;
    log.sync_segments()
}

#[test]
fn batches_that_a_restart_keeps_are_durable() {
    assert_restart_is_durable(&disk_with(14), 14, append);
}

#[test]
fn a_second_failure_during_recovery_loses_nothing() {
    for seed in 0..6 {
        let disk = disk_with(14).fork(seed);
        let mut log = open(&disk, 14).expect("opened");
        log.append(&batches(14..17)).expect("appended");
        disk.aim(FIRST_SEGMENT.as_ref(), Fault::SyncError).expect("a segment");
        log.sync_segments().expect_err("injected");
        assert_restart_is_durable(&disk, 14, |disk| open(disk, 14)?.sync_segments());
    }
}

#[test]
fn a_power_cut_during_the_rewrite_keeps_synced_batches_beyond_the_mark() {
    let disk = disk_with(16);
    let synced = content(&open(&disk, 16).expect("opened"), 0);
    for seed in 0..SEED_COUNT {
        for disk in after_each_fault(&disk, (seed, Fault::PowerOff), |disk| open(disk, 5)) {
            disk.crash();
            assert!(content(&open(&disk, 5).expect("opened"), 0) == synced, "seed {seed}");
        }
    }
}

#[test]
fn truncated_batches_that_a_restart_does_not_find_stay_gone() {
    assert_restart_is_durable(&disk_with(20), 10, |disk| open(disk, 20)?.truncate(10));
}

#[test]
fn a_restart_removes_trimmed_segments_only_when_the_log_start_is_durable() {
    assert_restart_is_durable(&disk_with(20), 20, |disk| open(disk, 20)?.trim(18));
}

#[test]
fn a_repair_that_a_restart_finds_is_durable() {
    let disk = disk_with(10);
    disk.flip_bit(FIRST_SEGMENT.as_ref(), 5000, 0).expect("flipped");
    assert_restart_is_durable(&disk, 10, |disk| open(disk, 10)?.repair(&batches(5..10), 10));
    assert_restart_is_durable(&disk, 10, |disk| {
        bit_flip::correct(&(Arc::new(disk.clone()) as _), DIR.as_ref(), 10)
    });
}

#[test]
fn a_log_that_ends_at_its_mark_opens_without_a_write_or_sync() {
    let disk = disk_with(20);
    disk.set_failing(true);
    disk.schedule(0, Fault::WriteError);
    assert_eq!(open(&disk, 20).expect("only reads").end(), 20);
}
