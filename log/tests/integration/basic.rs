//! The partition log on a real file system, feature by feature.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use synod_log::batch::Batch;
use synod_log::memory::{Fault, MemoryStorage};
use synod_log::os::OsStorage;
use synod_log::producers::ProducerCheck;
use synod_log::storage::Storage;
use synod_log::{Log, LogConfig, LogError};

use crate::support::{BatchSpec, open, read_all, run_background, small_config, split, sync};

pub(crate) struct Bench {
    _dir: tempfile::TempDir,
    pub(crate) path: PathBuf,
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) config: LogConfig,
}

pub(crate) fn bench() -> (Bench, Log) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let storage: Arc<dyn Storage> = Arc::new(OsStorage);
    let config = small_config();
    let path = dir.path().to_owned();
    let log = Log::create(storage.clone(), &path, config.clone()).expect("created");
    (Bench { _dir: dir, path, storage, config }, log)
}

impl Bench {
    pub(crate) fn reopen(&self, log: Log) -> Log {
        let mark = log.close().expect("closed");
        let (log, report) = open(&self.storage, &self.path, &self.config, mark);
        assert!(report.is_clean(), "{report:?}");
        assert_eq!(log.end(), mark);
        log
    }

    fn names(&self) -> Vec<String> {
        let entries = self.storage.list(&self.path).expect("listed");
        entries.into_iter().map(|e| e.name).collect()
    }
}

/// Appends `count` batches of ten records, a kilobyte each.
pub(crate) fn fill(log: &mut Log, count: u64) -> Vec<Batch> {
    let batches: Vec<Batch> = (0..count)
        .map(|i| BatchSpec::new(log.end() + i * 10, 10).body(vec![i as u8; 1000]).batch())
        .collect();
    log.append(&batches).expect("appended");
    batches
}

#[test]
fn an_empty_log_is_one_empty_file() {
    let (bench, log) = bench();
    assert_eq!((log.start(), log.durable_end(), log.end()), (0, 0, 0));
    assert_eq!(bench.names(), ["00000000000000000000.log"]);
    assert_eq!(std::fs::metadata(bench.path.join(&bench.names()[0])).expect("exists").len(), 0);
    assert!(log.view().read(0, 100, true, 0).expect("empty").is_empty());
    let mut log = bench.reopen(log);
    assert!(log.poll_sync().is_none());
    assert!(log.poll_background().is_none());
    assert_eq!(bench.names(), ["00000000000000000000.log"]);
}

#[test]
fn appended_batches_are_read_back_unchanged_and_survive() {
    let (bench, mut log) = bench();
    let batches = fill(&mut log, 5);
    assert_eq!((log.durable_end(), log.end()), (0, 50));
    assert_eq!(sync(&mut log), 50);
    let wire: Vec<_> = batches.iter().map(Batch::to_bytes).collect();
    assert_eq!(read_all(&log.view(), 0, 50), wire);
    let log = bench.reopen(log);
    assert_eq!(read_all(&log.view(), 0, 50), wire);
}

#[test]
fn a_read_returns_the_whole_batch_around_the_offset_and_nothing_beyond_the_end() {
    let (_bench, mut log) = bench();
    fill(&mut log, 5);
    let view = log.view();
    let slice = view.read(25, 10_000, true, 40).expect("read");
    assert_eq!((slice.first_offset, slice.next_offset), (20, 40));
    assert_eq!(split(&slice.batches).len(), 2);
    assert!(view.read(25, 10, false, 40).expect("read").is_empty());
    assert_eq!(view.read(25, 10, true, 40).expect("read").next_offset, 30);
    assert_eq!(view.read(25, 10_000, true, 35).expect("read").next_offset, 30);
    assert!(view.read(25, 10_000, true, 29).expect("read").is_empty());
    let outside = view.read(41, 1, true, 40);
    assert!(matches!(outside, Err(LogError::OutOfRange { offset: 41, .. })), "{outside:?}");
}

#[test]
fn a_slice_outlives_its_segment() {
    let (bench, mut log) = bench();
    let batches = fill(&mut log, 40);
    sync(&mut log);
    let slice = log.view().read(0, 5000, true, 400).expect("read");
    log.trim(300).expect("trimmed");
    run_background(&mut log);
    assert!(!bench.names().contains(&"00000000000000000000.log".to_owned()));
    drop(log);
    assert_eq!(split(&slice.batches)[0], batches[0].to_bytes());
}

#[test]
fn segments_roll_by_size() {
    let (bench, mut log) = bench();
    fill(&mut log, 40);
    sync(&mut log);
    assert_eq!(log.view().segment_count(), 3);
    run_background(&mut log);
    let indexes = bench.names().iter().filter(|n| n.ends_with(".index")).count();
    assert_eq!(indexes, 2, "sealed segments have their footer: {:?}", bench.names());
    let log = bench.reopen(log);
    assert_eq!(read_all(&log.view(), 0, 400).len(), 40);
}

#[test]
fn segments_roll_by_the_age_of_the_appended_batch() {
    let (_bench, mut log) = bench();
    log.set_config(LogConfig { segment_ms: Some(1000), ..small_config() });
    for (i, timestamp) in [5000, 5999, 4000, 6000].into_iter().enumerate() {
        let batch = BatchSpec::new(i as u64, 1).timestamp(timestamp).batch();
        log.append(&[batch]).expect("appended");
    }
    assert_eq!(log.view().segment_count(), 2);
}

#[test]
fn a_batch_larger_than_a_segment_gets_its_own() {
    let (_bench, mut log) = bench();
    fill(&mut log, 1);
    let large = BatchSpec::new(10, 1).body(vec![7; 100_000]).batch();
    log.append(std::slice::from_ref(&large)).expect("appended");
    fill(&mut log, 1);
    assert_eq!(log.view().segment_count(), 3);
    let slice = log.view().read(10, 10, true, 21).expect("read");
    assert_eq!(slice.batches, [large.to_bytes()]);
}

#[test]
fn append_with_a_wrong_offset_or_lower_epoch_is_rejected() {
    let (_bench, mut log) = bench();
    fill(&mut log, 1);
    for wrong in [
        BatchSpec::new(9, 1),
        BatchSpec::new(11, 1),
        BatchSpec::new(10, 1).leader_epoch(0),
        BatchSpec::new(10, 1).leader_epoch(-1),
    ] {
        let result = log.append(&[wrong.batch()]);
        assert!(matches!(result, Err(LogError::NotContiguous { .. })), "{result:?}");
    }
    assert_eq!(log.end(), 10);
}

#[test]
fn truncation_cuts_segments_epochs_and_producers() {
    let (bench, mut log) = bench();
    for i in 0..60 {
        let spec = BatchSpec::new(i, 1).leader_epoch(1 + i as i32 / 20).body(vec![1; 1000]);
        log.append(&[spec.producer(9, 0, i as i32).batch()]).expect("appended");
    }
    sync(&mut log);
    run_background(&mut log);
    assert!(log.view().segment_count() > 3);
    log.truncate(25).expect("truncated");
    assert_eq!((log.durable_end(), log.end()), (25, 25));
    assert_eq!(log.epochs().latest(), Some(2));
    assert_eq!(log.producers().state(9).and_then(|s| s.last_sequence()), Some(24));
    let log = bench.reopen(log);
    assert_eq!(read_all(&log.view(), 0, 25).len(), 25);
    assert_eq!(log.producers().state(9).and_then(|s| s.last_sequence()), Some(24));
    assert_eq!(log.view().epoch_end_offset(1, 25), Some((1, 20)));
}

#[test]
fn truncation_inside_a_batch_is_rejected() {
    let (_bench, mut log) = bench();
    fill(&mut log, 3);
    let result = log.truncate(15);
    assert!(matches!(result, Err(LogError::InsideBatch { offset: 15 })), "{result:?}");
    assert_eq!(log.end(), 30);
    log.truncate(20).expect("truncated");
    log.truncate(0).expect("truncated");
    fill(&mut log, 1);
    assert_eq!(log.end(), 10);
}

#[test]
fn a_trim_inside_a_batch_survives_a_restart() {
    let (bench, mut log) = bench();
    fill(&mut log, 3);
    sync(&mut log);
    log.trim(15).expect("trimmed");
    let log = bench.reopen(log);
    assert_eq!(log.start(), 15);
    assert!(matches!(log.view().read(14, 1, true, 30), Err(LogError::OutOfRange { .. })));
    assert_eq!(log.view().read(15, 1, true, 30).expect("read").first_offset, 10);
}

#[test]
fn a_restart_begins_empty_at_the_offset() {
    let (bench, mut log) = bench();
    let batch = BatchSpec::new(0, 10).leader_epoch(3).producer(1, 0, 0).batch();
    log.append(&[batch]).expect("appended");
    sync(&mut log);
    log.restart_at(1000, &[]).expect("restarted");
    assert_eq!((log.start(), log.durable_end(), log.end()), (1000, 1000, 1000));
    assert!(log.producers().is_empty());
    run_background(&mut log);
    let mut log = bench.reopen(log);
    assert_eq!((log.start(), log.end()), (1000, 1000));
    let next = BatchSpec::new(1000, 5).leader_epoch(3).batch();
    log.append(&[next]).expect("appended");
    let log = bench.reopen(log);
    assert_eq!((log.start(), log.end()), (1000, 1005));
    assert_eq!(log.epochs().epoch_at(1000), Some(3));
}

#[test]
fn log_restart_inherits_the_leaders_producer_state() {
    let (_leaders, mut leader) = bench();
    let batch = |base, id, sequence| BatchSpec::new(base, 10).producer(id, 0, sequence).batch();
    let all = [(0, 1, 0), (10, 2, 0), (20, 1, 10), (30, 3, 0), (40, 1, 20)];
    leader.append(&all.map(|(base, id, sequence)| batch(base, id, sequence))).expect("appended");
    let image = leader.producers().image_at(30, 1 << 20);
    let (bench, mut log) = bench();
    log.append(&[batch(0, 9, 0)]).expect("appended");
    log.restart_at(30, &image).expect("restarted");
    let known = |log: &Log, id| log.producers().state(id).and_then(|state| state.last_sequence());
    let mut log = bench.reopen(log);
    assert_eq!([1, 2, 3, 9].map(|id| known(&log, id)), [Some(19), Some(9), None, None]);
    log.append(&[batch(30, 3, 0), batch(40, 1, 20)]).expect("appended");
    assert_eq!(log.producers(), leader.producers());
    log.truncate(40).expect("truncated");
    let log = bench.reopen(log);
    assert_eq!([1, 2, 3].map(|id| known(&log, id)), [Some(19), Some(9), Some(9)]);
}

#[test]
fn timestamps_are_found_through_the_index() {
    let (bench, mut log) = bench();
    for i in 0..200 {
        let spec = BatchSpec::new(i, 1).timestamp(1000 + 10 * i as i64).body(vec![0; 300]);
        log.append(&[spec.batch()]).expect("appended");
    }
    sync(&mut log);
    run_background(&mut log);
    let log = bench.reopen(log);
    let view = log.view();
    for (timestamp, offset) in [(0, 0), (1000, 0), (1001, 1), (1495, 50), (2990, 199)] {
        let found = view.batch_for_timestamp(timestamp, 200).expect("searched").expect("found");
        let (batch, _) = Batch::parse(found).expect("a batch");
        assert_eq!(batch.base_offset(), offset, "timestamp {timestamp}");
    }
    assert_eq!(view.batch_for_timestamp(2991, 200).expect("searched"), None);
    assert_eq!(view.batch_for_timestamp(2000, 100).expect("searched"), None);
    assert_eq!(view.max_timestamp(200).expect("searched"), Some(2990));
    assert_eq!(view.max_timestamp(77).expect("searched"), Some(1760));
    assert_eq!(view.max_timestamp(0).expect("searched"), None);
}

#[test]
fn max_timestamp_covers_exactly_the_batches_between_start_and_end() {
    let (_bench, mut log) = bench();
    let time = |offset: u64| (offset * 37 % 41) as i64;
    for i in 0..40 {
        log.append(&[BatchSpec::new(i, 1).timestamp(time(i)).batch()]).expect("appended");
    }
    sync(&mut log);
    for start in 0..40 {
        log.trim(start).expect("trimmed");
        for end in start..=40 {
            let found = log.view().max_timestamp(end).expect("searched");
            assert_eq!(found, (start..end).map(time).max(), "{start}..{end}");
        }
    }
}

#[test]
fn retention_by_age_drops_expired_segments_even_the_active_one() {
    let (bench, mut log) = bench();
    fill(&mut log, 40);
    sync(&mut log);
    log.set_config(LogConfig { retention_ms: Some(1000), ..small_config() });
    assert_eq!(log.retain(1_001_000, 400).expect("retained"), None);
    // Fifteen batches fit in a segment; its newest record is that of the last batch.
    let newest_of_first = 1_000_000 + 140;
    assert_eq!(log.retain(newest_of_first + 1000, 400).expect("retained"), None);
    assert_eq!(log.retain(newest_of_first + 1001, 400).expect("retained"), Some(150));
    assert_eq!(log.retain(i64::MAX, 399).expect("retained"), Some(300), "keeps undecided batches");
    assert_eq!(log.retain(i64::MAX, 400).expect("retained"), Some(400));
    assert_eq!(log.retain(i64::MAX, 400).expect("retained"), None);
    run_background(&mut log);
    let mut log = bench.reopen(log);
    assert_eq!((log.start(), log.end()), (400, 400));
    fill(&mut log, 1);
}

#[test]
fn retention_by_size_keeps_at_least_that_much() {
    let (bench, mut log) = bench();
    fill(&mut log, 60);
    sync(&mut log);
    let size = log.view().size();
    log.set_config(LogConfig { retention_size: Some(20_000), ..small_config() });
    assert_eq!(log.retain(0, 100).expect("retained"), None, "nothing below the decided end");
    let start = log.retain(0, 600).expect("retained").expect("moved");
    assert!(log.view().size() >= 20_000 && log.view().size() < size);
    run_background(&mut log);
    let log = bench.reopen(log);
    assert_eq!(log.start(), start);
}

#[test]
fn zero_retention_size_drops_all_segments() {
    let (_bench, mut log) = bench();
    fill(&mut log, 60);
    sync(&mut log);
    log.set_config(LogConfig { retention_size: Some(0), ..small_config() });
    assert_eq!(log.retain(0, 600).expect("retained"), Some(600));
    assert_eq!(log.retain(0, 600).expect("retained"), None);
    fill(&mut log, 1);
}

#[test]
fn retention_uses_the_file_time_for_records_without_timestamps() {
    let (bench, mut log) = bench();
    for offset in 0..40 {
        log.append(&[BatchSpec::new(offset, 1).timestamp(-1).batch()]).expect("appended");
    }
    sync(&mut log);
    log.set_config(LogConfig { retention_ms: Some(60_000), ..small_config() });
    let now = SystemTime::now();
    let now_ms = now.duration_since(SystemTime::UNIX_EPOCH).expect("later").as_millis() as i64;
    assert_eq!(log.retain(now_ms, 40).expect("retained"), None);
    let file = std::fs::File::options().write(true).open(bench.path.join(format!("{:020}.log", 0)));
    let before = now - Duration::from_secs(70);
    file.and_then(|file| file.set_modified(before)).expect("made older");
    assert_eq!(log.retain(now_ms, 40).expect("retained"), Some(40));
}

#[test]
fn retention_from_the_append_keeps_old_timestamps_until_their_file_is_old() {
    let (bench, mut log) = bench();
    log.append(&[BatchSpec::new(0, 1).timestamp(1000).batch()]).expect("appended");
    sync(&mut log);
    let by_timestamp = LogConfig { retention_ms: Some(60_000), ..small_config() };
    let now = SystemTime::now();
    let now_ms = now.duration_since(SystemTime::UNIX_EPOCH).expect("later").as_millis() as i64;
    log.set_config(by_timestamp.clone());
    assert_eq!(log.retention_start(now_ms, 1), Some(1));
    log.set_config(LogConfig { retains_from_append: true, ..by_timestamp });
    assert_eq!(log.retention_start(now_ms, 1), None);
    let file = std::fs::File::options().write(true).open(bench.path.join(format!("{:020}.log", 0)));
    file.and_then(|file| file.set_modified(now - Duration::from_secs(70))).expect("made older");
    assert_eq!(log.retention_start(now_ms, 1), Some(1));
}

#[test]
fn only_an_append_renews_the_time_of_a_segment_file_after_a_startup() {
    let (bench, mut log) = bench();
    log.append(&[BatchSpec::new(0, 1).batch()]).expect("appended");
    sync(&mut log);
    run_background(&mut log);
    let path = bench.path.join(format!("{:020}.log", 0));
    let time_ms = || bench.storage.modified_ms(&path).expect("a file");
    for begins_in_background in [true, false] {
        bench.storage.set_modified_ms(&path, 70_000).expect("made older");
        log = bench.reopen(log);
        if begins_in_background {
            run_background(&mut log);
        }
        log.prepare_appends().expect("prepared");
        run_background(&mut log);
        assert_eq!(time_ms(), Some(70_000), "{begins_in_background}");
    }
    log.append(&[BatchSpec::new(1, 1).batch()]).expect("appended");
    sync(&mut log);
    assert!(time_ms() > Some(70_000));
}

#[test]
fn compaction_lag_uses_the_file_time_for_records_without_timestamps() {
    let (bench, mut log) = bench();
    log.set_config(LogConfig { segment_ms: Some(0), ..small_config() });
    for offset in 0..3 {
        log.append(&[BatchSpec::new(offset, 1).timestamp(-1).batch()]).expect("appended");
    }
    sync(&mut log);
    let file = std::fs::File::options().write(true).open(bench.path.join(format!("{:020}.log", 0)));
    let long_ago = SystemTime::UNIX_EPOCH + Duration::from_secs(70);
    file.and_then(|file| file.set_modified(long_ago)).expect("made older");
    let ends = [Some(69_999), Some(70_000), None].map(|newest_ms| log.dirt(3, newest_ms).end);
    assert_eq!(ends, [0, 1, 2]);
    assert_eq!(log.dirt(3, None).oldest_ms, Some(70_000));
}

#[test]
fn roll_uses_the_segment_age_for_records_without_timestamps() {
    for timestamps in [[-1, -1, -1], [1000, -1, -1], [-1, 1000, 1000]] {
        let (bench, mut log) = bench();
        log.set_config(LogConfig { segment_ms: Some(5_000), ..small_config() });
        for (offset, now_ms) in [(0, 1_000), (1, 5_999), (2, 6_000)] {
            let batch = BatchSpec::new(offset, 1).timestamp(timestamps[offset as usize]).batch();
            log.tick(now_ms);
            log.append(&[batch]).expect("appended");
            log.tick(now_ms);
        }
        sync(&mut log);
        let segments = bench.names().iter().filter(|name| name.ends_with(".log")).count();
        assert_eq!(segments, 2, "{timestamps:?}");
    }
}

#[test]
fn producer_states_survive_a_restart() {
    let (bench, mut log) = bench();
    for i in 0..100 {
        let batch = BatchSpec::new(i, 1).producer(i as i64 % 7, 0, i as i32 / 7).batch();
        assert_eq!(log.producers().check(&batch.header().into()), ProducerCheck::Append);
        log.append(&[batch]).expect("appended");
    }
    sync(&mut log);
    let before = log.producers().clone();
    let log = bench.reopen(log);
    assert_eq!(log.producers(), &before);
    let repeated = BatchSpec::new(0, 1).producer(1, 0, 14).batch();
    let check = log.producers().check(&repeated.header().into());
    assert!(matches!(check, ProducerCheck::Duplicate(b) if b.base_offset == 99), "{check:?}");
    drop(log);
    for name in bench.names().iter().filter(|n| n.ends_with(".snapshot")) {
        std::fs::write(bench.path.join(name), b"garbage").expect("written");
    }
    let (log, _) = open(&bench.storage, &bench.path, &bench.config, 100);
    assert_eq!(log.producers(), &before, "rebuilt from the batches");
}

#[test]
fn a_full_disk_is_an_ordinary_error() {
    let memory = MemoryStorage::new(1);
    memory.create_dir("/log".as_ref()).expect("created");
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let mut log = Log::create(storage.clone(), "/log".as_ref(), small_config()).expect("created");
    fill(&mut log, 3);
    sync(&mut log);
    memory.set_capacity(Some(20_000));
    let mut refused = 0;
    for _ in 0..50 {
        let batch = BatchSpec::new(log.end(), 10).body(vec![3; 1000]).batch();
        match log.append(&[batch]) {
            Ok(()) => {}
            Err(LogError::ResourceExhausted { .. }) => refused += 1,
            Err(error) => panic!("{error}"),
        }
        run_background(&mut log);
        sync(&mut log);
    }
    assert!(refused > 0);
    let full_at = log.end();
    assert_eq!(read_all(&log.view(), 0, full_at).len() as u64, full_at / 10);
    log.set_config(LogConfig { retention_size: Some(0), ..small_config() });
    memory.set_capacity(None);
    log.tick(0);
    fill(&mut log, 30);
    assert_eq!(sync(&mut log), full_at + 300);
    memory.crash();
    let (log, report) = open(&storage, "/log".as_ref(), &small_config(), full_at + 300);
    assert!(report.faulty.is_empty(), "{report:?}");
    assert_eq!(log.end(), full_at + 300);
}

#[test]
fn a_failed_sync_poisons_the_log() {
    use synod_log::memory::Fault;
    let memory = MemoryStorage::new(1);
    memory.create_dir("/log".as_ref()).expect("created");
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let mut log = Log::create(storage, "/log".as_ref(), small_config()).expect("created");
    fill(&mut log, 3);
    let path = PathBuf::from("/log/00000000000000000000.log");
    memory.aim(&path, Fault::SyncError).expect("aimed");
    let job = log.poll_sync().expect("something to sync");
    let result = log.handle_synced(job.run());
    assert!(matches!(result, Err(LogError::Io { .. })), "{result:?}");
    assert_eq!(log.durable_end(), 0);
    assert!(log.poll_sync().is_none());
    let batch = BatchSpec::new(30, 1).batch();
    assert!(matches!(log.append(&[batch]), Err(LogError::Poisoned)));
    assert!(matches!(log.truncate(0), Err(LogError::Poisoned)));
}

/// The unused segment of a failed roll must not reappear after a power loss and hide later appends.
#[test]
fn roll_that_fails_on_a_full_disk_leaves_no_segment() {
    for seed in 0..40 {
        let simulated = Arc::new(MemoryStorage::new(seed));
        let path = std::path::Path::new("/p");
        simulated.create_dir(path).expect("a healthy disk");
        simulated.sync_dir(std::path::Path::new("/")).expect("a healthy disk");
        let mut log = Log::create(simulated.clone(), path, small_config()).expect("created");
        let append = |size: usize, log: &mut Log| {
            let batch = BatchSpec::new(log.end(), 1).body(vec![1; size]).batch();
            log.append(&[batch])
        };
        let segment_size = u64::from(small_config().segment_size.get());
        while log.view().size() + 2_000 < segment_size {
            append(100, &mut log).expect("appended");
        }
        sync(&mut log);
        run_background(&mut log);
        simulated.set_capacity(Some(0));
        assert!(
            matches!(append(4_000, &mut log), Err(LogError::ResourceExhausted { .. })),
            "a roll"
        );
        append(100, &mut log).expect("there is space in the old segment");
        let mark = sync(&mut log);
        drop(log);
        simulated.set_capacity(None);
        simulated.crash();
        let (log, report) = open(&(simulated as Arc<dyn Storage>), path, &small_config(), mark);
        assert_eq!((log.end(), &report.faulty), (mark, &vec![]), "seed {seed}: {report:?}");
    }
}

#[test]
fn full_read_does_not_touch_the_next_segment() {
    let disk = Arc::new(MemoryStorage::new(7));
    disk.create_dir("/p".as_ref()).expect("a healthy disk");
    let batches = [0, 1].map(|offset| BatchSpec::new(offset, 1).batch());
    let size = batches[0].size();
    let segment_size = (size as u32).try_into().expect("not zero");
    let config = LogConfig { segment_size, ..small_config() };
    let mut log = Log::create(disk.clone(), "/p".as_ref(), config).expect("created");
    for batch in batches {
        log.append(&[batch]).expect("appended");
    }
    sync(&mut log);
    disk.drop_page_cache();
    let (view, max_size) = (log.view(), size - synod_log::batch::HEADER_SIZE);
    view.read(0, size, true, 1).expect("the first segment is loaded");
    assert!(view.is_resident(0, max_size) && !view.is_resident(1, max_size));
    let _shard = synod_log::waiting::forbid();
    assert_eq!(view.read(0, max_size, true, 2).expect("read").next_offset, 1);
}

/// Producer states are rebuilt after a truncation: one that is left out could have its batches
/// appended twice.
#[test]
fn a_truncation_that_cannot_rebuild_the_producer_states_fails() {
    let simulated = Arc::new(MemoryStorage::new(7));
    let path = std::path::Path::new("/p");
    simulated.create_dir(path).expect("a healthy disk");
    let mut log = Log::create(simulated.clone(), path, small_config()).expect("created");
    for i in 0..4 {
        log.append(&[BatchSpec::new(i, 1).producer(9, 0, i as i32).batch()]).expect("appended");
    }
    sync(&mut log);
    simulated.schedule(simulated.operation_count(), Fault::ReadError);
    log.truncate(3).expect("a read that fails once is repeated");
    assert_eq!(log.producers().state(9).and_then(|s| s.last_sequence()), Some(2));

    simulated.set_unreadable(&path.join("00000000000000000000.log"), 0..10).expect("unreadable");
    assert!(matches!(log.truncate(2), Err(LogError::Corrupt { .. })));
    drop(log);
    let (log, report) = open(&(simulated as Arc<dyn Storage>), path, &small_config(), 2);
    assert!(!report.faulty.is_empty() && !log.corrupt().is_empty(), "{report:?}");
}
