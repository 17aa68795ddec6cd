use std::io;
use std::path::Path;

use synod_log::data_dir::ClusterClaim;
use synod_log::identity::ClusterId;
use synod_log::journal::{Ballot, JournalQueue, LAZY_DELAY, PersistedPromise};
use synod_log::storage::Storage;
use synod_log::{LogConfig, MemoryStorage};
use synod_paxos::NodeId;

mod appends;
mod attached;
mod hosted;
mod idle;
mod idle_replicated;

use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::metadata::{MetadataImage, MetadataRecord, TopicId};
use synod_cluster::reply::Reply;

use super::*;
use crate::calls::tests::{Recorder, calls};
use crate::partition::open::{Copies, OpenError, Opened, Past};
use crate::partition::replica_config;
use crate::partition::tests::KEY;

#[test]
fn a_small_topic_uses_half_of_the_shards_and_a_large_one_all() {
    let cases: [(u32, &[usize]); 8] = [
        (100, &[100]),
        (12, &[0, 12]),
        (100, &[48, 52]),
        (12, &[0, 6, 6]),
        (96, &[32, 32, 32]),
        (12, &[0, 0, 6, 6]),
        (384, &[96, 96, 96, 96]),
        (12, &[0, 0, 0, 0, 3, 3, 3, 3]),
    ];
    for (partition_count, expected) in cases {
        let mut counts = vec![0; expected.len()];
        for partition in 0..partition_count {
            let key = PartitionKey { topic: *b"0123456789abcdef", partition };
            counts[shard_of(key, expected.len())] += 1;
        }
        counts.sort_unstable();
        assert_eq!(counts, expected);
    }
}

#[test]
fn small_topics_spread_evenly_over_the_shards() {
    let mut counts = [0; 4];
    for id in 0..100u128 {
        for partition in 0..6 {
            counts[shard_of(PartitionKey { topic: id.to_be_bytes(), partition }, 4)] += 1;
        }
    }
    assert_eq!(counts, [150; 4]);
}

fn shard() -> Shard {
    shard_with(Vec::new(), &Arc::default())
}

fn shard_with(attached: Vec<AttachedKind>, recorder: &Arc<Recorder>) -> Shard {
    shard_of_broker(1, attached, recorder)
}

fn shard_of_broker(id: u32, attached: Vec<AttachedKind>, recorder: &Arc<Recorder>) -> Shard {
    let directory = Arc::default();
    let device: Arc<dyn Storage> = Arc::new(MemoryStorage::new(1));
    let claim = ClusterClaim::AnyOrNew(ClusterId([1; 16]));
    let data_dir = DataDir::open(device.clone(), Path::new("/data"), claim, id).expect("a new one");
    Shard::new(ShardParts {
        copy_budgets: Default::default(),
        producer_budget: crate::memory::Budgets::default().producers,
        place: Place {
            broker: BrokerId(id),
            incarnation: IncarnationId([1; 16]),
            shard: 0,
            shard_count: 1,
        },
        configs: Configs {
            broker: Arc::default(),
            topic: SharedConfigs::with_defaults(),
            replica: replica_config(NodeId(id)),
            wal_for_single_appends: false,
            partitions_per_turn: synod_cluster::limits::PARTITIONS_PER_TURN,
        },
        wal: Wal::new(device, &data_dir.wal_path(), 0, 1, 0),
        compaction_turn: CompactionTurn::default(),
        data_dir: Arc::new(data_dir),
        recovered: Arc::default(),
        leftovers: Vec::new(),
        kinds: Vec::new(),
        attached,
        calls: calls(id, Arc::clone(&directory), recorder),
        control: None,
        directory,
        metrics: Arc::default(),
    })
}

#[test]
fn deleted_partition_that_failed_to_open_is_removed_without_a_fault() {
    let exhausted = || OpenError::Io(io::ErrorKind::StorageFull.into());
    for error in [exhausted(), OpenError::Lost { mark: 7 }] {
        let mut shard = shard();
        let opened = Opened { key: KEY, result: Err(error) };
        shard.handle_done(Done::Opened(vec![opened])).expect("no failure of the device");
        assert!(matches!(shard.outputs().work[..], [Work::Delete(KEY)]));
        assert_eq!(shard.reconciler.faults().count(), 0, "a deleted partition has no fault");
    }
}

#[test]
fn failed_removal_is_retried_and_blocks_reopening() {
    let mut shard = shard();
    shard.release(KEY);
    for _ in 0..2 {
        assert!(matches!(shard.outputs().work[..], [Work::Delete(KEY)]));
        let failed = Err(io::ErrorKind::Other.into());
        shard.handle_done(Done::Deleted(KEY, failed)).expect("not a fatal error");
        shard.reconciler.open(KEY, LogConfig::default(), Copies::Several);
        assert_eq!(shard.reconciler.take_opening().count(), 0, "the old files still exist");
        shard.outputs().work.clear();
        shard.delete_again();
    }
    shard.handle_done(Done::Deleted(KEY, Ok(()))).expect("removed");
    shard.reconciler.open(KEY, LogConfig::default(), Copies::Several);
    assert_eq!(shard.reconciler.take_opening().count(), 1);
}

#[test]
fn new_partitions_are_opened_on_one_thread_and_existing_ones_on_all() {
    use synod_cluster::limits::{MOST_OPENED, SHARD_BLOCKING_THREADS};
    let keys = (0..2000).map(|partition| PartitionKey { partition, ..KEY });
    for (mark, threads) in [(0, 1), (9, SHARD_BLOCKING_THREADS)] {
        let journaled = PartitionDurable { mark, ..PartitionDurable::default() };
        let recovered = keys.clone().map(|key| (key, journaled)).collect();
        let mut reconciler = Reconciler::new(Arc::new(recovered), Vec::new());
        keys.clone().for_each(|key| reconciler.open(key, LogConfig::default(), Copies::One));
        let sizes: Vec<_> = reconciler.take_opening().map(|it| it.len()).collect();
        assert_eq!(sizes, vec![MOST_OPENED; threads]);
    }
}

#[test]
fn turn_with_more_promises_than_fit_one_journal_write_submits_all_in_order() {
    let promise = |partition| JournalRecord::Promise {
        key: PartitionKey { partition, ..KEY },
        promise: PersistedPromise::default(),
    };
    let promises: Vec<_> = (0..100_000).map(promise).collect();
    let mut journal = JournalQueue::<()>::new(LAZY_DELAY);
    let at_once = journal.submit(promises.clone(), None);
    assert!(matches!(at_once, Err((JournalError::TooLarge { .. }, _))));

    let mut shard = shard();
    shard.effects.journal.clone_from(&promises);
    shard.end_turn(Now::default()).expect("a healthy disk");
    let submissions = shard.outputs().take_journal();
    assert!(submissions.concat() == promises);
    for records in submissions {
        journal.submit(records, None).expect("it fits one write");
    }
}

/// An image in which the shard's broker is registered, and `broker` is the only replica of [`KEY`].
fn held_by(broker: u32, round: u32) -> Arc<MetadataImage> {
    let registered = MetadataRecord::BrokerRegistered {
        broker: BrokerId(1),
        incarnation: IncarnationId([1; 16]),
        endpoints: Vec::new(),
        rack: None,
        start: 0,
        level: 0,
    };
    let (topic, leader) = (TopicId::of(KEY), BrokerId(broker));
    let partitions = (0..=KEY.partition).map(|partition| {
        let leader = if partition == KEY.partition { leader } else { BrokerId(2) };
        MetadataRecord::PartitionCreated { topic, partition, replicas: vec![leader], leader, round }
    });
    let formed = MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 0 };
    let created = MetadataRecord::TopicCreated { topic, name: "t".into() };
    let mut image = MetadataImage::default();
    for record in [formed, registered, created].into_iter().chain(partitions) {
        image.apply(image.end(), &record).expect("a valid record");
    }
    Arc::new(image)
}

/// A shard whose replica of [`KEY`] promised round 7 and stopped, while the metadata is at round 3.
fn stopped_after_a_promise() -> Shard {
    let mut shard = shard();
    let promise =
        PersistedPromise { promised: Ballot { round: 7, node: 2 }, ..PersistedPromise::default() };
    let journaled = PartitionDurable { promise: Some(promise), ..PartitionDurable::default() };
    let past = Past { journaled, corrupt: Vec::new(), copies: Copies::Several };
    shard.reconciler.pasts.insert(KEY, past);
    shard.handle_image(&held_by(1, 3)).expect("image applied");
    shard
}

fn is_removed(shard: &mut Shard) -> bool {
    shard.reopen_ended();
    shard.outputs().work.iter().any(|work| matches!(work, Work::Delete(KEY)))
}

#[test]
fn replica_waiting_for_space_is_not_removed_by_metadata_older_than_its_promise() {
    let mut shard = stopped_after_a_promise();
    assert_eq!(shard.reconciler.take_opening().count(), 1);
    let result = Err(OpenError::Io(io::ErrorKind::StorageFull.into()));
    shard.handle_done(Done::Opened(vec![Opened { key: KEY, result }])).expect("it waits");
    shard.handle_image(&held_by(2, 6)).expect("image applied");
    assert!(!is_removed(&mut shard), "reassigned to this broker after round 6");
    shard.handle_image(&held_by(2, 7)).expect("image applied");
    assert!(is_removed(&mut shard), "reassigned away after its promise");
}

#[test]
fn reopening_replica_is_not_removed_by_metadata_older_than_its_promise() {
    let mut shard = stopped_after_a_promise();
    let opening = shard.reconciler.take_opening().next().expect("it is opened");
    shard.handle_image(&held_by(2, 6)).expect("image applied");
    let opened = Work::Open(opening).run(&shard.data_dir, &mut |_| Ok(()));
    shard.handle_done(opened).expect("opened");
    assert!(!is_removed(&mut shard), "reassigned to this broker after round 6");
    assert_eq!(shard.partitions.get(&KEY).expect("open").replica().promised().round, 7);
    shard.handle_image(&held_by(2, 7)).expect("image applied");
    assert!(is_removed(&mut shard), "reassigned away after its promise");
}

/// The durability mark that [`KEY`] is opened with after these images, on a broker that restarted
/// with its journal entry and without its directory.
fn mark_after_restart(images: &[Arc<MetadataImage>]) -> u64 {
    let mut shard = shard();
    let promise =
        PersistedPromise { promised: Ballot { round: 2, node: 2 }, ..PersistedPromise::default() };
    let journaled =
        PartitionDurable { promise: Some(promise), mark: 9, ..PartitionDurable::default() };
    shard.reconciler = Reconciler::new(Arc::new([(KEY, journaled)].into()), Vec::new());
    for image in images {
        shard.handle_image(image).expect("image applied");
        for work in std::mem::take(&mut shard.outputs().work) {
            let done = work.run(&shard.data_dir, &mut |_| Ok(()));
            shard.handle_done(done).expect("done");
        }
    }
    let opening = shard.reconciler.take_opening().next().expect("it is opened");
    opening[0].past.journaled.mark
}

#[test]
fn replica_deleted_just_before_a_restart_comes_back_as_a_new_one() {
    assert_eq!(mark_after_restart(&[held_by(2, 3), held_by(1, 6)]), 0);

    let mut added_again = MetadataImage::clone(&held_by(2, 3));
    let record = MetadataRecord::ReplicasChanged {
        topic: TopicId::of(KEY),
        partition: KEY.partition,
        leader: BrokerId(2),
        round: 4,
        replicas: vec![BrokerId(2)],
        change: synod_cluster::metadata::ReplicaChange::Copying(vec![BrokerId(2), BrokerId(1)]),
        absent: None,
    };
    added_again.apply(added_again.end(), &record).expect("a valid record");
    assert_eq!(mark_after_restart(&[Arc::new(added_again)]), 0, "while the broker was down");
}

#[test]
fn voting_replica_without_its_directory_keeps_its_durability_mark() {
    assert_eq!(mark_after_restart(&[held_by(1, 3)]), 9);
}
