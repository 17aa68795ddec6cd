//! Segments between their roll and their footer.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_log::memory::MemoryStorage;
use synod_log::storage::Storage;
use synod_log::{Log, LogConfig, LogError};

use crate::basic::fill;
use crate::support::{BatchSpec, run_background, small_config, sync};

/// Several segments that are rolled and not sealed yet.
fn rolled() -> (MemoryStorage, Log) {
    let memory = MemoryStorage::new(1);
    memory.create_dir("/log".as_ref()).expect("created");
    let storage: Arc<dyn Storage> = Arc::new(memory.clone());
    let mut log = Log::create(storage, "/log".as_ref(), small_config()).expect("created");
    fill(&mut log, 20);
    sync(&mut log);
    (memory, log)
}

/// Corrupts the sixth batch.
fn corrupt(memory: &MemoryStorage) {
    let path = PathBuf::from("/log/00000000000000000000.log");
    memory.flip_bit(&path, 5 * 1061 + 200, 3).expect("flipped");
}

#[test]
fn read_of_a_corrupt_batch_fails_and_is_reported_to_the_log() {
    let (memory, mut log) = rolled();
    corrupt(&memory);
    let view = log.view();
    assert_eq!(view.read(40, 10_000, true, 200).expect("the one before").next_offset, 50);
    let read = view.read(50, 10_000, true, 200);
    assert!(
        matches!(&read, Err(LogError::Corrupt { offsets, .. }) if *offsets == (50..60)),
        "{read:?}"
    );
    assert_eq!(view.read(60, 1, true, 200).expect("the next batch").next_offset, 70);
    log.tick(0);
    assert!(matches!(log.corrupt(), [found] if *found == (50..60)), "{:?}", log.corrupt());
    run_background(&mut log);
    fill(&mut log, 1);
}

#[test]
fn sealing_reads_no_appended_batch_and_writes_the_same_index_as_a_scan() {
    let segment = PathBuf::from("/log/00000000000000000000.log");
    let [appended, scanned] = [false, true].map(|restarts| {
        let (memory, mut log) = rolled();
        if restarts {
            let (storage, mark) = (Arc::new(memory.clone()), log.durable_end());
            log = Log::open(storage, "/log".as_ref(), small_config(), mark).expect("opened").0;
        } else {
            memory.set_unreadable(&segment, 0..5000).expect("set");
        }
        run_background(&mut log);
        assert!(log.corrupt().is_empty());
        memory.content(&segment.with_extension("index")).expect("an index")
    });
    assert_eq!(appended, scanned);
}

#[test]
fn sealing_verifies_recovered_batches() {
    let (memory, log) = rolled();
    let mark = log.durable_end();
    drop(log);
    let opened = Log::open(Arc::new(memory.clone()), "/log".as_ref(), small_config(), mark);
    let (mut log, _) = opened.expect("opened");
    assert!(log.corrupt().is_empty());
    corrupt(&memory);
    run_background(&mut log);
    assert_eq!(log.corrupt().len(), 1);
    assert_eq!(log.corrupt()[0].start, 50);
    run_background(&mut log);
    fill(&mut log, 1);
}

#[test]
fn recovered_segment_is_read_only_in_steps_that_delay_no_later_seal() {
    for has_readers in [true, false] {
        let (memory, dir) = (Arc::new(MemoryStorage::new(1)), Path::new("/log"));
        memory.create_dir(dir).expect("created");
        let config = LogConfig { segment_size: (10 << 20).try_into().unwrap(), ..small_config() };
        let append = |log: &mut Log| {
            log.append(&[BatchSpec::new(log.end(), 1).body(vec![3; 1 << 20]).batch()]).unwrap();
            sync(log);
        };
        let mut log = Log::create(memory.clone(), dir, config.clone()).expect("created");
        (0..5).for_each(|_| append(&mut log));
        log = Log::open(memory.clone(), dir, config, 5).expect("opened").0;
        log.set_has_readers(has_readers);

        // Any job that reads the first batch now reports corruption.
        let flip = || memory.flip_bit(&dir.join("00000000000000000000.log"), 200, 3).unwrap();
        let mut seal_count = 0;
        let mut run_all_but_steps = |log: &mut Log| {
            let mut step = None;
            while let Some(job) = log.poll_background() {
                seal_count += usize::from(format!("{job:?}").contains("Seal"));
                match job.is_scrub() {
                    true => step = Some(job),
                    false => log.handle_background(job.run()).expect("it succeeds"),
                }
            }
            (step, seal_count)
        };
        flip();
        let mut step = None;
        while log.view().segment_count() < 3 {
            append(&mut log);
            step = step.or(run_all_but_steps(&mut log).0);
        }
        assert_eq!((run_all_but_steps(&mut log).1, log.corrupt()), (1, &[][..]));
        flip();
        for _ in 0..3 {
            log.handle_background(step.expect("9 MiB take three steps").run()).unwrap();
            step = run_all_but_steps(&mut log).0;
        }
        assert_eq!((run_all_but_steps(&mut log).1, log.corrupt()), (2, &[][..]));
    }
}
