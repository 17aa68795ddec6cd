//! Invariants for arbitrary input. Used by the fuzz targets and by `cargo test`, which replays the
//! corpus.

use std::collections::BTreeMap;
use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;

use synod_log::batch::Batch;
use synod_log::data_dir::{ClusterClaim, DataDir};
use synod_log::identity::{ClusterId, Identity};
use synod_log::journal::JournalStore;
use synod_log::memory::MemoryStorage;
use synod_log::storage::Storage;
use synod_log::wal;
use synod_log::{Log, LogConfig, PartitionKey};

/// A partition of the corpus.
const PARTITION: PartitionKey = PartitionKey { topic: [7; 16], partition: 0 };

/// The owner that the corpus is written for.
const OWNER: Identity = Identity { cluster_id: ClusterId([3; 16]), node_id: 1 };

/// Opens `content` as a journal. If it opens, it must reopen after a crash with the same state.
pub(crate) fn journal(content: &[u8]) -> bool {
    let disk = MemoryStorage::new(0);
    let path = Path::new("/journal");
    disk.install(path, content).expect("a healthy disk");
    let open = || JournalStore::open(Arc::new(disk.clone()), path, OWNER);
    let Ok((first, report)) = open() else { return false };
    let found = first.partitions().clone();
    drop(first);
    disk.crash();
    let (second, again) = open().expect("the journal reopens");
    assert_eq!(second.partitions(), &found);
    assert_eq!(again.incarnation, report.incarnation + 1);
    assert_eq!((again.torn_size, again.repaired_count), (0, 0), "repaired the first time");
    true
}

/// Replays `content` as two WAL files. A successful replay must remove them and leave an intact
/// log.
pub(crate) fn wal(content: &[u8]) -> bool {
    let disk: Arc<dyn Storage> = Arc::new(MemoryStorage::new(0));
    let claim = ClusterClaim::Expect(OWNER.cluster_id);
    let data_dir = DataDir::open(disk.clone(), Path::new("/data"), claim, OWNER.node_id);
    let data_dir = data_dir.expect("a healthy disk");
    let dir = data_dir.wal_path();
    disk.create_dir(&dir).expect("a healthy disk");
    let (first, second) = content.split_at(content.len() / 2);
    for (name, part) in [("0-0", first), ("0-1", second)] {
        let file = disk.create_file(&dir.join(name)).expect("a healthy disk");
        file.write_at(&[IoSlice::new(part)], 0).expect("a healthy disk");
    }
    let path = data_dir.create_partition(PARTITION).expect("a healthy disk");
    Log::create(disk.clone(), &path, LogConfig::default()).expect("a healthy disk");
    let mut known = BTreeMap::new();
    let replayed =
        wal::replay(&data_dir, &mut known, |_| LogConfig::default(), 1, |_| Ok(())).is_ok();
    assert_eq!(disk.list(&dir).expect("listed").is_empty(), replayed);
    if replayed {
        let mark = known.get(&PARTITION).map_or(0, |durable| durable.mark);
        Log::open(disk, &path, LogConfig::default(), mark).expect("a log that opens");
    }
    replayed
}

/// Parses `content` as batches up to the first error. Each must encode to its original bytes.
pub(crate) fn batch(content: &[u8]) {
    let mut rest = bytes::Bytes::copy_from_slice(content);
    let mut position = 0;
    while let Ok((mut batch, after)) = Batch::parse(rest) {
        assert_eq!(batch.to_bytes(), content[position..position + batch.size()]);
        position += batch.size();
        assert!(batch.end_offset() > 0 && batch.end_offset() >= batch.base_offset());
        let intact = batch.verify_crc().is_ok();
        batch.stamp(7, 9);
        assert_eq!(batch.verify_crc().is_ok(), intact);
        batch.set_log_append_time(1);
        assert!(batch.verify_crc().is_ok());
        rest = after;
    }
}
