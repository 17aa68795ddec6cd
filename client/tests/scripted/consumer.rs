//! The consumer under faults: it returns every record once and in order, and no corrupt record.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, OffsetReset, Start};
use synod_client::wire::batch::{BatchBuilder, BatchHeader, HEADER_SIZE, NewRecord, ProducerStamp};
use synod_client::wire::messages::fetch::{
    FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData,
};
use synod_client::wire::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use synod_client::wire::{ApiKey, ErrorCode, Records};
use synod_client::{Compression, Error};
use synod_log::random::Random;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::fake::{Call, Fake, Reply, basics, cluster};

/// Records per batch.
pub(crate) const BATCH: i64 = 5;

/// A batch of records whose values are their offsets.
pub(crate) fn batch(base_offset: i64, codec: Compression) -> Bytes {
    let mut builder = BatchBuilder::new();
    for offset in base_offset..base_offset + BATCH {
        let value = offset.to_string();
        let value = Some(value.as_bytes());
        builder.append(&NewRecord { value, ..NewRecord::default() }).unwrap();
    }
    let mut bytes = BytesMut::from(&builder.build(codec, ProducerStamp::NONE).unwrap()[..]);
    let header = BatchHeader { base_offset, ..BatchHeader::parse(&bytes).unwrap() };
    bytes[..HEADER_SIZE].copy_from_slice(&header.to_bytes());
    bytes.freeze()
}

/// Responds to ListOffsets for a log from `start` to `end`.
pub(crate) fn list_offsets(call: &Call, start: i64, end: i64) -> Reply {
    let request: ListOffsetsRequest = call.request();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|asked| ListOffsetsPartitionResponse {
            partition_index: asked.partition_index,
            offset: match asked.timestamp {
                -1 => end,
                -2 => start,
                time => time.clamp(start, end),
            },
            timestamp: asked.timestamp,
            ..ListOffsetsPartitionResponse::default()
        });
        ListOffsetsTopicResponse {
            name: topic.name,
            partitions: partitions.collect(),
            ..ListOffsetsTopicResponse::default()
        }
    });
    call.answer(&ListOffsetsResponse { topics: topics.collect(), ..Default::default() })
}

/// Responds to a fetch; `serve` returns each partition's records or error.
pub(crate) fn fetch(
    call: &Call,
    mut serve: impl FnMut(i32, i64) -> Result<Bytes, ErrorCode>,
) -> Reply {
    let request: FetchRequest = call.request();
    let responses = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|asked| {
            let served = serve(asked.partition, asked.fetch_offset);
            PartitionData {
                partition_index: asked.partition,
                error_code: served.as_ref().err().copied().unwrap_or(ErrorCode::NONE),
                high_watermark: 1_000_000,
                records: Records::from(served.unwrap_or_default()),
                ..PartitionData::default()
            }
        });
        FetchableTopicResponse {
            topic: topic.topic,
            partitions: partitions.collect(),
            ..FetchableTopicResponse::default()
        }
    });
    call.answer(&FetchResponse { responses: responses.collect(), ..FetchResponse::default() })
}

async fn consumer(fake: &Fake, config: ConsumerConfig, start: Start) -> Consumer {
    let mut consumer = Consumer::new(cluster(fake.address).await, config).unwrap();
    consumer.assign_topic("t", start).await.unwrap();
    consumer
}

#[tokio::test]
async fn records_are_returned_once_and_in_order_under_random_faults() {
    const END: i64 = 300;
    for seed in 1..20 {
        let (listener, address) = Fake::bind().await;
        let mut random = Random::new(seed);
        let fake = Fake::run(listener, move |call| {
            if let Some(reply) = basics(call, &[address], &[1, 1]) {
                return reply;
            }
            if call.key == ApiKey::LIST_OFFSETS {
                return list_offsets(call, 0, END);
            }
            assert_eq!(call.key, ApiKey::FETCH);
            match random.below(10) {
                0 => Reply::Close,
                1 => fetch(call, |_, _| Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
                2 => fetch(call, |_, _| Err(ErrorCode::KAFKA_STORAGE_ERROR)),
                3 => fetch(call, |_, _| Ok(Bytes::new())),
                _ => fetch(call, |_, offset| {
                    let first = offset - offset % BATCH;
                    let codec = Compression::ALL[(first / BATCH) as usize % 5];
                    let mut bytes = BytesMut::from(&batch(first, codec)[..]);
                    if first + BATCH < END {
                        // The size limit can cut off a response in the middle of a batch.
                        let next = batch(first + BATCH, Compression::None);
                        let cut = random.below(next.len() as u64 + 1) as usize;
                        bytes.extend_from_slice(&next[..cut]);
                    }
                    Ok(if first >= END { Bytes::new() } else { bytes.freeze() })
                }),
            }
        });
        // Start in the middle of a batch; the broker returns the whole batch.
        let mut consumer = consumer(&fake, ConsumerConfig::default(), Start::Offset(7)).await;
        let mut next = BTreeMap::from([(0, 7), (1, 7)]);
        while next.values().any(|&next| next < END) {
            let record = consumer.next().await.unwrap();
            let expected = next.get_mut(&record.partition).unwrap();
            assert_eq!(record.offset, *expected, "seed {seed}");
            assert_eq!(record.value.unwrap(), record.offset.to_string());
            *expected += 1;
            let partition = TopicPartition::new("t", record.partition);
            assert_eq!(consumer.position(&partition).unwrap(), *expected);
        }
    }
}

/// A partition from `start` to 100, with a script for fetches.
async fn partition(start: i64, mut script: impl FnMut(&Call) -> Reply + Send + 'static) -> Fake {
    let (listener, address) = Fake::bind().await;
    Fake::run(listener, move |call| {
        basics(call, &[address], &[1]).unwrap_or_else(|| match call.key {
            ApiKey::LIST_OFFSETS => list_offsets(call, start, 100),
            _ => script(call),
        })
    })
}

/// The fetch result at an offset of a log from 50 to 100.
fn serve(offset: i64) -> Result<Bytes, ErrorCode> {
    match offset {
        50..100 => Ok(batch(offset - offset % BATCH, Compression::None)),
        100 => Ok(Bytes::new()),
        _ => Err(ErrorCode::OFFSET_OUT_OF_RANGE),
    }
}

#[tokio::test]
async fn each_start_position_resolves_to_the_expected_offset() {
    let fake = partition(50, |call| fetch(call, |_, offset| serve(offset))).await;
    let starts = [
        (Start::Beginning, 50),
        (Start::Offset(63), 63),
        (Start::Last(3), 97),
        (Start::Last(1000), 50),
        (Start::Timestamp(77), 77),
    ];
    for (start, expected) in starts {
        let mut consumer = consumer(&fake, ConsumerConfig::default(), start).await;
        assert_eq!(consumer.next().await.unwrap().offset, expected, "{start:?}");
    }
    let mut consumer = consumer(&fake, ConsumerConfig::default(), Start::End).await;
    assert_eq!(consumer.poll(Duration::ZERO).await.unwrap(), []);
    let partition = TopicPartition::new("t", 0);
    assert_eq!(consumer.position(&partition).unwrap(), 100);
    consumer.seek(&partition, Start::Offset(60)).await.unwrap();
    assert_eq!(consumer.next().await.unwrap().offset, 60);
    // A seek discards the prefetched records.
    consumer.seek(&partition, Start::Offset(90)).await.unwrap();
    assert_eq!(consumer.next().await.unwrap().offset, 90);
    let unknown = TopicPartition::new("t", 1);
    assert!(matches!(consumer.seek(&unknown, Start::End).await, Err(Error::Config(_))));
}

/// The next fetch is in flight while the caller processes the previous records.
#[tokio::test]
async fn consumer_prefetches_between_polls() {
    let (asked, mut asks) = tokio::sync::mpsc::unbounded_channel();
    let fake = partition(50, move |call| {
        fetch(call, |_, offset| {
            let _ = asked.send(offset);
            serve(offset)
        })
    })
    .await;
    let mut consumer = consumer(&fake, ConsumerConfig::default(), Start::Beginning).await;
    let records = consumer.poll(Duration::from_secs(20)).await.unwrap();
    assert_eq!(records.last().unwrap().offset, 54);
    for expected in [50, 55] {
        let ask = tokio::time::timeout(Duration::from_secs(20), asks.recv()).await;
        assert_eq!(ask.expect("asked for without a poll"), Some(expected));
    }
}

#[tokio::test]
async fn out_of_range_offset_follows_the_reset_policy() {
    let fake = partition(50, |call| fetch(call, |_, offset| serve(offset))).await;
    let reset = |reset| ConsumerConfig::default().offset_reset(reset);
    for gone in [3, 500] {
        let mut from_start =
            consumer(&fake, reset(OffsetReset::Beginning), Start::Offset(gone)).await;
        assert_eq!(from_start.next().await.unwrap().offset, 50);
        let mut failing = consumer(&fake, reset(OffsetReset::Fail), Start::Offset(gone)).await;
        let error = failing.next().await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::OFFSET_OUT_OF_RANGE));
    }
}

#[tokio::test]
async fn corrupt_batch_is_an_error_until_it_is_repaired() {
    let mut served = 0;
    let fake = partition(50, move |call| {
        fetch(call, |_, offset| {
            let mut bytes = BytesMut::from(&serve(offset)?[..]);
            if offset == 55 {
                served += 1;
                if served <= 2 {
                    let last = bytes.len() - 2;
                    bytes[last] ^= 0x10;
                }
            }
            Ok(bytes.freeze())
        })
    })
    .await;
    let mut consumer = consumer(&fake, ConsumerConfig::default(), Start::Beginning).await;
    let mut errors = 0;
    for expected in 50..65 {
        let record = loop {
            match consumer.next().await {
                Ok(record) => break record,
                Err(error) => {
                    assert!(matches!(error, Error::Corrupt { .. }), "{error}");
                    assert!(error.to_string().contains("offset 55"), "{error}");
                    errors += 1;
                }
            }
        };
        assert_eq!(record.offset, expected);
    }
    assert_eq!(errors, 2);
}

#[tokio::test]
async fn decompression_bomb_is_an_error() {
    let fake = partition(0, |call| {
        fetch(call, |_, _| {
            let mut builder = BatchBuilder::new();
            let zeros = vec![0; 4 << 20];
            builder.append(&NewRecord { value: Some(&zeros), ..NewRecord::default() }).unwrap();
            Ok(builder.build(Compression::Zstd, ProducerStamp::NONE).unwrap())
        })
    })
    .await;
    let config = ConsumerConfig::default().max_batch_size(1 << 20);
    let mut consumer = consumer(&fake, config, Start::Beginning).await;
    let error = consumer.next().await.unwrap_err();
    assert!(error.to_string().contains("larger than 1048576 bytes"), "{error}");
}

#[tokio::test]
async fn prefetching_stops_at_the_buffer_size() {
    let fetches = Arc::new(Mutex::new(0));
    let fake = partition(0, {
        let fetches = fetches.clone();
        move |call| {
            *fetches.lock().unwrap() += 1;
            fetch(call, |_, offset| Ok(batch(offset, Compression::None)))
        }
    })
    .await;
    let one_batch = batch(0, Compression::None).len();
    let config = ConsumerConfig::default().max_buffered_size(one_batch * 3).max_poll_records(1);
    let mut consumer = consumer(&fake, config, Start::Beginning).await;
    assert_eq!(consumer.next().await.unwrap().offset, 0);
    consumer.pause(&TopicPartition::new("t", 0)).unwrap();
    // The only partition is paused, so the poll times out.
    assert_eq!(consumer.poll(Duration::from_millis(1)).await.unwrap(), []);
    consumer.resume(&TopicPartition::new("t", 0)).unwrap();
    for expected in 1..100 {
        assert_eq!(consumer.next().await.unwrap().offset, expected);
        let ahead = *fetches.lock().unwrap() * BATCH - expected;
        assert!(ahead <= 5 * BATCH, "{ahead} records ahead");
    }
}

#[tokio::test]
async fn paused_partition_keeps_its_position_and_record_order() {
    pause_in_turn(ConsumerConfig::default()).await;
}

#[tokio::test]
async fn a_paused_partition_that_fills_the_buffer_does_not_block_the_others() {
    pause_in_turn(ConsumerConfig::default().max_buffered_size(1)).await;
}

async fn pause_in_turn(config: ConsumerConfig) {
    let (listener, address) = Fake::bind().await;
    let fake = Fake::run(listener, move |call| {
        basics(call, &[address], &[1, 1]).unwrap_or_else(|| match call.key {
            ApiKey::LIST_OFFSETS => list_offsets(call, 0, 1000),
            _ => fetch(call, |_, offset| Ok(batch(offset, Compression::None))),
        })
    });
    let mut consumer = consumer(&fake, config.max_poll_records(1), Start::Beginning).await;
    let mut next = [0, 0];
    for turn in 0..200 {
        let paused = TopicPartition::new("t", (turn / 20) % 2);
        if turn % 20 == 0 {
            let other = TopicPartition::new("t", 1 - paused.partition);
            consumer.pause(&paused).unwrap();
            consumer.resume(&other).unwrap();
        }
        let record = consumer.poll(Duration::from_secs(20)).await.unwrap().remove(0);
        assert_ne!(record.partition, paused.partition);
        let next = &mut next[record.partition as usize];
        assert_eq!(record.offset, *next);
        *next += 1;
    }
    assert_eq!(next, [100, 100]);
}

#[tokio::test]
async fn a_consumer_that_is_not_polled_does_not_block_other_users_of_its_cluster() {
    let (listener, address) = Fake::bind().await;
    let ((open, gate), (ask, mut asked)) = (watch::channel(false), watch::channel(false));
    let mut has_fetched = false;
    let _fake = Fake::run(listener, move |call| match (call.key, basics(call, &[address], &[1])) {
        (ApiKey::METADATA, Some(Reply::Bytes(bytes))) if has_fetched => {
            ask.send_replace(true);
            Reply::Gated(gate.clone(), bytes)
        }
        (_, Some(reply)) => reply,
        (ApiKey::LIST_OFFSETS, None) => list_offsets(call, 0, 0),
        (_, None) => {
            has_fetched = true;
            fetch(call, |_, _| Err(ErrorCode::NOT_LEADER_OR_FOLLOWER))
        }
    });
    let cluster = cluster(address).await;
    let mut consumer = Consumer::new(cluster.clone(), ConsumerConfig::default()).unwrap();
    consumer.assign_topic("t", Start::Beginning).await.unwrap();
    // The application stops polling while the consumer waits for metadata.
    tokio::select! {
        record = consumer.next() => panic!("{record:?}"),
        _ = asked.wait_for(|asked| *asked) => {}
    }
    open.send_replace(true);
    let refreshed = timeout(Duration::from_secs(20), cluster.refresh_topic("t")).await;
    refreshed.expect("the refresh does not wait for the consumer").unwrap();
}
