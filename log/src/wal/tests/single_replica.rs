//! Frames with the only copy of their batches.

use super::*;
use crate::wal::WalRound;

struct Lab {
    disk: MemoryStorage,
    log: Log,
    wal: Wal,
}

impl Lab {
    /// An empty log, and a WAL with prepared space.
    fn new() -> Lab {
        let disk = MemoryStorage::new(0);
        let config = LogConfig { carry_max_size: 8 << 10, ..LogConfig::default() };
        disk.create_dir(Path::new("/log")).expect("a healthy disk");
        let log = Log::create(Arc::new(disk.clone()), Path::new("/log"), config).expect("a log");
        let wal = Wal::new(Arc::new(disk.clone()), Path::new("/wal"), 0, 1, MIN_FILE_SIZE);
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
        self.log.poll_sync().expect("there is news").as_sole_copy()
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

/// Batches that are too many to be written twice.
const MANY: usize = 30;

#[test]
fn corrupt_sector_of_the_last_frame_is_never_taken_for_a_torn_write() {
    for (count, needs_two_copies, survives) in
        [(1, false, true), (MANY, true, true), (MANY, false, false)]
    {
        let mut lab = Lab::new();
        let job = lab.append(count);
        lab.write(if needs_two_copies { job.with_two_copies() } else { job });
        let file = lab.file();
        let expected = read(&[&file]).expect("intact");
        assert_eq!(ends(&expected, 0), [lab.log.end()]);
        let mut is_whole = true;
        for sector in (0..file.len()).step_by(SECTOR_SIZE) {
            let mut corrupted = file.clone();
            corrupted[sector..][..SECTOR_SIZE].fill(0);
            let found = read(&[&corrupted]).expect("a summary is left");
            is_whole &= check(&found, &expected, &format!("{count} batches, sector at {sector}"));
        }
        assert_eq!(is_whole, survives, "{count} batches");
    }
}

#[test]
fn frames_go_on_after_the_disk_was_full_for_a_proof() {
    let mut lab = Lab::new();
    let job = lab.append(MANY);
    let first_end = job.end();
    // The worst case: all of the proof is on the disk, although its write has failed.
    let done = lab.round(job).run();
    let full = LogError::io(Path::new("/wal"))(io::ErrorKind::StorageFull.into());
    lab.finish(WalDone { result: Err(full), ..done });
    assert_eq!(lab.log.segment_synced_end(), first_end, "the segment was synced instead");
    let job = lab.append(1);
    lab.write(job);
    assert_eq!(ends(&read(&[&lab.file()]).expect("intact"), 0), [first_end, lab.log.end()]);
}

#[test]
fn segments_are_synced_long_before_the_file_is_full() {
    let mut lab = Lab::new();
    let appends_until_sync = MIN_FILE_SIZE as usize / 4 / (MANY * corpus_batch().len()) + 1;
    for _ in 0..appends_until_sync {
        assert_eq!(lab.wal.poll_segment_sync(), None);
        let job = lab.append(MANY);
        lab.write(job);
    }
    assert_eq!(lab.wal.poll_segment_sync(), Some((key(0), lab.log.end())));
}
