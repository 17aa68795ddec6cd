//! DescribeQuorum: the state of the metadata group, as known to this broker.
//!
//! Every broker reports its metadata log offset to all others, so any broker can respond.

use std::time::Duration;

use synod_cluster::metadata::{BrokerId, METADATA_TOPIC, Membership, MetadataImage, record};
use synod_wire::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node, PartitionResponse, ReplicaState,
    TopicRequest, TopicResponse,
};
use synod_wire::{ErrorCode, RequestHeader, Str};

use crate::api::records::produce::wire_offset;
use crate::clock::unix_time_ms;
use crate::context::Context;
use crate::health::isr::Followed;

/// What the brokers' addresses for each other are called.
const PEER: &str = "PEER";

pub(crate) async fn handle(
    context: &Context,
    _: &RequestHeader,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    if let Err(error_code) = context.check_cluster() {
        return DescribeQuorumResponse { error_code, ..Default::default() };
    }
    let membership = context.broker().membership();
    let image = context.image();
    let group = Group {
        image: &image,
        is_led: context.broker().majority_lost().is_none(),
        members: membership
            .ids()
            .map(|id| (id, context.broker().isr_reports().followed(id)))
            .collect(),
        membership: &membership,
        now_ms: unix_time_ms(),
    };
    group.answer(request)
}

/// What is known of the metadata group.
struct Group<'a> {
    image: &'a MetadataImage,
    /// Whether it has a majority.
    is_led: bool,
    membership: &'a Membership,
    members: Vec<(BrokerId, Option<Followed>)>,
    now_ms: i64,
}

impl Group<'_> {
    fn answer(&self, request: DescribeQuorumRequest) -> DescribeQuorumResponse {
        if !is_of_metadata(&request.topics) {
            let topics = request.topics.into_iter().map(unknown).collect();
            return DescribeQuorumResponse { topics, ..DescribeQuorumResponse::default() };
        }
        let partitions = vec![self.partition()];
        let topic_name = Str::from_static(METADATA_TOPIC);
        DescribeQuorumResponse {
            topics: vec![TopicResponse { topic_name, partitions }],
            nodes: self.membership.voters.iter().filter_map(|id| self.node(*id)).collect(),
            ..DescribeQuorumResponse::default()
        }
    }

    fn partition(&self) -> PartitionResponse {
        let leader = self.image.controller_id().filter(|id| self.is_led && self.image.is_live(*id));
        let (Some(leader), Some(round)) = (leader, self.image.controller_round()) else {
            let error_code = ErrorCode::NOT_LEADER_OR_FOLLOWER;
            return PartitionResponse { error_code, leader_id: -1, ..PartitionResponse::default() };
        };
        // Another broker may have heard of more than this one.
        let told = self.members.iter().filter_map(|(_, followed)| Some(followed.as_ref()?.end));
        let end = told.fold(self.image.end(), u64::max);
        let state = |(id, followed): &(BrokerId, Option<Followed>)| {
            let time = |age: Option<Duration>| {
                let age = age.map(|age| i64::try_from(age.as_millis()).unwrap_or(i64::MAX));
                age.map_or(-1, |age| self.now_ms.saturating_sub(age))
            };
            let replica_id = id.as_wire();
            let (log_end_offset, heard, caught_up) = match followed {
                _ if *id == leader => {
                    (wire_offset(end), Some(Duration::ZERO), Some(Duration::ZERO))
                }
                Some(it) => (wire_offset(it.end), Some(it.heard), it.caught_up),
                None => (-1, None, None),
            };
            ReplicaState {
                replica_id,
                replica_directory_id: self
                    .membership
                    .member(*id)
                    .and_then(|it| it.directory.as_ref()?.parse().ok())
                    .unwrap_or_default(),
                log_end_offset,
                last_fetch_timestamp: time(heard),
                last_caught_up_timestamp: time(caught_up),
            }
        };
        PartitionResponse {
            leader_id: leader.as_wire(),
            leader_epoch: i32::try_from(round).unwrap_or(i32::MAX),
            high_watermark: wire_offset(end),
            current_voters: self
                .members
                .iter()
                .filter(|it| self.membership.is_voter(it.0))
                .map(state)
                .collect(),
            observers: self
                .members
                .iter()
                .filter(|it| !self.membership.is_voter(it.0))
                .map(state)
                .collect(),
            ..PartitionResponse::default()
        }
    }

    /// Where a voter's peers reach it.
    fn node(&self, id: BrokerId) -> Option<Node> {
        let endpoint = self.image.broker(id)?.endpoint(record::Listener::Peer)?;
        let host = endpoint.host.as_deref()?.into();
        let listener = Listener { name: Str::from_static(PEER), host, port: endpoint.port };
        Some(Node { node_id: id.as_wire(), listeners: vec![listener] })
    }
}

/// Whether the metadata log is asked about, and nothing else: no other has an answer.
fn is_of_metadata(topics: &[TopicRequest]) -> bool {
    let [TopicRequest { topic_name, partitions }] = topics else { return false };
    &**topic_name == METADATA_TOPIC && partitions.len() == 1 && partitions[0].partition_index == 0
}

fn unknown(topic: TopicRequest) -> TopicResponse {
    let partitions = topic.partitions.iter().map(|partition| PartitionResponse {
        partition_index: partition.partition_index,
        error_code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        ..PartitionResponse::default()
    });
    TopicResponse { partitions: partitions.collect(), topic_name: topic.topic_name }
}
