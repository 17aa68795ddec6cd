//! Aborted transactions and the log's start.

use std::path::Path;
use std::sync::Arc;

use synod_log::batch::Marker;
use synod_log::memory::MemoryStorage;
use synod_log::storage::Storage;
use synod_log::{Log, LogConfig};

use crate::support::{BatchSpec, open, run_background, small_config, sync};

const DIR: &str = "/p";

/// Appends a transaction of one batch and aborts it.
fn abort(log: &mut Log, producer_id: i64) {
    let mut spec = BatchSpec::new(log.end(), 1).producer(producer_id, 0, 0).body(vec![7; 400]);
    spec.is_transactional = true;
    log.append(&[spec.batch()]).expect("appended");
    let number = log.end() + 1;
    let marker =
        Marker { producer_id, producer_epoch: 0, is_commit: false, coordinator_epoch: 1, number };
    let mut batch = marker.batch(1_000_000);
    batch.stamp(log.end(), 1);
    log.append(&[batch]).expect("appended");
}

#[test]
fn aborted_transactions_are_kept_until_the_new_log_start_is_durable() {
    let memory = MemoryStorage::new(0);
    memory.create_dir(DIR.as_ref()).expect("created");
    let storage: Arc<dyn Storage> = Arc::new(memory);
    let config = LogConfig {
        segment_size: 2000.try_into().expect("not zero"),
        retention_size: Some(3000),
        ..small_config()
    };
    let mut log = Log::create(storage.clone(), DIR.as_ref(), config.clone()).expect("created");
    (0..20).for_each(|id| abort(&mut log, id));
    sync(&mut log);
    let start = log.retain(0, log.end()).expect("retained").expect("over the size limit");
    // The old segments still exist, and the new log start is not persisted yet.
    let mark = log.close().expect("closed");
    let (mut log, _) = open(&storage, Path::new(DIR), &config, mark);
    assert_eq!(log.start(), 0);
    let aborted = log.view().aborted_transactions(0, log.end());
    let found: Vec<_> = aborted.iter().map(|it| (it.producer_id, it.first_offset)).collect();
    assert_eq!(found, (0..20).map(|id| (id, 2 * id as u64)).collect::<Vec<_>>());
    // Once the start is durable, they are forgotten.
    assert_eq!(log.retain(0, log.end()).expect("retained"), Some(start));
    run_background(&mut log);
    assert_eq!(log.transactions().aborted_count() as u64, (log.end() - start) / 2);
}
