//! Acquiring and acknowledging records without ordering.

use synod_log::batch::Batch as StoredBatch;
use synod_log::key::PartitionKey;
use synod_wire::batch::{BatchBuilder, Batches, Compression, ProducerStamp, Retained};

use super::world::{KEY, LOCK_MS, Waiting, World, exactly, offsets_of, records_of};
use crate::queues::AckKind::{Accept, Gap, Reject, Release, Renew};
use crate::queues::QueueError::{InvalidRecordState, InvalidRequest};
use crate::queues::{Ack, Action, FetchLimits, QueueError};

#[test]
fn only_released_records_come_back_with_a_higher_delivery_count() {
    let mut world = World::new(|_| {});
    world.produce("-----");
    assert_eq!(world.fetch("a", 4), [0, 1, 2, 3]);
    for (offset, kind) in (0..).zip([Accept, Release, Reject, Gap]) {
        world.ack("a", &[offset], kind);
    }
    let ranges = world.fetch_with("b", exactly(9)).ranges;
    let ranges: Vec<_> = ranges.into_iter().map(|it| (it.offsets, it.delivery_count)).collect();
    assert_eq!(ranges, [(1..2, 2), (4..5, 1)]);
    let shown = world.describe();
    assert_eq!((shown.start_offset, shown.lag, shown.in_flight, shown.dead), (1, 2, 2, 1));
}

#[test]
fn after_many_records_only_a_fetch_that_cannot_be_filled_waits_for_more() {
    let mut world = World::new(|_| {});
    world.produce(&"-".repeat(47));
    assert_eq!(world.fetch("a", 500).len(), 47);
    world.produce("-");
    assert_eq!(world.wait("a", exactly(500)).poll(), Some(vec![47]));
    world.produce("---");
    let waiting = world.wait("b", exactly(500));
    assert_eq!(world.wait("c", exactly(1)).poll(), Some(vec![48]));
    world.produce("-");
    world.pass(9);
    assert_eq!(waiting.poll(), None);
    world.pass(1);
    assert_eq!(waiting.poll(), Some(vec![49, 50, 51]));
    world.produce("-");
    assert_eq!(world.wait("a", exactly(500)).poll(), Some(vec![52]));
}

#[test]
fn late_repeated_and_foreign_acknowledgements_change_nothing() {
    let mut world = World::new(|_| {});
    assert_eq!(world.try_ack("a", 0..1, Accept), Err(InvalidRecordState));
    world.produce("----");
    assert_eq!((world.fetch("a", 3), world.fetch("b", 1)), (vec![0, 1, 2], vec![3]));
    assert_eq!(world.try_ack("a", 2..4, Accept), Err(InvalidRecordState));
    assert_eq!(world.try_ack("b", 3..u64::MAX, Accept), Err(InvalidRequest));
    world.ack("a", &[0, 2], Accept);
    assert_eq!(world.try_ack("a", 2..3, Accept), Err(InvalidRecordState));
    assert_eq!(world.try_ack("b", 0..1, Release), Ok(()), "it lies before the start offset");
    world.pass(LOCK_MS);
    assert_eq!(world.try_ack("a", 1..2, Accept), Err(InvalidRecordState));
    assert_eq!(world.fetch("c", 9), [1, 3]);
}

#[test]
fn malformed_acknowledgement_batches_are_rejected() {
    let mut acks = Vec::new();
    Ack::push_batch(&mut acks, 2, 4, &[1, 1, 3]).unwrap();
    Ack::push_batch(&mut acks, 5, i64::MAX - 9, &[2]).unwrap();
    let expected = [(2..4, Accept), (4..5, Reject), (5..(1 << 63) - 9, Release)];
    assert_eq!(acks, expected.map(|(offsets, kind)| Ack { offsets, kind }));
    acks.pop();
    let malformed: [(i64, i64, &[i8]); 6] =
        [(4, 6, &[1]), (-1, 9, &[1]), (7, 6, &[1]), (5, 7, &[1, 1]), (5, 5, &[5]), (5, 5, &[])];
    for (first, last, types) in malformed {
        assert_eq!(Ack::push_batch(&mut acks, first, last, types), Err(InvalidRequest));
    }
}

#[test]
fn renewed_lock_expires_later_and_goes_to_the_waiting_member() {
    let mut world = World::new(|_| {});
    world.produce("--");
    world.fetch("a", 2);
    world.pass(LOCK_MS - 1);
    world.ack("a", &[0], Renew);
    let (first, second) = (world.wait("b", exactly(9)), world.wait("c", exactly(9)));
    assert_eq!(first.poll(), None);
    world.pass(1);
    assert_eq!((first.poll(), second.poll()), (Some(vec![1]), None));
    world.partition.settings.share.renew_enabled = false;
    assert_eq!(world.try_ack("a", 0..1, Renew), Err(InvalidRecordState));
    world.pass(LOCK_MS - 1);
    assert_eq!(second.poll(), Some(vec![0]));
}

#[test]
fn waiting_fetches_are_served_in_order_and_closed_ones_get_nothing() {
    let mut world = World::new(|_| {});
    let waiting = ["a", "b", "c", "d"].map(|member| world.wait(member, exactly(1)));
    waiting[1].fetch.close();
    world.produce("--");
    assert_eq!(waiting.map(|it| it.poll()), [Some(vec![0]), Some(vec![]), Some(vec![1]), None]);
}

#[test]
fn fetch_is_bounded_by_its_mode_its_bytes_and_the_lock_limit() {
    let mut world = World::new(|it| it.max_record_locks = 10);
    (0..4).for_each(|_| world.produce("----"));
    let soft = FetchLimits { is_exact: false, ..exactly(2) };
    assert_eq!(offsets_of(&world.fetch_with("a", soft)), [0, 1, 2, 3]);
    let tiny = FetchLimits { max_bytes: 1, ..exactly(9) };
    assert_eq!(offsets_of(&world.fetch_with("a", tiny)), [4, 5, 6, 7]);
    assert_eq!(offsets_of(&world.fetch_with("a", soft)), [8, 9]);
    let waiting = world.wait("b", soft);
    assert_eq!(waiting.poll(), None);
    world.ack("a", &[5], Accept);
    assert_eq!(waiting.poll(), Some(vec![10]));
}

#[test]
fn first_partition_of_a_fetch_has_priority_and_all_share_one_limit() {
    let other = PartitionKey { partition: 9, ..KEY };
    let mut world = World::new(|_| {});
    world.produce("----");
    let send = |world: &mut World| {
        let waiting = Waiting::new("a", exactly(2), &[other, KEY]);
        world.send(Action::Acquire { fetch: waiting.fetch.clone(), is_new: false });
        waiting
    };
    let waiting = send(&mut world);
    assert_eq!(world.describe().in_flight, 0);
    waiting.fetch.fail(other, QueueError::NotLeader);
    world.pass(1);
    let fetched = waiting.response.try_recv().unwrap();
    assert_eq!(offsets_of(fetched[1].1.as_ref().unwrap()), [0, 1]);
    let waiting = send(&mut world);
    world.pass(20);
    assert_eq!(waiting.poll(), Some(vec![2, 3]), "the first partition is silent");
}

#[test]
fn small_part_of_a_large_batch_is_sent_without_the_rest() {
    for (codec, count) in [(Compression::None, 100), (Compression::Zstd, 2000)] {
        let mut world = World::new(|_| {});
        (world.codec, world.value_size) = (codec, 1000);
        world.produce(&"-".repeat(count));
        // The first fetch does not wait until a large batch is decompressed.
        world.fetch("a", 3);
        let acquired = world.fetch_with("a", exactly(2));
        assert_eq!(offsets_of(&acquired), [3, 4]);
        assert_eq!(records_of(&acquired.batches).len(), 2);
    }
}

#[test]
fn cold_records_are_read_on_another_thread() {
    let mut world = World::new(|_| {});
    world.fetch("a", 1);
    world.produce("--");
    world.disk.set_resident(false);
    world.is_holding = true;
    let waiting = world.wait("a", exactly(9));
    for step in ["the read", "the write of the locks"] {
        assert_eq!(waiting.poll(), None, "before {step}");
        world.complete_one();
    }
    assert_eq!(waiting.poll(), Some(vec![0, 1]));
}

#[test]
fn markers_are_skipped_and_read_committed_skips_aborted_and_open_transactions() {
    for (read_committed, expected) in [(true, &[0, 1, 5][..]), (false, &[0, 1, 3, 5, 6])] {
        let mut world = World::new(|it| it.read_committed = read_committed);
        world.transact("--", true);
        world.transact("-", false);
        world.produce("-");
        world.stable_end = 6;
        world.produce("-");
        assert_eq!(world.fetch("a", 9), expected);
        world.ack("a", expected, Accept);
        assert_eq!(world.describe().start_offset, expected[expected.len() - 1] + 1);
    }
}

#[test]
fn offsets_removed_by_compaction_are_finished_without_a_delivery() {
    for ordered_by_key in [false, true] {
        let mut world = World::new(|it| it.ordered_by_key = ordered_by_key);
        let whole = world.build("abcde", BatchBuilder::new(), ProducerStamp::NONE);
        let whole = Batches::new(whole).next().unwrap().unwrap();
        let left = whole.retain(1 << 20, |it| [1, 3].contains(&it.offset));
        let Ok(Retained::Some(left)) = left else { panic!("some records are left") };
        world.append(left);
        world.append(StoredBatch::gap(&(5..1_000_000), 1).to_bytes());
        world.produce("f");
        assert_eq!(world.fetch("a", 9), [1, 3, 1_000_000]);
        world.ack("a", &[1, 3, 1_000_000], Accept);
        assert_eq!(world.describe().lag, 0);
    }
}

#[test]
fn deleted_records_are_finished_unless_a_member_holds_them() {
    let mut world = World::new(|it| it.retry_backoff_ms = 1000);
    world.produce("------");
    world.fetch("a", 3);
    world.ack("a", &[0], Release);
    world.delete_before(5);
    assert_eq!(world.fetch("b", 9), [5]);
    assert_eq!(world.describe().start_offset, 1);
    world.ack("a", &[1], Accept);
    world.ack("a", &[2], Release);
    assert_eq!(world.describe().start_offset, 5);
}

#[test]
fn backoff_doubles_up_to_its_maximum_and_takes_no_lock() {
    let mut world = World::new(|it| {
        (it.retry_backoff_ms, it.retry_backoff_max_ms, it.max_record_locks) = (1000, 3000, 1);
    });
    world.produce("-");
    world.fetch("a", 1);
    for (next, backoff_ms) in (1..).zip([1000, 2000, 3000, 3000]) {
        world.ack("a", &[0], Release);
        world.produce("-");
        assert_eq!(world.fetch("a", 9), [next]);
        world.ack("a", &[next], Accept);
        let waiting = world.wait("a", exactly(9));
        world.pass(backoff_ms - 1);
        assert_eq!((waiting.poll(), world.describe().retrying), (None, 1));
        world.pass(1);
        assert_eq!(waiting.poll(), Some(vec![0]));
    }
}

#[test]
fn group_without_memory_still_gets_all_records() {
    let mut world = World::new(|it| it.ordered_by_key = true);
    world.max_size = 4096;
    (0..50).for_each(|_| world.produce("aab-"));
    let mut count = 0;
    while let offsets @ [_, ..] = &world.fetch("a", 500)[..] {
        assert!(world.partition.size() < 16 << 10);
        world.ack("a", offsets, Accept);
        count += offsets.len();
    }
    assert_eq!(count, 200);
}
