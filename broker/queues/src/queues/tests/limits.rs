//! A pause, and the limits of the whole group.

use synod_cluster::kafka_config::DeliveryLimits;
use synod_cluster::reply::Reply;
use synod_groups::groups::partition_state::{Demand, StateError};

use super::world::{LOCK_MS, RETRY_MS, World, acks, exactly};
use crate::queues::AckKind::Accept;
use crate::queues::Action;
use crate::queues::context::{Command, Event};
use synod_cluster::limits::OVERLAP_MS;

const NONE: [u64; 0] = [];

fn limited(in_flight: u64) -> World {
    World::new(|it| it.limits.in_flight = Some(in_flight))
}

#[test]
fn paused_queue_takes_acknowledgements_and_delivers_only_when_it_is_resumed() {
    let mut world = World::new(|_| {});
    world.produce("---");
    assert_eq!(world.fetch("x", 2), [0, 1]);
    world.partition.settings.share.is_paused = true;
    world.ack("x", &[0], Accept);
    let waiting = world.wait("y", exactly(5));
    world.pass(10 * LOCK_MS);
    let (reply, watch) = Reply::channel();
    world.send(Action::Watch { reply });
    assert_eq!(waiting.poll(), None);
    assert!(watch.try_recv().is_err());
    assert_eq!(world.describe().dead, 0);

    world.partition.settings.share.is_paused = false;
    world.settle();
    assert_eq!(waiting.poll(), Some(vec![1, 2]));
}

#[test]
fn queue_without_limits_or_without_records_asks_for_no_permits() {
    let mut unlimited = World::new(|_| {});
    unlimited.produce("--");
    assert_eq!(unlimited.fetch("x", 5), [0, 1]);
    let mut empty = limited(1);
    assert_eq!(empty.fetch("x", 5), NONE);
    assert_eq!([unlimited.demands, empty.demands], [[], []]);
}

#[test]
fn fetch_gets_no_more_than_its_permits_and_waits_for_other_partitions() {
    let mut world = limited(3);
    world.held_elsewhere = 1;
    world.produce("------");
    assert_eq!(world.fetch("x", 5), [0, 1]);
    assert_eq!(world.fetch("y", 5), NONE);
    let waiting = world.wait("y", exactly(5));
    let write_count = world.write_count;
    world.pass(10 * RETRY_MS);
    assert_eq!((waiting.poll(), world.write_count), (None, write_count));

    world.held_elsewhere = 0;
    world.pass(RETRY_MS);
    assert_eq!(waiting.poll(), Some(vec![2]));
    world.fail_over();
    assert_eq!(world.fetch("z", 5), NONE);
}

#[test]
fn request_for_permits_follows_the_write_that_frees_them_and_holds_up_the_next_one() {
    let mut world = limited(2);
    world.produce("---");
    assert_eq!(world.fetch("x", 2), [0, 1]);
    world.is_holding = true;
    world.begin_acks("x", acks(&[0], Accept));
    let waiting = world.wait("y", exactly(1));
    world.begin_acks("x", acks(&[1], Accept));
    world.pass(10 * OVERLAP_MS);
    assert!(matches!(world.commands[..], [Command::Write(..), Command::TakePermits(_)]));
    (0..3).for_each(|_| world.complete_one());
    assert_eq!(waiting.poll(), Some(vec![2]));
}

/// Delivers `count` records, each to a fetch that waits while the one before is acknowledged.
fn pass_on(world: &mut World, count: u64) {
    assert_eq!(world.fetch("x", 1), [0]);
    for offset in 1..count {
        let waiting = world.wait("x", exactly(1));
        world.ack("x", &[offset - 1], Accept);
        assert_eq!((waiting.poll(), world.stored_in_flight()), (Some(vec![offset]), 1));
    }
}

#[test]
fn permit_goes_to_a_waiting_fetch_three_times_and_then_back_to_the_coordinator() {
    let mut world = limited(1);
    world.produce("-----");
    pass_on(&mut world, 4);
    let waiting = world.wait("x", exactly(1));
    world.ack("x", &[3], Accept);
    assert_eq!((waiting.poll(), world.stored_in_flight()), (None, 0));
    world.pass(RETRY_MS);
    assert_eq!(waiting.poll(), Some(vec![4]));
}

#[test]
fn permit_is_not_reused_under_a_lower_limit_or_a_rate() {
    for (in_flight, rate) in [(1, None), (2, Some(1))] {
        let mut world = limited(2);
        world.produce("---");
        assert_eq!(world.fetch("x", 2), [0, 1]);
        let waiting = world.wait("y", exactly(1));
        world.partition.settings.share.limits = DeliveryLimits { in_flight: Some(in_flight), rate };
        world.ack("x", &[0], Accept);
        assert_eq!((waiting.poll(), world.stored_in_flight()), (None, 1));
    }
}

#[test]
fn watch_stays_quiet_until_a_denied_request_may_be_repeated() {
    let mut world = limited(1);
    world.produce("--");
    assert_eq!([world.fetch("x", 1), world.fetch("y", 1)], [vec![0], NONE.into()]);
    let (reply, watch) = Reply::channel();
    world.send(Action::Watch { reply });
    assert!(watch.try_recv().is_err());
    world.pass(RETRY_MS);
    assert_eq!(watch.try_recv(), Ok(Ok(true)));
}

#[test]
fn permits_that_the_key_order_leaves_unused_are_given_back() {
    let mut world = limited(10);
    world.partition.settings.share.ordered_by_key = true;
    world.produce("aaaa");
    assert_eq!((world.fetch("x", 4), world.stored_in_flight()), (vec![0], 1));
    world.ack("x", &[0], Accept);
    assert_eq!(world.fetch("x", 1), [1]);
    assert_eq!(world.demands, [Demand { wanted: 4, unused: 0 }, Demand { wanted: 1, unused: 3 }]);
}

#[test]
fn grant_that_is_lost_or_comes_too_late_is_freed() {
    let endings: [fn(&mut World); 3] = [
        |world| world.complete_one(),
        |world| {
            let command = world.commands.remove(0);
            world.execute(command);
            world.deliver(Event::Permitted(Err(StateError::Unavailable)));
        },
        |world| {
            let command = world.commands.remove(0);
            world.execute(command);
            world.fail_over();
            world.send(Action::Resume);
        },
    ];
    for end in endings {
        let mut world = limited(1);
        assert_eq!(world.fetch("x", 1), NONE);
        world.produce("-");
        world.pass(2000);
        world.is_holding = true;
        world.wait("x", exactly(1)).fetch.close();
        end(&mut world);
        assert_eq!(world.stored_in_flight(), 1);
        world.is_holding = false;
        world.settle();
        world.pass(2000);
        assert_eq!(world.stored_in_flight(), 0);
        assert_eq!(world.fetch("x", 1), [0]);
    }
}
