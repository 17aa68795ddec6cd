//! Corrupt batches: repaired in place from copies, corrected bit by bit, or replaced with gaps.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_log::batch::{Batch, HEADER_SIZE};
use synod_log::log::Salvaged;
use synod_log::memory::MemoryStorage;
use synod_log::storage::Storage;
use synod_log::{Log, LogConfig, bit_flip};

use crate::support::{BatchSpec, open, read_all, run_background, small_config, sync};

const DIR: &str = "/p";
const BATCH_SIZE: u64 = HEADER_SIZE as u64 + 20;
const PER_SEGMENT: u64 = 5;
const COUNT: u64 = 10;
const END: u64 = 2 * COUNT;

/// Two records; the leader epoch changes with every third batch.
fn spec(index: u64) -> BatchSpec {
    let spec = BatchSpec::new(2 * index, 2).producer(7, 0, 2 * index as i32);
    spec.leader_epoch(1 + index as i32 / 3)
}

fn batches(indexes: Range<u64>) -> Vec<Batch> {
    indexes.map(|index| spec(index).batch()).collect()
}

fn config() -> LogConfig {
    let size = (PER_SEGMENT * BATCH_SIZE) as u32;
    LogConfig { segment_size: size.try_into().expect("not zero"), ..small_config() }
}

/// A sealed and an active segment.
struct Disk(MemoryStorage);

impl Disk {
    fn new() -> Disk {
        let disk = Disk(MemoryStorage::new(1));
        disk.0.create_dir(DIR.as_ref()).expect("created");
        let mut log = Log::create(disk.storage(), DIR.as_ref(), config()).expect("created");
        log.append(&batches(0..COUNT)).expect("appended");
        sync(&mut log);
        run_background(&mut log);
        assert_eq!(log.view().segment_count(), 2);
        log.close().expect("closed");
        disk
    }

    fn storage(&self) -> Arc<dyn Storage> {
        Arc::new(self.0.clone())
    }

    /// The file and position of a batch.
    fn place(index: u64) -> (PathBuf, u64) {
        let base = 2 * (index - index % PER_SEGMENT);
        (Path::new(DIR).join(format!("{base:020}.log")), index % PER_SEGMENT * BATCH_SIZE)
    }

    fn flip(&self, index: u64, byte: u64, bit: u8) {
        let (path, position) = Disk::place(index);
        self.0.flip_bit(&path, position + byte, bit).expect("flipped");
    }

    fn open(&self) -> Log {
        open(&self.storage(), DIR.as_ref(), &config(), END).0
    }

    fn assert_intact(&self, what: &str) {
        self.0.crash();
        let log = self.open();
        assert!(log.corrupt().is_empty(), "{what}: {:?}", log.corrupt());
        let expected: Vec<_> = batches(0..COUNT).iter().map(Batch::to_bytes).collect();
        assert_eq!(read_all(&log.view(), 0, END), expected, "{what}");
    }
}

#[test]
fn any_corrupt_byte_with_an_anchor_is_repaired_in_place() {
    for index in 0..COUNT {
        for byte in 0..BATCH_SIZE {
            let (disk, what) = (Disk::new(), format!("batch {index}, byte {byte}"));
            disk.flip(index, byte, 1);
            // A second startup must still find the batches and epochs after the corruption.
            run_background(&mut disk.open());
            let mut log = disk.open();
            let has_anchor = index + 1 < COUNT || byte >= HEADER_SIZE as u64;
            assert_eq!(log.repair(&batches(index..COUNT), END).expect("ok"), has_anchor, "{what}");
            if has_anchor {
                log.close().expect("closed");
                disk.assert_intact(&what);
                let intact = Disk::new().open();
                assert_eq!(disk.open().producers().state(7), intact.producers().state(7), "{what}");
            }
        }
    }
}

#[test]
fn zeros_over_several_batches_are_repaired_only_by_a_run_that_reaches_an_anchor() {
    let disk = Disk::new();
    let (path, position) = Disk::place(6);
    disk.0.overwrite(&path, position, &[0; 3 * BATCH_SIZE as usize]).expect("zeroed");
    let mut log = disk.open();
    // Batch 9 has a different epoch than batch 8, so it is not an anchor for it.
    for end in 7..=9 {
        assert!(!log.repair(&batches(6..end), END).expect("ok"), "up to {end}");
    }
    assert!(log.repair(&batches(6..10), END).expect("ok"));
    disk.assert_intact("zeros");
}

#[test]
fn diverging_or_compacted_copies_are_rejected() {
    for (index, byte) in [(3, 0), (3, 70), (6, 0), (6, 70)] {
        let disk = Disk::new();
        disk.flip(index, byte, 0);
        let (mut log, epoch) = (disk.open(), spec(index).leader_epoch);
        let before = disk.0.content(&Disk::place(index).0).expect("read");
        let overruled = spec(index).leader_epoch(epoch - 1).batch();
        let compacted = spec(index).body(vec![1; 10]).batch();
        for copy in [overruled, compacted, Batch::gap(&(2 * index..2 * index + 2), epoch)] {
            let run = [vec![copy], batches(index + 1..COUNT)].concat();
            assert!(!log.repair(&run, END).expect("ok"), "batch {index}, byte {byte}");
        }
        assert_eq!(disk.0.content(&Disk::place(index).0).expect("read"), before);
    }
}

#[test]
fn repair_does_not_restore_truncated_batches() {
    let disk = Disk::new();
    disk.flip(7, 0, 0);
    disk.open().truncate(14).expect("cut");
    let mut log = disk.open();
    assert_eq!(log.faulty(), Some(14..END));
    assert!(!log.repair(&batches(7..COUNT), END).expect("ok"));
}

#[test]
fn one_flipped_bit_is_corrected_and_two_are_left_alone() {
    let disk = Disk::new();
    let correct = || bit_flip::correct(&disk.storage(), DIR.as_ref(), END).expect("ok");
    assert!(!correct());
    for index in [0, 4, 5, 9] {
        for bit in 0..8 * BATCH_SIZE {
            let flip = || disk.flip(index, bit / 8, (bit % 8) as u8);
            flip();
            let is_last_epoch = index == 9 && (12..16).contains(&(bit / 8));
            assert_eq!(correct(), !is_last_epoch, "batch {index}, bit {bit}");
            if is_last_epoch {
                flip();
            }
        }
    }
    disk.assert_intact("corrected");
    disk.flip(2, 70, 0);
    for (index, byte) in [(2, 71), (8, 70)] {
        disk.flip(index, byte, 3);
        assert!(!correct(), "a second flip in batch {index}");
        disk.flip(index, byte, 3);
    }
    assert!(correct());
}

#[test]
fn only_the_corrupt_batch_becomes_a_gap() {
    for index in 0..COUNT {
        for byte in 0..BATCH_SIZE {
            let (disk, what) = (Disk::new(), format!("batch {index}, byte {byte}"));
            disk.flip(index, byte, 2);
            let (log, mut lost) = (disk.open(), None);
            let note = |found| match found {
                Salvaged::Lost(offsets) => assert_eq!(lost.replace(offsets), None, "{what}"),
                Salvaged::Intact(_) => {}
            };
            log.salvage(note).expect("read");
            // A wrong leader epoch loses no records.
            let offsets = (!(12..16).contains(&byte)).then_some(2 * index..2 * index + 2);
            assert_eq!(lost, offsets, "{what}");
            log.replace_lost_with_gaps().expect("rewritten");
            disk.0.crash();
            let mut expected = batches(0..COUNT);
            if let Some(offsets) = offsets {
                expected[index as usize] = Batch::gap(&offsets, spec(index).leader_epoch);
            }
            let mut log = disk.open();
            let expected: Vec<_> = expected.iter().map(Batch::to_bytes).collect();
            assert_eq!(read_all(&log.view(), 0, END), expected, "{what}");
            log.append(&batches(COUNT..COUNT + 1)).expect("appends work again");
        }
    }
}
