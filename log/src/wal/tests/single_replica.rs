//! Tests of frames whose batches have no other replica.

use super::*;
use crate::mmap::HugePage;
use crate::random::Random;
use crate::wal::WalRound;

struct Lab {
    disk: MemoryStorage,
    log: Log,
    wal: Wal,
}

impl Lab {
    /// An empty log, and a WAL with prepared space.
    fn new() -> Lab {
        Lab::with_file_size(MIN_FILE_SIZE)
    }

    fn with_file_size(size: u64) -> Lab {
        let disk = MemoryStorage::new(0);
        let config = LogConfig { carry_max_size: 80 << 10, ..LogConfig::default() };
        disk.create_dir(Path::new("/log")).expect("a healthy disk");
        let log = Log::create(Arc::new(disk.clone()), Path::new("/log"), config).expect("a log");
        let wal = Wal::new(Arc::new(disk.clone()), Path::new("/wal"), 0, 1, size);
        let mut lab = Lab { disk, log, wal };
        let job = lab.append(1);
        lab.wal.add(key(0), job);
        assert!(lab.wal.poll_round().is_none(), "no space is prepared");
        lab.sync_refused();
        let preparation = lab.wal.poll_preparation().expect("space is wanted");
        lab.wal.handle_prepared(preparation.run()).expect("prepared");
        lab
    }

    fn append(&mut self, count: usize) -> SyncJob {
        for _ in 0..count {
            let (mut batch, _) = Batch::parse(corpus_batch().into()).expect("a batch");
            batch.stamp(self.log.end(), 1);
            self.log.append(&[batch]).expect("a healthy disk");
        }
        self.log.poll_sync().expect("a sync is due").as_sole_copy()
    }

    fn round(&mut self, job: SyncJob) -> WalRound {
        self.wal.add(key(0), job);
        self.wal.poll_round().expect("there is space")
    }

    fn finish(&mut self, done: WalDone) {
        for outcome in self.wal.handle_done(done).expect("no failure of the device") {
            let WalOutcome::Synced(_, done) = outcome else { panic!("{outcome:?}") };
            self.log.handle_synced(done).expect("synced");
        }
        self.sync_refused();
    }

    fn sync_refused(&mut self) {
        for (_, job) in self.wal.take_refused() {
            self.log.handle_synced(job.run()).expect("synced");
        }
    }

    fn write(&mut self, job: SyncJob) {
        let done = self.round(job).run();
        self.finish(done);
    }

    fn file(&self) -> Vec<u8> {
        self.disk.content(Path::new("/wal/0-0")).expect("the first file")
    }
}

/// Number of batches that makes a frame large enough for parity.
const MANY: usize = 45;

#[test]
fn corrupt_sector_of_the_last_frame_is_never_taken_for_a_torn_write() {
    for (count, needs_two_copies) in [(1, false), (MANY, true), (MANY, false)] {
        let mut lab = Lab::new();
        let job = lab.append(count);
        lab.write(if needs_two_copies { job.with_two_copies() } else { job });
        let file = lab.file();
        let expected = read(&[&file]).expect("intact");
        assert_eq!(ends(&expected, 0), [lab.log.end()]);
        for sector in (0..file.len()).step_by(SECTOR_SIZE) {
            let mut corrupted = file.clone();
            corrupted[sector..][..SECTOR_SIZE].fill(0);
            let found = read(&[&corrupted]).expect("a summary is left");
            assert_eq!(found, expected, "{count} batches, sector at {sector}");
        }
    }
}

#[test]
fn any_corruption_of_the_last_batches_is_reported_after_a_tick() {
    let mut lab = Lab::new();
    let job = lab.append(MANY);
    lab.write(job);
    assert!(lab.wal.poll_round().is_none());
    lab.wal.tick();
    let done = lab.wal.poll_round().expect("an empty frame").run();
    lab.finish(done);
    lab.wal.tick();
    assert!(lab.wal.poll_round().is_none(), "only one empty frame is written");
    let mut file = lab.file();
    file[BLOCK_SIZE - 1000..BLOCK_SIZE + 1000].fill(0xa5);
    assert_eq!(read(&[&file]).expect("reported")[&key(0)][0].batches, None);
}

/// Frames with parity. The first shares the third block with a frame that no longer counts.
fn frames_with_parity(sizes: &[usize]) -> Writer {
    let mut writer = Writer::new(SEAL, 1, 0);
    writer.write(1, &[(1, 0, BLOCK_SIZE)]);
    writer.write(1, &[(1, 1, 3 * BLOCK_SIZE - writer.bytes.len() - 1000)]);
    writer.link.floor = writer.link.sequence;
    writer.has_parity = true;
    for (base, size) in (0..).zip(sizes) {
        writer.write(1, &[(0, base, *size)]);
    }
    writer
}

#[test]
fn parity_repairs_any_one_block() {
    for size in (BLOCK_SIZE..2 * BLOCK_SIZE + 200).step_by(83) {
        for sizes in [&[size][..], &[size, 3 * BLOCK_SIZE, size]] {
            let file = frames_with_parity(sizes).file();
            let expected = read(&[&file]).expect("intact");
            assert_eq!(ends(&expected, 0).len(), sizes.len());
            for block in (BLOCK_SIZE..file.len()).step_by(BLOCK_SIZE) {
                let mut corrupted = file.clone();
                corrupted[block..file.len().min(block + BLOCK_SIZE)].fill(0xa5);
                let found = read(&[&corrupted]).expect("a summary is left");
                assert!(found == expected, "frames of {sizes:?} bytes, block at {block}");
            }
        }
    }
}

#[test]
fn frame_that_lacks_two_blocks_is_torn_if_it_is_the_last_and_else_reported() {
    let mut file = frames_with_parity(&[5 * BLOCK_SIZE]).file();
    file[4 * BLOCK_SIZE..6 * BLOCK_SIZE].fill(0);
    assert_eq!(ends(&read(&[&file]).expect("torn"), 0), [0u64; 0]);
    let mut file = frames_with_parity(&[5 * BLOCK_SIZE, BLOCK_SIZE]).file();
    file[4 * BLOCK_SIZE..6 * BLOCK_SIZE].fill(0);
    let pieces = &read(&[&file]).expect("reported")[&key(0)];
    assert_eq!(pieces.iter().map(|it| it.batches.is_some()).collect::<Vec<_>>(), [false, true]);
}

#[test]
fn file_that_ends_inside_a_frame_behind_parity_is_rejected() {
    let bytes = frames_with_parity(&[BLOCK_SIZE, 3 * BLOCK_SIZE]).bytes;
    let result = read(&[&bytes[..bytes.len() - 2 * BLOCK_SIZE]]);
    assert!(matches!(result, Err(WalError::Corrupt { .. })), "{result:?}");
}

#[test]
fn frame_after_a_large_one_begins_a_block_and_is_recovered() {
    let mut lab = Lab::with_file_size(128 << 10);
    let (mut positions, mut expected_ends) = (Vec::new(), Vec::new());
    for count in [1, 1, 80, 1, 80, 80] {
        let job = lab.append(count);
        let round = lab.round(job);
        positions.push(round.position as usize);
        expected_ends.push(lab.log.end());
        lab.finish(round.run());
    }
    let begin_a_block: Vec<bool> = positions.iter().map(|it| it % BLOCK_SIZE == 0).collect();
    assert_eq!(begin_a_block, [true, false, false, true, false, true], "{positions:?}");
    let (file, last) = (lab.file(), positions[5]);
    let expected = read(&[&file]).expect("intact");
    assert_eq!(ends(&expected, 0), expected_ends);
    for block in (last..last + 3 * BLOCK_SIZE).step_by(BLOCK_SIZE) {
        let mut corrupted = file.clone();
        corrupted[block..][..BLOCK_SIZE].fill(0xa5);
        assert!(read(&[&corrupted]).expect("repaired") == expected, "block at {block}");
    }
    let truncated = read(&[&file[..last + BLOCK_SIZE]]);
    assert!(matches!(truncated, Err(WalError::Corrupt { .. })), "{truncated:?}");
}

#[test]
fn segments_are_synced_long_before_the_file_is_full() {
    let mut lab = Lab::new();
    let count = 21;
    let appends_until_sync = MIN_FILE_SIZE as usize / 4 / (count * corpus_batch().len()) + 1;
    for _ in 0..appends_until_sync {
        assert_eq!(lab.wal.poll_segment_sync(), None);
        let job = lab.append(count);
        lab.write(job);
    }
    assert_eq!(lab.wal.poll_segment_sync(), Some((key(0), lab.log.end())));
}

#[test]
fn large_frames_are_aligned_for_a_direct_write() {
    let mut lab = Lab::with_file_size(1 << 20);
    let more = 8 * BLOCK_SIZE / corpus_batch().len();
    for count in (MANY + 20..MANY + 30).chain((more - 90..more + 10).step_by(9)) {
        let job = lab.append(count);
        let round = lab.round(job);
        let numbers = [round.bytes.len(), round.position as usize];
        assert_eq!(numbers.map(|it| it % BLOCK_SIZE), [0; 2], "{count} batches");
        let is_aligned = round.bytes.as_ptr().addr().is_multiple_of(BLOCK_SIZE);
        assert!(is_aligned, "{count} batches");
        lab.finish(round.run());
    }
}

/// Unlike a frame's own allocation, a huge page still holds earlier frames when it is reused.
#[test]
fn frames_in_reused_pages_equal_those_in_zeroed_memory() {
    let frames = |memory_limit| {
        let (mut lab, mut random) = (Lab::with_file_size(16 << 20), Random::new(1));
        lab.wal = lab.wal.with_memory_limit(memory_limit);
        let mut frames = Vec::new();
        for _ in 0..150 {
            if let Some(preparation) = lab.wal.poll_preparation() {
                lab.wal.handle_prepared(preparation.run()).expect("prepared");
            }
            let job = lab.append(1 + random.index((64 << 10) / corpus_batch().len()));
            let round = lab.round(if random.chance(30) { job.with_two_copies() } else { job });
            frames.push(round.bytes.to_vec());
            lab.finish(round.run());
            if random.chance(10) {
                lab.log.sync_segments().expect("synced");
            }
        }
        lab.log.sync_segments().expect("synced");
        (frames, lab.disk.content(Path::new("/log/00000000000000000000.log")).expect("a segment"))
    };
    let expected = frames(0);
    assert!(expected.0.concat().len() > 3 * HugePage::SIZE, "the two pages are reused");
    assert!(frames(2 * HugePage::SIZE) == expected);
}
