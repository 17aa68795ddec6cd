//! The stored state: confirmations, failovers and resets.

use synod_cluster::kafka_config::OffsetReset;
use synod_groups::groups::partition_state::StateError;

use super::world::{KEY, LOCK_MS, Waiting, World, acks, exactly};
use crate::queues::AckKind::{Accept, Release};
use crate::queues::records::Records;
use crate::queues::{Action, QueueError};
use synod_cluster::limits::{MAX_OVERLAP_COUNT, OVERLAP_MS};

#[test]
fn start_follows_auto_offset_reset_and_is_durable_before_the_first_delivery() {
    let by_duration = OffsetReset::ByDuration { ms: 500 };
    for (reset, start) in [(OffsetReset::Earliest, 0), (by_duration, 2), (OffsetReset::Latest, 3)] {
        let mut world = World::new(|it| it.offset_reset = reset);
        world.produce("--");
        world.pass(1000);
        world.produce("-");
        world.is_holding = true;
        let waiting = world.wait("a", exactly(9));
        world.produce("-");
        while world.stored.state.is_none() {
            assert_eq!(waiting.poll(), None);
            world.complete_one();
        }
        assert_eq!(world.stored.state.as_ref().unwrap().start_offset, start);
        assert_eq!(waiting.poll(), Some((start..4).collect()));
    }
}

#[test]
fn acknowledgements_during_a_write_share_the_next_one() {
    let mut world = World::new(|_| {});
    world.produce("---");
    world.fetch("a", 3);
    world.is_holding = true;
    let responses = [0, 1, 2].map(|offset| world.begin_acks("a", acks(&[offset], Accept)));
    let poll = || responses.each_ref().map(|it| it.try_recv().ok());
    assert_eq!((poll(), world.commands.len()), ([None; 3], 1));
    world.complete_one();
    assert_eq!(poll(), [Some(Ok(())), None, None]);
    world.complete_one();
    assert_eq!((poll(), world.commands.len()), ([None, Some(Ok(())), Some(Ok(()))], 0));
}

#[test]
fn slow_write_is_overlapped_and_each_write_confirms_only_what_it_holds() {
    let mut world = World::new(|_| {});
    world.produce("---");
    world.fetch("a", 3);
    world.is_holding = true;
    let responses = [0, 1, 2].map(|offset| {
        let response = world.begin_acks("a", acks(&[offset], Accept));
        world.pass(OVERLAP_MS);
        response
    });
    let poll = || responses.each_ref().map(|it| it.try_recv().ok());
    assert_eq!((poll(), world.commands.len()), ([None; 3], 3));
    world.complete(1);
    assert_eq!(poll(), [Some(Ok(())), Some(Ok(())), None]);
    world.complete(0);
    assert_eq!((poll()[2], world.stored.state.as_ref().unwrap().start_offset), (None, 2));
    world.complete(0);
    assert_eq!((poll()[2], world.commands.len()), (Some(Ok(())), 0));
}

#[test]
fn silent_coordinator_gets_a_limited_number_of_writes() {
    let mut world = World::new(|_| {});
    world.produce(&"-".repeat(40));
    world.fetch("a", 40);
    world.is_holding = true;
    for offset in 0..40 {
        world.begin_acks("a", acks(&[offset], Accept));
        world.pass(OVERLAP_MS);
    }
    assert_eq!(world.commands.len(), MAX_OVERLAP_COUNT);
}

#[test]
fn failed_write_is_repeated_and_pauses_deliveries() {
    let mut world = World::new(|_| {});
    world.produce("---");
    world.fetch("a", 2);
    world.state_error = Some(StateError::Unavailable);
    let early = world.begin_acks("a", acks(&[0], Accept));
    world.pass(5000);
    assert_eq!(early.try_recv(), Ok(Err(QueueError::TimedOut)));
    let (late, waiting) = (world.begin_acks("a", acks(&[1], Accept)), world.wait("b", exactly(9)));
    assert_eq!((late.try_recv().ok(), waiting.poll()), (None, None));
    world.state_error = None;
    world.pass(2000);
    assert_eq!((late.try_recv(), waiting.poll()), (Ok(Ok(())), Some(vec![2])));
    assert_eq!(world.stored.state.unwrap().start_offset, 2);
}

#[test]
fn state_of_release_0_2_has_delivery_counts_but_no_locks() {
    let mut world = World::new(|_| {});
    world.produce("-----");
    world.fetch("a", 1);
    // It ends at offset 3. Record 0 is available, and record 2 too, after one delivery.
    world.stored.state.as_mut().unwrap().data = vec![0, 3, 0, 2, 0, 5, 1, 0, 0, 0].into();
    world.fail_over();
    let ranges = world.fetch_with("b", exactly(3)).ranges;
    let ranges: Vec<_> = ranges.into_iter().map(|it| (it.offsets, it.delivery_count)).collect();
    assert_eq!(ranges, [(0..1, 1), (2..3, 2), (3..4, 1)]);
    assert_eq!(world.try_ack("a", 4..5, Accept), Err(QueueError::InvalidRecordState));
}

#[test]
fn backoff_survives_a_failover_and_a_wrong_clock_cannot_extend_it() {
    for (jump_ms, left_ms) in [(0, 6000), (-3_600_000, 10_000), (5000, 1000)] {
        let mut world =
            World::new(|it| (it.retry_backoff_ms, it.retry_backoff_max_ms) = (10_000, 10_000));
        world.produce("-");
        world.fetch("a", 1);
        world.ack("a", &[0], Release);
        world.pass(4000);
        world.fail_over();
        world.now.wall_ms += jump_ms;
        let waiting = world.wait("a", exactly(1));
        world.pass(left_ms - 1);
        assert_eq!(waiting.poll(), None);
        world.pass(1);
        assert_eq!(waiting.poll(), Some(vec![0]));
    }
}

#[test]
fn delivery_waits_until_its_lock_is_durable_and_is_taken_back_after_a_timeout() {
    let mut world = World::new(|_| {});
    world.produce("--");
    world.fetch("a", 1);
    world.is_holding = true;
    let waiting = world.wait("b", exactly(1));
    assert_eq!(waiting.poll(), None);
    world.pass(5000);
    assert_eq!(waiting.poll(), Some(vec![]));
    world.is_holding = false;
    let range = &world.fetch_with("c", exactly(1)).ranges[0];
    assert_eq!((range.offsets.clone(), range.delivery_count), (1..2, 1));
}

#[test]
fn fenced_leader_fails_its_requests() {
    let mut world = World::new(|_| {});
    world.produce("-");
    world.fetch("a", 1);
    let waiting = world.wait("b", exactly(1));
    world.state_error = Some(StateError::Fenced);
    assert_eq!(world.try_ack("a", 0..1, Accept), Err(QueueError::NotLeader));
    assert_eq!(waiting.response.try_recv().unwrap(), [(KEY, Err(QueueError::NotLeader))]);
}

#[test]
fn reset_is_noticed_by_a_new_session_by_a_write_and_after_some_time() {
    let mut world = World::new(|_| {});
    world.produce("---");
    world.fetch("a", 2);
    world.ack("a", &[0, 1], Accept);
    world.reset(1);
    let waiting = Waiting::new("b", exactly(9), &[KEY]);
    world.send(Action::Acquire { fetch: waiting.fetch.clone(), is_new: true });
    assert_eq!(waiting.poll(), Some(vec![1, 2]));
    world.reset(0);
    assert_eq!(world.try_ack("b", 1..3, Accept), Err(QueueError::Reset));
    assert_eq!(world.fetch("b", 9), [0, 1, 2]);
    world.ack("b", &[0, 1, 2], Accept);
    world.reset(2);
    world.pass(10_000);
    assert_eq!(world.wait("b", exactly(9)).poll(), Some(vec![2]));
}

#[test]
fn idle_share_partition_stores_its_counts_once_and_can_be_unloaded() {
    let mut world = World::new(|_| {});
    world.produce("--");
    world.fetch("a", 2);
    world.pass(1000);
    assert_eq!(world.stored.state.as_ref().unwrap().counts.in_flight, 2);
    world.ack("a", &[1], Accept);
    world.pass(LOCK_MS);
    let write_count = world.write_count;
    assert!(!world.partition.is_idle(world.now.mono_ms));
    world.pass(60_000);
    assert!(world.partition.is_idle(world.now.mono_ms));
    assert_eq!(world.write_count, write_count);
    assert_eq!(world.stored.state.unwrap().lag(0..2), 1);
}

#[test]
fn truncated_state_is_an_error() {
    let mut world = World::new(|_| {});
    world.produce("-----");
    world.fetch("a", 5);
    world.ack("a", &[2], Release);
    let data = world.stored.state.clone().unwrap().data;
    assert!((1..data.len()).all(|size| Records::decode(0, &data[..size], world.now).is_none()));
    world.stored.state.as_mut().unwrap().data = data.slice(..3);
    world.fail_over();
    let fetched = world.wait("a", exactly(1)).response.try_recv().unwrap();
    assert_eq!(fetched, [(KEY, Err(QueueError::Storage))]);
}
