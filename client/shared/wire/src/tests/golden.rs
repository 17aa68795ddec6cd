//! Versions that the crate `kafka-protocol` lacks, as Apache Kafka's own classes write them.

use std::fmt::Debug;

use crate::messages::describe_log_dirs::{DescribeLogDirsResponse, DescribeLogDirsResult};
use crate::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup,
    DescribeShareGroupOffsetsResponsePartition, DescribeShareGroupOffsetsResponseTopic,
};
use crate::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use crate::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use crate::messages::share_acknowledge::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use crate::messages::share_fetch::ShareFetchRequest;
use crate::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use crate::tests::{decode_any, encode_any};
use crate::{ErrorCode, Message, Uuid};

const ID: Uuid = Uuid([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]);

#[track_caller]
fn check<M: Message + Debug>(version: i16, message: &M, hex: &str) {
    let encoded = encode_any(message, version).expect("it has a form in this version");
    let shown: String = encoded.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(shown, hex);
    assert_eq!(&decode_any::<M>(encoded, version).expect("it reads what it wrote"), message);
}

#[test]
fn offsets_are_committed_by_topic_id() {
    let partition = OffsetCommitRequestPartition {
        partition_index: 1,
        committed_offset: 5,
        committed_leader_epoch: 2,
        committed_metadata: Some("x".into()),
    };
    let topic = OffsetCommitRequestTopic {
        topic_id: ID,
        partitions: vec![partition],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: "g".into(),
        generation_id_or_member_epoch: 3,
        member_id: "m".into(),
        topics: vec![topic],
        ..Default::default()
    };
    let hex = "026700000003026d00020102030405060708090a0b0c0d0e0f10020000000100000000000000050000\
               00020278000000";
    check(10, &request, hex);
    let error_code = ErrorCode::UNKNOWN_TOPIC_ID;
    let partition = OffsetCommitResponsePartition { partition_index: 1, error_code };
    let topic = OffsetCommitResponseTopic {
        topic_id: ID,
        partitions: vec![partition],
        ..Default::default()
    };
    let response = OffsetCommitResponse { topics: vec![topic], ..Default::default() };
    check(10, &response, "00000000020102030405060708090a0b0c0d0e0f1002000000010064000000");
}

#[test]
fn offsets_are_fetched_by_topic_id() {
    let topic =
        OffsetFetchRequestTopics { topic_id: ID, partition_indexes: vec![1], ..Default::default() };
    let group = OffsetFetchRequestGroup {
        group_id: "g".into(),
        member_id: Some("m".into()),
        member_epoch: 3,
        topics: Some(vec![topic]),
    };
    let request =
        OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
    let hex = "020267026d00000003020102030405060708090a0b0c0d0e0f10020000000100000100";
    check(10, &request, hex);
    let partition = OffsetFetchResponsePartitions {
        partition_index: 1,
        committed_offset: 5,
        committed_leader_epoch: 2,
        metadata: Some("x".into()),
        ..Default::default()
    };
    let topic = OffsetFetchResponseTopics {
        topic_id: ID,
        partitions: vec![partition],
        ..Default::default()
    };
    let group = OffsetFetchResponseGroup {
        group_id: "g".into(),
        topics: vec![topic],
        error_code: ErrorCode::NONE,
    };
    let response = OffsetFetchResponse { groups: vec![group], ..Default::default() };
    let hex = "00000000020267020102030405060708090a0b0c0d0e0f10020000000100000000000000050000000202\
               780000000000000000";
    check(10, &response, hex);
}

#[test]
fn a_log_directory_may_be_cordoned() {
    let result = DescribeLogDirsResult {
        log_dir: "/d".into(),
        total_bytes: 7,
        usable_bytes: 6,
        is_cordoned: true,
        ..Default::default()
    };
    let response = DescribeLogDirsResponse { results: vec![result], ..Default::default() };
    let hex = "000000000000020000032f640100000000000000070000000000000006010000";
    check(5, &response, hex);
}

#[test]
fn marker_includes_the_transaction_version() {
    let topic = WritableTxnMarkerTopic { name: "t".into(), partition_indexes: vec![1] };
    let marker = WritableTxnMarker {
        producer_id: 5,
        producer_epoch: 3,
        transaction_result: true,
        topics: vec![topic],
        coordinator_epoch: 4,
        transaction_version: 2,
        synod: 0,
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker] };
    check(2, &request, "02000000000000000500030102027402000000010000000004020000");
}

#[test]
fn share_requests_have_an_acquire_mode_and_renewals() {
    let fetch = ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some("m".into()),
        share_session_epoch: 1,
        max_wait_ms: 2,
        min_bytes: 3,
        max_bytes: 4,
        max_records: 5,
        batch_size: 6,
        share_acquire_mode: 1,
        ..Default::default()
    };
    check(2, &fetch, "0267026d0000000100000002000000030000000400000005000000060100010100");
    let acknowledge = ShareAcknowledgeRequest {
        group_id: fetch.group_id,
        member_id: fetch.member_id,
        share_session_epoch: 1,
        is_renew_ack: true,
        topics: Vec::new(),
    };
    check(2, &acknowledge, "0267026d00000001010100");
    let response =
        ShareAcknowledgeResponse { acquisition_lock_timeout_ms: 7, ..Default::default() };
    check(2, &response, "0000000000000000000007010100");
}

#[test]
fn share_group_offsets_have_a_lag() {
    let partition = DescribeShareGroupOffsetsResponsePartition {
        partition_index: 1,
        start_offset: 2,
        leader_epoch: 3,
        lag: 4,
        ..Default::default()
    };
    let topic = DescribeShareGroupOffsetsResponseTopic {
        topic_name: "t".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let group = DescribeShareGroupOffsetsResponseGroup {
        group_id: "g".into(),
        topics: vec![topic],
        ..Default::default()
    };
    let response = DescribeShareGroupOffsetsResponse { groups: vec![group], ..Default::default() };
    let hex = "00000000020267020274000000000000000000000000000000000200000001000000000000000200\
               000003000000000000000400000000000000000000";
    check(1, &response, hex);
}
