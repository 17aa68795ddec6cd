//! Tests of the segment write buffer, which a log uses while the WAL makes its batches durable.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use synod_log::memory::{Fault, MemoryStorage};
use synod_log::storage::Storage;
use synod_log::wal::{Wal, WalOutcome};
use synod_log::{Batch, Log, LogConfig, LogError, PartitionKey};

use crate::support::{BatchSpec, open, read_all, split};

const DIR: &str = "/log";
const SEGMENT: &str = "/log/00000000000000000000.log";
const KEY: PartitionKey = PartitionKey { topic: [7; 16], partition: 0 };

struct Fixture {
    disk: MemoryStorage,
    log: Log,
    wal: Wal,
    /// One for each offset.
    batches: Vec<Bytes>,
}

fn config() -> LogConfig {
    LogConfig { carry_max_size: 80 << 10, ..LogConfig::default() }
}

fn reopen(disk: &MemoryStorage, mark: u64) -> Log {
    open(&(Arc::new(disk.clone()) as Arc<dyn Storage>), Path::new(DIR), &config(), mark).0
}

impl Fixture {
    fn new() -> Fixture {
        let disk = MemoryStorage::new(0);
        disk.create_dir(Path::new(DIR)).expect("created");
        let log = Log::create(Arc::new(disk.clone()), Path::new(DIR), config()).expect("created");
        let wal = Wal::new(Arc::new(disk.clone()), Path::new("/carrier"), 0, 1, 4 << 20);
        Fixture { disk, log, wal, batches: Vec::new() }
    }

    /// A log whose batches from offset 2 on are in the buffer.
    fn with_buffered_batches() -> Fixture {
        let mut fixture = Fixture::new();
        (0..6).for_each(|_| _ = fixture.commit(1000));
        assert_eq!(fixture.written_count(), 2);
        fixture
    }

    /// Appends a batch, and returns the number of disk operations that this took.
    fn append(&mut self, size: usize) -> u64 {
        let (offset, before) = (self.log.end(), self.disk.operation_count());
        let batch = BatchSpec::new(offset, 1).body(vec![offset as u8 | 0x80; size]).batch();
        self.batches.push(batch.to_bytes());
        self.log.append(&[batch]).expect("appended");
        self.disk.operation_count() - before
    }

    /// Like `append`, and makes the batch durable.
    fn commit(&mut self, size: usize) -> u64 {
        let count = self.append(size);
        self.sync();
        count
    }

    fn sync(&mut self) {
        self.wal.add(KEY, self.log.poll_sync().expect("a sync"));
        self.run_round();
    }

    fn run_round(&mut self) {
        let Fixture { log, wal, .. } = self;
        let outcomes = wal.poll_round().map(|round| wal.handle_done(round.run()).expect("synced"));
        for outcome in outcomes.into_iter().flatten() {
            let WalOutcome::Synced(_, done) = outcome else { panic!("{outcome:?}") };
            log.handle_synced(done).expect("synced");
        }
        // The first job finds no WAL file yet.
        for (_, job) in wal.take_refused() {
            log.handle_synced(job.run()).expect("synced");
            let preparation = wal.poll_preparation().expect("wanted");
            wal.handle_prepared(preparation.run()).expect("prepared");
        }
    }

    fn content(&self) -> Vec<u8> {
        self.disk.content(Path::new(SEGMENT)).expect("a segment")
    }

    /// How many of the batches the file has. Only zeros follow them.
    fn written_count(&self) -> usize {
        let content = self.content();
        let (mut rest, mut count) = (&content[..], 0);
        while let Some(behind) = self.batches.get(count).and_then(|it| rest.strip_prefix(&it[..])) {
            (rest, count) = (behind, count + 1);
        }
        assert!(rest.iter().all(|byte| *byte == 0), "nonzero bytes after {count} batches");
        count
    }
}

#[test]
fn a_segment_behind_the_wal_grows_in_steps_that_follow_its_load() {
    let (mut fixture, mut sizes) = (Fixture::new(), Vec::new());
    for _ in 0..150 {
        fixture.commit(15_000);
        sizes.push(fixture.content().len() >> 10);
    }
    sizes.dedup();
    assert_eq!(sizes, [14, 29, 48, 64, 96, 128, 256, 512, 1024, 2048, 3072]);

    (0..10).for_each(|second| fixture.log.tick(second * 1000));
    while fixture.content().len() == 3072 << 10 {
        fixture.commit(15_000);
    }
    assert!(fixture.content().len() <= (3072 + 24) << 10, "an idle log's step is reset");
}

#[test]
fn busy_segment_is_synced_after_about_each_mib() {
    let mut fixture = Fixture::new();
    fixture.wal = Wal::new(Arc::new(fixture.disk.clone()), Path::new("/carrier"), 0, 1, 32 << 20);
    let mut ends = Vec::new();
    for _ in 0..210 {
        fixture.commit(80_000);
        ends.extend(fixture.wal.poll_segment_sync().map(|(_, end)| end));
        fixture.wal.handle_segments_synced(KEY);
    }
    let counts: Vec<_> = ends.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert_eq!(counts, [15; 12], "batches between two syncs");
}

#[test]
fn allocated_space_is_cleared_in_large_steps_after_a_restart() {
    let mut fixture = Fixture::new();
    (0..40).for_each(|_| _ = fixture.commit(15_000));
    let mark = fixture.log.close().expect("closed");
    // After a restart, the allocated space is not known to contain only zeros.
    fixture.log = reopen(&fixture.disk, mark);
    assert!(fixture.append(15_000) > 1);
    assert!((0..15).all(|_| fixture.append(15_000) == 1), "only the batch's write");
}

#[test]
fn a_request_is_released_as_soon_as_its_batch_is_durable() {
    for limit in [0, 1 << 20] {
        let mut fixture = Fixture::with_buffered_batches();
        fixture.wal = fixture.wal.with_memory_limit(limit);
        let request = Arc::<[u8]>::from(&BatchSpec::new(6, 1).batch().to_bytes()[..]);
        let (batch, _) = Batch::parse(Bytes::from_owner(request.clone())).expect("a batch");
        fixture.batches.push(batch.to_bytes());
        fixture.log.append(&[batch]).expect("appended");
        assert_eq!(Arc::strong_count(&request), 2, "it is not copied");
        fixture.sync();
        assert_eq!(Arc::strong_count(&request), 1);
        assert_eq!(fixture.written_count(), if limit == 0 { 7 } else { 2 });
        assert_eq!(read_all(&fixture.log.view(), 0, 7), fixture.batches);
    }
}

#[test]
fn buffers_are_written_when_their_frames_exceed_the_memory_limit() {
    let mut fixture = Fixture::new();
    fixture.wal = fixture.wal.with_memory_limit(100_000);
    let buffered = (0..60).map(|_| {
        fixture.commit(15_000);
        fixture.batches.len() - fixture.written_count()
    });
    let buffered: Vec<_> = buffered.collect();
    // A frame takes 28 kB with its parity, padding and alignment.
    assert_eq!(buffered[2..58], [1, 2, 3, 0].repeat(14));
}

#[test]
fn a_copy_from_the_wal_does_not_replace_batches_that_followed_a_truncation() {
    let mut fixture = Fixture::with_buffered_batches();
    fixture.append(1000);
    fixture.wal.add(KEY, fixture.log.poll_sync().expect("a sync"));
    fixture.log.truncate(6).expect("truncated");
    let other = BatchSpec::new(6, 1).body(vec![1; 1000]).batch();
    fixture.batches[6] = other.to_bytes();
    fixture.log.append(&[other]).expect("appended");
    fixture.run_round();
    fixture.log.sync_segments().expect("synced");
    assert_eq!(fixture.written_count(), 7);
}

#[test]
fn a_write_that_found_the_disk_full_is_repeated_with_the_next_batch() {
    let mut fixture = Fixture::with_buffered_batches();
    fixture.wal = fixture.wal.with_memory_limit(0);
    fixture.append(100);
    fixture.disk.aim(Path::new(SEGMENT), Fault::DiskFull).expect("a file");
    fixture.sync();
    assert_eq!((fixture.log.durable_end(), fixture.written_count()), (7, 2));
    fixture.wal = fixture.wal.with_memory_limit(1 << 20);
    fixture.commit(100);
    assert_eq!(fixture.written_count(), 8);
}

#[test]
fn small_appends_share_a_write_and_are_read_like_any_others() {
    let mut fixture = Fixture::with_buffered_batches();
    let mut operation_count = 0;
    for _ in 0..32 {
        operation_count += fixture.commit(1000);
        let (view, end) = (fixture.log.view(), fixture.log.end());
        for (from, count) in (0..end).flat_map(|from| [1, 2, 5, 99].map(|count| (from, count))) {
            let slice =
                view.read(from, count * fixture.batches[0].len(), false, end).expect("read");
            let expected: Vec<_> = fixture.batches[from as usize..].iter().take(count).collect();
            assert!(split(&slice.batches).iter().eq(expected), "{count} from {from} of {end}");
        }
        assert!(fixture.log.is_intact(&(0..end)));
    }
    assert_eq!(operation_count, 3, "the file grows to 16, 32 and 256 KiB");
    assert_eq!(fixture.written_count(), 2);
    let mark = fixture.log.sync_segments().expect("synced");
    fixture.disk.crash();
    assert_eq!(read_all(&reopen(&fixture.disk, mark).view(), 0, mark), fixture.batches);
}

#[test]
fn an_overlapping_sync_covers_the_buffer() {
    let mut fixture = Fixture::with_buffered_batches();
    fixture.log.sync_segments().expect("synced");
    fixture.commit(10);
    fixture.append(10);
    let first = fixture.log.poll_sync().expect("a sync").run();
    assert_eq!(fixture.append(10), 0, "buffered");
    let second = fixture.log.poll_overlapping_sync().expect("a second sync").run();
    fixture.log.handle_synced(first).expect("synced");
    let mark = fixture.log.handle_synced(second).expect("synced");
    fixture.disk.crash();
    assert_eq!(read_all(&reopen(&fixture.disk, mark).view(), 0, mark), fixture.batches);
}

#[test]
fn buffered_batches_that_are_truncated_do_not_come_back() {
    for end in 1..6 {
        let mut fixture = Fixture::with_buffered_batches();
        fixture.log.truncate(end).expect("truncated");
        fixture.batches.truncate(end as usize);
        fixture.append(10);
        assert_eq!(read_all(&fixture.log.view(), 0, end + 1), fixture.batches);
        fixture.log.sync_segments().expect("synced");
        assert_eq!(fixture.written_count(), fixture.batches.len());
    }
}

#[test]
fn a_reader_that_outlives_its_log_writes_nothing() {
    let mut fixture = Fixture::with_buffered_batches();
    let view = fixture.log.view();
    fixture.log = reopen(&fixture.disk, 0);
    let old = fixture.batches.clone();
    assert_eq!(read_all(&view, 0, 6), old);
    assert_eq!(fixture.log.end(), 2, "the WAL was not replayed");
    fixture.batches.truncate(2);
    fixture.append(10);
    assert_eq!(read_all(&view, 0, 6), old);
    drop(view);
    assert_eq!(fixture.written_count(), 3);
}

#[test]
fn the_write_of_a_buffer_is_retried_only_after_a_full_disk() {
    let mut fixture = Fixture::with_buffered_batches();
    fixture.disk.aim(Path::new(SEGMENT), Fault::DiskFull).expect("a file");
    assert!(matches!(fixture.log.sync_segments(), Err(LogError::ResourceExhausted { .. })));
    assert_eq!(read_all(&fixture.log.view(), 0, 6), fixture.batches);
    assert_eq!(fixture.log.sync_segments().expect("synced"), 6);
    assert_eq!(fixture.written_count(), 6);

    let mut fixture = Fixture::with_buffered_batches();
    fixture.disk.aim(Path::new(SEGMENT), Fault::WriteError).expect("a file");
    assert!(matches!(fixture.log.sync_segments(), Err(LogError::Io { .. })));
    assert!(matches!(fixture.log.sync_segments(), Err(LogError::Poisoned)));
}

#[test]
fn a_full_disk_rejects_the_append_that_would_grow_the_file_and_keeps_the_buffer() {
    let mut fixture = Fixture::with_buffered_batches();
    fixture.disk.set_capacity(Some(0));
    let refused = fixture.log.append(&[BatchSpec::new(6, 1).body(vec![1; 4000]).batch()]);
    assert!(matches!(refused, Err(LogError::ResourceExhausted { .. })));
    let mark = fixture.log.sync_segments().expect("needs no space");
    assert_eq!((mark, fixture.written_count()), (6, 6));
}

#[test]
fn a_busy_log_can_use_the_last_free_space() {
    let mut fixture = Fixture::new();
    while fixture.log.end() < 1_040_000 / 15_061 {
        fixture.commit(15_000);
    }
    assert_eq!(fixture.content().len(), 1 << 20);
    fixture.disk.set_capacity(Some(1 << 30));
    let used_size = (1 << 30) - fixture.disk.free_size(Path::new(DIR)).expect("a size");
    fixture.disk.set_capacity(Some(used_size + (8 << 10)));
    fixture.append(15_000);
    assert_eq!(fixture.content().len(), (1 << 20) + (8 << 10));
}

#[test]
fn only_unsynced_batches_are_assumed_to_be_resident() {
    let mut fixture = Fixture::new();
    (0..20).for_each(|_| _ = fixture.commit(1000));
    fixture.disk.set_resident(false);
    let view = fixture.log.view();
    assert!(view.is_resident(19, 1000) && !view.is_resident(0, 1000));
    let mark = fixture.log.close().expect("closed");
    assert!(!view.is_resident(19, 1000));
    assert!(!reopen(&fixture.disk, mark).view().is_resident(19, 1000));
}
