//! Flips a bit in, and truncates the file at, every byte of the last 64 KiB. Below the durability
//! mark every loss or change must be reported; beyond it the intact prefix must be kept.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use synod_log::batch::Batch;
use synod_log::memory::MemoryStorage;
use synod_log::random::Random;
use synod_log::storage::Storage;
use synod_log::{Log, LogConfig, LogError, RecoveryReport};

use crate::support::{BatchSpec, open, read_all, run_background, small_config, split, sync};

const DIR: &str = "/p";
const CHECKED_SIZE: usize = 64 << 10;

struct Victim {
    memory: MemoryStorage,
    storage: Arc<dyn Storage>,
    path: PathBuf,
    epochs: (PathBuf, Vec<u8>),
    batches: Vec<Batch>,
    image: Vec<u8>,
    /// Bytes of batches in the image; zeros follow.
    size: usize,
    end: u64,
}

impl Victim {
    fn new() -> Self {
        let memory = MemoryStorage::new(7);
        memory.create_dir(DIR.as_ref()).expect("created");
        let storage: Arc<dyn Storage> = Arc::new(memory.clone());
        let config = LogConfig::default();
        let mut log = Log::create(storage.clone(), DIR.as_ref(), config).expect("created");
        let mut random = Random::new(3);
        let mut batches = Vec::new();
        while log.view().size() < CHECKED_SIZE as u64 + 3000 {
            let count = 1 + random.below(20) as u32;
            let body = (0..random.below(3000)).map(|_| random.next() as u8).collect();
            let epoch = 1 + (batches.len() / 12) as i32;
            let spec = BatchSpec::new(log.end(), count).leader_epoch(epoch).body(body);
            batches.push(spec.batch());
            log.append(&batches[batches.len() - 1..]).expect("appended");
        }
        let size = log.view().size() as usize;
        let end = sync(&mut log);
        drop(log);
        let path = Path::new(DIR).join("00000000000000000000.log");
        let epochs = Path::new(DIR).join("leader-epochs");
        let image = memory.content(&path).expect("read");
        let epochs = (epochs.clone(), memory.content(&epochs).expect("read"));
        Self { memory, storage, path, epochs, batches, image, size, end }
    }

    fn open(&self, mark: u64) -> (Log, RecoveryReport) {
        let config = LogConfig::default();
        Log::open(self.storage.clone(), DIR.as_ref(), config, mark).expect("opened")
    }

    fn restore(&self) {
        self.memory.install(&self.path, &self.image).expect("installed");
        self.memory.install(&self.epochs.0, &self.epochs.1).expect("installed");
    }

    /// Asserts that every batch is either unchanged or in a reported faulty range.
    fn check_below_the_mark(&self, what: &str) {
        let (log, report) = self.open(self.end);
        assert!(!report.faulty.is_empty(), "{what}: not noticed");
        assert_eq!(report.cut_size, 0, "{what}: acknowledged bytes cut");
        assert!(log.end() <= self.end && log.durable_end() <= self.end, "{what}");
        let view = log.view();
        for batch in &self.batches {
            let faulty = report
                .faulty
                .iter()
                .any(|r| r.start < batch.end_offset() && batch.base_offset() < r.end);
            if batch.base_offset() >= log.end() {
                assert!(faulty, "{what}: {} is lost", batch.base_offset());
                continue;
            }
            match view.read(batch.base_offset(), 0, true, log.end()) {
                Ok(slice) => {
                    let intact = split(&slice.batches).first() == Some(&batch.to_bytes());
                    assert!(intact || slice.is_empty() && faulty, "{what}: {slice:?}");
                }
                Err(LogError::Corrupt { .. }) => {
                    assert!(faulty, "{what}: {} unreadable, unreported", batch.base_offset());
                }
                Err(error) => panic!("{what}: {error}"),
            }
        }
    }

    /// The intact prefix stays, and nothing else.
    fn check_beyond_the_mark(&self, corrupted_at: usize, what: &str) {
        let (log, report) = self.open(0);
        assert!(report.faulty.is_empty(), "{what}: {report:?}");
        let mut position = 0;
        let intact: Vec<Bytes> = self
            .batches
            .iter()
            .take_while(|b| {
                position += b.size();
                position <= corrupted_at
            })
            .map(Batch::to_bytes)
            .collect();
        assert_eq!(read_all(&log.view(), 0, log.end()), intact, "{what}");
        let size = log.view().size() as usize;
        drop(log);
        let content = self.memory.content(&self.path).expect("read");
        assert!(content[size..].iter().all(|b| *b == 0), "{what}: cut bytes are not wiped");
    }
}

/// Step between tested positions, from `TEST_LOG_STRIDE`. A larger one shortens the run.
fn stride() -> usize {
    std::env::var("TEST_LOG_STRIDE").ok().and_then(|s| s.parse().ok()).unwrap_or(1)
}

#[test]
fn every_flipped_byte_below_the_mark_is_reported() {
    let victim = Victim::new();
    for at in (victim.size - CHECKED_SIZE..victim.size).step_by(stride()) {
        let flipped = victim.image[at] ^ (1 << (at % 8));
        victim.memory.overwrite(&victim.path, at as u64, &[flipped]).expect("flipped");
        victim.check_below_the_mark(&format!("byte {at} flipped"));
        victim.memory.overwrite(&victim.path, at as u64, &victim.image[at..=at]).expect("restored");
    }
}

#[test]
fn file_truncated_anywhere_below_the_mark_is_reported() {
    let victim = Victim::new();
    for at in (victim.size - CHECKED_SIZE..victim.size).step_by(stride()) {
        victim.memory.install(&victim.path, &victim.image[..at]).expect("cut");
        victim.check_below_the_mark(&format!("cut at {at}"));
        victim.restore();
    }
}

#[test]
fn beyond_the_mark_the_intact_prefix_is_kept() {
    let victim = Victim::new();
    for at in (victim.size - CHECKED_SIZE..victim.size).step_by(stride()) {
        let flipped = victim.image[at] ^ (1 << (at % 8));
        victim.memory.overwrite(&victim.path, at as u64, &[flipped]).expect("flipped");
        victim.check_beyond_the_mark(at, &format!("byte {at} flipped"));
        victim.restore();
        victim.memory.install(&victim.path, &victim.image[..at]).expect("cut");
        victim.check_beyond_the_mark(at, &format!("cut at {at}"));
        victim.restore();
    }
}

#[test]
fn an_unreadable_sector_below_the_mark_is_reported() {
    let victim = Victim::new();
    for at in (victim.size - CHECKED_SIZE..victim.size - 512).step_by(512) {
        let sector = (at / 512 * 512) as u64;
        victim.memory.set_unreadable(&victim.path, sector..sector + 512).expect("set");
        let (log, report) = victim.open(victim.end);
        assert!(!report.faulty.is_empty(), "sector {sector}");
        assert_eq!(report.cut_size, 0);
        drop(log);
        victim.restore();
    }
}

#[test]
fn corrupt_records_before_the_log_start_are_not_reported() {
    let victim = Victim::new();
    let (deleted, first) = (&victim.batches[0], &victim.batches[1]);
    victim.open(victim.end).0.trim(first.base_offset()).expect("trimmed");
    victim.memory.flip_bit(&victim.path, deleted.size() as u64 - 1, 0).expect("flipped");
    let (mut log, _) = victim.open(victim.end);
    assert!(log.scrub_next());
    run_background(&mut log);
    assert_eq!(log.corrupt(), [], "neither at startup nor by the background check");
    drop(log);
    let last_byte = (deleted.size() + first.size()) as u64 - 1;
    victim.memory.flip_bit(&victim.path, last_byte, 0).expect("flipped");
    let offsets = first.base_offset()..first.end_offset();
    assert_eq!(victim.open(victim.end).1.faulty, [offsets]);
}

#[test]
fn deleted_batch_counts_for_its_producer_unless_its_header_is_corrupt() {
    const PRODUCER_ID_END: u64 = 51;
    let batches = [0, 1, 2].map(|n| BatchSpec::new(n, 1).producer(7, 0, n as i32).batch());
    let size = batches[0].size() as u64;
    for (position, remembered) in
        [(2 * size - 1, &[0, 1, 2][..]), (size + PRODUCER_ID_END - 1, &[0, 2])]
    {
        let memory = MemoryStorage::new(0);
        let storage: Arc<dyn Storage> = Arc::new(memory.clone());
        memory.create_dir(DIR.as_ref()).expect("created");
        let mut log = Log::create(storage.clone(), DIR.as_ref(), small_config()).expect("created");
        log.append(&batches).expect("space");
        sync(&mut log);
        log.trim(2).expect("trimmed");
        drop(log);
        memory.flip_bit("/p/00000000000000000000.log".as_ref(), position, 3).expect("flipped");

        let (log, _) = open(&storage, DIR.as_ref(), &small_config(), 3);
        assert_eq!(log.producers().len(), 1, "byte {position}");
        let state = log.producers().state(7).expect("known");
        assert_eq!(Vec::from_iter(state.batches().map(|batch| batch.base_offset)), remembered);
    }
}
