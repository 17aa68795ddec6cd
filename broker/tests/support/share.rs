//! Members of share groups that send raw requests.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Instant;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    DescribeConfigsRequest, FindCoordinatorRequest, IncrementalAlterConfigsRequest,
    MetadataRequest, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest,
    ShareFetchResponse, ShareGroupHeartbeatRequest, share_acknowledge_request, share_fetch_request,
};
use kafka_protocol::protocol::{Decodable, Request};
use uuid::Uuid;

use super::requests::until_ok;
use super::wire::{self, Connection, READ_TIMEOUT, text, topic_name};

pub(crate) const GAP: &[i8] = &[0];
pub(crate) const ACCEPT: &[i8] = &[1];
pub(crate) const RELEASE: &[i8] = &[2];
pub(crate) const REJECT: &[i8] = &[3];
pub(crate) const RENEW: &[i8] = &[4];

/// The resource type of a group's configs.
const GROUP: i8 = 32;

/// First offset, last offset, and acknowledge types.
pub(crate) type Ack<'a> = (i64, i64, &'a [i8]);

/// First offset, last offset, and delivery count.
pub(crate) type Acquired = (i64, i64, i16);

/// Makes a group start at the earliest offset, with these configs as well.
pub(crate) fn configure(connection: &mut Connection, group: &str, configs: &[(&str, &str)]) {
    const RESET: &str = "share.auto.offset.reset";
    let configs = [(RESET, "earliest")].into_iter().chain(configs.iter().copied());
    let configs = configs.map(|(name, value)| {
        AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP)
        .with_resource_name(text(group))
        .with_configs(configs.collect());
    let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    until_ok(|| connection.call(1, &alter).responses[0].error_code);
    let resource = DescribeConfigsResource::default()
        .with_resource_type(GROUP)
        .with_resource_name(text(group))
        .with_configuration_keys(Some(vec![text(RESET)]));
    let describe = DescribeConfigsRequest::default().with_resources(vec![resource]);
    until_ok(|| {
        let configs = connection.call(4, &describe).results.remove(0).configs;
        i16::from(!configs.iter().any(|it| it.value.as_deref() == Some("earliest")))
    });
}

pub(crate) fn topic_id(connection: &mut Connection, topic: &str) -> Uuid {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    connection.call(12, &request).topics[0].topic_id
}

/// A member and its share session for one topic.
#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) connection: Connection,
    pub(crate) group: String,
    pub(crate) member: String,
    pub(crate) topic: Uuid,
    /// The partition that requests name.
    pub(crate) partition: i32,
    /// The session epoch of the next request.
    pub(crate) epoch: i32,
}

impl Worker {
    /// A member that has not joined its group.
    pub(crate) fn new(mut connection: Connection, group: &str, topic: &str) -> Worker {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        // The form of a UUID in Base64.
        let member = format!("{:021}A", COUNT.fetch_add(1, Ordering::Relaxed));
        let topic = topic_id(&mut connection, topic);
        Worker { connection, group: group.to_owned(), member, topic, partition: 0, epoch: 0 }
    }

    /// Joins the group and waits for an assignment. Requests go to the broker at `address`.
    pub(crate) fn join(address: &str, group: &str, topic: &str) -> Worker {
        let mut worker = Worker::new(Connection::open(address), group, topic);
        worker.subscribe(topic, Connection::open);
        worker
    }

    /// Joins the group through a connection to its coordinator, and waits for an assignment.
    pub(crate) fn subscribe(&mut self, topic: &str, connect: impl Fn(&str) -> Connection) {
        let mut heartbeat = ShareGroupHeartbeatRequest::default()
            .with_group_id(text(&self.group).into())
            .with_member_id(text(&self.member))
            .with_subscribed_topic_names(Some(vec![topic_name(topic)]));
        let find = FindCoordinatorRequest::default().with_key(text(&self.group));
        until_ok(|| {
            let found = self.connection.call(3, &find);
            if found.error_code != 0 {
                return found.error_code;
            }
            let coordinator = format!("{}:{}", found.host, found.port);
            let response = connect(&coordinator).call(1, &heartbeat);
            heartbeat.member_epoch = response.member_epoch.max(0);
            let is_assigned = response.assignment.is_some_and(|it| !it.topic_partitions.is_empty());
            if response.error_code == 0 { i16::from(!is_assigned) } else { response.error_code }
        });
    }

    /// The session's next ShareFetch, which does not wait.
    pub(crate) fn fetch_request(&mut self, acks: &[Ack<'_>]) -> ShareFetchRequest {
        let batches = acks.iter().map(|&(first, last, types)| {
            share_fetch_request::AcknowledgementBatch::default()
                .with_first_offset(first)
                .with_last_offset(last)
                .with_acknowledge_types(types.to_vec())
        });
        let partition = FetchPartition::default()
            .with_partition_index(self.partition)
            .with_acknowledgement_batches(batches.collect());
        let topic =
            FetchTopic::default().with_topic_id(self.topic).with_partitions(vec![partition]);
        self.epoch += 1;
        ShareFetchRequest::default()
            .with_group_id(Some(text(&self.group).into()))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch - 1)
            .with_min_bytes(1)
            .with_max_bytes(1 << 20)
            .with_max_records(500)
            .with_batch_size(500)
            .with_topics(vec![topic])
    }

    /// The session's next ShareFetch, which waits for records.
    pub(crate) fn poll_request(&mut self, acks: &[Ack<'_>]) -> ShareFetchRequest {
        self.fetch_request(acks).with_max_wait_ms(20_000)
    }

    /// The session's next ShareAcknowledge.
    pub(crate) fn ack_request(&mut self, acks: &[Ack<'_>]) -> ShareAcknowledgeRequest {
        let batches = acks.iter().map(|&(first, last, types)| {
            share_acknowledge_request::AcknowledgementBatch::default()
                .with_first_offset(first)
                .with_last_offset(last)
                .with_acknowledge_types(types.to_vec())
        });
        let partition = AcknowledgePartition::default()
            .with_partition_index(self.partition)
            .with_acknowledgement_batches(batches.collect());
        let topic =
            AcknowledgeTopic::default().with_topic_id(self.topic).with_partitions(vec![partition]);
        self.epoch += 1;
        ShareAcknowledgeRequest::default()
            .with_group_id(Some(text(&self.group).into()))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch - 1)
            .with_topics(vec![topic])
    }

    /// Fetches until it acquires records.
    #[track_caller]
    pub(crate) fn take(&mut self, max_records: i32) -> Vec<Acquired> {
        let deadline = Instant::now() + READ_TIMEOUT;
        loop {
            let request = self.fetch_request(&[]).with_max_records(max_records);
            let response = self.connection.call(1, &request.with_max_wait_ms(500));
            assert_eq!(response.error_code, 0, "{response:?}");
            let acquired = acquired(&response);
            if !acquired.is_empty() {
                return acquired;
            }
            assert!(Instant::now() < deadline, "no records: {response:?}");
        }
    }

    /// Acknowledges records, and returns the partition's error code.
    #[track_caller]
    pub(crate) fn ack(&mut self, acks: &[Ack<'_>]) -> i16 {
        let request = self.ack_request(acks);
        let response = self.connection.call(1, &request);
        assert_eq!(response.error_code, 0, "{response:?}");
        response.responses[0].partitions[0].error_code
    }

    /// Sends a ShareFetch as version 2, which `kafka-protocol` does not have.
    pub(crate) fn fetch_v2(
        &mut self,
        request: &ShareFetchRequest,
        acquire_mode: u8,
        is_renew: bool,
    ) -> ShareFetchResponse {
        let head = request.clone().with_topics(Vec::new()).with_forgotten_topics_data(Vec::new());
        let at = wire::frame(0, 1, &head).len() - 3;
        let mut body = self.call_v2(request, at, &[acquire_mode, is_renew.into()]);
        ShareFetchResponse::decode(&mut body, 1).expect("a well-formed response")
    }

    /// Sends a ShareAcknowledge as version 2. Returns the response and its lock duration in ms.
    pub(crate) fn ack_v2(
        &mut self,
        request: &ShareAcknowledgeRequest,
        is_renew: bool,
    ) -> (ShareAcknowledgeResponse, i32) {
        let at = wire::frame(0, 1, &request.clone().with_topics(Vec::new())).len() - 2;
        let body = self.call_v2(request, at, &[is_renew.into()]);
        // The new field follows the throttle time, the error code and a short error message.
        let (head, mut tail) = body.split_at(6 + usize::from(body[6]).max(1));
        let lock_ms = tail.get_i32();
        let response = ShareAcknowledgeResponse::decode(&mut Bytes::from([head, tail].concat()), 1);
        (response.expect("a well-formed response"), lock_ms)
    }

    /// Inserts the fields of version 2 into a frame of version 1. Returns the response's body.
    fn call_v2(&mut self, request: &impl Request, at: usize, fields: &[u8]) -> Bytes {
        let mut frame = wire::frame(0, 1, request);
        frame[7] = 2;
        let frame = wire::framed(&[&frame[4..at], fields, &frame[at..]].concat());
        self.connection.send_bytes(&frame).expect("the broker reads");
        self.connection.receive_frame().expect("a response").split_off(5)
    }
}

/// The acquired records of all partitions of a response, with adjacent ranges merged.
pub(crate) fn acquired(response: &ShareFetchResponse) -> Vec<Acquired> {
    let mut all = Vec::new();
    for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
        let mut ranges: Vec<Acquired> = (partition.acquired_records.iter())
            .map(|it| (it.first_offset, it.last_offset, it.delivery_count))
            .collect();
        ranges.dedup_by(|next, range| {
            let is_adjacent = (range.1 + 1, range.2) == (next.0, next.2);
            range.1 = if is_adjacent { next.1 } else { range.1 };
            is_adjacent
        });
        all.extend(ranges);
    }
    all
}

pub(crate) fn create_dead_letter_topic(connection: &mut Connection, topic: &str) {
    wire::create_topic(connection, topic, 1, &[("errors.deadletterqueue.group.enable", "true")]);
}

/// Waits for `count` dead letters. Returns the original offset and the value of each, by offset.
pub(crate) fn dead_letters(
    connection: &mut Connection,
    topic: &str,
    count: usize,
) -> Vec<(i64, String)> {
    let mut records = Vec::new();
    until_ok(|| {
        records = wire::read_partition(connection, topic, 0, 0);
        i16::from(records.len() < count)
    });
    let utf8 = |bytes: &Option<Bytes>| {
        String::from_utf8_lossy(bytes.as_deref().unwrap_or_default()).into_owned()
    };
    let letters = records.iter().map(|record| {
        let offset = utf8(&record.headers[&text("__dlq.errors.offset")]);
        (offset.parse().expect("an offset"), utf8(&record.value))
    });
    let mut letters: Vec<_> = letters.collect();
    letters.sort();
    letters
}
