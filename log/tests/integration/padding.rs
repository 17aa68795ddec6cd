//! The zeros behind the appends of a log that the WAL syncs.

use std::path::Path;
use std::sync::Arc;

use synod_log::memory::MemoryStorage;
use synod_log::storage::Storage;
use synod_log::wal::{Wal, WalOutcome};
use synod_log::{Log, LogConfig, PartitionKey};

use crate::support::{BatchSpec, open};

#[test]
fn appends_behind_the_wal_grow_their_segment_in_aligned_pieces() {
    let (disk, dir) = (MemoryStorage::new(0), Path::new("/log"));
    let storage: Arc<dyn Storage> = Arc::new(disk.clone());
    storage.create_dir(dir).expect("created");
    let config = LogConfig { carry_max_size: 80 << 10, ..LogConfig::default() };
    let mut log = Log::create(storage.clone(), dir, config.clone()).expect("created");
    let mut wal = Wal::new(storage.clone(), Path::new("/carrier"), 0, 1, 4 << 20);
    let (mut written, mut sizes) = (Vec::new(), Vec::new());
    for offset in 0..10 {
        let batch = BatchSpec::new(offset, 1).body(vec![7; 15_000]).batch();
        written.extend_from_slice(&batch.to_bytes());
        log.append(&[batch]).expect("appended");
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
        let content = disk.content(&dir.join(format!("{:020}.log", 0))).expect("a segment");
        let (batches, padding) = content.split_at(written.len());
        assert!(batches == written && padding.iter().all(|byte| *byte == 0), "at {offset}");
        sizes.push(content.len());
    }
    sizes.dedup();
    assert_eq!(sizes, [15_061, 30_122, 64 << 10, 128 << 10, 192 << 10]);

    // After a restart nobody knows that the padding is zeros. The first append clears all of it.
    let mark = log.close().expect("closed");
    let (mut log, _) = open(&storage, dir, &config, mark);
    let mut append = |offset| {
        let before = disk.operation_count();
        log.append(&[BatchSpec::new(offset, 1).body(vec![7; 15_000]).batch()]).expect("appended");
        disk.operation_count() - before
    };
    append(10);
    assert_eq!([append(11), append(12)], [1, 1], "only the write of the batch");
}
