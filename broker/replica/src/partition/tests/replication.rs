//! Scripted replication scenarios with three brokers.

use bytes::Bytes;
use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::limits::PROBE_TICKS;
use synod_paxos::Promise;

use super::*;
use crate::messages::PartitionMessage;
use crate::testing::cluster::{Cluster, Producer};

fn ok(answer: &mut mpsc::Receiver<Vec<AppendOutcome>>) -> u64 {
    base_of(answer).expect("answered")
}

fn outcome(answer: &mut mpsc::Receiver<Vec<AppendOutcome>>) -> AppendOutcome {
    answer.try_recv().expect("answered")[0]
}

#[test]
fn batch_is_acked_after_a_majority_syncs_and_reaches_all_replicas() {
    let mut cluster = Cluster::led();
    let mut answer = cluster.node(1).append(plain(&["a", "b"]), Acks::All);
    cluster.node(1).sync();
    assert!(answer.try_recv().is_err(), "only the leader has synced");
    cluster.deliver_all();
    cluster.deliver_all();
    assert!(answer.try_recv().is_err(), "followers have not synced");
    cluster.node(2).sync();
    cluster.deliver_all();
    assert_eq!(ok(&mut answer), 0);
    cluster.quiesce();
    cluster.run(3);
    assert!((1..=3).all(|id| cluster.partition(id).decided_end() == 2));
    assert_eq!(cluster.node(1).bytes(2), cluster.node(3).bytes(2));
}

#[test]
fn batches_of_one_turn_are_replicated_unchanged_in_one_message() {
    let mut cluster = Cluster::led();
    let large = "x".repeat(10_000);
    let run = vec![
        sequenced(0, &["a"]),
        sequenced(1, &[&large]),
        sequenced(1, &[&large]),
        sequenced(7, &["a gap"]),
        sequenced(2, &["b", "c"]),
    ];
    let mut answers = cluster.node(1).append_run(run, Acks::All);
    cluster.collect();
    let accepts =
        cluster.in_flight.iter().filter(|(_, it)| it.message.message.batches().len() == 3);
    assert_eq!((accepts.count(), cluster.in_flight.len()), (2, 2), "one to each follower");
    cluster.quiesce();
    cluster.run(3);
    let outcomes: Vec<_> =
        answers.iter_mut().map(|it| outcome(it).map(|it| it.base_offset)).collect();
    let gap = Err(AppendError::OutOfOrderSequence);
    assert_eq!(outcomes, [Ok(0), Ok(1), Ok(1), gap, Ok(2)]);
    assert!((1..=3).all(|id| cluster.partition(id).decided_end() == 4));
    cluster.assert_equal();
}

#[test]
fn batches_beyond_the_message_size_are_split_over_several_messages() {
    let mut cluster = Cluster::led();
    // The followers' windows take everything at once.
    let wide = synod_paxos::ReplicaConfig { message_size: 1 << 30, ..replica_config(NodeId(1)) };
    cluster.node(1).effects.windows = FollowerWindows::new(&wide, 1);
    let large = "x".repeat(1 << 20);
    let run = (0..10).map(|_| plain(&[&large])).collect();
    let mut answers = cluster.node(1).append_run(run, Acks::All);
    cluster.collect();
    let sizes = cluster.in_flight.iter().map(|(_, it)| it.message.payload_size());
    assert!(sizes.clone().count() > 4 && sizes.max() < Some(6 << 20));
    cluster.quiesce();
    cluster.run(3);
    assert!(answers.iter_mut().map(ok).eq(0..10));
    cluster.assert_equal();
}

#[test]
fn overruled_tail_is_truncated_safely_at_any_crash_point() {
    for crash_at in 0..7 {
        let mut cluster = Cluster::led();
        let mut producer = Producer::default();
        producer.send(cluster.node(1), "kept".into());
        cluster.quiesce();
        cluster.run(2);
        cluster.cut = vec![NodeId(1)];
        let _lost = cluster.node(1).append(sequenced(0, &["lost"]), Acks::All);
        cluster.node(1).sync();
        cluster.node(1).write_journal();
        cluster.assign_leader(2);
        cluster.run(3);
        producer.send(cluster.node(2), "new".into());
        cluster.run(3);
        producer.hear();
        assert_eq!(producer.acked.len(), 2);
        cluster.cut.clear();
        cluster.tick();
        for step in 0..12 {
            if step == crash_at {
                cluster.node(1).crash();
                cluster.node(1).start();
            }
            cluster.deliver_all();
            match step % 2 {
                0 => cluster.node(1).write_journal(),
                _ => cluster.node(1).sync(),
            }
            cluster.node(2).sync();
            cluster.node(3).sync();
            if step % 3 == 0 {
                cluster.tick();
            }
        }
        cluster.run(10);
        let ends = [1, 2, 3].map(|id| cluster.partition(id).decided_end());
        assert_eq!(ends, [2, 2, 2], "crash at {crash_at}");
        cluster.assert_equal();
        cluster.nodes.iter().for_each(|node| producer.check(node));
        // The truncation also removed the overruled batch from the producer state.
        cluster.assign_leader(1);
        cluster.run(5);
        let mut again = cluster.node(1).append(sequenced(0, &["lost"]), Acks::All);
        cluster.run(2);
        assert_eq!(ok(&mut again), 2, "not treated as a duplicate");
    }
}

#[test]
fn pending_append_has_an_unknown_outcome_when_leadership_is_lost() {
    let mut cluster = Cluster::led();
    cluster.cut = vec![NodeId(1)];
    let mut waits = cluster.node(1).append(plain(&["a"]), Acks::All);
    cluster.assign_leader(2);
    cluster.run(3);
    assert!(waits.try_recv().is_err());
    cluster.cut.clear();
    cluster.run(5);
    assert_eq!(outcome(&mut waits), Err(AppendError::Unknown));
    assert_eq!(cluster.partition(1).view().log_end(), 0, "the batch is truncated");
    assert_eq!(cluster.partition(1).role(), Role::Follower);
}

#[test]
fn slow_journal_delays_appends_until_the_promise_is_durable() {
    let mut cluster = Cluster::led();
    let mut before = cluster.node(1).append(plain(&["a"]), Acks::All);
    cluster.quiesce();
    assert_eq!(ok(&mut before), 0);
    cluster.assign_leader(2);
    // Broker 3's journal is stalled, so its promise for round 2 does not become durable.
    for _ in 0..20 {
        cluster.deliver_all();
        for id in [1, 2] {
            cluster.node(id).sync();
            cluster.node(id).write_journal();
        }
        cluster.node(3).sync();
    }
    cluster.tick();
    assert!(cluster.partition(2).is_ready(), "a majority is enough");
    let mut answer = cluster.node(2).append(plain(&["b"]), Acks::All);
    for _ in 0..10 {
        cluster.deliver_all();
        for id in [1, 2, 3] {
            cluster.node(id).sync();
        }
    }
    assert_eq!(ok(&mut answer), 1);
    assert_eq!(cluster.partition(3).view().log_end(), 1, "nothing overtakes the promise");
    cluster.run(5);
    assert_eq!(cluster.partition(3).decided_end(), 2);
    cluster.assert_equal();
}

#[test]
fn next_leader_detects_a_duplicate_batch() {
    let mut cluster = Cluster::led();
    let mut first = cluster.node(1).append(sequenced(0, &["a", "b"]), Acks::All);
    cluster.quiesce();
    assert_eq!(ok(&mut first), 0);
    cluster.node(1).crash();
    cluster.assign_leader(2);
    cluster.run(3);
    let mut repeat = cluster.node(2).append(sequenced(0, &["a", "b"]), Acks::All);
    let mut next = cluster.node(2).append(sequenced(2, &["c"]), Acks::All);
    cluster.run(2);
    assert_eq!((ok(&mut repeat), ok(&mut next)), (0, 2));
    let mut astray = cluster.node(3).append(sequenced(0, &["a", "b"]), Acks::All);
    assert_eq!(outcome(&mut astray), Err(AppendError::NotLeader), "only leaders deduplicate");
}

#[test]
fn leader_without_a_quorum_rejects_appends_and_resigns() {
    let mut cluster = Cluster::led();
    cluster.cut = vec![NodeId(1)];
    let mut waits = cluster.node(1).append(plain(&["a"]), Acks::All);
    cluster.run(14);
    assert!(cluster.node(1).effects.resignations.is_empty());
    assert_eq!(Arc::strong_count(&cluster.node(1).budget), 2);
    cluster.run(2);
    assert_eq!(
        Arc::strong_count(&cluster.node(1).budget),
        1,
        "a request that waits for a quorum releases its memory"
    );
    let reason = ResignReason::QuorumLost;
    let resignation = Resignation { key: KEY, round: 1, reason };
    assert_eq!(cluster.node(1).effects.resignations.first(), Some(&resignation));
    let mut refused = cluster.node(1).append(plain(&["b"]), Acks::All);
    assert_eq!(outcome(&mut refused), Err(AppendError::NotEnoughReplicas));
    cluster.cut.clear();
    cluster.run(5);
    assert_eq!(ok(&mut waits), 0, "the pending append completes");
}

#[test]
fn isolated_candidate_resigns() {
    let mut cluster = Cluster::new();
    cluster.cut = vec![NodeId(2)];
    cluster.assign_leader(2);
    cluster.run(16);
    let reason = ResignReason::PromisesMissing;
    let resignation = Resignation { key: KEY, round: 1, reason };
    assert_eq!(cluster.node(2).effects.resignations.first(), Some(&resignation));
}

#[test]
fn message_with_a_corrupt_or_missing_payload_is_dropped() {
    let mut cluster = Cluster::led();
    let mut answer = cluster.node(1).append(plain(&["a"]), Acks::All);
    cluster.collect();
    for (from, mut outgoing) in std::mem::take(&mut cluster.in_flight) {
        if let Some(bytes) = outgoing.message.payload.first_mut() {
            let mut wrong = bytes.to_vec();
            let last = wrong.len() - 1;
            wrong[last] ^= 1;
            *bytes = wrong.into();
        }
        cluster.deliver(from, outgoing.clone());
        outgoing.message.payload.clear();
        cluster.deliver(from, outgoing);
    }
    cluster.quiesce();
    assert!(answer.try_recv().is_err());
    assert_eq!(cluster.partition(2).view().log_end(), 0);
    cluster.run(5);
    assert_eq!(ok(&mut answer), 0, "sent again");
}

#[test]
fn peer_that_claims_half_a_batch_does_not_crash_the_broker() {
    let mut cluster = Cluster::led();
    let _answer = cluster.node(1).append(plain(&["a", "b", "c"]), Acks::All);
    cluster.deliver_all();
    cluster.node(2).sync();
    cluster.node(2).effects.messages.clear();
    cluster.cut = vec![NodeId(1), NodeId(3)];
    cluster.round += 1;
    cluster.assign_leader(2);
    cluster.quiesce();
    let ballot = cluster.partition(2).ballot();
    let promise = Promise {
        ballot,
        accepted_ballot: Ballot { round: 2, node: NodeId(3) },
        log_start: 0,
        durable_end: 5,
        faulty_end: None,
        decided_end: 0,
        deleted_end: 0,
        rounds: vec![RoundStart { round: 1, base: 0 }, RoundStart { round: 2, base: 2 }],
    };
    let (message, payload) = (Message::Promise(promise), Vec::new());
    let message =
        PartitionMessage { key: KEY, message, payload, is_checked: false, producers: Bytes::new() };
    cluster.node(2).with(|partition, effects| {
        partition.handle_message(NodeId(3), message, effects).expect("a peer's error");
    });
    cluster.quiesce();
    assert!(cluster.partition(2).has_ended(), "the replica cannot truncate inside a batch");
    cluster.cut.clear();
    cluster.run(1);
    cluster.assign_leader(1);
    cluster.run(5);
    assert!(cluster.partition(1).is_ready());
    cluster.assert_equal();
}

#[test]
fn follower_with_a_full_disk_stops_and_recovers_when_space_is_freed() {
    let mut cluster = Cluster::led();
    cluster.node(3).storage.set_capacity(Some(0));
    let large = "x".repeat(1 << 20);
    let mut answer = cluster.node(1).append(plain(&[&large]), Acks::All);
    cluster.run(3);
    assert_eq!(ok(&mut answer), 0, "the majority has space");
    assert!(cluster.node(3).partition.as_ref().is_none_or(|p| p.view().log_end() == 0));
    cluster.node(3).storage.set_capacity(None);
    cluster.run(5);
    assert_eq!(cluster.partition(3).decided_end(), 1);
    cluster.assert_equal();
}

#[test]
fn restarted_leader_does_not_reuse_its_round() {
    let mut cluster = Cluster::led();
    cluster.node(1).crash();
    cluster.node(1).start();
    let ballot = Ballot { round: 1, node: NodeId(1) };
    let set = ReplicaSet::new(&[1, 2, 3].map(NodeId));
    let node = cluster.node(1);
    let partition = node.partition.as_mut().expect("up");
    partition.assign_leader(ballot, set, &mut node.effects).expect("log");
    assert!(matches!(partition.role(), Role::Follower));
    let reason = ResignReason::Stale { promised_round: 1 };
    assert_eq!(node.effects.resignations, [Resignation { key: KEY, round: 1, reason }]);
}

#[test]
fn lost_partition_directory_is_replicated_again() {
    let mut cluster = Cluster::led();
    let mut answer = cluster.node(1).append(plain(&["a"]), Acks::All);
    cluster.run(3);
    assert_eq!(ok(&mut answer), 0);
    cluster.node(3).storage.kill();
    cluster.node(3).crash();
    let path = Path::new("/data/partitions").join(KEY.to_string());
    let storage = cluster.node(3).storage.clone();
    for entry in storage.list(&path).expect("there") {
        storage.remove_file(&path.join(&entry.name)).expect("removed");
    }
    storage.remove_dir(&path).expect("removed");
    cluster.node(3).start();
    assert_eq!(cluster.partition(3).replica().faulty_end(), Some(1));
    cluster.run(PROBE_TICKS + 5);
    assert_eq!(cluster.partition(3).replica().faulty_end(), None);
    assert_eq!(cluster.partition(3).decided_end(), 1);
    cluster.assert_equal();
}

#[test]
fn min_insync_replicas_is_enforced_before_and_after_the_append() {
    let mut cluster = Cluster::led();
    let config = TopicConfig { min_in_sync_replicas: 3, ..topic_config() };
    cluster.partition(1).configure(shared(config), &Config::default());
    cluster.run(2);
    let mut all = cluster.node(1).append(plain(&["a"]), Acks::All);
    cluster.run(2);
    assert_eq!(ok(&mut all), 0);
    cluster.cut = vec![NodeId(3)];
    let mut after = cluster.node(1).append(plain(&["b"]), Acks::All);
    cluster.run(3);
    assert!(after.try_recv().is_err(), "decided, but on only two of three replicas");
    assert_eq!(cluster.partition(1).decided_end(), 2);
    cluster.run(15);
    assert_eq!(outcome(&mut after), Err(AppendError::NotEnoughReplicasAfterAppend));
    let mut before = cluster.node(1).append(plain(&["c"]), Acks::All);
    assert_eq!(outcome(&mut before), Err(AppendError::NotEnoughReplicas));
    let mut one = cluster.node(1).append(plain(&["d"]), Acks::One);
    cluster.run(1);
    assert_eq!(ok(&mut one), 2, "acks=1 needs only a majority");
}

#[test]
fn acks_1_is_acknowledged_behind_a_batch_that_waits_for_min_insync_replicas() {
    let mut cluster = Cluster::led();
    let config = TopicConfig { min_in_sync_replicas: 3, ..topic_config() };
    cluster.partition(1).configure(shared(config), &Config::default());
    cluster.run(2);
    cluster.cut = vec![NodeId(3)];
    let all = cluster.node(1).append(plain(&["a"]), Acks::All);
    let mut one = cluster.node(1).append(plain(&["b"]), Acks::One);
    cluster.run(3);
    assert_eq!(ok(&mut one), 1);
    assert!(all.try_recv().is_err(), "it is on only two of three replicas");
}

#[test]
fn acks_1_waits_for_a_majority_unless_the_topic_enables_leader_acks() {
    for leader_acks in [false, true] {
        let mut cluster = Cluster::led();
        let config = TopicConfig { leader_acks, ..topic_config() };
        cluster.partition(1).configure(shared(config), &Config::default());
        cluster.cut = vec![NodeId(2), NodeId(3)];
        let answer = cluster.node(1).append(plain(&["a"]), Acks::One);
        cluster.run(2);
        assert_eq!(answer.try_recv().is_ok(), leader_acks);
    }
}

/// The batches that a replica missed were trimmed. It restarts its log from the leader or, as a
/// candidate, from a replica that promised. In both cases it must still detect duplicates.
#[test]
fn replica_that_restarts_its_log_after_a_trim_receives_the_producer_states() {
    for asks in [false, true] {
        let mut cluster = Cluster::led();
        cluster.cut = vec![NodeId(3)];
        for sequence in 0..3 {
            let mut answer = cluster.node(1).append(sequenced(sequence, &["a"]), Acks::All);
            cluster.run(3);
            assert_eq!(ok(&mut answer), sequence as u64);
        }
        let deleted = cluster.delete(1, Some(3));
        cluster.run(PROBE_TICKS + 5);
        assert_eq!(deleted.try_recv(), Ok(Ok(3)));
        cluster.cut.clear();
        if asks {
            cluster.in_flight.clear();
            cluster.assign_leader(3);
            cluster.quiesce();
        } else {
            cluster.run(PROBE_TICKS + 5);
            assert_eq!(cluster.partition(3).log().start(), 3);
            cluster.node(3).crash();
            cluster.node(3).start();
            cluster.assign_leader(3);
        }
        cluster.run(3);
        let log = cluster.partition(3).log();
        assert_eq!((log.start(), log.producers().len()), (3, 1), "asks: {asks}");
        for (sequence, expected) in [(1, 1), (3, 3), (2, 2)] {
            let mut answer = cluster.node(3).append(sequenced(sequence, &["a"]), Acks::All);
            cluster.run(3);
            assert_eq!(ok(&mut answer), expected, "asks: {asks}");
        }
    }
}

#[test]
fn deleted_records_stay_deleted_under_any_later_leader() {
    for knows in [2, 3] {
        let mut cluster = Cluster::led();
        let mut answer = cluster.node(1).append(plain(&["a", "b", "c", "d"]), Acks::All);
        cluster.run(3);
        assert_eq!(ok(&mut answer), 0);
        let other = 5 - knows;
        cluster.cut = vec![NodeId(other)];
        let deleted = cluster.delete(1, Some(3));
        assert!(deleted.try_recv().is_err(), "no follower has the deletion yet");
        cluster.quiesce();
        assert_eq!(deleted.try_recv(), Ok(Ok(3)), "a majority has the deletion");
        cluster.node(1).crash();
        cluster.cut.clear();
        cluster.assign_leader(other);
        cluster.run(3);
        assert!(cluster.partition(other).is_ready());
        assert_eq!(cluster.partition(other).log().start(), 3, "heard from {knows}");
        cluster.node(knows).crash();
        cluster.node(1).start();
        cluster.assign_leader(1);
        cluster.run(3);
        assert!(cluster.partition(1).is_ready());
        assert_eq!(cluster.partition(1).log().start(), 3, "after a restart");
    }
}

#[test]
fn deletion_waits_for_a_majority_and_retention_is_replicated() {
    let mut cluster = Cluster::led();
    let mut answer = cluster.node(1).append(plain(&["a", "b"]), Acks::All);
    cluster.run(3);
    assert_eq!(ok(&mut answer), 0);
    cluster.cut = vec![NodeId(2), NodeId(3)];
    let deleted = cluster.delete(1, None);
    cluster.run(5);
    assert!(deleted.try_recv().is_err());
    assert_eq!(cluster.partition(1).log().start(), 0, "the deletion has no majority yet");
    cluster.cut.clear();
    cluster.run(2);
    assert_eq!(deleted.try_recv(), Ok(Ok(2)));
    let mut answer = cluster.node(1).append(plain(&["c"]), Acks::All);
    cluster.run(3);
    assert_eq!(ok(&mut answer), 2);
    let node = cluster.node(1);
    node.with(|partition, effects| partition.maintain(i64::MAX, true, effects).expect("log"));
    cluster.run(3);
    let starts = [1, 2, 3].map(|id| cluster.partition(id).log().start());
    assert_eq!(starts, [3, 3, 3]);
}
