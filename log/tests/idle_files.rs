//! Reading a whole log with few descriptors. The limit is process-wide, so there is only one test.

mod support;

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use support::{BatchSpec, read_all, run_background, small_config, sync};
use synod_log::descriptors::may_keep_connection;
use synod_log::os::OsStorage;
use synod_log::{LazyLog, Log};

const LIMIT: u64 = 128;
const END: u64 = 120;

/// How many descriptors and mappings this process has of files in `dir`.
fn usage(dir: &Path) -> (usize, usize) {
    let descriptors = fs::read_dir("/proc/self/fd").expect("a list").flatten();
    let targets = descriptors.flat_map(|entry| fs::read_link(entry.path()));
    let maps = fs::read_to_string("/proc/self/maps").expect("a list");
    let open_count = targets.filter(|target| target.starts_with(dir)).count();
    (open_count, maps.matches(&*dir.to_string_lossy()).count())
}

fn connection_capacity() -> usize {
    let accept = |count| File::open("/dev/null").ok().filter(|it| may_keep_connection(it, count));
    let connections: Vec<File> = (0..).map_while(accept).collect();
    connections.len()
}

#[test]
#[ignore = "slow"]
fn a_replay_refuses_no_connection_and_its_files_are_closed_without_ticks() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: Some(LIMIT), maximum }).expect("a lower limit");
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().canonicalize().expect("a path");
    let mut log =
        LazyLog::from(Log::create(Arc::new(OsStorage), &path, small_config()).expect("created"));
    let batch = |offset| BatchSpec::new(offset, 1).body(vec![7; 5000]).batch();
    for offset in 0..END {
        log.append(&[batch(offset)]).expect("appended");
        sync(&mut log);
        run_background(&mut log);
    }
    let capacity = connection_capacity();
    let mut replayed = read_all(&log.view(), 0, END);
    let (open_count, mapped_count) = usage(&path);
    assert!(open_count > 10 && mapped_count > 10, "{open_count} open, {mapped_count} mapped");
    assert_eq!(connection_capacity(), capacity);

    // A response that is still being sent keeps its mapping.
    replayed.truncate(1);
    log.unload();
    let deadline = Instant::now() + Duration::from_secs(60);
    while usage(&path) != (0, 1) {
        assert!(Instant::now() < deadline, "open and mapped: {:?}", usage(&path));
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(replayed.pop(), Some(batch(0).to_bytes()));
    assert_eq!(usage(&path), (0, 0));

    log.append(&[batch(END)]).expect("opened again");
    assert_eq!(sync(&mut log), END + 1);
    assert_eq!(read_all(&log.view(), 0, END + 1).len() as u64, END + 1);
}
