//! Large states, which are stored in pages.

use synod_groups::groups::partition_state::StateError;
use synod_log::random::Random;
use synod_wire::jobs::Outcome;

use super::world::{KEY, World, exactly};
use crate::queues::context::{Command, Event};
use crate::queues::records::Records;
use crate::queues::{Action, Change, Description, QueueError, Summary};
use synod_cluster::limits::OVERLAP_MS;

const HOUR_MS: u64 = 3_600_000;

/// Puts this many records into a backoff of between one and two hours.
fn with_backlog(count: usize) -> World {
    let mut world = World::new(|_| {});
    let mut random = Random::new(1);
    for id in 1..=count as u64 / 1000 {
        world.produce(&"-".repeat(1000));
        let receipts = world.receive(id, 1000).into_iter();
        let mut release =
            || Outcome::Release { delay_ms: Some(HOUR_MS + random.below(HOUR_MS)), error: None };
        world.update(Change::Settle(receipts.map(|it| (it, release())).collect()));
    }
    world
}

/// The bytes that are written for a receive and its acceptance.
fn cost_of_next(world: &mut World) -> usize {
    let before = world.written_size;
    let receipt = world.receive(u64::MAX - before as u64, 1)[0];
    world.apply(receipt, Outcome::Accept).unwrap();
    world.written_size - before
}

fn reloaded(world: &mut World) -> Description {
    world.fail_over();
    world.send(Action::Resume);
    world.describe()
}

#[test]
fn cost_of_a_record_does_not_depend_on_the_backlog_even_after_a_failover() {
    let cost = |world: &mut World| {
        world.produce("-");
        cost_of_next(world)
    };
    let alone = cost(&mut with_backlog(0));
    let mut world = with_backlog(40_000);
    for _ in 0..2 {
        assert!(cost(&mut world) < 2 * alone);
        world.pass(120_000);
        assert!(!world.partition.is_idle(world.now.mono_ms));
        assert!(cost(&mut world) < 2 * alone);
        assert_eq!(reloaded(&mut world).retrying, 40_000);
    }
    while world.describe().retrying == 40_000 {
        world.pass(100);
    }
    assert!(cost_of_next(&mut world) < 2000, "a retry rewrites its own page twice");
}

#[test]
fn state_of_cluster_version_8_gets_pages_with_its_next_write() {
    let mut world = with_backlog(2000);
    let state = world.stored.state.as_mut().unwrap();
    let (records, round) = Records::decode(state.start_offset, &state.data, world.now).unwrap();
    state.data = records.encode_unpaged(round, world.now);
    world.pages.clear();
    world.fail_over();
    world.produce("-");
    cost_of_next(&mut world);
    assert!(world.pages.len() > 10);
    assert_eq!(reloaded(&mut world).retrying, 2000);
    let state = world.stored.state.as_ref().unwrap();
    assert_eq!(Summary::new(state, 0..2001, world.now).unwrap().hidden_count(), 2000);
    world.pass(2 * HOUR_MS);
    assert_eq!(world.fetch("a", 2000).len(), 2000);
}

#[test]
fn small_pages_are_joined_and_empty_ones_are_deleted() {
    let mut world = with_backlog(2000);
    let page_count = world.pages.len();
    for start in (0..2000).step_by(50) {
        world.update(Change::Finish(start..start + 49));
    }
    assert!(world.pages.len() <= page_count / 8, "{}", world.pages.len());
    assert_eq!(reloaded(&mut world).lag, 40);
    world.update(Change::Finish(0..2000));
    assert!(world.pages.is_empty());
}

#[test]
fn pages_of_a_failed_write_are_written_again_whether_or_not_it_was_stored() {
    for is_stored in [false, true] {
        let mut world = with_backlog(1000);
        world.is_holding = true;
        let reply = synod_cluster::reply::Reply::new(drop);
        world.send(Action::Update { change: Change::Finish(100..600), reply });
        let write = world.commands.remove(0);
        let Command::Write(call, _) = write else { panic!("a write") };
        if is_stored {
            world.execute(write);
        }
        world.deliver(Event::Written(call, Err(StateError::Unavailable)));
        world.is_holding = false;
        world.pass(100);
        assert_eq!(reloaded(&mut world).lag, 500);
    }
}

#[test]
fn write_of_many_pages_is_not_overlapped_by_one_that_would_repeat_them() {
    for (step, write_count) in [(2000, 2), (50, 1)] {
        let mut world = with_backlog(2000);
        world.is_holding = true;
        let finish = |world: &mut World, offset: u64| {
            let reply = synod_cluster::reply::Reply::new(drop);
            world.send(Action::Update { change: Change::Finish(offset..offset + 1), reply });
        };
        finish(&mut world, 0);
        (1..2000).step_by(step).for_each(|offset| finish(&mut world, offset));
        world.complete_one();
        finish(&mut world, 2);
        world.pass(OVERLAP_MS);
        assert_eq!(world.commands.len(), write_count);
    }
}

#[test]
fn pages_of_a_lost_write_are_repeated_although_the_write_before_it_succeeded() {
    let mut world = with_backlog(1000);
    world.is_holding = true;
    for offsets in [100..110, 800..810] {
        let reply = synod_cluster::reply::Reply::new(drop);
        world.send(Action::Update { change: Change::Finish(offsets), reply });
        world.pass(OVERLAP_MS);
    }
    world.state_error = Some(StateError::Unavailable);
    world.complete(1);
    world.state_error = None;
    world.is_holding = false;
    world.settle();
    world.pass(100);
    assert_eq!(reloaded(&mut world).lag, 980);
}

#[test]
fn state_that_lacks_a_page_is_an_error() {
    let mut world = with_backlog(1000);
    let last_size = world.pages.last_key_value().unwrap().1.len();
    let state = world.stored.state.as_mut().unwrap();
    state.data.truncate(state.data.len() - last_size);
    assert!(Records::decode(0, &state.data, world.now).is_none());
    world.fail_over();
    let fetched = world.wait("a", exactly(1)).response.try_recv().unwrap();
    assert_eq!(fetched, [(KEY, Err(QueueError::Storage))]);
}

#[test]
fn pages_of_records_that_the_log_has_lost_are_deleted() {
    let lost = with_backlog(1000);
    let mut world = World::new(|_| {});
    world.produce("-");
    world.stored = lost.stored;
    world.pages = lost.pages;
    world.now = lost.now;
    world.fail_over();
    world.produce("--");
    assert_eq!(world.fetch("a", 9), [1, 2]);
    assert_eq!(reloaded(&mut world).lag, 3);
}

#[test]
fn errors_are_stored_within_the_size_of_a_page_and_end_with_their_jobs() {
    let mut world = World::new(|_| {});
    world.produce(&"-".repeat(300));
    let release = Outcome::Release { delay_ms: Some(HOUR_MS), error: Some("e".repeat(1000)) };
    for receipt in world.receive(1, 300) {
        world.apply(receipt, release.clone()).unwrap();
    }
    let error_count = |world: &mut World| {
        reloaded(world);
        let state = world.stored.state.as_ref().unwrap();
        Records::decode(state.start_offset, &state.data, world.now).unwrap().0.errors.len()
    };
    assert_eq!(error_count(&mut world), 256);
    assert!(world.pages.values().all(|page| page.len() < 16 << 10));
    world.update(Change::Cancel(299));
    world.update(Change::MakeDue(298));
    assert_eq!((error_count(&mut world), world.describe().retrying), (255, 298));
}
