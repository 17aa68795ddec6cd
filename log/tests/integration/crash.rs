//! Power loss at every operation of a roll, truncation, trim and restart. The recovered log must be
//! in a state that its guarantees allow.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use synod_log::batch::Batch;
use synod_log::memory::{Fault, MemoryStorage};
use synod_log::producers::ProducerStates;
use synod_log::storage::Storage;
use synod_log::{Log, LogConfig, LogError};

use crate::support::{BatchSpec, open, read_all, run_background, small_config, sync};

const DIR: &str = "/p";
/// Seeds per crash point. Each keeps, loses or tears the unsynced writes differently.
const SEED_COUNT: u64 = 6;

fn config() -> LogConfig {
    LogConfig { segment_size: 5000.try_into().expect("not zero"), ..small_config() }
}

fn batch(base_offset: u64, leader_epoch: i32) -> Batch {
    let body = vec![leader_epoch as u8; 900];
    BatchSpec::new(base_offset, 1).leader_epoch(leader_epoch).body(body).batch()
}

fn batches(range: std::ops::Range<u64>, leader_epoch: i32) -> Vec<Batch> {
    range.map(|i| batch(i, leader_epoch)).collect()
}

fn wire(batches: &[Batch]) -> Vec<Bytes> {
    batches.iter().map(Batch::to_bytes).collect()
}

/// A disk with a synced log of `count` batches.
fn prepared(count: u64) -> MemoryStorage {
    let memory = MemoryStorage::new(1);
    memory.create_dir(DIR.as_ref()).expect("created");
    memory.sync_dir("/".as_ref()).expect("synced");
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let mut log = Log::create(storage, DIR.as_ref(), config()).expect("created");
    for b in batches(0..count, 1) {
        log.append(&[b]).expect("appended");
        sync(&mut log);
        run_background(&mut log);
    }
    memory
}

/// Cuts the power at each operation of `act` in turn, and hands the recovered log to `check`,
/// together with the progress that `act` recorded.
fn at_every_operation<T: Default>(
    memory: &MemoryStorage,
    mark: u64,
    act: impl Fn(&mut Log, &mut T) -> Result<(), LogError>,
    check: impl Fn(Log, Vec<Bytes>, T, &Arc<dyn Storage>, &MemoryStorage),
) {
    for seed in 0..SEED_COUNT {
        for cut_after in 0.. {
            let disk = memory.fork(seed * 10_000 + cut_after);
            let storage: Arc<dyn Storage> = Arc::new(disk.clone());
            let (mut log, _) = open(&storage, DIR.as_ref(), &config(), mark);
            disk.schedule(disk.operation_count() + cut_after, Fault::PowerOff);
            let mut reached = T::default();
            let finished = act(&mut log, &mut reached).is_ok();
            drop(log);
            while storage.list(DIR.as_ref()).is_ok() {}
            disk.crash();
            let opened = Log::open(storage.clone(), Path::new(DIR), config(), mark);
            let (log, report) = opened.expect("opened");
            assert!(report.faulty.is_empty(), "after {cut_after} operations: {report:?}");
            let held = read_all(&log.view(), log.start(), log.end());
            check(log, held, reached, &storage, &disk);
            if finished {
                break;
            }
        }
    }
}

#[test]
fn a_power_cut_during_a_roll_keeps_what_was_synced() {
    let memory = prepared(4);
    let all = wire(&batches(0..12, 1));
    let act = |log: &mut Log, synced: &mut u64| {
        for some in batches(4..12, 1).chunks(3) {
            log.append(some)?;
            while let Some(job) = log.poll_sync() {
                *synced = log.handle_synced(job.run())?;
            }
            while let Some(job) = log.poll_background() {
                log.handle_background(job.run())?;
            }
        }
        Ok(())
    };
    at_every_operation(&memory, 4, act, |log, held, synced, _, _| {
        assert!(log.end() >= synced.max(4), "synced to {synced}, found {}", log.end());
        assert_eq!(held, all[..held.len()]);
    });
}

#[test]
fn a_power_cut_during_a_truncation_leaves_a_prefix() {
    let memory = prepared(12);
    let old = wire(&batches(0..12, 1));
    for end in [3, 5, 6, 9] {
        let act = |log: &mut Log, done: &mut bool| {
            log.truncate(end)?;
            *done = true;
            Ok(())
        };
        // The mark is lowered before the truncation, as `Log` requires.
        at_every_operation(&memory, end, act, |log, held, done, _, _| {
            assert!(log.end() >= end && (!done || log.end() == end), "{} {done}", log.end());
            assert_eq!(held, old[..held.len()]);
        });
    }
}

/// The process is killed during a sync, or before it can record a failed one. Data in the page
/// cache may then never reach the device, however often it is synced.
#[test]
fn recovery_does_not_trust_unsynced_data_in_the_page_cache() {
    let memory = prepared(4);
    for fault in [Fault::SyncError, Fault::PowerOff] {
        for (seed, after) in (0..20).flat_map(|seed| (0..8).map(move |after| (seed, after))) {
            let disk = memory.fork(seed);
            let storage: Arc<dyn Storage> = Arc::new(disk.clone());
            let (mut log, _) = open(&storage, DIR.as_ref(), &config(), 4);
            log.append(&batches(4..7, 2)).expect("appended");
            let job = log.poll_sync().expect("something to sync");
            disk.schedule(disk.operation_count() + after, fault);
            drop((job.run(), log));
            disk.clear_faults();
            disk.kill();
            let (mut log, _) = open(&storage, DIR.as_ref(), &config(), 4);
            let mark = sync(&mut log);
            drop(log);
            disk.crash();
            let (log, report) = open(&storage, DIR.as_ref(), &config(), mark);
            assert!(report.faulty.is_empty(), "{fault:?} after {after}, {seed}: {report:?}");
            assert!(log.end() >= mark);
        }
    }
}

#[test]
fn truncated_batches_never_reappear() {
    let memory = prepared(12);
    let old = wire(&batches(0..12, 1));
    for end in [5, 6, 8] {
        let new = batches(end..end + 3, 2);
        let act = |log: &mut Log, synced: &mut u64| {
            log.truncate(end)?;
            *synced = end;
            // The new batches have the same size, so a stale batch would line up after each.
            for b in &new {
                log.append(std::slice::from_ref(b))?;
                if let Some(job) = log.poll_sync() {
                    *synced = log.handle_synced(job.run())?;
                }
            }
            Ok(())
        };
        let expected = [&old[..end as usize], &wire(&new)].concat();
        at_every_operation(&memory, end, act, |log, held, synced, storage, disk| {
            if synced == 0 {
                assert_eq!(held, old[..held.len()], "the truncation did not complete");
                return;
            }
            assert!(log.end() >= synced);
            assert_eq!(held, expected[..held.len()], "a truncated batch reappeared");
            // They must also stay gone after another append and another power loss.
            let (mut log, mark) = (log, synced);
            let next = batches(log.end()..log.end() + 1, 3);
            log.append(&next).expect("appended");
            let known = [&held[..], &wire(&next)].concat();
            drop(log);
            disk.crash();
            let (log, _) = open(storage, DIR.as_ref(), &config(), mark);
            let held = read_all(&log.view(), 0, log.end());
            assert_eq!(held, known[..held.len()], "a truncated batch reappeared");
        });
    }
}

#[test]
fn batches_truncated_by_recovery_never_reappear() {
    for seed in 0..60 {
        let disk = prepared(2).fork(seed);
        let storage: Arc<dyn Storage> = Arc::new(disk.clone());
        let (mut log, _) = open(&storage, DIR.as_ref(), &config(), 2);
        log.append(&batches(2..10, 1)).expect("appended");
        drop(log);
        disk.crash();
        let (mut log, _) = open(&storage, DIR.as_ref(), &config(), 2);
        let kept = log.end();
        let mut known = read_all(&log.view(), 0, kept);
        for round in 0..3 {
            let next = batches(log.end()..log.end() + 1, 2 + round);
            log.append(&next).expect("appended");
            known.extend(wire(&next));
            drop(log);
            disk.crash();
            log = open(&storage, DIR.as_ref(), &config(), 2).0;
            let held = read_all(&log.view(), 0, log.end());
            assert_eq!(held, known[..held.len()], "seed {seed}");
            known = held;
        }
    }
}

#[test]
fn trim_is_atomic_across_a_power_cut() {
    let memory = prepared(12);
    let old = wire(&batches(0..12, 1));
    let act = |log: &mut Log, done: &mut bool| {
        log.trim(7)?;
        *done = true;
        while let Some(job) = log.poll_background() {
            log.handle_background(job.run())?;
        }
        Ok(())
    };
    at_every_operation(&memory, 12, act, |log, held, done, _, _| {
        assert!(log.start() == 7 || log.start() == 0 && !done, "{} {done}", log.start());
        assert_eq!(log.end(), 12);
        assert_eq!(held, old[log.start() as usize..]);
    });
}

#[test]
fn a_power_cut_during_a_restart_leaves_all_or_nothing() {
    let memory = prepared(12);
    let old = wire(&batches(0..12, 1));
    let mut producers = ProducerStates::new();
    producers.note(&BatchSpec::new(90, 5).producer(7, 0, 3).batch().header().into());
    let image = producers.image_at(100, 1 << 20);
    let act = |log: &mut Log, done: &mut bool| {
        log.restart_at(100, &image)?;
        *done = true;
        while let Some(job) = log.poll_background() {
            log.handle_background(job.run())?;
        }
        Ok(())
    };
    at_every_operation(&memory, 12, act, |mut log, held, done, _, _| {
        if log.start() == 100 {
            assert_eq!((log.end(), held.len()), (100, 0));
            assert_eq!(log.producers(), &producers);
            log.append(&[batch(100, 9)]).expect("appended");
        } else {
            assert!(!done);
            assert_eq!(held, old);
        }
    });
}

#[test]
fn a_power_cut_during_retention_keeps_a_log_without_gaps() {
    let memory = prepared(30);
    let old = wire(&batches(0..30, 1));
    for is_full in [false, true] {
        let act = |log: &mut Log, _: &mut ()| {
            let limited = LogConfig { retention_size: Some(6000), ..config() };
            log.set_config(limited);
            log.retain(0, 30)?;
            while let Some(job) = log.poll_background() {
                log.handle_background(job.run())?;
            }
            Ok(())
        };
        let memory = memory.fork(9);
        if is_full {
            memory.set_capacity(Some(1));
        }
        at_every_operation(&memory, 30, act, |log, held, (), _, _| {
            assert_eq!(log.end(), 30);
            assert_eq!(held, old[log.start() as usize..]);
        });
    }
}

#[test]
fn retention_works_on_a_full_disk() {
    let memory = prepared(30);
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let limited = LogConfig { retention_size: Some(6000), ..config() };
    let (mut log, _) = open(&storage, DIR.as_ref(), &limited, 30);
    let used = storage.list(DIR.as_ref()).expect("listed").iter().map(|e| e.size).sum();
    memory.set_capacity(Some(used));
    let full = log.append(&batches(30..40, 1));
    assert!(matches!(full, Err(LogError::ResourceExhausted { .. })), "{full:?}");
    let start = log.retain(0, 30).expect("retained").expect("moved");
    run_background(&mut log);
    log.tick(0);
    run_background(&mut log);
    log.append(&batches(30..32, 1)).expect("there is space again");
    sync(&mut log);
    drop(log);
    let (log, report) = open(&storage, DIR.as_ref(), &limited, 32);
    assert!(report.faulty.is_empty(), "{report:?}");
    assert_eq!((log.start(), log.end()), (start, 32));
}

#[test]
fn reopening_finishes_a_deletion_that_a_full_disk_interrupted() {
    let memory = prepared(30);
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let (mut log, _) = open(&storage, DIR.as_ref(), &config(), 30);
    run_background(&mut log);
    let orphan_count = || {
        let names = Vec::from_iter(
            storage.list(DIR.as_ref()).expect("listed").into_iter().map(|it| it.name),
        );
        names.iter().filter(|name| !names.contains(&name.replace(".index", ".log"))).count()
    };
    memory.set_capacity(Some(0));
    log.trim(11).expect("trimmed");
    run_background(&mut log);
    assert_eq!(orphan_count(), 1);
    drop(log);
    memory.set_capacity(None);
    assert!(open(&storage, DIR.as_ref(), &config(), 30).1.faulty.is_empty());
    assert_eq!(orphan_count(), 0);
}

#[test]
fn producers_of_segments_deleted_on_a_full_disk_are_stored_once_there_is_space() {
    let memory = prepared(0);
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let (mut log, _) = open(&storage, DIR.as_ref(), &config(), 0);
    log.append(&[BatchSpec::new(0, 1).leader_epoch(1).producer(7, 0, 0).batch()]).expect("space");
    log.append(&batches(1..30, 1)).expect("space");
    sync(&mut log);
    let count = |suffix: &str| {
        let entries = storage.list(DIR.as_ref()).expect("listed");
        entries.iter().filter(|it| it.name.ends_with(suffix)).count()
    };
    // Simulate another process that consumes all freed space.
    memory.set_capacity(Some(0));
    for start in [11, 21] {
        let before = count(".log");
        log.trim(start).expect("trimmed");
        log.tick(0);
        run_background(&mut log);
        assert!(log.is_removing(), "up to {start}");
        assert_eq!((count(".log"), count(".deleted")), (before - 2, 1), "up to {start}");
    }
    memory.set_capacity(None);
    log.tick(0);
    run_background(&mut log);
    assert!(!log.is_removing());
    assert_eq!(count(".deleted"), 0);
    drop(log);
    memory.crash();
    let (log, _) = open(&storage, DIR.as_ref(), &config(), 30);
    assert_eq!(log.start(), 21);
    assert!(log.producers().state(7).is_some());
}

/// The start is stored while the segment is active, and so before the snapshot that replaces it.
#[test]
fn producers_of_an_emptied_segment_survive_a_crash_between_its_roll_and_its_removal() {
    let memory = prepared(0);
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    for offset in 0..3 {
        let (mut log, _) = open(&storage, DIR.as_ref(), &config(), offset);
        let id = offset as i64;
        assert!((0..id).all(|it| log.producers().state(it).is_some()), "before {offset}");
        let batch = BatchSpec::new(offset, 1).leader_epoch(1).producer(id, 0, 0).batch();
        log.append(&[batch]).expect("space");
        sync(&mut log);
        log.advance_start(log.end());
        run_background(&mut log);
        log.roll().expect("rolled");
        drop(log);
        memory.crash();
    }
}

/// The mark may be a little behind what was acknowledged when the process ends.
#[test]
fn faulty_range_includes_intact_batches_beyond_the_mark() {
    for (corrupted, bit) in [(1, 16), (1, 2), (2, 9)] {
        let memory = prepared(5);
        let storage: Arc<dyn Storage> = Arc::new(memory.clone());
        let path = Path::new(DIR).join("00000000000000000000.log");
        memory.flip_bit(&path, corrupted * 961 + bit, 0).expect("flipped");
        let (log, _) = open(&storage, DIR.as_ref(), &config(), 3);
        assert_eq!((log.faulty(), log.end()), (Some(corrupted..5), corrupted));
    }
}

/// Otherwise readers would wait forever for the batch to be decided.
#[test]
fn a_batch_that_claims_to_end_beyond_the_log_is_corrupt() {
    let memory = prepared(5);
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let (log, _) = open(&storage, DIR.as_ref(), &config(), 5);
    let path = Path::new(DIR).join("00000000000000000000.log");
    // The last offset delta, bytes 23 to 26, becomes 256.
    memory.flip_bit(&path, 3 * 961 + 25, 0).expect("flipped");
    let read = log.view().read(3, 10_000, true, 5);
    assert!(matches!(read, Err(LogError::Corrupt { .. })), "{read:?}");
}

#[test]
fn faulty_tail_is_kept_until_an_explicit_truncation() {
    let memory = prepared(4);
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let path = Path::new(DIR).join("00000000000000000000.log");
    memory.flip_bit(&path, 2 * 961 + 16, 0).expect("flipped");
    for _ in 0..2 {
        let (mut log, report) = open(&storage, DIR.as_ref(), &config(), 4);
        assert_eq!(report.faulty.len(), 1, "each recovery reports the faulty tail");
        assert_eq!((log.faulty(), log.end()), (Some(2..4), 2));
        assert!(matches!(log.append(&[batch(2, 1)]), Err(LogError::Faulty(_))));
        assert_eq!(read_all(&log.view(), 0, 2), wire(&batches(0..2, 1)));
    }
    let (mut log, _) = open(&storage, DIR.as_ref(), &config(), 4);
    assert_eq!(log.corrupt().len(), 1);
    log.truncate(2).expect("truncated");
    assert_eq!((log.faulty(), log.corrupt().len()), (None, 0));
    log.append(&batches(2..4, 1)).expect("repaired");
    sync(&mut log);
    drop(log);
    let (log, report) = open(&storage, DIR.as_ref(), &config(), 4);
    assert!(report.is_clean(), "{report:?}");
    assert_eq!(read_all(&log.view(), 0, 4), wire(&batches(0..4, 1)));
}

#[test]
fn space_is_prepared_ahead_in_growing_steps() {
    let memory = MemoryStorage::new(1);
    memory.create_dir(DIR.as_ref()).expect("created");
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let large = LogConfig {
        segment_size: (1 << 20).try_into().expect("not zero"),
        prepare_max_size: 64 << 10,
        ..config()
    };
    let mut log = Log::create(storage, DIR.as_ref(), large).expect("created");
    let path = Path::new(DIR).join("00000000000000000000.log");
    let file_size = || memory.content(&path).expect("read").len() as u64;
    log.append(&[batch(0, 1)]).expect("appended");
    assert_eq!(file_size(), log.view().size(), "nothing is written twice");
    run_background(&mut log);
    let mut furthest = 0;
    for i in 1..400 {
        let before = file_size();
        log.append(&[batch(i, 1)]).expect("appended");
        assert_eq!(file_size(), before, "the space was preallocated");
        sync(&mut log);
        run_background(&mut log);
        furthest = furthest.max(file_size() - log.view().size());
    }
    assert!((32 << 10..=68 << 10).contains(&furthest), "{furthest}");
}

#[test]
fn nothing_is_prepared_for_a_log_whose_syncs_are_large() {
    let memory = MemoryStorage::new(1);
    memory.create_dir(DIR.as_ref()).expect("created");
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let large = LogConfig { segment_size: (64 << 20).try_into().expect("not zero"), ..config() };
    let mut log = Log::create(storage, DIR.as_ref(), large).expect("created");
    let path = Path::new(DIR).join("00000000000000000000.log");
    let file_size = || memory.content(&path).expect("read").len() as u64;
    let mut append = |from: u64, size: usize| {
        for offset in from..from + 40 {
            log.append(&[BatchSpec::new(offset, 1).body(vec![7; size]).batch()]).expect("appended");
            sync(&mut log);
            run_background(&mut log);
        }
        file_size() - log.view().size()
    };
    assert_eq!(append(0, 300 << 10), 0);
    assert_ne!(append(40, 1 << 10), 0, "space is preallocated for small syncs");
}

#[test]
fn snapshot_is_taken_every_4_mib() {
    let memory = MemoryStorage::new(1);
    memory.create_dir(DIR.as_ref()).expect("created");
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let large = LogConfig { segment_size: (64 << 20).try_into().expect("not zero"), ..config() };
    let mut log = Log::create(storage, DIR.as_ref(), large).expect("created");
    let mut ends = Vec::new();
    for end in 1..=13 {
        log.append(&[BatchSpec::new(end - 1, 1).body(vec![7; 1 << 20]).batch()]).expect("appended");
        sync(&mut log);
        run_background(&mut log);
        let path = Path::new(DIR).join(format!("{end:020}.snapshot"));
        ends.extend(memory.exists(&path).expect("listed").then_some(end));
    }
    assert_eq!(ends, [4, 8, 12]);
}

/// Recovery zeroes only the bytes near the new end. Later ones are zeroed as appends approach them.
#[test]
fn stale_batches_far_beyond_a_truncation_never_reappear() {
    for size in [10_000, 8192] {
        old_batches_never_continue_new_ones(size);
    }
}

fn old_batches_never_continue_new_ones(size: usize) {
    let large = LogConfig { segment_size: (1 << 20).try_into().expect("not zero"), ..config() };
    let sized = |offset| BatchSpec::new(offset, 1).body(vec![offset as u8; size - 61]).batch();
    let memory = MemoryStorage::new(1);
    memory.create_dir(DIR.as_ref()).expect("created");
    memory.sync_dir("/".as_ref()).expect("synced");
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let mut log = Log::create(storage, DIR.as_ref(), large.clone()).expect("created");
    log.append(&(0..20).map(sized).collect::<Vec<_>>()).expect("appended");
    sync(&mut log);
    drop(log);
    let path = Path::new(DIR).join("00000000000000000000.log");
    memory.overwrite(&path, size as u64, &vec![0; size]).expect("the second batch is lost");
    for seed in 0..40 {
        let disk = memory.fork(seed);
        let storage: Arc<dyn Storage> = Arc::new(disk.clone());
        let (mut log, _) = open(&storage, DIR.as_ref(), &large, 1);
        assert_eq!(log.end(), 1);
        let mark = 1 + seed % 18;
        for offset in 1..20 {
            if offset <= mark {
                log.append(&[sized(offset)]).expect("appended");
                sync(&mut log);
            }
        }
        let end = log.end();
        log.append(&[sized(end)]).expect("appended");
        drop(log);
        disk.crash();
        let (log, report) = open(&storage, DIR.as_ref(), &large, end);
        assert!(report.faulty.is_empty(), "{report:?}");
        assert!((end..=end + 1).contains(&log.end()), "{} instead of {end}", log.end());
    }
}

/// If a log was never synced, a crash may keep any subset of its files.
#[test]
fn unsynced_log_recovers_as_a_prefix_from_its_original_start() {
    let appended = batches(0..20, 1);
    let mut kept = 0;
    for seed in 0..200 {
        let memory = MemoryStorage::new(seed);
        memory.create_dir(DIR.as_ref()).expect("created");
        memory.sync_dir("/".as_ref()).expect("synced");
        let storage: Arc<dyn Storage> = Arc::new(memory.clone());
        let mut log = Log::create(storage.clone(), DIR.as_ref(), config()).expect("created");
        for batch in &appended {
            log.append(std::slice::from_ref(batch)).expect("appended");
        }
        drop(log);
        memory.crash();
        let (log, report) = open(&storage, DIR.as_ref(), &config(), 0);
        assert_eq!((log.start(), report.faulty.len()), (0, 0), "seed {seed}: {report:?}");
        let held = read_all(&log.view(), 0, log.end());
        assert_eq!(held, wire(&appended[..held.len()]), "seed {seed}");
        kept += held.len();
    }
    assert!(kept > 0, "no seed kept any batch");
}
