//! Recovery from combined faults: several corrupt files, or files mixed from two copies of a log.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_log::memory::MemoryStorage;
use synod_log::storage::Storage;
use synod_log::{Log, LogConfig};

use crate::support::{BatchSpec, open, read_all, run_background, small_config, sync};

const DIR: &str = "/p";
/// Bytes of a batch of [`epochs`].
const BATCH_SIZE: u64 = 161;
/// Where a batch has the last byte of its leader epoch.
const EPOCH_AT: u64 = 15;

fn path(name: &str) -> PathBuf {
    Path::new(DIR).join(name)
}

fn disk() -> (MemoryStorage, Arc<dyn Storage>) {
    let memory = MemoryStorage::new(0);
    memory.create_dir(DIR.as_ref()).expect("created");
    (memory.clone(), Arc::new(memory))
}

/// Thirty batches of one record, ten of each of the leader epochs 1 to 3.
fn epochs(storage: &Arc<dyn Storage>, config: &LogConfig) {
    let mut log = Log::create(storage.clone(), DIR.as_ref(), config.clone()).expect("created");
    for offset in 0..30 {
        let spec = BatchSpec::new(offset, 1).leader_epoch(1 + offset as i32 / 10);
        log.append(&[spec.body(vec![7; 100]).batch()]).expect("appended");
    }
    sync(&mut log);
    run_background(&mut log);
    log.close().expect("closed");
}

/// Corrupts the epoch of the batch at `offset` and the history from entry `entry` on, and returns
/// the range that recovery reports as corrupt.
fn corrupt(segment_size: u32, offset: u64, flip: u8, entry: u64) -> (u64, u64) {
    let (memory, storage) = disk();
    let segment_size = segment_size.try_into().expect("not zero");
    let config = LogConfig { segment_size, ..small_config() };
    epochs(&storage, &config);
    let first = path("00000000000000000000.log");
    let content = memory.content(&first).expect("read");
    let at = offset * BATCH_SIZE + EPOCH_AT;
    memory.overwrite(&first, at, &[content[at as usize] ^ flip]).expect("flipped");
    memory.overwrite(&path("leader-epochs"), entry * 16 + 12, &[0xff; 4]).expect("corrupt");
    let (mut log, report) = open(&storage, DIR.as_ref(), &config, 30);
    assert!(report.epochs_rebuilt);
    assert_eq!(log.corrupt(), report.faulty);
    let [Range { start: from, end }] = report.faulty[..] else { panic!("one range: {report:?}") };
    // After a truncation, the lost batches can be appended again.
    log.truncate(from).expect("truncated");
    let epoch = |offset| 1 + offset as i32 / 10;
    let batches = (from..30).map(|at| BatchSpec::new(at, 1).leader_epoch(epoch(at)).batch());
    log.append(&batches.collect::<Vec<_>>()).expect("appended");
    assert_eq!(read_all(&log.view(), 0, 30).len(), 30);
    assert!((0..30).all(|at| log.epochs().epoch_at(at) == Some(epoch(at))));
    (from, end)
}

#[test]
fn a_corrupt_leader_epoch_is_found_though_the_history_is_corrupt_too() {
    let (one_segment, sealed) = (16_384, 4000);
    // The first batch of the last known epoch, in a scanned segment and in a sealed one.
    assert_eq!(corrupt(one_segment, 10, 4, 2), (10, 30));
    assert_eq!(corrupt(sealed, 10, 4, 2), (10, 11));
    assert_eq!(corrupt(sealed, 10, 3, 2), (10, 11));
    // For later batches, recovery cannot tell whether the higher or the lower epoch is corrupt.
    assert_eq!(corrupt(sealed, 15, 4, 2), (15, 17));
    assert_eq!(corrupt(sealed, 15, 3, 2), (15, 16));
    assert_eq!(corrupt(sealed, 15, 3, 1), (10, 16));
    assert_eq!(corrupt(sealed, 0, 4, 0), (0, 2));
}

#[test]
fn zeroed_epoch_history_is_rebuilt_without_losing_batches() {
    let (memory, storage) = disk();
    let config = small_config();
    epochs(&storage, &config);
    memory.install(&path("leader-epochs"), &[0; 4096]).expect("installed");
    let (log, report) = open(&storage, DIR.as_ref(), &config, 30);
    assert!(report.epochs_rebuilt && report.faulty.is_empty(), "{report:?}");
    assert_eq!(read_all(&log.view(), 0, 30).len(), 30);
    assert_eq!(log.epochs().entries().len(), 3);
}

#[test]
fn overlong_segment_from_another_copy_ends_at_the_next_segments_base() {
    let fill = |segment_size: u32| {
        let (memory, storage) = disk();
        let segment_size = segment_size.try_into().expect("not zero");
        let config = LogConfig { segment_size, ..small_config() };
        let mut log = Log::create(storage.clone(), DIR.as_ref(), config.clone()).expect("created");
        let batches = (0..200).map(|at| BatchSpec::new(at, 1).body(vec![7; 600]).batch());
        log.append(&batches.collect::<Vec<_>>()).expect("appended");
        assert_eq!(log.close().expect("closed"), 200);
        (memory, storage, config)
    };
    let (memory, storage, config) = fill(80_000);
    let (late, ..) = fill(1 << 20);
    for name in ["00000000000000000000.log", "00000000000000000000.index"] {
        let content = late.content(&path(name)).expect("read");
        memory.install(&path(name), &content).expect("installed");
    }
    let (mut log, report) = open(&storage, DIR.as_ref(), &config, 200);
    assert!(report.is_clean(), "{report:?}");
    assert_eq!((log.view().segment_count(), log.end()), (2, 200));
    assert_eq!(read_all(&log.view(), 0, 200).len(), 200);
    run_background(&mut log);
    assert!(log.corrupt().is_empty());
}

#[test]
fn truncation_uses_batch_headers_when_the_index_is_from_another_log() {
    let fill = |sizes: [usize; 3]| {
        let (memory, storage) = disk();
        let config = LogConfig {
            segment_size: 1000.try_into().expect("not zero"),
            index_interval_size: 64.try_into().expect("not zero"),
            ..small_config()
        };
        let mut log = Log::create(storage.clone(), DIR.as_ref(), config.clone()).expect("created");
        for size in sizes {
            let batch = BatchSpec::new(log.end(), 1).body(vec![7; size]).batch();
            log.append(&[batch]).expect("appended");
        }
        sync(&mut log);
        run_background(&mut log);
        log.close().expect("closed");
        (memory, storage, config)
    };
    // Two batches in the first segment, which is as long in both logs.
    let (memory, storage, config) = fill([600, 100, 500]);
    let (other, ..) = fill([100, 600, 500]);
    let index = path("00000000000000000000.index");
    memory.install(&index, &other.content(&index).expect("read")).expect("installed");
    let (mut log, report) = open(&storage, DIR.as_ref(), &config, 3);
    assert!(report.is_clean(), "{report:?}");
    log.truncate(1).expect("truncated");
    let kept = BatchSpec::new(0, 1).body(vec![7; 600]).bytes();
    assert_eq!(read_all(&log.view(), 0, 1), [kept]);
}
