//! Tests of WAL recovery with torn, corrupt and reused files.

mod overlap;
mod single_replica;

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::error::WalError;
use super::frame::{
    FRAMES_START, Frame, Header, Kind, Line, Link, SECTOR_SIZE, Seal, encode_frame, most_size,
};
use super::recover::{Content, Pieces, recover};
use super::round::WalDone;
use super::store::{MIN_FILE_SIZE, Wal, WalOutcome};
use crate::batch::Batch;
use crate::config::LogConfig;
use crate::jobs::SyncJob;
use crate::key::PartitionKey;
use crate::log::Log;
use crate::log_error::LogError;
use crate::memory::MemoryStorage;
use crate::storage::Storage;
use crate::write_policy::BLOCK_SIZE;

fn key(partition: u32) -> PartitionKey {
    PartitionKey { topic: [7; 16], partition }
}

/// Writes frames as the WAL does.
struct Writer {
    bytes: Vec<u8>,
    seal: Seal,
    link: Link,
    has_parity: bool,
}

impl Writer {
    fn new(seal: Seal, sequence: u64, previous: u32) -> Self {
        let bytes = Header { seal, sequence, previous }.encode(false);
        let link = Link { previous, sequence, floor: 0, copies: 1, in_flight: 0 };
        Self { bytes, seal, link, has_parity: false }
    }

    /// A frame of one batch of `size` bytes per partition.
    fn write(&mut self, copies: usize, entries: &[(u32, u64, usize)]) {
        let lines: Vec<Line> = entries
            .iter()
            .map(|&(partition, base, size)| {
                let kind = Kind::Batches { base, end: base + 1, size: size as u32 };
                Line { key: key(partition), kind }
            })
            .collect();
        let batches = entries.iter().map(|&(partition, base, size)| {
            (0..size).map(|i| (i as u64 + base) as u8 ^ partition as u8).collect()
        });
        self.write_lines(copies, &lines, batches.collect());
    }

    fn invalidate(&mut self, partition: u32) {
        self.write_lines(2, &[Line { key: key(partition), kind: Kind::Invalidation }], vec![]);
    }

    fn write_lines(&mut self, copies: usize, lines: &[Line], batches: Vec<Bytes>) {
        let (at, link) = (self.bytes.len() as u64, Link { copies, ..self.link });
        let most = most_size(lines.len(), batches.iter().map(Bytes::len).sum(), copies);
        let (mut out, batches) = (vec![0xff; most as usize + BLOCK_SIZE], batches.into_iter());
        let (size, crc) =
            encode_frame(&mut out, at, self.seal, link, self.has_parity, lines, batches);
        self.bytes.extend(&out[..size]);
        self.link = Link { previous: crc, sequence: self.link.sequence + 1, ..self.link };
    }

    /// The whole file, whose rest is zeros.
    fn file(&self) -> Vec<u8> {
        let mut file = self.bytes.clone();
        file.resize(file.len() + 3000, 0);
        file
    }
}

const SEAL: Seal = Seal { salt: 0x1234_5678_9abc_def0, generation: 1 };

fn read(files: &[&[u8]]) -> Result<Pieces, WalError> {
    let content = |(i, bytes): (usize, &&[u8])| Content {
        path: format!("/wal/0-{i}").into(),
        bytes: Bytes::copy_from_slice(bytes),
    };
    Ok(recover(files.iter().enumerate().map(content).collect())?.0)
}

/// A file with several frames. The last one is written `copies` times.
fn sample(copies: usize) -> Writer {
    let mut writer = Writer::new(SEAL, 1, 0);
    writer.write(1, &[(0, 0, 100), (1, 0, 700)]);
    writer.write(2, &[(2, 0, 300)]);
    writer.write(1, &[(0, 1, 10), (1, 1, 20), (3, 0, 900)]);
    writer.invalidate(3);
    writer.write(1, &[(0, 2, 40), (3, 1, 50)]);
    writer.write(copies, &[(2, 1, 200), (0, 3, 30)]);
    writer
}

fn ends(pieces: &Pieces, partition: u32) -> Vec<u64> {
    pieces.get(&key(partition)).into_iter().flatten().map(|piece| piece.end).collect()
}

/// Asserts that every expected piece is listed. Returns `true` if all have their batches too.
fn check(found: &Pieces, expected: &Pieces, what: &str) -> bool {
    let keys = |pieces: &Pieces| pieces.keys().copied().collect::<Vec<_>>();
    assert_eq!(keys(found), keys(expected), "{what}");
    let mut whole = true;
    for (key, expected) in expected {
        let found = &found[key];
        assert_eq!(found.len(), expected.len(), "{what}: {key}");
        for (found, expected) in found.iter().zip(expected) {
            assert_eq!((found.base, found.end), (expected.base, expected.end), "{what}: {key}");
            whole &= found.batches.is_some();
            assert!(found.batches.is_none() || found.batches == expected.batches, "{what}: {key}");
        }
    }
    whole
}

#[test]
fn written_frames_are_recovered() {
    let pieces = read(&[&sample(1).file()]).expect("valid");
    assert_eq!(ends(&pieces, 0), [1, 2, 3, 4]);
    assert_eq!(ends(&pieces, 1), [1, 2]);
    assert_eq!(ends(&pieces, 2), [1, 2]);
    assert_eq!(ends(&pieces, 3), [2], "what was before the invalidation is gone");
    let batches = pieces[&key(2)][1].batches.clone().expect("exists");
    assert_eq!(batches, (0..200).map(|i| (i + 1) as u8 ^ 2).collect::<Vec<_>>());
    assert!(read(&[]).expect("nothing").is_empty());
    assert!(read(&[&[0; 4096], &[]]).expect("unused").is_empty());
}

#[test]
fn write_torn_at_any_byte_recovers_a_prefix() {
    let whole = sample(1);
    let mut before = Writer::new(SEAL, 1, 0);
    before.write(1, &[(0, 0, 100), (1, 0, 700)]);
    let last = whole.bytes.len();
    for size in FRAMES_START as usize..last {
        let mut torn = whole.bytes[..size].to_vec();
        torn.resize(last + 1000, 0);
        let pieces = read(&[&torn]).unwrap_or_else(|error| panic!("torn at {size}: {error}"));
        if size < before.bytes.len() {
            assert!(pieces.is_empty(), "torn at {size}");
        }
        let ends = ends(&pieces, 0);
        assert_eq!(ends, (1..=ends.len() as u64).collect::<Vec<_>>(), "torn at {size}");
    }
}

#[test]
fn flipped_bit_is_reported_unless_it_is_in_a_single_copy_last_frame() {
    for copies in [1, 2] {
        let file = sample(copies).file();
        let expected = read(&[&file]).expect("valid");
        let mut without_last = expected.clone();
        for partition in [0, 2] {
            without_last.get_mut(&key(partition)).expect("exists").pop();
        }
        let last = file.iter().rposition(|byte| *byte != 0).expect("frames");
        let (mut lost, mut refused, mut dropped) = (0, 0, 0);
        for position in 0..file.len() {
            let mut corrupted = file.clone();
            corrupted[position] ^= 1 << (position % 8);
            let what = format!("byte {position} of {last}, {copies} copies");
            match read(&[&corrupted]) {
                Ok(found) if copies == 1 && ends(&found, 0).len() == 3 => {
                    check(&found, &without_last, &what);
                    assert!(position + 500 > last, "{what} is not in the last frame");
                    dropped += 1;
                }
                Ok(found) => lost += u32::from(!check(&found, &expected, &what)),
                Err(WalError::Corrupt { .. }) => refused += 1,
                Err(error) => panic!("{what}: {error}"),
            }
        }
        assert!(lost > 1000, "only {lost} flips lost a single-copy frame");
        assert_eq!(refused, 0, "a summary is left");
        assert_eq!(dropped > 0, copies == 1);
    }
}

#[test]
fn lost_sector_is_harmless_or_reported_or_rejects_the_file() {
    let file = sample(2).file();
    let expected = read(&[&file]).expect("valid");
    let (mut lost, mut refused, mut whole) = (0, 0, 0);
    for start in (0..file.len()).step_by(SECTOR_SIZE) {
        for from in (0..file.len() - SECTOR_SIZE).step_by(SECTOR_SIZE) {
            let mut corrupted = file.clone();
            corrupted.copy_within(from..from + SECTOR_SIZE.min(file.len() - start), start);
            match read(&[&corrupted]) {
                Ok(found) => match check(&found, &expected, &format!("{start} from {from}")) {
                    true => whole += 1,
                    false => lost += 1,
                },
                Err(WalError::Corrupt { .. }) => refused += 1,
                Err(error) => panic!("{start} from {from}: {error}"),
            }
        }
    }
    assert!(lost > 0 && refused > 0 && whole > 0, "{lost} {refused} {whole}");
}

#[test]
fn corruption_below_the_floor_is_ignored() {
    let mut writer = Writer::new(SEAL, 1, 0);
    for base in 0..8 {
        writer.write(1, &[(0, base, 40), (1, base, 40)]);
    }
    writer.link.floor = 7;
    writer.invalidate(1);
    let file = writer.file();
    let intact = read(&[&file]).expect("valid");
    assert_eq!((ends(&intact, 0), ends(&intact, 1)), (vec![7, 8], vec![]));
    let (mut harmless, mut refused) = (0, 0);
    for sector in (FRAMES_START as usize..file.len()).step_by(SECTOR_SIZE) {
        let mut corrupted = file.clone();
        let end = file.len().min(sector + SECTOR_SIZE);
        corrupted[sector..end].fill(0);
        match read(&[&corrupted]) {
            Ok(found) => {
                assert_eq!(ends(&found, 0), [7, 8], "sector at {sector}");
                harmless += 1;
            }
            Err(WalError::Corrupt { .. }) => refused += 1,
            Err(error) => panic!("{error}"),
        }
    }
    assert!(harmless > 2 && refused > 0, "{harmless} {refused}");
}

/// A pair whose second file is the later one.
fn pair() -> (Writer, Writer) {
    let first = sample(1);
    let seal = Seal { generation: 2, ..SEAL };
    let mut second = Writer::new(seal, first.link.sequence, first.link.previous);
    second.write(1, &[(0, 4, 60)]);
    (first, second)
}

#[test]
fn next_files_header_reveals_a_corrupt_last_frame() {
    let (first, second) = pair();
    let (mut file, second) = (first.file(), second.file());
    let expected = read(&[&file, &second]).expect("valid");
    assert_eq!(ends(&expected, 0), [1, 2, 3, 4, 5]);
    assert_eq!(read(&[&second, &file]).expect("in any order"), expected);
    let last = first.bytes.len() - 100;
    file[last] ^= 1;
    let found = read(&[&file, &second]).expect("the loss is reported");
    assert!(!check(&found, &expected, "the last frame is corrupt"));
    file[last - 500..last + 100].fill(0);
    assert!(matches!(read(&[&file, &second]), Err(WalError::Corrupt { .. })));
    // The newer file is also valid without the older one.
    assert_eq!(ends(&read(&[&second]).expect("the older one was removed"), 0), [5]);
}

#[test]
fn corrupt_missing_duplicate_and_newer_headers_are_distinguished() {
    let (first, second) = pair();
    let (first, second) = (first.file(), second.file());
    let with = |at: usize, bytes: &[u8]| {
        let mut file = second.clone();
        file[at..at + bytes.len()].copy_from_slice(bytes);
        file
    };
    let one_copy = with(0, &[0; SECTOR_SIZE]);
    assert_eq!(ends(&read(&[&first, &one_copy]).expect("one copy is left"), 0).len(), 5);
    let none = with(0, &[0; 2 * SECTOR_SIZE]);
    let refused = |files: &[&[u8]]| matches!(read(files), Err(WalError::Corrupt { .. }));
    assert!(refused(&[&second, &[0; 4096]]), "its header is gone");
    assert!(!refused(&[&first, &none]), "never used");
    assert!(refused(&[&first, &with(0, &[1; 2 * SECTOR_SIZE])]));
    assert!(refused(&[&first, &first]), "two of one generation");
    let mut newer = second.clone();
    for copy in [0, SECTOR_SIZE] {
        newer[copy + 8] = 9;
    }
    let result = read(&[&first, &newer]);
    assert!(matches!(result, Err(WalError::NewerFormat { found: 9, .. })), "{result:?}");
}

#[test]
fn old_frames_in_a_reused_file_are_ignored() {
    let (first, second) = pair();
    let seal = Seal { generation: 3, ..SEAL };
    let mut third = Writer::new(seal, second.link.sequence, second.link.previous);
    let mut old = first.file();
    for entries in 0..6u64 {
        old[..third.bytes.len()].copy_from_slice(&third.bytes);
        let pieces = read(&[&old, &second.file()]).expect("valid");
        let expected: Vec<u64> = (0..=entries).map(|i| 5 + i).collect();
        assert_eq!(ends(&pieces, 0), expected);
        assert!(ends(&pieces, 1).is_empty());
        third.write(1, &[(0, 5 + entries, 40)]);
    }
}

#[test]
fn frame_forged_inside_a_record_is_ignored() {
    let mut forged = Writer::new(Seal { salt: 5, ..SEAL }, 2, 0);
    forged.write(1, &[(9, 0, 50)]);
    let forged = forged.bytes[FRAMES_START as usize..].to_vec();
    let mut writer = Writer::new(SEAL, 1, 0);
    let kind = Kind::Batches { base: 0, end: 1, size: forged.len() as u32 };
    writer.write_lines(1, &[Line { key: key(0), kind }], vec![forged.into()]);
    let mut file = writer.file();
    file[FRAMES_START as usize + 4] ^= 1;
    assert!(read(&[&file]).expect("torn").is_empty());
}

/// The corpus of the fuzz target is two files of a WAL, one after the other.
#[test]
fn fuzz_corpus_matches_the_current_format() {
    let (mut first, batch) = (Writer::new(SEAL, 1, 0), corpus_batch());
    let write = |writer: &mut Writer, copies: usize, base: u64| {
        let kind = |end| Kind::Batches { base, end, size: batch.len() as u32 };
        let lines = [Line { key: key(0), kind: kind(base + 1) }];
        let parts = [&base.to_be_bytes(), &batch[8..]].map(Bytes::copy_from_slice);
        writer.write_lines(copies, &lines, parts.into());
    };
    first.invalidate(0);
    (0..4).for_each(|base| write(&mut first, 1 + base as usize % 2, base));
    let seal = Seal { generation: 2, ..SEAL };
    let mut second = Writer::new(seal, first.link.sequence, first.link.previous);
    (4..7).for_each(|base| write(&mut second, 1, base));
    let (mut files, mut second) = (first.file(), second.file());
    let size = files.len().max(second.len());
    files.resize(size, 0);
    second.resize(size, 0);
    files.append(&mut second);
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/wal/golden");
    if std::env::var_os("TEST_LOG_REWRITE_FIXTURES").is_some() {
        std::fs::write(path, &files).expect("written");
    }
    assert!(std::fs::read(path).expect("checked in") == files, "the format changed");
}

/// A batch of one record at offset 0; its checksum does not cover the offset.
fn corpus_batch() -> Vec<u8> {
    let mut batch = vec![0; 100];
    batch[8..12].copy_from_slice(&88i32.to_be_bytes());
    batch[16] = 2;
    batch[43..57].fill(0xff);
    batch[57..61].copy_from_slice(&1i32.to_be_bytes());
    let checksum = crc_fast::crc32_iscsi(&batch[21..]);
    batch[17..21].copy_from_slice(&checksum.to_be_bytes());
    batch
}

#[test]
fn copies_share_no_sector() {
    for size in [0, 1, 300, 511, 512, 513, 5000] {
        let mut writer = Writer::new(SEAL, 1, 0);
        writer.write(2, &[(0, 0, size)]);
        let from = FRAMES_START as usize;
        let frame = Frame::parse(&writer.bytes, from, SEAL).expect("intact");
        let second = writer.bytes.len() - frame.size();
        assert_eq!(frame.summary.end(from), writer.bytes.len());
        assert!((from + frame.size() - 1) / SECTOR_SIZE < second / SECTOR_SIZE);
        assert!(Frame::parse(&writer.bytes, second, SEAL).is_some());
    }
}

fn write(log: &mut Log) {
    let (mut batch, _) = Batch::parse(corpus_batch().into()).expect("a batch");
    batch.stamp(log.end(), 1);
    log.append(&[batch]).expect("a healthy disk");
}

/// Appends a batch and returns its sync job.
fn append(log: &mut Log) -> SyncJob {
    write(log);
    log.poll_sync().expect("a sync is due")
}

/// After a write fails on a full disk, the next frame reuses its number. A tick in between must not
/// move the floor past that frame.
#[test]
fn frame_written_after_a_full_disk_is_recovered() {
    let disk = MemoryStorage::new(0);
    let config = LogConfig { carry_max_size: 1 << 10, ..LogConfig::default() };
    disk.create_dir(Path::new("/log")).expect("a healthy disk");
    let mut log =
        Log::create(Arc::new(disk.clone()), Path::new("/log"), config).expect("a new log");
    let first = append(&mut log).run();
    log.handle_synced(first).expect("synced");
    let dir = Path::new("/wal");
    let mut wal = Wal::new(Arc::new(disk.clone()), dir, 0, 1, 2 * MIN_FILE_SIZE);
    wal.add(key(0), append(&mut log));
    assert!(wal.poll_round().is_none(), "no space is prepared");
    for (_, job) in wal.take_refused() {
        log.handle_synced(job.run()).expect("synced");
    }
    let preparation = wal.poll_preparation().expect("space is wanted");
    wal.handle_prepared(preparation.run()).expect("prepared");
    let mut append_to_wal = |wal: &mut Wal| {
        wal.add(key(0), append(&mut log));
        let round = wal.poll_round().expect("there is space");
        let outcomes = wal.handle_done(round.run()).expect("written");
        for done in outcomes {
            if let WalOutcome::Synced(_, done) = done {
                log.handle_synced(done).expect("a healthy disk");
            }
        }
        log.end()
    };
    let end = append_to_wal(&mut wal);
    wal.note_mark(key(0), end);
    assert!(wal.invalidate(key(0)), "the WAL has entries of the partition");
    let lost = wal.poll_round().expect("an invalidation");
    wal.tick();
    let full = LogError::io(dir)(io::ErrorKind::StorageFull.into());
    let done = WalDone { sequence: lost.sequence, result: Err(full) };
    assert!(wal.handle_done(done).expect("no failure").is_empty());
    let end = append_to_wal(&mut wal);
    let file = disk.content(&dir.join("0-0")).expect("the first file");
    assert_eq!(ends(&read(&[&file]).expect("valid"), 0), [end]);
}
