//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest,
};
use synod_wire::messages::describe_share_group_offsets::DescribeShareGroupOffsetsResponse;
use synod_wire::{Message, Reader};

use crate::differential::run::{Answer, Run, error, list};
use crate::support::batch::Batch;
use crate::support::requests::{commit, start_coordinators, until_ok};
use crate::support::share::{ACCEPT, Worker};
use crate::support::wire::{self, text, topic_name};

/// A topic, a partition and its start offset.
type Start<'a> = (&'a str, i32, i64);

pub(crate) fn run(run: &mut Run) {
    let (topic, other) = (&run.create("shared", 2, &[]), &run.create("unshared", 1, &[]));
    let (group, classic) = (&run.topic("offsets"), &run.topic("offsets-classic"));
    let connection = &mut run.connect();
    start_coordinators(connection);
    commit(connection, classic, topic, 0);
    let batch = Batch::of(&["a", "b", "c", "d", "e"]).encode();
    until_ok(|| {
        let response = connection.call(9, &wire::produce_request(topic, 0, -1, batch.clone()));
        response.responses[0].partition_responses[0].error_code
    });
    until_ok(|| connection.call(0, &describe_request(group, None)).groups[0].error_code);
    for (case, group) in [("no group", ""), ("unknown group", group), ("classic group", classic)] {
        run.note(&format!("share offsets of {case}"), describe(run, group, Some(&[topic])));
        run.note(&format!("all share offsets of {case}"), describe(run, group, None));
        run.note(&format!("delete share offsets of {case}"), delete(run, group, &[topic]));
        run.note(&format!("alter share offsets of {case}"), alter(run, group, &[(topic, 0, 1)]));
    }
    let cases: [(&str, &[Start<'_>]); 4] = [
        ("nothing", &[]),
        ("unknown topic and partition", &[("unknown", 0, 1), (topic, 0, 2), (other, 7, 1)]),
        ("beyond the end", &[(topic, 1, 100)]),
        ("negative", &[(topic, 1, -5)]),
    ];
    for (case, starts) in cases {
        run.note(&format!("alter share offsets, {case}"), alter(run, group, starts));
        run.note(&format!("alter share offsets, {case}, then"), describe(run, group, None));
    }
    let named = describe(run, group, Some(&["unknown", other, topic]));
    run.note("share offsets of named topics", named);
    run.note("delete share offsets", delete(run, group, &["unknown", other, topic]));
    run.note("delete share offsets, then", describe(run, group, None));
    run.note("delete share offsets again", delete(run, group, &[topic]));
    let request = DeleteGroupsRequest::default().with_groups_names(vec![text(group).into()]);
    let deleted = run.call(2, &request).map(|it| error(it.results[0].error_code));
    run.note("delete a share group without offsets", deleted);
    with_a_member(run, topic);
}

fn with_a_member(run: &mut Run, topic: &str) {
    let group = &run.topic("offsets-busy");
    alter(run, group, &[(topic, 0, 0), (topic, 1, 0)]).expect("a response");
    let mut worker = Worker::join(run.address(), group, topic);
    assert_eq!(worker.take(5), [(0, 4, 1)]);
    assert_eq!(worker.ack(&[(0, 0, ACCEPT), (3, 3, ACCEPT)]), 0);
    run.note("share lag leaves out finished records", describe(run, group, None));
    run.note("alter share offsets with a member", alter(run, group, &[(topic, 0, 0)]));
    run.note("delete share offsets with a member", delete(run, group, &[topic]));
}

pub(crate) fn describe_request(
    group: &str,
    topics: Option<&[&str]>,
) -> DescribeShareGroupOffsetsRequest {
    let topic = |name: &&str| {
        DescribeShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic_name(name))
            .with_partitions(vec![0])
    };
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text(group).into())
        .with_topics(topics.map(|topics| topics.iter().map(topic).collect()));
    DescribeShareGroupOffsetsRequest::default().with_groups(vec![group])
}

pub(crate) fn alter_request(group: &str, starts: &[Start<'_>]) -> AlterShareGroupOffsetsRequest {
    let topics = starts.chunk_by(|a, b| a.0 == b.0).map(|starts| {
        let partitions = starts.iter().map(|&(_, partition, offset)| {
            AlterShareGroupOffsetsRequestPartition::default()
                .with_partition_index(partition)
                .with_start_offset(offset)
        });
        AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic_name(starts[0].0))
            .with_partitions(partitions.collect())
    });
    AlterShareGroupOffsetsRequest::default()
        .with_group_id(text(group).into())
        .with_topics(topics.collect())
}

pub(crate) fn delete_request(group: &str, topics: &[&str]) -> DeleteShareGroupOffsetsRequest {
    let topic = |name: &&str| {
        DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(name))
    };
    DeleteShareGroupOffsetsRequest::default()
        .with_group_id(text(group).into())
        .with_topics(topics.iter().map(topic).collect())
}

/// Sends version 1, which has the request of version 0 and which `kafka-protocol` lacks.
fn describe(run: &Run, group: &str, topics: Option<&[&str]>) -> Answer<String> {
    let (mut connection, mut frame) =
        (run.connect(), wire::frame(0, 0, &describe_request(group, topics)));
    frame[7] = 1;
    connection.send_bytes(&frame)?;
    let body = &mut Reader::new(connection.receive_frame()?.split_off(5));
    let response = DescribeShareGroupOffsetsResponse::decode(body, 1).expect("a response");
    let group = &response.groups[0];
    let partitions = group.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |it| {
            let (code, has_id) = (error(it.error_code.code()), topic.topic_id.0 != [0; 16]);
            let (name, index, start) = (&topic.topic_name, it.partition_index, it.start_offset);
            format!("{name}-{index} {code} id {has_id} start {start} lag {}", it.lag)
        })
    });
    Ok(sorted(group.error_code.code(), partitions))
}

fn alter(run: &Run, group: &str, starts: &[Start<'_>]) -> Answer<String> {
    let response = run.call(0, &alter_request(group, starts))?;
    let partitions = response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| {
            format!("{}-{} {}", *topic.topic_name, it.partition_index, error(it.error_code))
        })
    });
    Ok(sorted(response.error_code, partitions))
}

fn delete(run: &Run, group: &str, topics: &[&str]) -> Answer<String> {
    let response = run.call(0, &delete_request(group, topics))?;
    let topics = response.responses.iter();
    let topics = topics.map(|it| format!("{} {}", *it.topic_name, error(it.error_code)));
    Ok(sorted(response.error_code, topics))
}

/// Kafka responds in the order of its hash tables.
fn sorted(code: i16, items: impl Iterator<Item = String>) -> String {
    let mut items: Vec<_> = items.collect();
    items.sort();
    format!("{} {}", error(code), list(&items, String::clone))
}
