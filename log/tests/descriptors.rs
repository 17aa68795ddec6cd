//! Logs under a low file descriptor limit. The limit is process-wide, so there is only one test.

mod support;

use std::fs::File;
use std::sync::Arc;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use support::{BatchSpec, open, read_all, small_config, sync};
use synod_log::os::OsStorage;
use synod_log::storage::Storage;
use synod_log::{Log, LogError};

const LIMIT: u64 = 64;

fn append(log: &mut Log) -> Result<(), LogError> {
    log.append(&[BatchSpec::new(log.end(), 1).batch()])
}

fn is_short<T>(result: Result<T, LogError>) -> bool {
    match result {
        Ok(_) => false,
        Err(LogError::ResourceExhausted { .. }) => true,
        Err(error) => panic!("{error}"),
    }
}

/// Number of open descriptors below `LIMIT`. Inherited ones may have higher numbers.
fn open_count() -> usize {
    let open = std::fs::read_dir("/proc/self/fd").expect("a list").flatten();
    let number = |entry: std::fs::DirEntry| entry.file_name().to_str()?.parse().ok();
    open.filter_map(number).filter(|number: &u64| *number < LIMIT).count()
}

#[test]
fn all_logs_stay_writable_with_few_descriptors_and_exhaustion_is_retryable() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: Some(LIMIT), maximum }).expect("a lower limit");
    let dir = tempfile::tempdir().expect("a temporary directory");
    let storage: Arc<dyn Storage> = Arc::new(OsStorage);
    let path = |index: usize| dir.path().join(index.to_string());
    let create = |index| {
        std::fs::create_dir(path(index)).expect("a directory");
        Log::create(storage.clone(), &path(index), small_config())
            .expect("idle logs keep none open")
    };
    let mut logs: Vec<Log> = (0..100).map(create).collect();
    for _ in 0..3 {
        logs.iter_mut().for_each(|log| append(log).expect("a descriptor is briefly available"));
    }
    let (half, most) = (LIMIT as usize / 2, LIMIT as usize / 8 * 7);
    assert!((half + 1..=most + 1).contains(&open_count()), "{} are open", open_count());
    for log in &mut logs {
        assert_eq!(sync(log), 3, "directory syncs get a descriptor");
        assert_eq!(read_all(&log.view(), 0, 3).len(), 3);
    }
    assert!(open_count() <= LIMIT as usize / 4 * 3 + 1, "{} are open", open_count());
    logs.iter_mut().for_each(|log| log.tick(500));
    assert!(open_count() <= half + 1, "{} are open although all is synced", open_count());

    // A new leader epoch goes to a file of its own.
    let log = &mut logs[0];
    log.append(&[BatchSpec::new(3, 1).leader_epoch(2).batch()]).expect("appended");
    let others: Vec<File> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
    let job = log.poll_sync().expect("a sync");
    assert!(is_short(log.handle_synced(job.run())));
    assert_eq!((log.durable_end(), log.poll_sync().is_none()), (3, true), "it waits for a tick");
    assert!(is_short(logs[1].truncate(0)));
    assert!(is_short(append(&mut logs[99])));
    drop(others);
    append(&mut logs[99]).expect("descriptors are available again");
    let log = &mut logs[0];
    log.tick(1000);
    assert_eq!(sync(log), 4);
    assert_eq!(read_all(&log.view(), 0, 4).len(), 4);
    let (cut, _) = open(&storage, &path(1), &small_config(), 0);
    assert!(cut.end() <= 3 && cut.corrupt().is_empty());
}
