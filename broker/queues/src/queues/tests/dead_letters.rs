//! Delivery limits and the dead-letter topic.

use synod_wire::ErrorCode;

use super::world::{LOCK_MS, TARGET, World, acks, dead_letters};
use crate::queues::AckKind::{Accept, Reject, Release};
use crate::queues::context::Target;

#[test]
fn dead_letters_have_kafkas_headers_and_the_record_only_if_configured() {
    for copy in [false, true] {
        let mut world =
            World::new(|it| (it.dead_letters, it.delivery_count_limit) = (dead_letters(copy), 2));
        world.produce("ab");
        world.fetch("a", 2);
        world.ack("a", &[1], Reject);
        world.pass(LOCK_MS);
        world.fetch("a", 2);
        world.ack("a", &[0], Release);
        let shown = world.dead.iter().map(|record| {
            let headers = record.headers.iter().map(|(name, value)| {
                let name = name.strip_prefix("__dlq.errors.").unwrap();
                format!("{name}={}", str::from_utf8(value.as_ref().unwrap()).unwrap())
            });
            headers.collect::<Vec<_>>().join(" ")
        });
        assert_eq!(
            shown.collect::<Vec<_>>(),
            [
                "topic=jobs partition=3 offset=1 group=workers delivery.count=1 \
                 message=Offset rejected by client. topic.id=BwcHBwcHBwcHBwcHBwcHBw",
                "topic=jobs partition=3 offset=0 group=workers delivery.count=2 \
                 message=Offset delivery count exceeded the threshold. \
                 topic.id=BwcHBwcHBwcHBwcHBwcHBw"
            ]
        );
        let first = &world.dead[0];
        let expected = (copy.then_some(&b"b"[..]), copy.then_some(&[0, 0, 0, 0, 0, 0, 0, 1][..]));
        assert_eq!((first.key.as_deref(), first.value.as_deref()), expected);
        let state = world.stored.state.unwrap();
        assert_eq!((state.start_offset, state.counts.dead), (2, 2));
    }
}

#[test]
fn record_that_crashes_every_worker_is_archived_without_its_neighbours() {
    for (limit, fetches) in [(2, 1), (2, 3), (3, 2), (5, 1), (5, 3), (10, 1)] {
        let mut world = World::new(|it| {
            (it.dead_letters, it.delivery_count_limit) = (dead_letters(false), limit)
        });
        world.produce(&"-".repeat(64));
        loop {
            let held: Vec<u64> = (0..fetches).flat_map(|_| world.fetch("a", 20)).collect();
            match held.contains(&17) {
                true => world.crash("a"),
                false if held.is_empty() => break,
                false => held.iter().for_each(|offset| world.ack("a", &[*offset], Accept)),
            }
        }
        assert_eq!((world.dead_offsets(), world.describe().lag), (vec![17], 0), "limit {limit}");
    }
}

#[test]
fn deliveries_are_halved_from_half_the_limit_on() {
    let mut world = World::new(|it| it.delivery_count_limit = 8);
    world.produce(&"-".repeat(64));
    for size in [64, 64, 64, 64, 32, 16, 8, 1] {
        let offsets = world.fetch("a", 500);
        assert_eq!(offsets, (0..size).collect::<Vec<_>>());
        world.ack("a", &offsets, Release);
    }
    assert_eq!(world.describe().start_offset, 1);
}

#[test]
fn dead_letter_is_written_only_after_the_rejection_is_durable() {
    let mut world = World::new(|it| it.dead_letters = dead_letters(true));
    world.produce("a");
    world.fetch("a", 1);
    world.is_holding = true;
    world.begin_acks("a", acks(&[0], Reject));
    assert_eq!(world.commands.len(), 1);
    world.complete_one();
    world.fail_over();
    world.is_holding = false;
    assert_eq!((world.fetch("a", 1), world.dead_offsets()), (vec![], vec![0]));
}

#[test]
fn missing_or_full_topic_loses_nothing_and_blocks_no_key() {
    let mut world =
        World::new(|it| (it.dead_letters, it.ordered_by_key) = (dead_letters(true), true));
    world.partition.settings.target = None;
    world.produce("aa");
    world.fetch("a", 9);
    world.ack("a", &[0], Reject);
    assert_eq!(world.fetch("a", 9), [1]);
    world.ack("a", &[1], Accept);
    world.pass(100_000);
    assert!(world.describe().dead_letter_error.unwrap().contains("does not exist"));
    assert!(!world.partition.is_idle(world.now.mono_ms));
    world.partition.settings.target = Some(TARGET);
    world.append_error = Some(ErrorCode::KAFKA_STORAGE_ERROR);
    world.pass(5000);
    let counts = world.stored.state.as_ref().unwrap().counts;
    assert_eq!((counts.archiving, counts.dead_letter_error), (1, 56));
    assert_eq!(world.partition.retention_floor(), Some(0));
    world.append_error = None;
    world.pass(2000);
    let shown = world.describe();
    assert_eq!((world.dead_offsets(), shown.lag, shown.dead_letter_error), (vec![0], 0, None));
    assert_eq!(world.partition.retention_floor(), None);
}

#[test]
fn unwritten_dead_letters_return_in_order_when_the_limit_is_lifted_unless_they_were_rejected() {
    let mut world = World::new(|it| {
        it.dead_letters = dead_letters(true);
        it.ordered_by_key = true;
        it.delivery_count_limit = 1;
    });
    world.partition.settings.target = None;
    world.produce("aaaa");
    for (offset, kind) in [(0, Release), (1, Reject), (2, Release)] {
        assert_eq!(world.fetch("a", 9), [offset]);
        world.ack("a", &[offset], kind);
    }
    world.partition.settings.share.delivery_count_limit = synod_wire::jobs::UNLIMITED_DELIVERIES;
    for offset in [0, 2, 3] {
        assert_eq!(world.fetch("a", 9), [offset]);
        world.ack("a", &[offset], Accept);
    }
    world.partition.settings.target = Some(TARGET);
    world.pass(2000);
    assert_eq!(world.dead_offsets(), [1]);
    assert_eq!(world.describe().dead, 1);
}

#[test]
fn oversized_and_keyless_records_reach_a_small_compacted_topic_whole() {
    let mut world = World::new(|it| it.dead_letters = dead_letters(true));
    world.partition.settings.target =
        Some(Target { max_batch_size: 1000, is_compacted: true, ..TARGET });
    for size in [2000, 500, 500] {
        world.value_size = size;
        world.produce("-");
    }
    world.fetch("a", 9);
    world.ack("a", &[0, 1, 2], Reject);
    assert_eq!((world.dead_offsets(), world.describe().lag), (vec![0, 1, 2], 0));
    assert_eq!(world.dead[0].value.as_ref().unwrap().len(), 2000);
    assert!(world.dead.is_sorted_by(|a, b| a.key.is_some() && a.key < b.key));
}
