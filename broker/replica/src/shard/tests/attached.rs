//! Attached services and the append call, on a shard with a single-replica partition.

use std::sync::Mutex;

use bytes::Bytes;
use synod_cluster::metadata::record::ConfigScope;
use synod_cluster::state_log::{Request, Unserved};
use synod_wire::ErrorCode;
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

use super::idle::{Driven, RETENTION_INTERVAL};
use super::*;
use crate::attached::{Attached, Context, Next};
use crate::calls::{Append, Caller};

type Journal = Arc<Mutex<Vec<String>>>;

/// A service that records its steps and events.
#[derive(Debug)]
struct Probe {
    journal: Journal,
    caller: Caller<bool>,
    next: Next,
    floor: u64,
}

#[derive(Debug)]
enum Order {
    Next(Next),
    Floor(u64),
    Confirm(u32),
    Refused(Reply<Unserved>),
}

impl Request for Order {
    fn refuse(self: Box<Self>, reason: Unserved) {
        if let Order::Refused(reply) = *self {
            reply.send(reason);
        }
    }
}

impl Attached for Probe {
    type Request = Order;

    fn handle(&mut self, order: Order, _: &Context<'_>) {
        match order {
            Order::Next(next) => self.next = next,
            Order::Floor(floor) => self.floor = floor,
            Order::Confirm(round) => self.caller.confirm(KEY, round, |leads| leads),
            Order::Refused(_) => {}
        }
    }

    fn step(&mut self, context: &Context<'_>) -> Next {
        let event = self.caller.poll().map(|it| format!(" {it}")).unwrap_or_default();
        let line = format!("{:?} {}{event}", context.round, context.view.high_watermark());
        self.journal.lock().unwrap().push(line);
        std::mem::replace(&mut self.next, Next::Idle)
    }

    fn retention_floor(&self) -> u64 {
        self.floor
    }

    fn stop(self, _: Unserved) {
        self.journal.lock().unwrap().push("stop".into());
    }
}

struct World {
    driven: Driven,
    recorder: Arc<Recorder>,
    journal: Journal,
}

impl World {
    fn new(is_wanted: Option<fn(&TopicConfig) -> bool>) -> World {
        let (journal, recorder) = (Journal::default(), Arc::default());
        let shared = journal.clone();
        let start = move |port, _: &Context<'_>| Probe {
            journal: shared.clone(),
            caller: Caller::new(port),
            next: Next::Idle,
            floor: 0,
        };
        let kind = match is_wanted {
            Some(is_wanted) => AttachedKind::on_topics(is_wanted, start),
            None => AttachedKind::on_request(start),
        };
        let driven = Driven::of(shard_with(vec![kind], &recorder), 1);
        let mut world = World { driven, recorder, journal };
        world.change(|_| {});
        world
    }

    fn change(&mut self, change: impl FnOnce(&mut MetadataImage)) {
        let mut image = MetadataImage::clone(self.driven.shard.reconciler.image());
        change(&mut image);
        let image = Arc::new(image);
        *self.recorder.image.lock().unwrap() = image.clone();
        self.driven.shard.handle_image(&image).unwrap();
        self.driven.settle();
    }

    fn set(&mut self, name: &str, value: &str) {
        let resource = ConfigScope::Topic(TopicId::of(KEY));
        let record = MetadataRecord::ConfigSet { resource, name: name.into(), value: value.into() };
        self.change(|image| image.apply(image.end(), &record).unwrap());
    }

    fn new_round(&mut self) {
        self.change(|image| image.dictate(TopicId::of(KEY), KEY.partition, BrokerId(1), 2));
    }

    fn order(&mut self, order: Order) {
        self.driven.shard.calls().serve(KEY, order);
        self.driven.settle();
    }

    fn append(&mut self, batch: Bytes) -> Result<u64, ErrorCode> {
        let (reply, result) = Reply::channel();
        self.driven.shard.calls().append(KEY, Append(batch), reply);
        self.driven.settle();
        result.try_recv().unwrap()
    }

    fn start_after_retention(&mut self) -> u64 {
        self.driven.pass_seconds(RETENTION_INTERVAL.as_secs() + 2);
        self.driven.shard.partitions.get(&KEY).unwrap().log().start()
    }

    fn seen(&self) -> Vec<String> {
        std::mem::take(&mut self.journal.lock().unwrap())
    }
}

fn batch(size: usize, stamp: ProducerStamp) -> Bytes {
    let (mut builder, value) = (BatchBuilder::new(), vec![0; size]);
    builder.append(&NewRecord { value: Some(&value), ..NewRecord::default() }).unwrap();
    builder.build(Compression::None, stamp).unwrap()
}

#[test]
fn service_starts_on_request_and_steps_only_when_something_happens() {
    let mut world = World::new(None);
    world.driven.append_to_all();
    assert!(world.seen().is_empty());
    world.order(Order::Next(Next::At(2000)));
    world.driven.pass_seconds(1);
    assert_eq!(world.seen(), ["Some(1) 1"]);
    assert_eq!(world.driven.shard.next_timer_ms(), Some(2000));
    world.driven.pass_seconds(3);
    assert_eq!(world.seen(), ["Some(1) 1"]);
    assert_eq!(world.driven.shard.partitions.active().count(), 0);
    world.driven.append_to_all();
    world.set("retention.ms", "5");
    assert_eq!(world.seen(), ["Some(1) 2"; 2]);
    world.order(Order::Next(Next::At(0)));
    assert_eq!(world.seen(), ["Some(1) 2"; 2], "a time in the past means the next turn");
    world.order(Order::Next(Next::Stop));
    assert_eq!(world.seen(), ["Some(1) 2", "stop"]);
}

#[test]
fn service_on_request_ends_with_its_round_and_is_refused_without_a_replica() {
    let mut world = World::new(None);
    world.order(Order::Confirm(1));
    world.order(Order::Confirm(2));
    world.new_round();
    assert_eq!(
        world.seen(),
        ["Some(1) 0", "Some(1) 0 true", "Some(1) 0", "Some(1) 0 false", "stop"]
    );
    let (reply, refusal) = Reply::channel();
    let elsewhere = PartitionKey { partition: 99, ..KEY };
    world.driven.shard.calls().serve(elsewhere, Order::Refused(reply));
    world.driven.settle();
    assert_eq!(refusal.try_recv(), Ok(Unserved::NotLeading));
}

#[test]
fn service_of_a_topic_survives_a_new_round_and_holds_back_retention() {
    let mut world = World::new(Some(|config| config.max_batch_size > 999));
    assert_eq!(world.seen().first().map(String::as_str), Some("None 0"));
    world.driven.append_to_all();
    world.new_round();
    let seen = world.seen();
    assert!(!seen.contains(&"stop".into()) && seen.last().unwrap().starts_with("Some(2)"));
    assert_eq!(world.start_after_retention(), 0);
    world.order(Order::Floor(1));
    assert_eq!(world.start_after_retention(), 1);
    world.driven.append_to_all();
    assert_eq!(world.start_after_retention(), 1);
    world.seen();
    world.set("max.message.bytes", "999");
    assert_eq!(world.seen(), ["stop"]);
    assert_eq!(world.start_after_retention(), 2);
}

#[test]
fn append_call_accepts_the_time_of_another_clock_and_a_batch_larger_than_a_segment() {
    let mut world = World::new(None);
    world.set("max.message.bytes", "4000000");
    world.set("segment.bytes", "1048576");
    world.set("message.timestamp.before.max.ms", "1000");
    for (offset, timestamp) in (0..).zip([0, i64::MAX / 2]) {
        let (mut builder, value) = (BatchBuilder::new(), vec![0; 3 << 19]);
        let record = NewRecord { timestamp, value: Some(&value), ..NewRecord::default() };
        builder.append(&record).unwrap();
        let batch = builder.build(Compression::None, ProducerStamp::NONE).unwrap();
        assert_eq!(world.append(batch), Ok(offset));
    }
}

#[test]
fn append_call_detects_duplicates_and_applies_the_checks_of_produce() {
    let mut world = World::new(None);
    let stamp = ProducerStamp { producer_id: 5, producer_epoch: 0, base_sequence: 0 };
    let plain = |size| batch(size, ProducerStamp::NONE);
    let appended = [batch(1, stamp), batch(1, stamp), plain(1)].map(|it| world.append(it));
    assert_eq!(appended, [Ok(0), Ok(0), Ok(1)]);
    assert_eq!(world.append(plain(3 << 20)), Err(ErrorCode::MESSAGE_TOO_LARGE));
    assert_eq!(world.append(plain(1).slice(..30)), Err(ErrorCode::INVALID_RECORD));
    world.set("cleanup.policy", "compact");
    assert_eq!(world.append(plain(1)), Err(ErrorCode::INVALID_RECORD));
    world.set("fence.lock", "lock");
    assert_eq!(world.append(plain(1)), Err(ErrorCode::POLICY_VIOLATION));
}
