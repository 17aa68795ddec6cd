//! `share.ordering=key`.

use synod_log::batch::Batch as StoredBatch;
use synod_wire::jobs::Outcome;

use super::world::{LOCK_MS, World, acks, exactly, records_of};
use crate::queues::AckKind::{Accept, Release};
use crate::queues::Receipt;

#[test]
fn next_record_of_a_key_waits_until_the_end_of_its_predecessor_is_durable() {
    let mut world = World::new(|it| it.ordered_by_key = true);
    world.produce("aab--b");
    assert_eq!(world.fetch("x", 9), [0, 2, 3, 4]);
    world.is_holding = true;
    world.begin_acks("x", acks(&[0], Accept));
    let waiting = world.wait("y", exactly(9));
    for write in ["the acknowledgement", "the lock"] {
        assert_eq!(waiting.poll(), None, "before {write} is stored");
        world.complete_one();
    }
    assert_eq!(waiting.poll(), Some(vec![1]));
}

#[test]
fn leader_that_has_not_compacted_yet_does_not_go_back_to_a_skipped_record() {
    let world = |is_compacted, stored: Option<&World>| {
        let mut world = World::new(|it| {
            (it.ordered_by_key, it.retry_backoff_ms, it.retry_backoff_max_ms) = (true, 5000, 5000);
        });
        match is_compacted {
            true => world.append(StoredBatch::gap(&(0..1), 1).to_bytes()),
            false => world.produce("a"),
        }
        world.produce("a");
        stored.inspect(|it| world.stored = it.stored.clone());
        world
    };
    for is_retrying in [false, true] {
        let mut first = world(false, None);
        if is_retrying {
            assert_eq!(first.fetch("x", 9), [0]);
            first.ack("x", &[0], Release);
        }
        let mut second = world(true, Some(&first));
        assert_eq!(second.fetch("x", 9), [1]);
        let mut third = world(false, Some(&second));
        let waiting = third.wait("x", exactly(9));
        third.pass(5000);
        assert_eq!(waiting.poll(), Some(vec![1]));
    }
}

#[test]
fn records_wait_for_an_inherited_lock_whose_record_compaction_has_removed() {
    let ordered = || {
        World::new(|settings| {
            settings.ordered_by_key = true;
            settings.lock_duration_ms = 600_000;
        })
    };
    for is_accepted in [true, false] {
        let mut first = ordered();
        first.produce("a");
        assert_eq!(first.fetch("x", 9), [0]);

        let mut compacted = ordered();
        compacted.append(StoredBatch::gap(&(0..1), 1).to_bytes());
        compacted.produce("a");
        compacted.stored = first.stored.clone();
        assert!(compacted.fetch("y", 9).is_empty(), "the key is in use");
        match is_accepted {
            true => compacted.ack("x", &[0], Accept),
            false => compacted.pass(600_000),
        }
        assert_eq!(compacted.fetch("y", 9), [1]);
    }
}

#[test]
fn order_holds_across_releases_expired_locks_and_failovers() {
    let mut world = World::new(|it| {
        (it.ordered_by_key, it.retry_backoff_ms, it.retry_backoff_max_ms) = (true, 5000, 5000);
    });
    world.produce("abab");
    assert_eq!(world.fetch("x", 9), [0, 1]);
    world.ack("x", &[0], Release);
    world.ack("x", &[1], Accept);
    world.fail_over();
    assert_eq!(world.fetch("x", 9), [3], "the backoff holds up only its own key");
    world.pass(5000);
    assert_eq!(world.fetch("y", 9), [0]);
    world.pass(LOCK_MS + 5000);
    assert_eq!(world.fetch("z", 9), [0, 3]);
    world.ack("z", &[0], Accept);
    assert_eq!(world.fetch("z", 9), [2]);
}

#[test]
fn hot_key_blocks_no_other_and_its_backlog_takes_little_memory() {
    let mut world = World::new(|it| it.ordered_by_key = true);
    (0..20).for_each(|_| world.produce(&"h".repeat(5000)));
    world.produce("c");
    assert_eq!(world.fetch("x", 9), [0], "the look-ahead takes several turns");
    assert_eq!(world.fetch("x", 9), [100_000]);
    world.ack("x", &[100_000], Accept);
    world.pass(10_000);
    assert!(world.partition.size() < 8 << 10);
    assert_eq!(world.stored.state.unwrap().data.len(), 34);
}

#[test]
fn hot_key_between_other_records_blocks_them_only_at_the_look_ahead_limit() {
    let mut world = World::new(|it| it.ordered_by_key = true);
    (0..140).for_each(|_| world.produce(&"h-".repeat(1000)));
    let mut count = 0;
    loop {
        let ranges = world.fetch_with("x", exactly(2000)).ranges.into_iter();
        let keyless: Vec<u64> = ranges.flat_map(|it| it.offsets).filter(|it| *it > 0).collect();
        if keyless.is_empty() {
            break;
        }
        world.ack("x", &keyless, Accept);
        count += keyless.len();
    }
    assert!((131_072..136_000).contains(&count), "{count}");
    assert!(world.stored.state.unwrap().data.len() < 150_000);
}

#[test]
fn look_ahead_pauses_while_many_keys_advance_but_not_for_a_fast_hot_key() {
    for key_count in [1, 128] {
        let mut world = World::new(|it| it.ordered_by_key = true);
        let keys = ('\u{100}'..).take(key_count).collect::<String>().repeat(5120 / key_count);
        world.produce(&keys);
        for _ in 0..256 / key_count {
            let offsets = world.fetch("x", 500);
            world.ack("x", &offsets, Accept);
        }
        world.fetch("x", 500);
        let waiting = world.wait("y", exactly(9));
        world.produce("c");
        if key_count > 1 {
            assert_eq!(waiting.poll(), None);
            world.pass(250);
        }
        assert_eq!(waiting.poll(), Some(vec![5120]));
    }
}

#[test]
fn record_of_a_key_is_sent_without_the_blocked_records_of_its_batch() {
    let mut world = World::new(|it| it.ordered_by_key = true);
    world.value_size = 1000;
    world.produce("aaaabaaaaa");
    let records = records_of(&world.fetch_with("x", exactly(9)).batches);
    assert_eq!(records.iter().map(|it| it.offset).collect::<Vec<_>>(), [0, 4]);
}

#[test]
fn ordering_can_be_switched_while_records_are_in_flight() {
    let mut world = World::new(|_| {});
    world.produce("aaaaa");
    assert_eq!(world.fetch("x", 2), [0, 1]);
    world.partition.settings.share.ordered_by_key = true;
    assert_eq!(world.fetch("x", 9), [0; 0]);
    world.ack("x", &[1], Accept);
    assert_eq!(world.fetch("x", 9), [0; 0]);
    world.ack("x", &[0], Accept);
    assert_eq!(world.fetch("x", 9), [2]);
    world.partition.settings.share.ordered_by_key = false;
    assert_eq!(world.fetch("x", 9), [3, 4]);
}

#[test]
fn deleted_records_unblock_their_successors() {
    let mut world = World::new(|it| it.ordered_by_key = true);
    world.produce("ababab");
    assert_eq!(world.fetch("x", 9), [0, 1]);
    world.ack("x", &[1], Release);
    world.delete_before(4);
    assert_eq!(world.fetch("x", 9), [5]);
    world.ack("x", &[0], Accept);
    assert_eq!(world.fetch("x", 9), [4]);
}

#[test]
fn receive_of_runs_gets_successors_with_their_head_and_no_other_receive_does() {
    let mut world = World::new(|it| it.ordered_by_key = true);
    ["abaa", "c", "a", "b"].into_iter().for_each(|keys| world.produce(keys));
    let offsets = |receipts: &[Receipt]| Vec::from_iter(receipts.iter().map(|it| it.offset));
    let first = world.receive_with(1, 3, true);
    assert_eq!(offsets(&first), [0, 2, 3]);
    assert_eq!(offsets(&world.receive_with(2, 9, true)), [1, 4, 6]);
    world.apply(first[0], Outcome::Delete).unwrap();
    world.apply(first[2], Outcome::Delete).unwrap();
    world.fail_over();
    assert_eq!(world.receive_with(3, 9, true), [], "offset 2 still holds up its key");
    world.pass(1000);
    assert_eq!(offsets(&world.receive(4, 9)), [1, 2, 4]);
    world.pass(1000);
    assert_eq!(offsets(&world.receive_with(5, 9, true)), [1, 2, 4, 5, 6]);
}

#[test]
fn minimum_age_delays_first_deliveries_in_order_unless_a_timestamp_is_wrong() {
    let mut world = World::new(|it| {
        it.ordered_by_key = true;
        it.min_age_ms = 5000;
    });
    world.produce("a");
    world.pass(2000);
    world.produce("b");
    let waiting = world.wait("x", exactly(9));
    world.pass(2999);
    assert_eq!(waiting.poll(), None);
    world.pass(1);
    assert_eq!(waiting.poll(), Some(vec![0]));
    world.partition.settings.share.min_age_ms = 60_000;
    world.ack("x", &[0], Release);
    assert_eq!(world.fetch("x", 9), [0]);
    world.now.wall_ms -= 3_600_000;
    assert_eq!(world.fetch("x", 9), [1]);
}
