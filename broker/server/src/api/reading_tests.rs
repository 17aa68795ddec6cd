//! Tests of the content and timing of responses to consumers, on a simulated disk.

use std::time::Duration;

use synod_cluster::config::Config;
use synod_cluster::controller::request::{CreateTopics, NewTopic};
use synod_cluster::metadata::TopicId;
use synod_log::batch::Batch;
use synod_replica::partition::Acks;
use synod_replica::partition::lone::{Harness, KEY, plain};
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};
use synod_wire::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use synod_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use synod_wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use synod_wire::{ErrorCode, RequestHeader, Str};
use tokio::sync::watch;
use tokio::time::Instant;

use super::admin_tests::{call, with_shards};
use crate::context::Context;

const PARTITION: i32 = KEY.partition.cast_signed();

/// How long the fetches here may wait, by a clock that jumps.
const WAIT: Duration = Duration::from_secs(20);

/// Runs `test` beside a partition of topic "t" that its broker leads in round 1, and has not yet
/// carried out the latest metadata.
async fn with_partition(test: impl AsyncFnOnce(&Context, &mut Harness)) {
    let (_unsettled, settled) = watch::channel(0);
    with_shards(Config::default(), vec![settled], async |context| {
        let topic = NewTopic {
            partition_count: Some(PARTITION + 1),
            ..NewTopic::with_defaults(TopicId::of(KEY), "t")
        };
        let request = CreateTopics { topics: vec![topic], validate_only: false };
        context.controller().create_topics(request).await.unwrap()[0].as_ref().unwrap();
        let mut harness = Harness::ready();
        context.partitions().update([harness.partition.view().clone()], []);
        test(context, &mut harness).await;
    })
    .await;
}

async fn fetch(context: &Context, version: i16, wanted: &[(&str, i64)]) -> (FetchResponse, bool) {
    send_fetch(context, version, fetch_request(wanted)).await
}

fn fetch_request(wanted: &[(&str, i64)]) -> FetchRequest {
    let topic = |&(topic, fetch_offset): &(&str, i64)| FetchTopic {
        topic: Str::from(topic),
        partitions: vec![FetchPartition {
            partition: PARTITION,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        }],
        ..FetchTopic::default()
    };
    FetchRequest {
        max_wait_ms: i32::try_from(WAIT.as_millis()).unwrap(),
        min_bytes: 1,
        topics: wanted.iter().map(topic).collect(),
        ..FetchRequest::default()
    }
}

/// Returns the response, and whether it took the whole of [`WAIT`].
async fn send_fetch(
    context: &Context,
    version: i16,
    request: FetchRequest,
) -> (FetchResponse, bool) {
    let handler = |context, header: RequestHeader, request| async move {
        super::records::fetch::handle(context, &header, request).await
    };
    let begun = Instant::now();
    let response = call(context, handler, version, request).await;
    (response, begun.elapsed() >= WAIT)
}

fn partitions(response: &FetchResponse) -> Vec<&PartitionData> {
    response.responses.iter().flat_map(|topic| &topic.partitions).collect()
}

#[tokio::test(start_paused = true)]
async fn unknown_partition_does_not_end_the_long_poll_for_other_partitions() {
    with_partition(async |context, _| {
        for (wanted, waits) in [
            (&[("t", 0), ("gone", 0)][..], true),
            (&[("gone", 0), ("t", 0)], true),
            (&[("gone", 0), ("gone too", 0)], false),
            (&[], false),
            (&[("t", 0)], true),
            (&[("t", 5), ("gone", 0)], false),
        ] {
            let (response, waited) = fetch(context, 12, wanted).await;
            assert_eq!(waited, waits, "{wanted:?}");
            for (partition, (topic, offset)) in partitions(&response).iter().zip(wanted) {
                let expected = match (*topic, offset) {
                    ("t", 0) => ErrorCode::NONE,
                    ("t", _) => ErrorCode::OFFSET_OUT_OF_RANGE,
                    _ => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                };
                assert_eq!(partition.error_code, expected, "{topic}");
            }
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn request_waits_until_the_new_leader_has_taken_over() {
    with_partition(async |context, harness| {
        let lead = async {
            tokio::task::yield_now().await;
            harness.lead(2);
        };
        let (found, ()) = tokio::join!(end_of(context, 1, 2), lead);
        assert_eq!(found, (1, 0));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn fetch_at_an_undecided_offset_waits() {
    with_partition(async |context, harness| {
        let answer = harness.append(plain(&["a", "b", "c"]), Acks::All);
        for (offset, code, waits) in [
            (0, ErrorCode::NONE, true),
            (1, ErrorCode::NONE, true),
            (3, ErrorCode::NONE, true),
            (4, ErrorCode::OFFSET_OUT_OF_RANGE, false),
        ] {
            let (response, waited) = fetch(context, 12, &[("t", offset)]).await;
            let [found] = partitions(&response)[..] else { panic!("{response:?}") };
            assert_eq!((found.error_code, waited), (code, waits), "offset {offset}");
            assert_eq!(found.records.size(), 0);
        }
        harness.quiesce();
        assert!(answer.try_recv().is_ok());
        let (response, waited) = fetch(context, 12, &[("t", 1)]).await;
        assert!(!waited && partitions(&response)[0].records.size() > 0);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn fetch_that_a_size_limit_has_cut_does_not_wait_for_min_bytes() {
    with_partition(async |context, harness| {
        for _ in 0..3 {
            harness.append(plain(&[&"x".repeat(300)]), Acks::All);
            harness.quiesce();
        }
        for (partition_limit, max_bytes, offset, waits) in [
            (1000, 9000, 0, false),
            (9000, 1000, 0, false),
            (1, 9000, 0, false),
            (1000, 1000, 1, true),
        ] {
            let mut request =
                FetchRequest { min_bytes: 1000, max_bytes, ..fetch_request(&[("t", offset)]) };
            request.topics[0].partitions[0].partition_max_bytes = partition_limit;
            let (response, waited) = send_fetch(context, 12, request).await;
            assert_eq!(waited, waits, "limits {partition_limit} and {max_bytes}");
            assert!((1..1000).contains(&partitions(&response)[0].records.size()));
        }
    })
    .await;
}

/// Offset and leader epoch at a special timestamp.
async fn offset_at(context: &Context, timestamp: i64) -> (i64, i32) {
    let partition = ListOffsetsPartition {
        partition_index: PARTITION,
        timestamp,
        ..ListOffsetsPartition::default()
    };
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions: vec![partition] }];
    let request = ListOffsetsRequest { topics, ..ListOffsetsRequest::default() };
    let handler = |context, header: RequestHeader, request| async move {
        super::records::list_offsets::handle(context, &header, request).await
    };
    let response = call(context, handler, 7, request).await;
    let found = &response.topics[0].partitions[0];
    assert_eq!(found.error_code, ErrorCode::NONE);
    (found.offset, found.leader_epoch)
}

fn batch_at(timestamps: &[i64]) -> Batch {
    let mut builder = BatchBuilder::new();
    for &timestamp in timestamps {
        builder.append(&NewRecord { timestamp, ..NewRecord::default() }).unwrap();
    }
    Batch::parse(builder.build(Compression::None, ProducerStamp::NONE).unwrap()).unwrap().0
}

#[tokio::test]
async fn search_by_time_finds_the_first_remaining_record_after_every_trim() {
    const MAX_TIMESTAMP: i64 = -3;
    const TIMES: [i64; 12] = [9, 1, 2, 8, 6, 3, 4, 6, 1, 5, 2, 3];
    with_partition(async |context, harness| {
        for timestamps in TIMES.chunks(3) {
            harness.append(batch_at(timestamps), Acks::All);
            harness.quiesce();
        }
        for start in 0..=TIMES.len() {
            harness.partition.delete(Some(start as u64), None, &mut harness.effects).unwrap();
            harness.quiesce();
            let greatest = TIMES[start..].iter().copied().max().unwrap_or(0);
            for query in (0..=10).chain([MAX_TIMESTAMP]) {
                let time = if query == MAX_TIMESTAMP { greatest } else { query };
                let expected = (start..TIMES.len()).find(|offset| TIMES[*offset] >= time);
                let (found, _) = offset_at(context, query).await;
                assert_eq!(usize::try_from(found).ok(), expected, "{query} from offset {start}");
            }
        }
    })
    .await;
}

/// Where a leader epoch ended, for a client that knows of the one in `current`: the epoch that is
/// answered, and the offset.
async fn end_of(context: &Context, leader_epoch: i32, current: i32) -> (i32, i64) {
    let partition = OffsetForLeaderPartition {
        partition: PARTITION,
        current_leader_epoch: current,
        leader_epoch,
    };
    let topics = vec![OffsetForLeaderTopic { topic: "t".into(), partitions: vec![partition] }];
    let request = OffsetForLeaderEpochRequest { topics, ..OffsetForLeaderEpochRequest::default() };
    let handler = |context, header: RequestHeader, request| async move {
        super::records::offset_for_leader_epoch::handle(context, &header, request).await
    };
    let response = call(context, handler, 4, request).await;
    let found = &response.topics[0].partitions[0];
    assert_eq!(found.error_code, ErrorCode::NONE);
    (found.leader_epoch, found.end_offset)
}

#[tokio::test]
async fn latest_offset_has_the_current_leader_epoch_which_later_leaders_can_resolve() {
    const LATEST: i64 = -1;
    const EARLIEST: i64 = -2;
    with_partition(async |context, harness| {
        harness.lead(2);
        assert_eq!(offset_at(context, LATEST).await, (0, 2));
        harness.lead(3);
        assert_eq!(end_of(context, 2, -1).await, (2, 0), "nobody has written yet");
        let _answer = harness.append(plain(&["a", "b"]), Acks::All);
        assert_eq!(end_of(context, 3, -1).await, (3, 2), "a reader at the end is not ahead");
        harness.quiesce();
        harness.lead(4);
        harness.lead(5);
        assert_eq!(offset_at(context, LATEST).await, (2, 5));
        assert_eq!(offset_at(context, EARLIEST).await, (0, 3));
        for epoch in [3, 4, 5] {
            assert_eq!(end_of(context, epoch, -1).await, (epoch, 2));
        }
        assert_eq!(end_of(context, 6, -1).await, (-1, -1));
    })
    .await;
}
