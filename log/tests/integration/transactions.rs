//! Transactions and the log's start.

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

#[test]
fn last_markers_outlive_their_segments_and_reach_a_new_replica() {
    let create = || {
        let storage: Arc<dyn Storage> = Arc::new(MemoryStorage::new(0));
        storage.create_dir(DIR.as_ref()).expect("created");
        (Log::create(storage.clone(), DIR.as_ref(), small_config()).expect("created"), storage)
    };
    let (mut leader, leader_disk) = create();
    (1..=2).for_each(|id| abort(&mut leader, id));
    sync(&mut leader);
    leader.roll().expect("rolled");
    // None of this producer's remembered batches precedes the new start.
    for sequence in 1..=5 {
        let mut spec = BatchSpec::new(leader.end(), 1).producer(1, 0, sequence);
        spec.is_transactional = true;
        leader.append(&[spec.batch()]).expect("appended");
    }
    sync(&mut leader);
    leader.trim(4).expect("trimmed");
    run_background(&mut leader);

    let image = |size| leader.producers().image_with_markers(4, size, &leader.transactions());
    assert!((0..200).all(|size| image(size).len() <= size));
    let (mut follower, follower_disk) = create();
    follower.restart_at(4, &image(200)).expect("restarted");
    let numbers = |mut log: Log| {
        log.tick(0);
        [1, 2].map(|id| log.transactions().last_marker(id).map(|it| it.number))
    };
    for (log, disk) in [(leader, leader_disk), (follower, follower_disk)] {
        assert_eq!(numbers(log), [Some(2), Some(4)]);
        assert_eq!(numbers(open(&disk, DIR.as_ref(), &small_config(), 4).0), [Some(2), Some(4)]);
    }
}

#[test]
fn marker_of_a_deleted_segment_is_the_last_one_again_after_its_successor_is_truncated() {
    for is_restarted in [false, true] {
        let disk: Arc<dyn Storage> = Arc::new(MemoryStorage::new(0));
        disk.create_dir(DIR.as_ref()).expect("created");
        let reopen = |log: Log| {
            let mark = log.close().expect("closed");
            open(&disk, DIR.as_ref(), &small_config(), mark).0
        };
        let mut log = Log::create(disk.clone(), DIR.as_ref(), small_config()).expect("created");
        abort(&mut log, 1);
        sync(&mut log);
        log.roll().expect("rolled");
        let marker = log.transactions().last_marker(1);
        abort(&mut log, 1);
        sync(&mut log);
        if is_restarted {
            log = reopen(log);
        }
        assert_eq!(log.stable_end(3), 2);
        log.trim(2).expect("trimmed");
        run_background(&mut log);
        log.truncate(3).expect("truncated");
        assert_eq!(log.transactions().last_marker(1), marker);
        assert_eq!(reopen(log).transactions().last_marker(1), marker);
    }
}
