//! The locks of members: failovers, clean stops, record limits and lost logs.

use synod_wire::jobs::UNLIMITED_DELIVERIES;

use super::world::{LOCK_MS, World, exactly, offsets_of};
use crate::queues::AckKind::{Accept, Release, Renew, Unused};
use crate::queues::{Action, FetchLimits, QueueError, Summary};

const NONE: [u64; 0] = [];

fn count_of_next(world: &mut World) -> u16 {
    world.fetch_with("a", exactly(1)).ranges[0].delivery_count
}

fn loosely(world: &mut World, max_records: u64) -> Vec<u64> {
    offsets_of(&world.fetch_with("a", FetchLimits { is_exact: false, ..exactly(max_records) }))
}

#[test]
fn long_lock_survives_failovers_until_its_deadline() {
    let mut world = World::new(|it| it.lock_duration_ms = 600_000);
    world.produce("--");
    world.fetch("a", 2);
    world.fail_over();
    world.ack("a", &[0], Accept);
    world.fail_over();
    assert_eq!(world.fetch("a", 9), NONE);
    world.pass(599_999);
    assert_eq!(world.fetch("b", 9), NONE);
    world.pass(1);
    assert_eq!(world.fetch("b", 9), [1]);
}

#[test]
fn delivery_before_a_failover_counts_only_if_its_member_confirms_it_to_the_new_leader() {
    for lock_ms in [15_000, 600_000] {
        for (is_renewed, is_killed) in [(false, false), (false, true), (true, false), (true, true)]
        {
            let mut world = World::new(|it| it.lock_duration_ms = lock_ms);
            world.produce("-");
            world.fetch("x", 1);
            world.fail_over();
            assert_eq!(world.fetch("b", 1), NONE);
            if is_renewed {
                world.ack("x", &[0], Renew);
            }
            match is_killed {
                true => world.send(Action::Release { member: "x".into(), is_clean: false }),
                false => world.pass(lock_ms),
            }
            assert_eq!(count_of_next(&mut world), 1 + u16::from(is_renewed));
        }
    }
}

#[test]
fn short_lock_survives_a_failover_until_its_member_fetches_unless_it_is_renewed() {
    let mut world = World::new(|_| {});
    world.produce("--");
    world.fetch("a", 2);
    world.ack("a", &[0], Renew);
    world.fail_over();
    assert_eq!(world.fetch("b", 9), NONE);
    world.pass(5000);
    assert_eq!(world.fetch("a", 9), NONE);
    world.pass(2000);
    let range = &world.fetch_with("b", exactly(9)).ranges[0];
    assert_eq!((range.offsets.clone(), range.delivery_count), (1..2, 1));
}

#[test]
fn unused_deliveries_and_the_first_20_closed_sessions_are_not_counted() {
    let mut world = World::new(|_| {});
    world.produce("-");
    for _ in 0..21 {
        assert_eq!(count_of_next(&mut world), 1);
        world.ack("a", &[0], Unused);
        assert_eq!(count_of_next(&mut world), 1);
        world.send(Action::Release { member: "a".into(), is_clean: true });
    }
    assert_eq!(count_of_next(&mut world), 2);
}

#[test]
fn delivery_limit_can_be_above_255_or_absent() {
    for (limit, deliveries, dead) in [(300, 300, 1), (UNLIMITED_DELIVERIES, 33_000, 0)] {
        let mut world = World::new(|it| it.delivery_count_limit = limit);
        world.produce("-");
        for count in 1..=deliveries {
            assert_eq!(count_of_next(&mut world), limit.min(count));
            world.fail_over();
            world.ack("a", &[0], Release);
        }
        assert_eq!(world.describe().dead, dead);
    }
}

#[test]
fn record_limit_is_exact_and_a_default_fetch_follows_the_speed_of_the_jobs() {
    let mut world = World::new(|it| it.has_record_limit = true);
    world.produce(&"-".repeat(1000));
    for (size, job_ms) in [(1, 1000), (8, 1000), (10, 1000), (10, 0), (80, 0), (500, 0)] {
        let offsets = loosely(&mut world, 500);
        assert_eq!(offsets.len() as u64, size);
        world.pass(size * job_ms);
        world.ack("a", &offsets, Accept);
    }
    assert_eq!(loosely(&mut world, 3).len(), 3);
}

#[test]
fn with_a_record_limit_a_late_acceptance_finishes_what_no_other_member_has() {
    let mut world = World::new(|it| it.has_record_limit = true);
    world.produce("---");
    world.fetch("a", 3);
    world.pass(LOCK_MS);
    world.fetch("b", 1);
    assert_eq!(world.try_ack("a", 0..3, Accept), Err(QueueError::InvalidRecordState));
    assert_eq!((world.describe().lag, world.describe().in_flight), (1, 1));
}

#[test]
fn fetch_acquires_nothing_until_it_can_get_its_minimum_of_bytes_or_all_its_records() {
    for limits in [
        FetchLimits { min_bytes: 1500, ..exactly(9) },
        FetchLimits { min_bytes: 1 << 20, ..exactly(2) },
    ] {
        let mut world = World::new(|_| {});
        world.value_size = 1000;
        let waiting = world.wait("a", limits);
        world.produce("-");
        assert_eq!((waiting.poll(), world.describe().in_flight), (None, 0));
        world.produce("-");
        assert_eq!(waiting.poll(), Some(vec![0, 1]));
    }
}

#[test]
fn records_that_replace_lost_ones_are_delivered() {
    for new in ["-", "-----"] {
        let (mut lost, mut world) = (World::new(|_| {}), World::new(|_| {}));
        lost.produce("----");
        lost.fetch("a", 4);
        lost.ack("a", &[0, 1, 2], Accept);
        world.produce("-");
        world.stored = lost.stored;
        world.fail_over();
        world.produce(new);
        assert_eq!(world.fetch("b", 9), Vec::from_iter(1..=new.len() as u64));
    }
}

#[test]
fn unfinished_records_that_are_deleted_or_too_old_are_counted_with_and_without_a_leader() {
    let mut world = World::new(|it| it.max_age_ms = 1000);
    let expired = |it: &World| {
        let state = it.stored.state.as_ref().unwrap();
        Summary::new(state, it.log.start()..it.log.end(), it.now).unwrap().expired_count()
    };
    world.produce("-----");
    world.fetch("a", 1);
    world.ack("a", &[0], Accept);
    world.delete_before(3);
    assert_eq!(expired(&world), 2);
    world.pass(1001);
    world.produce("-");
    assert_eq!((world.fetch("a", 9), expired(&world)), (vec![5], 4));
}
