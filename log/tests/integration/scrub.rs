//! Background checks of segments.

use std::path::Path;
use std::sync::Arc;

use synod_log::memory::{Fault, MemoryStorage};
use synod_log::storage::{Storage, read_file};
use synod_log::{Log, LogConfig, LogError};

use crate::support::{BatchSpec, run_background, small_config, sync};

/// A log of several sealed segments, all synced and sealed.
fn filled() -> (Arc<MemoryStorage>, Log) {
    let simulated = Arc::new(MemoryStorage::new(7));
    simulated.create_dir(Path::new("/p")).expect("a healthy disk");
    let storage: Arc<dyn Storage> = simulated.clone();
    let mut log = Log::create(storage, Path::new("/p"), small_config()).expect("created");
    for _ in 0..60 {
        let batch = BatchSpec::new(log.end(), 10).body(vec![3; 1000]).batch();
        log.append(&[batch]).expect("appended");
        sync(&mut log);
        run_background(&mut log);
    }
    (simulated, log)
}

#[test]
fn corruption_in_a_sealed_segment_is_found_by_one_round() {
    let (simulated, mut log) = filled();
    let segment_count = log.view().segment_count();
    assert!(segment_count > 3, "{segment_count}");
    for _ in 0..2 * segment_count {
        assert!(log.scrub_next());
        run_background(&mut log);
    }
    assert!(log.corrupt().is_empty(), "nothing is corrupt");

    let names = simulated.list(Path::new("/p")).expect("listed");
    let second = names.iter().filter(|e| e.name.ends_with(".log")).nth(1).expect("a second");
    let base: u64 = second.name.trim_end_matches(".log").parse().expect("a base offset");
    simulated.flip_bit(&Path::new("/p").join(&second.name), 5000, 3).expect("flipped");
    for _ in 0..segment_count {
        log.scrub_next();
        run_background(&mut log);
    }
    let [found] = log.corrupt() else { panic!("one range, not {:?}", log.corrupt()) };
    assert!(found.start >= base && found.start < base + 160, "{found:?} begins in its segment");
    log.scrub_next();
    run_background(&mut log);
    assert_eq!(log.corrupt().len(), 1, "reported once");
    assert!(!log.is_intact(found_range(&log)) && log.is_intact(&(0..base)));
}

fn found_range(log: &Log) -> &std::ops::Range<u64> {
    &log.corrupt()[0]
}

#[test]
fn range_is_intact_again_after_a_transient_read_error() {
    let (simulated, mut log) = filled();
    // A failed read is retried once with a smaller size, so inject two errors.
    for failing in 0..2 {
        simulated.schedule(simulated.operation_count() + failing, Fault::ReadError);
    }
    for _ in 0..2 * log.view().segment_count() {
        log.scrub_next();
        run_background(&mut log);
    }
    assert!(log.is_intact(found_range(&log)), "the range is readable again");
    let first = Path::new("/p/00000000000000000000.log");
    simulated.set_unreadable(first, 100..101).expect("unreadable");
    assert!(!log.is_intact(&(0..10)) && log.is_intact(&(20..log.end() + 5)));
}

#[test]
fn an_empty_log_has_nothing_to_scrub() {
    let simulated: Arc<dyn Storage> = Arc::new(MemoryStorage::new(7));
    simulated.create_dir(Path::new("/p")).expect("a healthy disk");
    let mut log = Log::create(simulated, Path::new("/p"), small_config()).expect("created");
    assert!(!log.scrub_next());
    assert!(log.poll_background().is_none());
}

/// An idle partition keeps its active segment for a long time.
#[test]
fn corruption_in_the_active_segment_is_found() {
    let simulated = Arc::new(MemoryStorage::new(7));
    simulated.create_dir(Path::new("/p")).expect("a healthy disk");
    let mut log = Log::create(simulated.clone(), Path::new("/p"), small_config()).expect("created");
    for _ in 0..3 {
        let batch = BatchSpec::new(log.end(), 10).body(vec![3; 1000]).batch();
        log.append(&[batch]).expect("appended");
    }
    sync(&mut log);
    run_background(&mut log);
    assert!(log.scrub_next());
    run_background(&mut log);
    assert!(log.corrupt().is_empty(), "nothing is corrupt");
    simulated.flip_bit(Path::new("/p/00000000000000000000.log"), 1500, 3).expect("flipped");
    log.scrub_next();
    run_background(&mut log);
    assert_eq!(found_range(&log), &(10..30), "from the corrupt batch on");
}

#[test]
fn corruption_found_by_a_reader_is_collected_on_the_next_tick() {
    let (simulated, mut log) = filled();
    let names = simulated.list(Path::new("/p")).expect("listed");
    let second = names.iter().filter(|e| e.name.ends_with(".log")).nth(1).expect("a second");
    let base: u64 = second.name.trim_end_matches(".log").parse().expect("a base offset");
    simulated.flip_bit(&Path::new("/p").join(&second.name), 500, 3).expect("flipped");
    let view = log.view();
    let read = |from| view.read(from, 100, true, view.end());
    assert!(read(0).is_ok());
    log.tick(0);
    assert!(log.corrupt().is_empty(), "the corrupt batch was not read yet");
    for _ in 0..3 {
        assert!(matches!(read(base), Err(LogError::Corrupt { .. })));
    }
    // The batches before it are read without an error.
    assert!(view.read(base - 10, 1 << 20, true, view.end()).is_ok());
    assert!(log.corrupt().is_empty(), "reports are collected only on a tick");
    log.tick(1000);
    log.tick(2000);
    let [found] = log.corrupt() else { panic!("once, not {:?}", log.corrupt()) };
    assert_eq!(*found, base..base + 10, "the corrupt batch");
    assert!(matches!(read(base), Err(LogError::Corrupt { .. })));
    log.truncate(base).expect("truncated");
    log.tick(3000);
    assert!(log.corrupt().is_empty(), "the corrupt batch was truncated");
}

/// A log without readers is verified and evicted from the page cache while it is written.
#[test]
fn log_without_readers_gets_the_same_index_when_sealed() {
    // `cuts`: sizes at which most of the log is truncated before the background jobs run.
    let index_of = |has_readers: bool, cuts: &[u64]| {
        let simulated = Arc::new(MemoryStorage::new(7));
        simulated.create_dir(Path::new("/p")).expect("a healthy disk");
        let config = LogConfig { segment_size: (24 << 20).try_into().unwrap(), ..small_config() };
        let mut log = Log::create(simulated.clone(), Path::new("/p"), config).expect("created");
        log.set_has_readers(has_readers);
        let mut evictions = 0;
        let mut cuts = cuts.iter().peekable();
        while log.view().segment_count() < 2 {
            let body = vec![3; 1000 + (log.end() * 7919 % 150_000) as usize];
            log.append(&[BatchSpec::new(log.end(), 10).body(body).batch()]).expect("appended");
            sync(&mut log);
            if cuts.next_if(|size| log.view().size() > **size).is_some() {
                log.truncate(100).expect("truncated");
            }
            while let Some(job) = log.poll_background() {
                evictions += usize::from(format!("{job:?}").contains("Evict"));
                log.handle_background(job.run()).expect("maintenance succeeds");
            }
        }
        sync(&mut log);
        run_background(&mut log);
        assert_eq!((log.corrupt(), evictions > 0), (&[][..], !has_readers));
        let view = log.view();
        assert!(view.read(0, 1 << 20, true, view.end()).expect("readable").size() > 1 << 19);
        read_file(&*simulated, Path::new("/p/00000000000000000000.index"), 1 << 20)
            .expect("an index")
    };
    for cuts in [&[][..], &[16 << 20, 20 << 20]] {
        assert!(index_of(false, cuts) == index_of(true, cuts), "{cuts:?}");
    }
}

#[test]
fn corruption_in_a_log_without_readers_is_found_without_a_job_loop() {
    let simulated = Arc::new(MemoryStorage::new(7));
    simulated.create_dir(Path::new("/p")).expect("a healthy disk");
    let mut log = Log::create(simulated.clone(), Path::new("/p"), small_config()).expect("created");
    log.set_has_readers(false);
    // After a truncation, headers are read before their eviction.
    log.append(&[0, 10].map(|it| BatchSpec::new(it, 10).body(vec![3; 1000]).batch()))
        .expect("appended");
    log.truncate(10).expect("truncated");
    while log.view().segment_count() < 2 {
        log.append(&[BatchSpec::new(log.end(), 10).body(vec![3; 1000]).batch()]).expect("appended");
        sync(&mut log);
        if log.end() == 20 {
            // The second batch's magic byte, 16 bytes into it.
            let position = log.view().size() / 2 + 16;
            let file = Path::new("/p/00000000000000000000.log");
            simulated.flip_bit(file, position, 3).expect("flipped");
        }
        let mut jobs = 0;
        while let Some(job) = log.poll_background() {
            log.handle_background(job.run()).expect("maintenance succeeds");
            jobs += 1;
            assert!(jobs < 100, "maintenance ends");
        }
    }
    assert_eq!(log.corrupt()[0].start, 10);
}

#[test]
fn unreadable_sector_is_reported_to_readers_as_corruption() {
    let (simulated, mut log) = filled();
    // Make the third batch unreadable. Earlier and later batches can still be read.
    simulated.set_unreadable(Path::new("/p/00000000000000000000.log"), 2700..2701).expect("set");
    let view = log.view();
    view.load(0, 1 << 20);
    let read = |from| view.read(from, 1 << 20, true, view.end());
    assert_eq!(read(0).expect("valid").next_offset, 20);
    let error = read(20).expect_err("corrupt");
    assert!(matches!(&error, LogError::Corrupt { offsets, .. } if offsets.start == 20), "{error}");
    assert!(read(40).is_ok());
    log.tick(0);
    assert_eq!(found_range(&log).start, 20);
}

#[test]
fn loading_a_batch_returns_what_a_read_does_and_reports_the_same_corruption() {
    let (simulated, mut log) = filled();
    let first = Path::new("/p/00000000000000000000.log");
    simulated.flip_bit(first, 500, 3).expect("flipped");
    simulated.set_unreadable(first, 2700..2701).expect("set");
    let view = log.view();
    for offset in [0, 9, 20] {
        assert!(matches!(view.load_batch(offset), Err(LogError::Corrupt { .. })), "{offset}");
    }
    log.tick(0);
    assert!(log.corrupt().iter().any(|offsets| offsets.start == 0));
    for offset in (10..20).chain(200..=view.end()) {
        let mut read = view.read(offset, 0, true, view.end()).expect("intact");
        assert_eq!(view.load_batch(offset).expect("intact"), read.batches.pop(), "{offset}");
    }
    assert!(matches!(view.load_batch(view.end() + 1), Err(LogError::OutOfRange { .. })));
}

/// The leader sets the epoch after the producer has computed the checksum.
#[test]
fn a_changed_leader_epoch_is_corruption_although_no_checksum_covers_it() {
    let (simulated, mut log) = filled();
    let first = Path::new("/p/00000000000000000000.log");
    let position = BatchSpec::new(0, 10).body(vec![3; 1000]).batch().size() as u64;
    simulated.flip_bit(first, position + 14, 1).expect("flipped");
    let view = log.view();
    assert_eq!(view.read(0, 1 << 20, true, view.end()).expect("valid").next_offset, 10);
    assert!(matches!(view.read(10, 100, true, view.end()), Err(LogError::Corrupt { .. })));
    assert!(log.is_intact(&(0..10)) && !log.is_intact(&(10..20)));
    while log.corrupt().is_empty() {
        assert!(log.scrub_next());
        run_background(&mut log);
    }
    assert_eq!(found_range(&log).start, 10);
}
