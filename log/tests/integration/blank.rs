//! Tests of blank logs, which have never held a batch, both loaded and unloaded.

use synod_log::{LazyLog, Log, LogConfig};

use crate::basic::{bench, fill};
use crate::support::{BatchSpec, sync};

#[test]
fn unloaded_blank_log_keeps_its_views_and_settings_and_takes_appends() {
    let (bench, log) = bench();
    let (view, mut log) = (log.view(), LazyLog::from(log));
    let config = LogConfig { retention_ms: Some(7), ..bench.config.clone() };
    log.set_config(config.clone());
    log.unload();
    assert_eq!((view.start(), view.end(), view.size(), view.segment_count()), (0, 0, 0, 1));
    assert!(view.read(0, 1000, true, 0).expect("read").is_empty());
    assert_eq!(view.batch_for_timestamp(0, 0).expect("read"), None);
    assert!(log.corrupt().is_empty() && !log.is_loaded());

    assert_eq!(log.config(), &config);
    fill(&mut log, 2);
    log.unload();
    assert!(log.is_loaded(), "it holds batches");
    assert_eq!(view.read(0, 10_000, true, 20).expect("read").next_offset, 20);
    assert_eq!(bench.reopen(log.into_inner()).end(), 20);
}

#[test]
fn blank_log_that_was_never_loaded_reports_the_same_as_a_loaded_one() {
    let report = |log: &LazyLog| {
        let ends = [log.end(), log.durable_end(), log.segment_synced_end(), log.wal_end()];
        (log.start(), ends, log.stable_end(0), log.faulty())
    };
    let (bench, created) = bench();
    assert!(Log::is_blank(&*bench.storage, &bench.path));
    let (storage, config) = (bench.storage.clone(), bench.config.clone());
    let mut log = LazyLog::open_blank(storage, bench.path.clone(), config);
    assert_eq!(report(&log), report(&created.into()));
    let view = log.view();
    assert!(!log.is_loaded());

    fill(&mut log, 2);
    assert_eq!(report(&log), (0, [20, 0, 0, 0], 0, None));
    sync(&mut log);
    assert_eq!(report(&log), (0, [20, 20, 20, 0], 0, None));
    assert_eq!(view.read(0, 10_000, true, 20).expect("read").next_offset, 20);
    assert_eq!(bench.reopen(log.into_inner()).end(), 20);
}

#[test]
fn empty_log_that_was_written_to_stays_loaded() {
    let writes: [fn(&mut Log); 3] = [
        |log| {
            fill(log, 1);
            log.truncate(0).expect("truncated");
        },
        |log| {
            let batch = BatchSpec::new(0, 1).body(vec![1; 1000]).batch();
            assert!(!log.stage(&batch, 100).expect("staged"));
        },
        |log| log.restart_at(0, &[]).expect("restarted"),
    ];
    for write in writes {
        let (bench, log) = bench();
        let mut log = LazyLog::from(log);
        write(&mut log);
        log.unload();
        assert!(log.is_loaded());
        let mut log = LazyLog::from(bench.reopen(log.into_inner()));
        log.unload();
        assert!(log.is_loaded(), "after it was opened again");
    }
}
