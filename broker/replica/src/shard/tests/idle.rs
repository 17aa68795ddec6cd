//! Idle replicas, which get no ticks.

use std::time::Duration;

use synod_cluster::limits::{
    DATA_TICKS, IDLE_CHECKS, MAINTENANCE_TICKS, PARTITIONS_PER_TURN, REPLICA_TICK,
};
use synod_cluster::metadata::record::ConfigScope;

use super::*;
use crate::partition::lone::plain;
use crate::partition::{Acks, AppendItem, AppendReply, AppendRequest};

pub(super) const RETENTION_INTERVAL: Duration = Duration::from_secs(10);

/// A shard whose disk operations complete immediately.
pub(super) struct Driven {
    pub(super) shard: Shard,
    now: Now,
}

impl Driven {
    /// A shard that leads `count` single-replica partitions of a topic with one second of
    /// retention.
    fn leading(count: u32) -> Driven {
        Driven::of(shard(), count)
    }

    pub(super) fn of(shard: Shard, count: u32) -> Driven {
        let mut image = MetadataImage::clone(&held_by(1, 1));
        let (topic, leader) = (TopicId::of(KEY), BrokerId(1));
        let partitions = (KEY.partition + 1..KEY.partition + count).map(|partition| {
            let replicas = vec![leader];
            MetadataRecord::PartitionCreated { topic, partition, replicas, leader, round: 1 }
        });
        let (name, value) = ("retention.ms".into(), "1000".into());
        let retention =
            MetadataRecord::ConfigSet { resource: ConfigScope::Topic(topic), name, value };
        for record in partitions.chain([retention]) {
            image.apply(image.end(), &record).expect("a valid record");
        }
        let mut driven = Driven { shard, now: Now::default() };
        let config = Arc::make_mut(&mut driven.shard.configs.broker);
        config.storage.retention_check_interval = RETENTION_INTERVAL;
        driven.shard.handle_image(&Arc::new(image)).expect("image applied");
        driven.settle();
        driven
    }

    pub(super) fn settle(&mut self) {
        let shard = &mut self.shard;
        loop {
            shard.end_turn(self.now).expect("a healthy disk");
            let Outputs { journal, syncs, work, .. } = std::mem::take(shard.outputs());
            if !run(shard, journal, syncs, work) {
                return;
            }
        }
    }

    pub(super) fn pass_seconds(&mut self, seconds: u64) {
        for _ in 0..seconds * u64::from(MAINTENANCE_TICKS) {
            self.now.mono_ms += REPLICA_TICK.as_millis() as u64;
            self.now.wall_ms = self.now.mono_ms.cast_signed();
            self.shard.handle_tick(self.now, &|_, _| false).expect("a healthy disk");
            self.settle();
        }
    }

    pub(super) fn append_to_all(&mut self) {
        let keys = self.shard.replicas().map(Partition::key);
        let items = keys.map(|key| AppendItem::new(key, plain(&["a"]))).collect();
        let (reply, outcomes) = Reply::channel();
        let (reply, share) = (AppendReply::Outcomes(reply), Arc::new(()));
        let request = AppendRequest { items, acks: Acks::All, reply, share };
        self.shard.handle_request(ShardRequest::Append(request), self.now).expect("handled");
        self.settle();
        assert!(outcomes.try_recv().expect("a response").iter().all(Result::is_ok));
    }
}

/// Does a shard's disk work at once. Returns whether the shard needs another turn.
pub(super) fn run(
    shard: &mut Shard,
    journal: Vec<JournalRecord>,
    syncs: Vec<Sync>,
    work: Vec<Work>,
) -> bool {
    let is_busy = !(journal.is_empty() && syncs.is_empty() && work.is_empty()) || shard.has_more();
    shard.handle_journaled(journal, Ok(())).expect("journaled");
    for sync in syncs {
        shard.handle_done(sync.run()).expect("synced");
    }
    for work in work {
        let done = work.run(&shard.data_dir, &mut |_| Ok(()));
        shard.handle_done(done).expect("done");
    }
    is_busy
}

#[test]
fn idle_replicas_take_appends_and_apply_retention_in_turn() {
    let count = 2 * IDLE_CHECKS + 1;
    let mut driven = Driven::leading(count as u32);
    let active = |driven: &Driven| driven.shard.partitions.active().count();
    assert_eq!(active(&driven), 0, "they have never had a record");
    // Each is checked once.
    driven.pass_seconds(3);
    assert_eq!(active(&driven), 0);
    driven.append_to_all();
    assert_eq!(active(&driven), count);

    // Retention was due in the first second, and is due again after its interval.
    driven.pass_seconds(2);
    assert_eq!(active(&driven), 0);
    driven.now.mono_ms += RETENTION_INTERVAL.as_millis() as u64;
    let expired = [1, 1, 1].map(|seconds| {
        driven.pass_seconds(seconds);
        driven.shard.replicas().filter(|it| it.log().start() == 1).count()
    });
    assert_eq!(expired, [IDLE_CHECKS, 2 * IDLE_CHECKS, count]);
}

#[test]
fn unused_replicas_keep_their_logs_unloaded_until_the_first_append() {
    let mut driven = Driven::leading(3);
    let loaded = |driven: &Driven| driven.shard.replicas().filter(|it| it.is_log_loaded()).count();
    assert_eq!(loaded(&driven), 0);
    driven.pass_seconds(1);
    driven.shard.scrub();
    assert!(driven.shard.replicas().all(|it| it.is_ready() && it.status().fault().is_none()));
    assert_eq!(loaded(&driven), 0, "checks and status requests leave them unloaded");

    driven.append_to_all();
    driven.pass_seconds(1);
    assert_eq!(loaded(&driven), 3);
    for view in driven.shard.replicas().map(Partition::view) {
        let read = view.log().read(0, 1000, true, view.high_watermark()).expect("readable");
        assert_eq!(read.next_offset, 1);
    }
}

/// The same data directory after a restart, whose journal has this promise for [`KEY`].
fn restarted(before: Driven, round: u32) -> Driven {
    let promise =
        PersistedPromise { promised: Ballot { round, node: 1 }, ..PersistedPromise::default() };
    let journaled = PartitionDurable { promise: Some(promise), ..PartitionDurable::default() };
    let mut shard = shard();
    shard.data_dir = before.shard.data_dir.clone();
    shard.reconciler = Reconciler::new(Arc::new([(KEY, journaled)].into()), vec![KEY]);
    Driven { shard, now: Now::default() }
}

#[test]
fn unused_replica_begins_to_lead_after_a_restart_without_loading_its_log() {
    for is_listed_early in [false, true] {
        let mut driven = restarted(Driven::leading(1), 1);
        if is_listed_early {
            driven.settle();
        }
        driven.shard.handle_image(&held_by(1, 2)).expect("image applied");
        while !driven.shard.replicas().any(Partition::is_ready) {
            let shard = &mut driven.shard;
            shard.end_turn(driven.now).expect("a healthy disk");
            let Outputs { journal, syncs, work, .. } = std::mem::take(shard.outputs());
            assert!(run(shard, journal, syncs, work), "it makes progress");
            assert!(!shard.replicas().any(Partition::is_log_loaded));
        }
        driven.append_to_all();
        assert_eq!(driven.shard.replicas().map(Partition::decided_end).collect::<Vec<_>>(), [1]);
    }
}

#[test]
fn replica_whose_log_is_newer_than_the_journal_stays_offline() {
    for (round, is_served) in [(3, true), (2, false)] {
        let mut before = Driven { shard: shard(), now: Now::default() };
        before.shard.handle_image(&held_by(1, 3)).expect("image applied");
        before.settle();
        before.append_to_all();
        let mut driven = restarted(before, round);
        driven.shard.handle_image(&held_by(1, 4)).expect("image applied");
        driven.settle();
        assert_eq!(driven.shard.replicas().any(Partition::is_ready), is_served);
        assert_eq!(driven.shard.reconciler.faults().count(), usize::from(!is_served));
    }
}

#[test]
fn large_tick_spans_several_turns_and_an_overlapping_tick_is_skipped() {
    let mut driven = Driven::leading(2 * PARTITIONS_PER_TURN as u32 + 1);
    driven.append_to_all();
    let Driven { mut shard, now } = driven;
    let has_more = [(); 3].map(|()| {
        for _ in 0..DATA_TICKS {
            shard.handle_tick(now, &|_, _| false).expect("a healthy disk");
        }
        shard.end_turn(now).expect("a healthy disk");
        shard.has_more()
    });
    assert_eq!(has_more, [true, true, false]);
}

#[test]
fn check_of_many_active_replicas_sets_them_aside_over_several_turns() {
    let count = 2 * PARTITIONS_PER_TURN + 1;
    let mut driven = Driven::leading(count as u32);
    driven.append_to_all();
    let keys: Vec<PartitionKey> = driven.shard.replicas().map(Partition::key).collect();
    driven.pass_seconds(2);
    let Driven { mut shard, now } = driven;
    assert!(keys.iter().all(|key| shard.partitions.activate(key).is_some()));
    shard.begin_check(now).expect("a healthy disk");
    let mut active = count;
    while shard.has_more() {
        shard.end_turn(now).expect("a healthy disk");
        let before = std::mem::replace(&mut active, shard.partitions.active().count());
        assert!(before - active <= PARTITIONS_PER_TURN, "from {before} to {active}");
    }
    assert_eq!(active, 0);
    assert!(shard.outputs().faults.is_some(), "the check has reported");
}

#[test]
fn new_round_of_one_partition_leaves_the_others_of_its_topic_alone() {
    let mut driven = Driven::leading(PARTITIONS_PER_TURN as u32 + 1);
    let mut image = MetadataImage::clone(driven.shard.reconciler.image());
    let (topic, partition, leader) = (TopicId::of(KEY), KEY.partition, BrokerId(1));
    let replicas = vec![leader];
    let record = MetadataRecord::LeaderAssigned { topic, partition, leader, round: 5, replicas };
    image.apply(image.end(), &record).expect("a valid record");
    driven.shard.handle_image(&Arc::new(image)).expect("image applied");
    assert!(driven.shard.reconciler.outdated.is_empty(), "none has to wait for another turn");
    driven.settle();
    let view = driven.shard.partitions.get(&KEY).expect("it is open").view();
    assert_eq!(view.leading_round(), Some(5));
}

/// Changes a cluster-wide default and applies the new image. Returns the image's end offset.
fn set_default(shard: &mut Shard, name: &str, value: &str) -> u64 {
    let mut image = MetadataImage::clone(shard.reconciler.image());
    let (resource, name, value) = (ConfigScope::AllBrokers, name.into(), value.into());
    let record = MetadataRecord::ConfigSet { resource, name, value };
    image.apply(image.end(), &record).expect("a valid record");
    let end = image.end();
    shard.handle_image(&Arc::new(image)).expect("image applied");
    end
}

#[test]
fn changed_default_reaches_idle_replicas_without_activating_them() {
    let mut driven = Driven::leading(3 * PARTITIONS_PER_TURN as u32);
    let shard = &mut driven.shard;
    let end = set_default(shard, "log.segment.bytes", "1");
    assert_eq!((shard.has_more(), shard.carried_out()), (false, Some(end)));
    assert!(shard.replicas().all(|it| it.view().config().segment_size == 1 && !it.is_log_loaded()));

    driven.append_to_all();
    driven.append_to_all();
    assert!(driven.shard.replicas().all(|it| it.view().log().segment_count() == 2));
}

#[test]
fn changed_default_reaches_active_replicas_over_several_turns() {
    let mut driven = Driven::leading(3 * PARTITIONS_PER_TURN as u32 + 1);
    driven.append_to_all();
    let end = set_default(&mut driven.shard, "log.segment.bytes", "1");
    let turns = [(); 3].map(|()| {
        driven.shard.end_turn(driven.now).expect("a healthy disk");
        driven.shard.carried_out()
    });
    // `handle_image` already ran the first step.
    assert_eq!(turns, [None, None, Some(end)]);

    driven.append_to_all();
    assert!(driven.shard.replicas().all(|it| it.view().log().segment_count() == 2));
}

#[test]
fn idle_replicas_with_records_stay_active_once_the_default_is_to_compact() {
    let mut driven = Driven::leading(3);
    driven.append_to_all();
    driven.pass_seconds(2);
    assert_eq!(driven.shard.partitions.active().count(), 0);
    set_default(&mut driven.shard, "log.cleanup.policy", "compact");
    driven.pass_seconds(2);
    assert_eq!(driven.shard.partitions.active().count(), 3);
}
