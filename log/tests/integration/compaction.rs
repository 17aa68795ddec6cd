//! Tests of truncation and power loss during a compaction.

use std::sync::Arc;

use bytes::Bytes;
use synod_log::batch::{BatchHeader, HEADER_SIZE};
use synod_log::compaction::{Compaction, Kept, Step};
use synod_log::memory::{Fault, MemoryStorage};
use synod_log::storage::Storage;
use synod_log::{Log, LogConfig, LogError};

use crate::support::{BatchSpec, open, read_all, run_background, small_config, sync};

const DIR: &str = "/p";
const BODY_SIZE: usize = 100;
const BATCH_SIZE: usize = HEADER_SIZE + BODY_SIZE;

fn append(log: &mut Log, count: u64) {
    let epoch = log.epochs().latest().unwrap_or(0) + 1;
    for _ in 0..count {
        let spec = BatchSpec::new(log.end(), 1).leader_epoch(epoch).body(vec![7; BODY_SIZE]);
        log.append(&[spec.batch()]).expect("appended");
    }
    sync(log);
    run_background(log);
}

/// Segments of ten batches each, and a compaction of the first three.
fn begun() -> (Arc<dyn Storage>, LogConfig, Log, Compaction) {
    begun_on(Arc::new(MemoryStorage::new(0)))
}

fn begun_on(storage: Arc<dyn Storage>) -> (Arc<dyn Storage>, LogConfig, Log, Compaction) {
    storage.create_dir(DIR.as_ref()).expect("created");
    storage.sync_dir("/".as_ref()).expect("synced");
    let segment_size = (11 * BATCH_SIZE as u32 - 1).try_into().expect("not zero");
    let config = LogConfig { segment_size, ..small_config() };
    let mut log = Log::create(storage.clone(), DIR.as_ref(), config.clone()).expect("created");
    append(&mut log, 35);
    let compaction = log.compact(30, 35, 0).expect("valid").expect("ready");
    (storage, config, log, compaction)
}

/// A filter that keeps the last of every `of` batches. With 10, each segment is rewritten
/// separately; with 30, all three are merged.
fn keep_last(of: u64) -> impl Fn(&BatchHeader, &Bytes) -> Kept {
    move |header, _| if header.end_offset() % of == 0 { Kept::All } else { Kept::Nothing }
}

/// Ends the compaction, and checks that the log stays as it is, now and when it is opened again.
fn finish(
    storage: &Arc<dyn Storage>,
    config: &LogConfig,
    mut log: Log,
    mut compaction: Compaction,
) {
    let held = read_all(&log.view(), 0, log.end());
    log.handle_compacted(&mut compaction);
    drop(compaction);
    log.end_compaction();
    assert_eq!(read_all(&log.view(), 0, log.end()), held);
    run_background(&mut log);
    let mark = log.close().expect("closed");
    let (log, report) = open(storage, DIR.as_ref(), config, mark);
    assert!(report.is_clean(), "{report:?}");
    assert_eq!(log.end(), mark);
    assert_eq!(read_all(&log.view(), 0, mark), held);
}

#[test]
fn truncation_at_any_offset_cancels_a_compaction_at_any_step() {
    let cuts = (0..30).flat_map(|step_count| (0..30).map(move |end| (step_count, end)));
    for (step_count, end) in cuts {
        let (storage, config, mut log, mut compaction) = begun();
        let of = if end % 2 == 0 { 10 } else { 30 };
        for _ in 0..step_count {
            assert_eq!(compaction.step(1, keep_last(of)).expect("written"), Step::More);
            log.handle_compacted(&mut compaction);
        }
        match log.truncate(end) {
            Err(LogError::InsideBatch { .. }) if end < step_count => continue,
            done => done.expect("truncated"),
        }
        append(&mut log, end % 7);
        assert_eq!(compaction.step(usize::MAX, keep_last(of)).expect("cancelled"), Step::Void);
        finish(&storage, &config, log, compaction);
    }
}

#[test]
fn a_segment_that_was_just_rolled_gets_its_footer_before_it_is_compacted() {
    for is_idle in [true, false] {
        let (storage, config, mut log, compaction) = begun();
        drop(compaction);
        log.end_compaction();
        if !is_idle {
            append(&mut log, 5);
            let first_of_the_next = BatchSpec::new(40, 1).leader_epoch(9).body(vec![7; BODY_SIZE]);
            log.append(&[first_of_the_next.batch()]).expect("appended");
        }
        let end = if is_idle { 35 } else { 40 };
        assert!(log.compact(end, end, 0).expect("valid").is_none(), "idle: {is_idle}");
        if !is_idle {
            sync(&mut log);
        }
        run_background(&mut log);
        let mut compaction = log.compact(end, end, 0).expect("valid").expect("ready");
        assert_eq!(compaction.step(usize::MAX, keep_last(5)).expect("written"), Step::Done);
        log.handle_compacted(&mut compaction);
        append(&mut log, 1);
        finish(&storage, &config, log, compaction);
    }
}

#[test]
fn truncation_is_durable_when_a_compaction_result_is_not_applied_yet() {
    for (of, end) in [(10, 0), (10, 9), (10, 20), (10, 33), (30, 0), (30, 29), (30, 30)] {
        let (storage, config, mut log, mut compaction) = begun();
        assert_eq!(compaction.step(usize::MAX, keep_last(of)).expect("written"), Step::Done);
        log.truncate(end).expect("truncated");
        assert_eq!(log.end(), end);
        compaction.finish(30, 5).expect("noted");
        assert_eq!(log.compacted_end(), 0, "later appends must not count as compacted");
        append(&mut log, 3);
        finish(&storage, &config, log, compaction);
    }
}

#[test]
fn power_loss_during_compaction_loses_nothing_across_two_restarts() {
    for (seed, of) in (0..8).zip([10, 30].into_iter().cycle()) {
        for operation in 0.. {
            let device = Arc::new(MemoryStorage::new(seed));
            let (storage, config, log, mut compaction) = begun_on(device.clone());
            let kept = read_all(&log.view(), 29, 35);
            device.schedule(device.operation_count() + operation, Fault::PowerOff);
            if compaction.step(usize::MAX, keep_last(of)).is_ok() {
                assert!(operation > 10, "power was never lost");
                break;
            }
            drop((compaction, log));
            device.crash();
            for _ in 0..2 {
                let (log, report) = open(&storage, DIR.as_ref(), &config, 35);
                assert_eq!(report.faulty, [], "seed {seed}, operation {operation}");
                read_all(&log.view(), 0, 35);
                assert_eq!(read_all(&log.view(), 29, 35), kept);
            }
        }
    }
}
