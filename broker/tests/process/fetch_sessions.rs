//! A fetch session reports every change to a partition that had been idle.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use kafka_protocol::messages::fetch_response::PartitionData;

use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::wire::{Connection, create_topic, fetch_request, produce_request, topic_name};

const TOPIC: &str = "idle";

struct Session {
    connection: Connection,
    id: i32,
    epoch: i32,
}

impl Session {
    /// Sends the next request, which names the partition only if there is an offset.
    fn fetch(&mut self, offset: Option<i64>, wait_ms: i32) -> Option<PartitionData> {
        let mut request = fetch_request(TOPIC, 0, offset.unwrap_or_default(), wait_ms);
        request.topics.retain(|_| offset.is_some());
        let request = request.with_session_id(self.id).with_session_epoch(self.epoch);
        let mut response = self.connection.call(12, &request);
        assert_eq!(response.error_code, 0);
        (self.id, self.epoch) = (response.session_id, self.epoch + 1);
        response.responses.pop().and_then(|mut topic| topic.partitions.pop())
    }

    fn idle_at(&mut self, offset: i64) {
        self.fetch(Some(offset), 1);
        assert_eq!(self.fetch(None, 1), None);
    }
}

#[test]
fn an_idle_partition_reports_records_deletions_and_bad_offsets() {
    let broker = Broker::start();
    let other = &mut Connection::open(broker.kafka());
    let produce = |connection: &mut Connection| {
        let request = produce_request(TOPIC, 0, -1, Batch::of(&["a", "b"]).encode());
        assert_eq!(connection.call(9, &request).responses[0].partition_responses[0].error_code, 0);
    };
    create_topic(other, TOPIC, 1, &[]);
    produce(other);
    let mut session = Session { connection: Connection::open(broker.kafka()), id: 0, epoch: 0 };

    session.idle_at(2);
    let woken = std::thread::scope(|scope| {
        scope.spawn(|| produce(other));
        session.fetch(None, 600_000).expect("records")
    });
    assert!(woken.high_watermark == 4 && woken.records.is_some_and(|it| !it.is_empty()));

    session.idle_at(4);
    let partition = DeleteRecordsPartition::default().with_offset(3);
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name(TOPIC)).with_partitions(vec![partition]);
    let delete = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    assert_eq!(other.call(2, &delete).topics[0].partitions[0].low_watermark, 3);
    assert_eq!(session.fetch(None, 1).expect("a new log start").log_start_offset, 3);

    session.idle_at(4);
    let beyond = session.fetch(Some(5), 1).expect("an error");
    assert_eq!(beyond.error_code, ResponseError::OffsetOutOfRange.code());

    session.idle_at(4);
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(TOPIC)]);
    assert_eq!(other.call(5, &delete.with_timeout_ms(10_000)).responses[0].error_code, 0);
    assert_ne!(session.fetch(None, 600_000).expect("an error").error_code, 0);
}
