//! Requests of consumer groups and transactional producers, for a single broker.

use std::time::{Duration, Instant};

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, OffsetCommitRequest,
};

use super::batch::Batch;
use super::wire::{self, Connection, text, topic_name};

/// Repeats a request until it returns no error code.
#[track_caller]
pub(crate) fn until_ok(mut request: impl FnMut() -> i16) {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let code = request();
        if code == 0 {
            return;
        }
        assert!(Instant::now() < deadline, "still error code {code}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Makes the broker create the topics of both kinds of coordinator.
pub(crate) fn start_coordinators(connection: &mut Connection) {
    for kind in [0, 1] {
        let find = FindCoordinatorRequest::default().with_key(text("any")).with_key_type(kind);
        until_ok(|| connection.call(3, &find).error_code);
    }
}

/// Commits an offset of partition 0 without joining the group.
pub(crate) fn commit_request(group: &str, topic: &str, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default().with_group_id(text(group).into()).with_topics(vec![topic])
}

pub(crate) fn commit(connection: &mut Connection, group: &str, topic: &str, offset: i64) {
    let request = commit_request(group, topic, offset);
    until_ok(|| connection.call(8, &request).topics[0].partitions[0].error_code);
}

pub(crate) fn init_request(transactional_id: &str) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(text(transactional_id).into()))
        .with_transaction_timeout_ms(60_000)
}

/// Writes one record to partition 0 in a transaction of its own.
pub(crate) fn transact(connection: &mut Connection, id: &str, topic: &str, is_commit: bool) {
    let mut producer = Default::default();
    until_ok(|| {
        producer = connection.call(4, &init_request(id));
        producer.error_code
    });
    let batch =
        Batch::of(&["value"]).with_producer(producer.producer_id.0, producer.producer_epoch, 0);
    let transactional = Batch { attributes: 1 << 4, ..batch }.encode();
    let produce = wire::produce_request(topic, 0, -1, transactional)
        .with_transactional_id(Some(text(id).into()));
    until_ok(|| connection.call(12, &produce).responses[0].partition_responses[0].error_code);
    let end = EndTxnRequest::default()
        .with_transactional_id(text(id).into())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_committed(is_commit);
    until_ok(|| connection.call(5, &end).error_code);
}
