//! The turns of retries and new records.

use synod_wire::jobs::UNLIMITED_DELIVERIES;

use super::world::World;
use crate::queues::AckKind::{Accept, Release};

fn queue(has_record_limit: bool, record_count: usize) -> World {
    let mut world = World::new(|it| {
        it.has_record_limit = has_record_limit;
        it.delivery_count_limit = UNLIMITED_DELIVERIES;
    });
    world.produce(&"-".repeat(record_count));
    world
}

/// The offsets of some fetches. The records before `bad_count` always fail.
fn work(world: &mut World, bad_count: u64, fetch_size: u64, fetch_count: usize) -> Vec<u64> {
    let mut all = Vec::new();
    for _ in 0..fetch_count {
        for offset in world.fetch("a", fetch_size) {
            world.ack("a", &[offset], if offset < bad_count { Release } else { Accept });
            all.push(offset);
        }
    }
    all
}

#[test]
fn failing_record_gets_fewer_turns_with_each_failure_but_a_fifth_at_least() {
    let expected = [0, 0, 1, 0, 2, 3, 0, 4, 5, 6, 0, 7, 8, 9, 10, 0, 11, 12, 13, 14, 0];
    assert_eq!(work(&mut queue(true, 100), 1, 1, expected.len()), expected);
}

#[test]
fn plain_share_group_gets_the_lowest_offset_as_in_kafka() {
    assert_eq!(work(&mut queue(false, 100), 1, 1, 9), [0; 9]);
}

#[test]
fn every_good_record_is_finished_and_every_bad_one_is_retried() {
    for (bad_count, fetch_size) in [(1, 10), (12, 1), (12, 10), (40, 10)] {
        let mut world = queue(true, 100 + bad_count as usize);
        work(&mut world, bad_count, fetch_size, 200);
        assert_eq!(world.describe().lag, bad_count, "fetches of {fetch_size}");
        world.fail_over();
        let later = work(&mut world, bad_count, fetch_size, bad_count as usize);
        assert!((0..bad_count).all(|offset| later.contains(&offset)), "{later:?}");
    }
}
