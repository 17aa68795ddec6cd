//! How a log writes its segment while the WAL does its syncs: with padding, and through a buffer.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use synod_log::memory::{Fault, MemoryStorage};
use synod_log::storage::Storage;
use synod_log::wal::{Wal, WalOutcome};
use synod_log::{Log, LogConfig, LogError, PartitionKey};

use crate::support::{BatchSpec, open, read_all, split};

const DIR: &str = "/log";
const SEGMENT: &str = "/log/00000000000000000000.log";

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

    /// A log whose batches from offset 3 on are in the buffer.
    fn with_buffered_batches() -> Fixture {
        let mut fixture = Fixture::new();
        (0..6).for_each(|_| _ = fixture.commit(1000));
        assert_eq!(fixture.written_count(), 3);
        fixture
    }

    /// Returns how many operations of the disk that took.
    fn append(&mut self, size: usize) -> u64 {
        let (offset, before) = (self.log.end(), self.disk.operation_count());
        let batch = BatchSpec::new(offset, 1).body(vec![offset as u8 | 0x80; size]).batch();
        self.batches.push(batch.to_bytes());
        self.log.append(&[batch]).expect("appended");
        self.disk.operation_count() - before
    }

    /// As `append`, and makes the batch durable.
    fn commit(&mut self, size: usize) -> u64 {
        let count = self.append(size);
        let Fixture { log, wal, .. } = self;
        wal.add(PartitionKey { topic: [7; 16], partition: 0 }, log.poll_sync().expect("a sync"));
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
        count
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
        assert!(rest.iter().all(|byte| *byte == 0), "behind {count} batches");
        count
    }
}

#[test]
fn appends_behind_the_wal_grow_their_segment_in_aligned_pieces() {
    let (mut fixture, mut sizes) = (Fixture::new(), Vec::new());
    for count in 1..=10 {
        fixture.commit(15_000);
        assert_eq!(fixture.written_count(), count);
        sizes.push(fixture.content().len());
    }
    sizes.dedup();
    assert_eq!(sizes, [15_061, 30_122, 64 << 10, 128 << 10, 192 << 10]);

    // After a restart nobody knows that the padding is zeros. The first append clears all of it.
    let mark = fixture.log.close().expect("closed");
    fixture.log = reopen(&fixture.disk, mark);
    fixture.append(15_000);
    assert_eq!([fixture.append(15_000), fixture.append(15_000)], [1, 1], "only the batch's write");
}

#[test]
fn small_appends_share_a_write_and_are_read_like_any_others() {
    let mut fixture = Fixture::with_buffered_batches();
    let mut write_count = 0;
    for _ in 0..32 {
        write_count += fixture.commit(1000);
        let (view, end) = (fixture.log.view(), fixture.log.end());
        for (from, count) in (0..end).flat_map(|from| [1, 2, 5, 99].map(|count| (from, count))) {
            let slice =
                view.read(from, count * fixture.batches[0].len(), false, end).expect("read");
            let expected: Vec<_> = fixture.batches[from as usize..].iter().take(count).collect();
            assert!(split(&slice.batches).iter().eq(expected), "{count} from {from} of {end}");
        }
        assert!(fixture.log.is_intact(&(0..end)));
    }
    assert_eq!(write_count, 4, "one for each 8 KiB");
    assert!(fixture.written_count() < fixture.batches.len());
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
    for end in 2..6 {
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
    assert_eq!(fixture.log.end(), 3, "the WAL was not replayed");
    fixture.batches.truncate(3);
    fixture.append(10);
    assert_eq!(read_all(&view, 0, 6), old);
    drop(view);
    assert_eq!(fixture.written_count(), 4);
}

#[test]
fn the_write_of_a_buffer_is_retried_only_after_a_full_disk() {
    let mut fixture = Fixture::with_buffered_batches();
    fixture.disk.aim(Path::new(SEGMENT), Fault::DiskFull).expect("a file");
    assert!(matches!(fixture.log.sync_segments(), Err(LogError::Shortage { .. })));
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
    assert!(matches!(refused, Err(LogError::Shortage { .. })));
    let mark = fixture.log.sync_segments().expect("needs no space");
    assert_eq!((mark, fixture.written_count()), (6, 6));
}

#[test]
fn only_what_was_written_since_the_last_sync_is_assumed_to_be_in_memory() {
    let mut fixture = Fixture::new();
    (0..20).for_each(|_| _ = fixture.commit(1000));
    fixture.disk.set_resident(false);
    let view = fixture.log.view();
    assert!(view.is_resident(19, 1000) && !view.is_resident(0, 1000));
    let mark = fixture.log.close().expect("closed");
    assert!(!view.is_resident(19, 1000));
    assert!(!reopen(&fixture.disk, mark).view().is_resident(19, 1000));
}
