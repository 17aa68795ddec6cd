//! Tests of when a leader requests a compaction, and of followers that lag behind one.

use std::time::Duration;

use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::limits::{CHECK_QUORUM_TICKS, DATA_TICKS, REPLICA_TICK};
use synod_wire::batch::{BatchBuilder, Compression, NewRecord};

use super::super::lone::Harness;
use super::*;
use crate::compaction::{Goal, PassStep};
use crate::testing::cluster::Cluster;

/// All have the same key.
fn batch_at(timestamp: i64) -> Batch {
    let mut builder = BatchBuilder::new();
    let record = NewRecord { timestamp, key: Some(b"k"), value: Some(b"v"), headers: &[] };
    builder.append(&record).expect("fits");
    let bytes = builder.build(Compression::None, ProducerStamp::NONE).expect("builds");
    Batch::parse(bytes).expect("whole").0
}

fn compact(partition: &mut Partition, now_ms: i64) {
    let goal = Goal { end: partition.due_compaction(now_ms).expect("dirty"), removed_end: 0 };
    let mut pass = partition.begin_compaction(goal, now_ms).expect("log").expect("sealed");
    while pass.step().expect("log") == PassStep::More {}
    partition.handle_compacted(&mut pass);
    partition.end_compaction().expect("log");
}

/// A compacted partition with one record per timestamp, each in its own segment, all with one key.
fn written_at(times: &[i64], change: impl FnOnce(&mut TopicConfig)) -> Harness {
    let mut config =
        TopicConfig { compact: true, delete: false, segment_size: 100, ..topic_config() };
    change(&mut config);
    let mut harness = Harness::ready();
    harness.partition.configure(shared(config), &Config::default());
    for &timestamp in times {
        harness.append(batch_at(timestamp), Acks::All);
        harness.sync();
        harness.journal();
        while let Some((_, job)) = harness.effects.background.pop() {
            harness.partition.handle_background(job.run(), &mut harness.effects).expect("log");
        }
    }
    harness
}

#[test]
fn future_timestamp_does_not_delay_compaction_without_a_min_lag() {
    let harness = written_at(&[9_000_000, 1_000, 1_000], |_| {});
    assert_eq!(harness.partition.due_compaction(2_000), Some(2));
}

#[test]
fn records_become_compactable_after_the_min_lag() {
    let lag = Duration::from_secs(5);
    let harness = written_at(&[1_000, 2_000, 3_000], |it| it.compaction.lag_min = lag);
    let due = [5_999, 6_000, 7_000, 9_000].map(|now| harness.partition.due_compaction(now));
    assert_eq!(due, [None, Some(1), Some(2), Some(2)]);
}

#[test]
fn max_lag_of_any_segment_overrides_the_dirty_ratio() {
    for times in [[1_000, 2_000, 3_000], [9_000_000, 1_000, 3_000], [-1, 1_000, 3_000]] {
        let harness = written_at(&times, |it| {
            it.compaction.dirty_share = 1_000_000;
            it.compaction.lag_max = Duration::from_secs(5);
        });
        let due = [6_000, 6_001].map(|now| harness.partition.due_compaction(now));
        assert_eq!(due, [None, Some(2)], "{times:?}");
    }
}

#[test]
fn latest_values_expire_only_if_the_policy_includes_delete() {
    for (delete, start) in [(false, 0), (true, 2)] {
        let Harness { mut partition, mut effects, .. } = written_at(&[1_000, 2_000, 9_000], |it| {
            (it.delete, it.retention) = (delete, Some(Duration::from_secs(5)));
        });
        compact(&mut partition, 9_000);
        assert_eq!(partition.compacted_end(), 2);
        partition.maintain(9_000, true, &mut effects).expect("log");
        assert_eq!(partition.log().start(), start);
    }
}

/// A leader with `max.compaction.lag.ms=5000` that has just written a record with timestamp 1000.
fn with_backdated_record() -> Harness {
    written_at(&[1_000], |config| {
        config.segment_size = 1 << 20;
        config.compaction.lag_max = Duration::from_secs(5);
    })
}

fn requests_roll(harness: &mut Harness, now_ms: i64) -> bool {
    harness.partition.maintain(now_ms, false, &mut harness.effects).expect("log");
    !harness.effects.rolls.is_empty()
}

#[test]
fn max_lag_of_a_backdated_record_counts_from_its_arrival() {
    let mut harness = with_backdated_record();
    assert!(!requests_roll(&mut harness, 100_000));
    let tick_ms = (REPLICA_TICK * DATA_TICKS).as_millis() as u64;
    harness.partition.ticks += 5_000 / tick_ms;
    assert!(!requests_roll(&mut harness, 105_000));
    harness.partition.ticks += 1;
    assert!(requests_roll(&mut harness, 105_050));
}

#[test]
fn max_lag_of_an_earlier_leaders_record_counts_from_its_timestamp() {
    let mut harness = with_backdated_record();
    harness.lead(2);
    assert!(!requests_roll(&mut harness, 6_000));
    assert!(requests_roll(&mut harness, 6_001));
}

/// The leader remembers the batches that it has not sent, and reads the lost ones from its log.
#[test]
fn follower_catches_up_after_lost_and_unsent_batches_became_one_gap() {
    let mut cluster = Cluster::led();
    let config = TopicConfig { compact: true, delete: false, segment_size: 100, ..topic_config() };
    cluster.partition(1).configure(shared(config), &Config::default());
    cluster.cut = vec![NodeId(3)];
    for _ in 0..2 {
        for _ in 0..5 {
            cluster.node(1).append(batch_at(1_000), Acks::All);
            cluster.quiesce();
        }
        // After this time, the leader sends the silent follower no more batches.
        cluster.run(2 * CHECK_QUORUM_TICKS);
    }
    compact(cluster.partition(1), 9_000);
    assert_eq!(cluster.partition(1).compacted_end(), 9);
    cluster.cut.clear();
    cluster.run(2 * CHECK_QUORUM_TICKS);
    assert_eq!(cluster.partition(3).decided_end(), 10);
}
