//! Versions that name topics by their ids.

use bytes::Bytes;
use kafka_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use kafka_protocol::messages::fetch_request::{FetchRequest, ForgottenTopic};
use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use synod_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use synod_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use synod_wire::{ErrorCode, Request, decode_response, encode_request};
use uuid::Uuid;

use super::fetch::{partition, show};
use super::produce;
use crate::differential::run::{Answer, Run, Silence, error, list};
use crate::support::batch::Batch;
use crate::support::wire::{produce_request, topic_name};

/// First version of Fetch that names topics by id, and the last that names them.
const BY_ID: i16 = 13;
const BY_NAME: i16 = 12;

const LONG_WAIT: i32 = 20_000;
const SHORT_WAIT: i32 = 50;

pub(crate) fn run(run: &mut Run) {
    let topic = run.create("with-an-id", 2, &[]);
    let id = id_of(run, &topic);
    produces(run, id);
    fetches(run, id);
    sessions(run, &topic, id);
    offsets(run, id);
    deleted(run, &topic, id);
}

fn id_of(run: &Run, topic: &str) -> Uuid {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    run.connect().call(12, &request).topics[0].topic_id
}

fn produces(run: &mut Run, id: Uuid) {
    for (case, id, partition) in [
        ("a partition", id, 0),
        ("an unknown partition", id, 9),
        ("an unknown topic", Uuid::from_u128(7), 0),
        ("no topic", Uuid::nil(), 0),
    ] {
        let mut request = produce_request("", partition, -1, Batch::of(&["a"]).encode());
        request.topic_data[0].topic_id = id;
        let answer = run.call(13, &request).map(|response| produce::show(13, &response));
        run.note(&format!("produce by id, {case}"), answer);
    }
}

fn request(ids: &[(Uuid, i32, i64)], wait_ms: i32) -> FetchRequest {
    let mut request = super::fetch::request("", Vec::new(), wait_ms);
    let topic = request.topics.remove(0);
    request.topics = ids
        .iter()
        .map(|(id, index, offset)| {
            topic.clone().with_topic_id(*id).with_partitions(vec![partition(*index, *offset)])
        })
        .collect();
    request
}

fn fetches(run: &mut Run, id: Uuid) {
    let unknown = Uuid::from_u128(7);
    for version in 13..=18 {
        let answer = run.call(version, &request(&[(id, 0, 0)], LONG_WAIT));
        run.note(&format!("fetch v{version}"), answer.map(|response| show(version, &response)));
    }
    for (case, wanted, wait_ms) in [
        ("an unknown partition", &[(id, 9, 0)][..], LONG_WAIT),
        ("an unknown topic", &[(unknown, 0, 0)], LONG_WAIT),
        ("no topic", &[(Uuid::nil(), 0, 0)], LONG_WAIT),
        ("the end and an unknown topic", &[(id, 1, 0), (unknown, 0, 0)], SHORT_WAIT),
    ] {
        let answer = run.call(BY_ID, &request(wanted, wait_ms));
        run.note(&format!("fetch by id, {case}"), answer.map(|response| show(BY_ID, &response)));
    }
}

fn sessions(run: &mut Run, topic: &str, id: Uuid) {
    let connection = &mut run.connect();
    let all = request(&[(id, 0, 0), (id, 1, 0)], LONG_WAIT).with_session_epoch(0);
    let response = connection.call(BY_ID, &all);
    let session = response.session_id;
    run.note("fetch session by id, first", Ok(show(BY_ID, &response)));
    let next = |epoch: i32, wait_ms| {
        request(&[], wait_ms).with_session_id(session).with_session_epoch(epoch)
    };
    let forgotten = ForgottenTopic::default()
        .with_topic(topic_name(topic))
        .with_topic_id(id)
        .with_partitions(vec![0]);
    let forgets = next(2, SHORT_WAIT).with_forgotten_topics_data(vec![forgotten]);
    for (case, version, request) in [
        ("the same again", BY_ID, next(1, LONG_WAIT)),
        ("by name", BY_NAME, next(2, SHORT_WAIT)),
        ("with a partition forgotten", BY_ID, forgets),
    ] {
        let answer = run.ask(connection, version, &request);
        let answer = answer.map(|response| show(version, &response));
        run.note(&format!("fetch session by id, {case}"), answer);
    }
}

/// Sends a request in a version that only our own messages have.
pub(super) fn call<R: Request>(run: &Run, version: i16, request: &R) -> Answer<R::Response> {
    let frame = encode_request(1, None, version, request).expect("an encodable request");
    let mut connection = run.connect();
    connection.send_bytes(&frame.segments().concat()).map_err(Silence::from)?;
    let answer: Bytes = connection.receive_frame().map_err(Silence::from)?;
    Ok(decode_response::<R>(answer, version).expect("a well-formed response").1)
}

pub(super) fn code(code: ErrorCode) -> String {
    error(code.code())
}

fn own(id: Uuid) -> synod_wire::Uuid {
    synod_wire::Uuid(id.into_bytes())
}

fn offsets(run: &mut Run, id: Uuid) {
    let group = run.topic("by-id");
    let unknown = Uuid::from_u128(7);
    let all = [(id, &[0, 9][..]), (unknown, &[0]), (Uuid::nil(), &[0])];
    let at = |partition_index: &i32| OffsetCommitRequestPartition {
        partition_index: *partition_index,
        committed_offset: 1,
        ..Default::default()
    };
    let topics = all.map(|(id, partitions)| OffsetCommitRequestTopic {
        topic_id: own(id),
        partitions: partitions.iter().map(at).collect(),
        ..Default::default()
    });
    let mut request = OffsetCommitRequest {
        group_id: group.as_str().into(),
        topics: topics.into(),
        ..Default::default()
    };
    let shown = |answer: Answer<synod_wire::messages::offset_commit::OffsetCommitResponse>| {
        answer.map(|answer| {
            list(&answer.topics, |topic| {
                let mut partitions = topic.partitions.clone();
                partitions.sort_by_key(|one| one.partition_index);
                let partitions = list(&partitions, |one| code(one.error_code));
                format!("{} {partitions}", if topic.topic_id == own(id) { "this" } else { "other" })
            })
        })
    };
    run.note("commit by id", shown(call(run, 10, &request)));
    request.group_id = run.topic("nobody").as_str().into();
    request.generation_id_or_member_epoch = 3;
    request.topics.truncate(1);
    run.note("commit by id, unknown group", shown(call(run, 10, &request)));

    let topics = all.map(|(id, partitions)| OffsetFetchRequestTopics {
        topic_id: own(id),
        partition_indexes: partitions.to_vec(),
        ..Default::default()
    });
    let nobody = run.topic("nobody");
    for (case, group, topics, member) in [
        ("some", &group, Some(topics.clone().into()), None),
        ("some, as a member", &group, Some(topics.clone().into()), Some("m")),
        ("all", &group, None, None),
        ("some, unknown group", &nobody, Some(topics.clone().into()), None),
        ("some, as a member of an unknown group", &nobody, Some(topics.into()), Some("m")),
    ] {
        let group = OffsetFetchRequestGroup {
            group_id: group.as_str().into(),
            member_id: member.map(Into::into),
            member_epoch: if member.is_some() { 3 } else { -1 },
            topics,
        };
        run.note(&format!("fetch offsets by id, {case}"), committed(run, group, id));
    }
}

fn committed(run: &Run, group: OffsetFetchRequestGroup, id: Uuid) -> Answer<String> {
    let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
    let answer = call(run, 10, &request)?;
    Ok(list(&answer.groups[0].topics, |topic| {
        let partitions = list(&topic.partitions, |one| {
            let remark = one.metadata.as_deref();
            format!("{} {remark:?} {}", one.committed_offset, code(one.error_code))
        });
        format!("{} {partitions}", if topic.topic_id == own(id) { "this" } else { "other" })
    }))
}

/// A topic that is made again is another one.
fn deleted(run: &mut Run, topic: &str, id: Uuid) {
    let first = request(&[(id, 0, 0)], LONG_WAIT).with_session_epoch(0);
    let connection = &mut run.connect();
    let session = connection.call(BY_ID, &first).session_id;
    let state = DeleteTopicState::default().with_topic_id(id).with_name(None);
    let deletion = DeleteTopicsRequest::default().with_topics(vec![state]).with_timeout_ms(10_000);
    assert_eq!(run.connect().call(6, &deletion).responses[0].error_code, 0, "it is deleted");
    run.create("with-an-id", 2, &[]);
    let next = id_of(run, topic);
    assert_ne!(next, id);
    let topics = OffsetFetchRequestTopics {
        topic_id: own(next),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: run.topic("by-id").as_str().into(),
        topics: Some(vec![topics]),
        ..Default::default()
    };
    run.note("fetch offsets by id, a topic made again", committed(run, group, next));
    let answer =
        run.call(BY_ID, &request(&[(id, 0, 0)], LONG_WAIT)).map(|response| show(BY_ID, &response));
    run.note("fetch by id, a topic made again", answer);
    let again = request(&[], LONG_WAIT).with_session_id(session).with_session_epoch(1);
    let answer = run.ask(connection, BY_ID, &again).map(|response| show(BY_ID, &response));
    run.note("fetch session by id, a topic made again", answer);
    let mut request = produce_request("", 0, -1, Batch::of(&["a"]).encode());
    request.topic_data[0].topic_id = id;
    let answer = run.call(13, &request).map(|response| produce::show(13, &response));
    run.note("produce by id, a topic made again", answer);
}
