//! Jobs that are for only one of a topic's queues.

use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};
use synod_wire::jobs::{ADDRESS, Queue};

use super::world::World;
use crate::queues::AckKind;

/// The records 0, 3, 5 and 7 are for the queue `workers` of the topic `jobs`.
const ADDRESSES: [Option<&str>; 9] = [
    None,
    Some("jobs/other"),
    Some("jobs/other"),
    Some("jobs/workers"),
    Some("jobs/workers2"),
    Some("jobs2/other"),
    Some("jobs/"),
    Some(""),
    Some("jobs/other"),
];

/// One batch, whose records all have the same key.
fn world_with_jobs(is_queue: bool, is_ordered: bool, codec: Compression) -> World {
    let mut world = World::new(|it| it.ordered_by_key = is_ordered);
    let queue = Queue { group: "workers".into(), topic: "jobs".into() };
    world.partition.settings.queue = is_queue.then_some(queue);
    let mut builder = BatchBuilder::new();
    for (offset, address) in (0u64..).zip(ADDRESSES) {
        let headers = &Vec::from_iter(address.map(|it| (ADDRESS.into(), Some(it.into()))));
        let timestamp = world.now.wall_ms;
        let value = offset.to_be_bytes();
        let record = NewRecord { timestamp, key: Some(b"key"), value: Some(&value), headers };
        builder.append(&record).unwrap();
    }
    world.append(builder.build(codec, ProducerStamp::NONE).unwrap());
    world
}

#[test]
fn queue_skips_the_jobs_of_other_queues_of_its_topic() {
    for codec in [Compression::None, Compression::Zstd] {
        let mut world = world_with_jobs(true, false, codec);
        assert_eq!(world.fetch("a", 99), [0, 3, 5, 7]);
        world.ack("a", &[0, 3, 5, 7], AckKind::Accept);
        assert_eq!((world.describe().lag, world.describe().dead), (0, 0));
    }
}

#[test]
fn job_of_another_queue_does_not_block_its_key_even_after_a_failover() {
    let mut world = world_with_jobs(true, true, Compression::None);
    for offset in [0, 3, 5, 7] {
        assert_eq!(world.fetch("a", 99), [offset]);
        world.ack("a", &[offset], AckKind::Accept);
        world.fail_over();
    }
    assert_eq!((world.fetch("a", 99), world.describe().lag), (vec![], 0));
}

#[test]
fn plain_share_group_gets_every_record() {
    let mut world = world_with_jobs(false, false, Compression::None);
    assert_eq!(world.fetch("a", 99), Vec::from_iter(0..9));
}
