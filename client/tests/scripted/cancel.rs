//! Cancellation safety: dropping a future at any await point loses, repeats and blocks nothing.

use std::collections::BTreeSet;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::consumer::{Consumer, ConsumerConfig, Start};
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_client::{Cluster, Compression};

use crate::consumer::{BATCH, batch};
use crate::world::World;

/// Cancels a future that is still pending after `polls` polls.
struct PollLimit<F> {
    future: F,
    polls: usize,
}

impl<F: Future + Unpin> Future for PollLimit<F> {
    type Output = Option<F::Output>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if self.polls == 0 {
            return Poll::Ready(None);
        }
        self.polls -= 1;
        match Pin::new(&mut self.future).poll(context) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending if self.polls == 0 => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    }
}

async fn poll_at_most<F: Future>(polls: usize, future: F) -> Option<F::Output> {
    let dropped = PollLimit { future: pin!(future), polls }.await;
    // Let background tasks run before the next attempt.
    tokio::task::yield_now().await;
    dropped
}

/// Retries with a growing poll limit until it completes. Also returns the number of cancellations.
async fn with_growing_poll_limit<T, F: Future<Output = T>>(
    mut attempt: impl FnMut() -> F,
) -> (T, usize) {
    for polls in 1.. {
        if let Some(output) = poll_at_most(polls, attempt()).await {
            return (output, polls - 1);
        }
    }
    unreachable!("the numbers do not end")
}

/// Starts one broker with `records` records in each partition.
async fn world(partitions: usize, records: i64) -> World {
    let world = World::start(1, partitions, 1).await;
    for partition in &mut world.state().partitions {
        for base in (0..records).step_by(BATCH as usize) {
            partition.append(batch(0, Compression::None)).unwrap();
            assert_eq!(partition.log.values.len() as i64, base + BATCH);
        }
    }
    world
}

#[tokio::test]
async fn cancelled_reads_neither_lose_nor_repeat_records() {
    let world = world(2, 200).await;
    let settings = ConsumerConfig::default().max_poll_records(7);
    let mut consumer = Consumer::new(world.cluster().await, settings).unwrap();
    let all = || (0..2).map(|partition| (TopicPartition::new("t", partition), Start::Beginning));
    let mut dropped = 0;
    let mut polls = 0;
    loop {
        polls += 1;
        match poll_at_most(polls, consumer.assign(all())).await {
            Some(assigned) => break assigned.unwrap(),
            None => dropped += 1,
        }
    }
    assert!(dropped > 0, "it waits for the offsets");
    let mut next = [0, 0];
    for turn in 0.. {
        if next == [200, 200] {
            break;
        }
        let polls = 1 + turn % 4;
        let records = match turn % 2 {
            0 => poll_at_most(polls, consumer.next()).await.map(|record| vec![record.unwrap()]),
            _ => {
                let time_limit = Duration::from_secs(20);
                poll_at_most(polls, consumer.poll(time_limit)).await.map(Result::unwrap)
            }
        };
        for record in records.unwrap_or_default() {
            let next = &mut next[record.partition as usize];
            assert_eq!(record.offset, *next, "nothing is lost, nothing comes twice");
            *next += 1;
        }
        if turn % 50 == 49 {
            // A cancelled seek leaves the position unchanged.
            let partition = TopicPartition::new("t", 0);
            let place = consumer.position(&partition).unwrap();
            if poll_at_most(1, consumer.seek(&partition, Start::Beginning)).await.is_none() {
                assert_eq!(consumer.position(&partition).unwrap(), place);
            }
        }
    }
}

#[tokio::test]
async fn cancelled_send_writes_nothing_and_dropped_delivery_is_still_written() {
    const RECORDS: usize = 60;
    let world = World::start(1, 1, 1).await;
    // The buffer holds one record, so most sends have to wait.
    let settings = ProducerConfig::default().max_request_size(1024).buffer_size(1024);
    let producer = Producer::new(world.cluster().await, settings).unwrap();
    let value = |number: usize| Bytes::from(format!("{number:0900}"));
    let mut dropped = 0;
    for number in 0..RECORDS {
        let record = ProducerRecord::new("t").partition(0).value(value(number));
        let (sent, times) = with_growing_poll_limit(|| producer.send(record.clone())).await;
        dropped += times;
        let delivery = sent.unwrap();
        if number % 2 == 0 {
            let _ = poll_at_most(1 + number % 3, delivery).await;
        }
        let _ = poll_at_most(number % 3, producer.flush()).await;
    }
    assert!(dropped > RECORDS / 4, "only {dropped} were given up");
    producer.close().await;
    let state = world.state();
    assert_eq!(state.partitions[0].log.values, (0..RECORDS).map(value).collect::<Vec<_>>());
}

#[tokio::test]
async fn cancelled_close_still_delivers_buffered_records() {
    let world = World::start(1, 1, 1).await;
    for polls in 1..6 {
        // All producers of this cluster get the same id.
        let settings = ProducerConfig::default().idempotent(false);
        let producer = Producer::new(world.cluster().await, settings).unwrap();
        let record = ProducerRecord::new("t").partition(0).value(format!("{polls}"));
        let delivery = producer.send(record).await.unwrap();
        let _ = poll_at_most(polls, producer.close()).await;
        delivery.await.unwrap();
    }
    assert_eq!(world.state().partitions[0].log.values.len(), 5);
}

#[tokio::test]
async fn responses_still_match_their_requests_after_cancellations() {
    let world = world(3, 50).await;
    let (cluster, dropped) = with_growing_poll_limit(|| Cluster::connect(world.config())).await;
    assert!(dropped > 0);
    let cluster = cluster.unwrap();
    let admin = Admin::new(cluster.clone());
    for _ in 0..3 {
        let (topics, _) = with_growing_poll_limit(|| admin.topics()).await;
        assert_eq!(topics.unwrap().len(), 1);
        let (topic, _) = with_growing_poll_limit(|| admin.topic("t")).await;
        assert_eq!(topic.unwrap().partitions.len(), 3);
        let (known, _) = with_growing_poll_limit(|| cluster.refresh_metadata()).await;
        assert!(known.unwrap().topic("t").is_some());
        let all = || (0..3).map(|partition| TopicPartition::new("t", partition));
        let isolation = Isolation::ReadUncommitted;
        let ask = || cluster.list_offsets(all(), OffsetSpec::End, isolation);
        let (ends, dropped) = with_growing_poll_limit(ask).await;
        assert!(dropped > 0);
        let ends: BTreeSet<_> =
            ends.into_values().map(|end| end.unwrap().unwrap().offset).collect();
        assert_eq!(ends, BTreeSet::from([50]), "each answer belongs to its question");
    }
}
