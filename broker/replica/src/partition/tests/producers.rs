//! Idempotent and transactional producers with several batches in flight.

use synod_cluster::limits::{LATE_REQUEST_MS, OUTCOME_TICKS, REJECTED_PRODUCERS, REJECTION_MS};
use synod_log::batch::Marker;
use synod_wire::batch::{BatchBuilder, Compression, NewRecord};

use super::super::lone::Harness;
use super::*;
use crate::testing::cluster::Cluster;

fn item(batch: Batch) -> AppendItem {
    AppendItem::new(KEY, batch)
}

/// Appends a batch, runs all pending work, and returns the batch's offset.
fn outcome(harness: &mut Harness, item: AppendItem) -> Result<u64, AppendError> {
    let answer = harness.append_item(item, Acks::All);
    harness.quiesce();
    answer.try_recv().expect("a response")[0].map(|appended| appended.base_offset)
}

fn write(harness: &mut Harness, sequence: i32) -> Result<u64, AppendError> {
    outcome(harness, item(sequenced(sequence, &["x"])))
}

/// Records a rejection, as a connection does when it cannot verify a transaction or read a lock.
fn reject(harness: &Harness, batch: &Batch) {
    harness.partition.view().note_rejection(batch.header(), 0, AppendError::NotEnoughReplicas);
}

#[test]
fn second_batch_waits_for_a_first_one_that_the_leader_was_not_ready_for() {
    let mut harness = Harness::new();
    assert_eq!(write(&mut harness, 0), Err(AppendError::NotLeader));
    assert!(harness.partition.is_ready());
    for sequence in [1, 2, 1] {
        assert_eq!(write(&mut harness, sequence), Err(AppendError::NotLeader));
    }
    assert_eq!([0, 1, 2].map(|it| write(&mut harness, it)), [Ok(0), Ok(1), Ok(2)]);
    assert_eq!(write(&mut harness, 9), Err(AppendError::OutOfOrderSequence), "a real gap");
}

#[test]
fn batches_after_a_disk_full_rejection_get_the_same_error() {
    for first in [0, 1] {
        let mut harness = Harness::ready();
        (0..first).for_each(|sequence| assert!(write(&mut harness, sequence).is_ok()));
        harness.storage.set_capacity(Some(0));
        let large = sequenced(first, &[&"x".repeat(1 << 20)]);
        assert_eq!(outcome(&mut harness, item(large.clone())), Err(AppendError::ResourceExhausted));
        harness.storage.set_capacity(None);
        assert_eq!(write(&mut harness, first + 1), Err(AppendError::ResourceExhausted));
        assert_eq!(outcome(&mut harness, item(large)), Ok(first as u64));
        assert_eq!(write(&mut harness, first + 1), Ok(first as u64 + 1));
    }
}

#[test]
fn gap_stays_retriable_until_every_rejected_batch_is_retried() {
    let mut harness = Harness::ready();
    (0..2).for_each(|sequence| reject(&harness, &sequenced(sequence, &["x"])));
    assert_eq!(write(&mut harness, 0), Ok(0), "late, over an earlier connection");
    assert_eq!(write(&mut harness, 2), Err(AppendError::NotEnoughReplicas));
}

#[test]
fn gap_is_final_once_the_rejected_batch_has_failed_or_is_in_the_log() {
    for is_written in [false, true] {
        let mut harness = Harness::ready();
        assert_eq!(write(&mut harness, 0), Ok(0));
        let rejected = sequenced(if is_written { 0 } else { 1 }, &["x"]);
        reject(&harness, &rejected);
        if !is_written {
            harness.partition.view().note_failure(rejected.header());
        }
        assert_eq!(write(&mut harness, 2), Err(AppendError::OutOfOrderSequence));
    }
}

#[test]
fn forgotten_batch_of_a_compacted_topic_is_a_duplicate_once_it_is_decided() {
    let mut harness = Harness::ready();
    let config = synod_cluster::kafka_config::TopicConfig { compact: true, ..topic_config() };
    harness.partition.view().set_config(shared(config));
    (0..6).for_each(|sequence| drop(harness.append(sequenced(sequence, &["x"]), Acks::All)));
    let errors = [Err(AppendError::NotReady), Err(AppendError::DuplicateSequence)];
    assert_eq!([0, 0].map(|it| write(&mut harness, it)), errors);
}

#[test]
fn rejections_are_ordered_across_the_wrap_of_the_sequence() {
    let mut harness = Harness::ready();
    assert_eq!(write(&mut harness, i32::MAX - 1), Ok(0));
    reject(&harness, &sequenced(i32::MAX, &["x"]));
    assert_eq!(write(&mut harness, 0), Err(AppendError::NotEnoughReplicas));
    assert_eq!([i32::MAX, 0].map(|it| write(&mut harness, it)), [Ok(1), Ok(2)]);
}

#[test]
fn new_leader_asks_once_for_a_retry_of_a_jump_in_sequence() {
    let mut harness = Harness::ready();
    harness.lead(2);
    assert_eq!([7, 7].map(|it| write(&mut harness, it)), [Err(AppendError::NotReady), Ok(0)]);
    assert_eq!(write(&mut harness, 30), Err(AppendError::NotReady), "the round is new");
    harness.partition.view().rejections().expire(LATE_REQUEST_MS, u64::MAX, 1);
    assert_eq!(write(&mut harness, 20), Err(AppendError::OutOfOrderSequence), "it has written");
    harness.lead(3);
    harness.partition.view().rejections().expire(2 * LATE_REQUEST_MS, u64::MAX, 1);
    let errors = [Err(AppendError::NotReady), Err(AppendError::OutOfOrderSequence)];
    assert_eq!([20, 20].map(|it| write(&mut harness, it)), errors);
    assert_eq!(write(&mut harness, 8), Ok(1), "the next sequence needs no retry");
}

#[test]
fn same_batch_over_another_connection_counts_as_a_retry_only_after_a_while() {
    let mut harness = Harness::ready();
    harness.lead(2);
    let over = |connection| AppendItem { connection, ..item(sequenced(1, &["x"])) };
    assert_eq!([2, 1].map(|it| outcome(&mut harness, over(it))), [Err(AppendError::NotReady); 2]);
    harness.partition.view().rejections().expire(LATE_REQUEST_MS, u64::MAX, 0);
    assert_eq!(outcome(&mut harness, over(3)), Ok(0), "its client reconnects after each error");
}

#[test]
fn batch_for_one_round_is_rejected_if_it_has_waited_until_the_next() {
    let mut harness = Harness::ready();
    harness.lead(2);
    let only_in =
        |round| AppendItem { only_in: Some(round), ..item(batch(&["x"], ProducerStamp::NONE)) };
    assert_eq!(outcome(&mut harness, only_in(2)), Ok(0));
    harness.lead(3);
    assert_eq!(outcome(&mut harness, only_in(2)), Err(AppendError::NotLeader));
    assert_eq!(outcome(&mut harness, only_in(3)), Ok(1));
}

#[test]
fn next_batch_is_still_rejected_after_a_rejection_is_evicted() {
    let mut harness = Harness::ready();
    reject(&harness, &sequenced(0, &["x"]));
    for producer_id in 100..100 + REJECTED_PRODUCERS as i64 {
        let stamp = ProducerStamp { producer_id, producer_epoch: 0, base_sequence: 0 };
        reject(&harness, &batch(&["x"], stamp));
    }
    assert_eq!(write(&mut harness, 1), Err(AppendError::NotReady));
    assert_eq!([0, 1].map(|it| write(&mut harness, it)), [Ok(0), Ok(1)]);
}

#[test]
fn producer_that_abandons_a_rejected_batch_continues_after_the_timeout() {
    let mut harness = Harness::ready();
    reject(&harness, &sequenced(0, &["x"]));
    harness.partition.view().rejections().expire(REJECTION_MS - 1, u64::MAX, 0);
    assert_eq!(write(&mut harness, 1), Err(AppendError::NotEnoughReplicas));
    harness.partition.view().rejections().expire(REJECTION_MS, u64::MAX, 0);
    assert_eq!([1, 1].map(|it| write(&mut harness, it)), [Err(AppendError::NotReady), Ok(0)]);
}

#[test]
fn leader_in_a_new_round_acknowledges_the_batches_of_its_previous_round() {
    let mut cluster = Cluster::led();
    let mut answer = cluster.node(1).append(sequenced(0, &["a"]), Acks::All);
    cluster.assign_leader(1);
    assert_eq!(base_of(&mut answer), None);
    cluster.quiesce();
    assert_eq!(base_of(&mut answer), Some(0));
}

#[test]
fn pending_batch_is_not_acknowledged_if_the_next_round_overrules_it() {
    let mut cluster = Cluster::led();
    cluster.cut = vec![NodeId(1)];
    let answer = cluster.node(1).append(sequenced(0, &["overruled"]), Acks::All);
    cluster.assign_leader(2);
    cluster.quiesce();
    let mut other = cluster.node(2).append(plain(&["chosen"]), Acks::All);
    cluster.quiesce();
    assert_eq!(base_of(&mut other), Some(0));
    cluster.cut.clear();
    cluster.assign_leader(1);
    cluster.quiesce();
    assert!(cluster.partition(1).is_ready());
    assert_eq!(answer.try_recv().expect("a response"), [Err(AppendError::Unknown)]);
}

#[test]
fn pending_batch_times_out_if_the_next_round_does_not_begin() {
    let mut cluster = Cluster::led();
    cluster.cut = vec![NodeId(1)];
    let answer = cluster.node(1).append(sequenced(0, &["a"]), Acks::All);
    cluster.assign_leader(1);
    cluster.run(OUTCOME_TICKS);
    assert_eq!(answer.try_recv().expect("a response"), [Err(AppendError::Unknown)]);
}

/// A batch of `count` records that the coordinator has verified just now.
fn transactional(harness: &Harness, base_sequence: i32, count: usize) -> AppendItem {
    let mut builder = BatchBuilder::new().transactional();
    (0..count).for_each(|_| assert!(builder.append(&NewRecord::default()).is_ok()));
    let stamp = ProducerStamp { producer_id: 9, producer_epoch: 0, base_sequence };
    let bytes = builder.build(Compression::None, stamp).expect("a batch");
    let batch = Batch::parse(bytes).expect("a batch").0;
    let verified = harness.partition.view().verification(batch.header(), false).expect("leader");
    AppendItem { verified, ..item(batch) }
}

fn transact(harness: &mut Harness, sequence: i32, count: usize) -> Result<u64, AppendError> {
    outcome(harness, transactional(harness, sequence, count))
}

fn end_transaction(harness: &mut Harness, is_commit: bool) {
    let number = harness.partition.log().end() + 1;
    let marker =
        Marker { producer_id: 9, producer_epoch: 0, is_commit, coordinator_epoch: 1, number };
    outcome(harness, item(marker.batch(0))).expect("the marker is written");
}

#[test]
fn sequence_reused_after_an_abort_is_rejected_whatever_the_batch_size() {
    for count in [1, 2, 3] {
        let mut harness = Harness::ready();
        assert_eq!([0, 0].map(|it| transact(&mut harness, it, 2)), [Ok(0), Ok(0)], "a retry");
        end_transaction(&mut harness, false);
        assert_eq!(transact(&mut harness, 0, count), Err(AppendError::SequenceReused));
        assert_eq!(harness.partition.log().end(), 3);
    }
}

#[test]
fn batch_after_a_rejected_one_does_not_continue_an_aborted_sequence() {
    let mut harness = Harness::ready();
    assert_eq!(transact(&mut harness, 0, 1), Ok(0));
    end_transaction(&mut harness, false);
    reject(&harness, &transactional(&harness, 0, 1).batch);
    assert_eq!(transact(&mut harness, 1, 1), Err(AppendError::NotEnoughReplicas));
    assert_eq!(transact(&mut harness, 0, 1), Err(AppendError::SequenceReused));
    assert_eq!(transact(&mut harness, 1, 1), Err(AppendError::NotReady));
    assert_eq!(transact(&mut harness, 1, 1), Ok(2), "it is the producer's oldest batch after all");
}

#[test]
fn transaction_after_a_commit_begins_without_a_retry_under_a_new_leader() {
    let mut harness = Harness::ready();
    assert_eq!(transact(&mut harness, 0, 1), Ok(0));
    end_transaction(&mut harness, true);
    harness.lead(2);
    assert_eq!(transact(&mut harness, 1, 1), Ok(2));
}

#[test]
fn batch_that_was_verified_in_the_round_before_is_retriable() {
    let mut harness = Harness::ready();
    let verified = transactional(&harness, 0, 1);
    harness.lead(2);
    assert_eq!(outcome(&mut harness, verified), Err(AppendError::NotReady));
    assert_eq!(transact(&mut harness, 0, 1), Ok(0));
}

#[test]
fn batch_whose_transaction_ended_after_its_verification_is_not_written() {
    let mut harness = Harness::ready();
    let verified = transactional(&harness, 0, 1);
    end_transaction(&mut harness, false);
    assert_eq!(outcome(&mut harness, verified), Err(AppendError::NoTransaction));
}

#[test]
fn non_transactional_batch_is_rejected_while_its_producer_has_a_transaction_open() {
    let mut harness = Harness::ready();
    assert_eq!(transact(&mut harness, 0, 1), Ok(0));
    for (producer_epoch, base_sequence) in [(1, 0), (0, 1), (0, 0)] {
        let plain = batch(&["x"], ProducerStamp { producer_id: 9, producer_epoch, base_sequence });
        assert_eq!(outcome(&mut harness, item(plain)), Err(AppendError::OpenTransaction));
    }
    end_transaction(&mut harness, true);
    assert_eq!(harness.partition.view().last_stable_offset(), 2);
}

/// A leader that is cut off misses the marker of the producer's last transaction.
#[test]
fn first_batch_of_a_new_epoch_is_verified_although_a_transaction_is_open() {
    let mut harness = Harness::ready();
    assert_eq!(transact(&mut harness, 0, 1), Ok(0));
    let is_verified = |sequence| transactional(&harness, sequence, 1).verified.is_some();
    assert_eq!([0, 1].map(is_verified), [true, false]);
}

#[test]
fn transaction_does_not_begin_with_the_batch_after_a_failed_one() {
    let mut harness = Harness::ready();
    harness.partition.view().note_failure(transactional(&harness, 0, 1).batch.header());
    for sequence in [1, 2, 1] {
        assert_eq!(transact(&mut harness, sequence, 1), Err(AppendError::OutOfOrderSequence));
    }
    assert_eq!([0, 1].map(|it| transact(&mut harness, it, 1)), [Ok(0), Ok(1)]);
}
