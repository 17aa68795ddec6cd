//! Consumer groups (KIP-848) and the membership of share groups.
//!
//! Assignments are shown as numbers of partitions: assignors are free to choose which ones move.

use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest,
    DescribeGroupsRequest, ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest,
    OffsetFetchRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
};

use super::members::{Script, group_id, show_commit};
use crate::differential::run::{Answer, Run, error, list};
use crate::support::wire::{READ_TIMEOUT, text, topic_name};

type Beat = ConsumerGroupHeartbeatRequest;

pub(crate) fn run(run: &mut Run) {
    let topic = run.create("modern", 2, &[]);
    bad_heartbeats(run, &topic);
    a_consumer_group_lives(run, &topic);
    static_members(run, &topic);
    a_regex(run);
    conversion(run);
    bad_share_heartbeats(run, &topic);
    a_share_group_lives(run, &topic);
}

fn joining(run: &Run, group: &str, member: &str, topic: &str) -> Beat {
    Beat::default()
        .with_group_id(group_id(&run.topic(group)))
        .with_member_id(text(member))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
        .with_topic_partitions(Some(Vec::new()))
}

/// Sends a heartbeat, which then takes over the epoch and the partitions of the response.
fn beat(run: &Run, request: &mut Beat) -> Answer<String> {
    let response = run.call(1, request)?;
    if response.error_code != 0 {
        return Ok(error(response.error_code));
    }
    request.member_epoch = response.member_epoch;
    let Some(assignment) = response.assignment else {
        return Ok(format!("epoch {} without an assignment", response.member_epoch));
    };
    let owned = assignment.topic_partitions.into_iter().map(|it| {
        TopicPartitions::default().with_topic_id(it.topic_id).with_partitions(it.partitions)
    });
    request.topic_partitions = Some(owned.collect());
    Ok(format!("epoch {} with {} partitions", response.member_epoch, owned_by(request).len()))
}

fn owned_by(request: &Beat) -> Vec<i32> {
    request.topic_partitions.iter().flatten().flat_map(|it| it.partitions.clone()).collect()
}

/// Asks until the answer contains `wanted`: a new assignment may take a second.
fn until(wanted: &str, mut ask: impl FnMut() -> Answer<String>) -> Answer<String> {
    let deadline = Instant::now() + READ_TIMEOUT;
    loop {
        let answer = ask()?;
        if answer.contains(wanted) || Instant::now() > deadline {
            return Ok(answer);
        }
        thread::sleep(Duration::from_millis(50));
    }
}

fn describe(run: &Run, group: &str) -> Answer<String> {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
    let group = run.call(1, &request)?.groups.remove(0);
    let mut members = Vec::from_iter(group.members.iter().map(|it| {
        let [assigned, target] = [&it.assignment, &it.target_assignment].map(|assignment| {
            list(&assignment.topic_partitions, |it| {
                format!("{} {}", *it.topic_name, it.partitions.len())
            })
        });
        format!(
            "type {} epoch {} {:?} {:?} {:?} {:?} has {assigned} of {target}",
            it.member_type,
            it.member_epoch,
            it.instance_id,
            it.rack_id,
            it.subscribed_topic_names,
            it.subscribed_topic_regex,
        )
    }));
    members.sort();
    Ok(format!(
        "{} {:?} epochs {} {} {:?} [{}]",
        error(group.error_code),
        group.group_state,
        group.group_epoch,
        group.assignment_epoch,
        group.assignor_name,
        members.join("; ")
    ))
}

/// How a group looks to the requests that are for groups of any type.
fn seen_by_tools(run: &Run, group: &str) -> Answer<String> {
    let mut listed = run.call(5, &ListGroupsRequest::default())?.groups;
    listed.retain(|it| **it.group_id == *group);
    let listed =
        list(&listed, |it| format!("{} {} {}", it.group_type, it.protocol_type, it.group_state));
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id(group)]);
    let [old, new] = [run.call(5, &request)?, run.call(6, &request)?]
        .map(|it| format!("{} {}", error(it.groups[0].error_code), it.groups[0].group_state));
    Ok(format!("{listed}, described {old}, {new}"))
}

fn delete(run: &Run, group: &str) -> Answer<String> {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(group)]);
    Ok(error(run.call(2, &request)?.results[0].error_code))
}

fn commit(run: &Run, version: i16, member: &Beat, topic: &str, partition: i32) -> Answer<String> {
    let partition = OffsetCommitRequestPartition::default().with_partition_index(partition);
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name(topic));
    let request = OffsetCommitRequest::default()
        .with_group_id(member.group_id.clone())
        .with_member_id(member.member_id.clone())
        .with_generation_id_or_member_epoch(member.member_epoch)
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    // Without the index of the partition.
    Ok(show_commit(&run.call(version, &request)?).replace(|it: char| it.is_ascii_digit(), ""))
}

fn delete_offset(run: &Run, group: &str, topic: &str) -> Answer<String> {
    let topic = OffsetDeleteRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
    let request = OffsetDeleteRequest::default().with_group_id(group_id(group));
    let response = run.call(0, &request.with_topics(vec![topic]))?;
    let topics = list(&response.topics, |it| error(it.partitions[0].error_code));
    Ok(format!("{} {topics}", error(response.error_code)))
}

fn bad_heartbeats(run: &mut Run, topic: &str) {
    type Change = fn(&mut Beat);
    let cases: [(&str, Change); 14] = [
        ("no group id", |it| it.group_id = group_id("")),
        ("no member id", |it| it.member_id = text("")),
        ("an empty instance id", |it| it.instance_id = Some(text(""))),
        ("an empty rack", |it| it.rack_id = Some(text(""))),
        ("no rebalance timeout", |it| it.rebalance_timeout_ms = -1),
        ("no subscription", |it| it.subscribed_topic_names = None),
        ("no list of owned partitions", |it| it.topic_partitions = None),
        ("owned partitions", |it| {
            it.topic_partitions = Some(vec![TopicPartitions::default().with_partitions(vec![0])]);
        }),
        ("an unknown assignor", |it| it.server_assignor = Some(text("sticky"))),
        ("a malformed regex", |it| it.subscribed_topic_regex = Some(text("["))),
        ("epoch -3", |it| it.member_epoch = -3),
        ("epoch -2 without an instance id", |it| it.member_epoch = -2),
        ("epoch -1 in an unknown group", |it| it.member_epoch = -1),
        ("epoch 1 in an unknown group", |it| it.member_epoch = 1),
    ];
    for (case, change) in cases {
        let mut request = joining(run, "modern-bad", "a", topic);
        change(&mut request);
        run.note(&format!("consumer heartbeat, {case}"), beat(run, &mut request));
    }
    let answer = run.call(0, &joining(run, "modern-v0", "", topic));
    let answer =
        answer.map(|it| format!("{} {:?}", error(it.error_code), it.member_id.map(|it| it.len())));
    run.note("consumer heartbeat v0, no member id", answer);
    run.note("consumer describe, unknown group", describe(run, &run.topic("modern-never")));
    run.note("consumer describe, no group id", describe(run, ""));
}

fn a_consumer_group_lives(run: &mut Run, topic: &str) {
    let group = run.topic("modern");
    let mut a = joining(run, "modern", "a", topic).with_rack_id(Some(text("r")));
    run.note("consumer group: a joins", until("2 partitions", || beat(run, &mut a)));
    let short = Beat::default().with_group_id(group_id(&group)).with_member_id(text("a"));
    let answer = beat(run, &mut short.clone().with_member_epoch(a.member_epoch));
    run.note("consumer group: a heartbeat without changes", answer);
    let (mut b, mut stale) = (joining(run, "modern", "b", topic), a.clone());
    run.note("consumer group: b joins", until("epoch 3", || beat(run, &mut b)));
    run.note("consumer group: a is told to revoke", beat(run, &mut a));
    run.note("consumer group: b waits", beat(run, &mut b));
    run.note("consumer group: described while a revokes", describe(run, &group));
    run.note("consumer group: a has revoked", beat(run, &mut a));
    run.note("consumer group: b gets the partition", beat(run, &mut b));
    run.note("consumer group: described when stable", describe(run, &group));
    run.note("consumer group: seen by tools", seen_by_tools(run, &group));
    run.note("consumer group: deleted with members", delete(run, &group));
    run.note("consumer group: previous epoch, revoked partition", beat(run, &mut stale));
    let at = |epoch| a.clone().with_member_epoch(epoch);
    let unknown = at(3).with_member_id(text("x"));
    for (case, mut member) in [
        ("previous epoch", at(2)),
        ("older epoch", at(1)),
        ("newer epoch", at(4)),
        ("current epoch", at(3)),
        ("unknown member", unknown),
    ] {
        let own = commit(run, 9, &member, topic, owned_by(&a)[0]);
        run.note(&format!("consumer group: commit, {case}"), own);
        let other = commit(run, 9, &member, topic, owned_by(&b)[0]);
        run.note(&format!("consumer group: commit of another's partition, {case}"), other);
        let fetch = OffsetFetchRequestGroup::default()
            .with_group_id(group_id(&group))
            .with_member_id(Some(member.member_id.clone()))
            .with_member_epoch(member.member_epoch);
        let answer = run.call(9, &OffsetFetchRequest::default().with_groups(vec![fetch]));
        let answer = answer.map(|it| error(it.groups[0].error_code));
        run.note(&format!("consumer group: offset fetch, {case}"), answer);
        run.note(&format!("consumer group: heartbeat, {case}"), beat(run, &mut member));
    }
    let outsider = at(-1).with_member_id(text(""));
    run.note("consumer group: commit v8", commit(run, 8, &a, topic, 0));
    run.note("consumer group: commit of an outsider", commit(run, 9, &outsider, topic, 0));
    run.note("consumer group: offset deleted", delete_offset(run, &group, topic));
    for (name, member) in [("a", a), ("b", b)] {
        let answer = beat(run, &mut member.with_member_epoch(-1));
        run.note(&format!("consumer group: {name} leaves"), answer);
    }
    run.note("consumer group: empty, seen by tools", seen_by_tools(run, &group));
    run.note("consumer group: empty, commit of an outsider", commit(run, 9, &outsider, topic, 0));
    run.note("consumer group: empty, a worker joins", share(run, &mut worker(&group, "w", topic)));
    run.note("consumer group: empty, deleted", delete(run, &group));
    run.note("consumer group: described after that", describe(run, &group));
}

fn static_members(run: &mut Run, topic: &str) {
    let member = |run: &Run, id| {
        let request = joining(run, "modern-static", id, topic).with_instance_id(Some(text("i")));
        request.with_server_assignor(Some(text("range")))
    };
    let (mut a, mut b, group) = (member(run, "a"), member(run, "b"), run.topic("modern-static"));
    run.note("static consumer: a joins", until("2 partitions", || beat(run, &mut a)));
    run.note("static consumer: b joins before a has left", beat(run, &mut b));
    let answer = beat(run, &mut a.clone().with_instance_id(Some(text("other"))));
    run.note("static consumer: a with another instance id", answer);
    run.note("static consumer: a leaves", beat(run, &mut a.clone().with_member_epoch(-2)));
    run.note("static consumer: described meanwhile", describe(run, &group));
    run.note("static consumer: b joins", beat(run, &mut b));
    run.note("static consumer: a returns", beat(run, &mut a));
    let answer = Script::new(run, "modern-static").leave(run, &[("", Some("i")), ("", Some("x"))]);
    run.note("static consumer: removed by a tool", answer);
    run.note("static consumer: b after that", beat(run, &mut b));
}

fn a_regex(run: &mut Run) {
    for name in ["regex-1", "regex-2", "regex-10"] {
        run.create(name, 1, &[]);
    }
    let mut a = joining(run, "modern-regex", "a", "")
        .with_subscribed_topic_names(None)
        .with_subscribed_topic_regex(Some(text(&run.topic(r"regex-\d"))));
    let answer = until("2 partitions", || beat(run, &mut a));
    run.note("consumer group: a regex matches whole names", answer.map(|_| owned_by(&a).len()));
}

fn conversion(run: &mut Run) {
    let mut script = Script::new(run, "modern-converted");
    let (group, mut old) = (script.group.clone(), script.member(run, "old"));
    script.send_new_join(&mut old);
    script.joined(&mut old, 9).expect("a generation");
    let id = old.id.clone();
    script.sync(&mut old, &[(&id, "\0\0\0\0\0\0\0\0\0\0")]).expect("an assignment");
    let mut new = joining(run, "modern-converted", "new", "topic");
    run.note("conversion: described as a consumer group before", describe(run, &group));
    let answer = beat(run, &mut new.clone().with_member_epoch(1));
    run.note("conversion: heartbeat without joining", answer);
    run.note("conversion: a new member joins", until("epoch 2", || beat(run, &mut new)));
    run.note("conversion: described", describe(run, &group));
    run.note("conversion: classic heartbeat", script.heartbeat(&mut old));
    run.note("conversion: classic sync before rejoining", script.sync(&mut old, &[]));
    run.note("conversion: classic join", script.join(&mut old, 9));
    let answer = script.sync(&mut old, &[]).map(|it| it.escape_debug().to_string());
    run.note("conversion: classic sync", answer);
    run.note("conversion: classic heartbeat after that", script.heartbeat(&mut old));
    let mut other = script.member(run, "other");
    run.note("conversion: another classic member", script.join(&mut other, 9));
    other.protocols = vec!["custom"];
    run.note("conversion: a classic member with another assignor", script.join(&mut other, 9));
    run.note("conversion: the new member leaves", beat(run, &mut new.with_member_epoch(-1)));
    run.note("conversion: classic again", seen_by_tools(run, &group));
    run.note("conversion: classic heartbeat at the end", script.heartbeat(&mut old));
    run.note("conversion: classic join at the end", script.join(&mut old, 9));
    script.sync(&mut old, &[(&id, "\0\0\0\0\0\0\0\0\0\x01x")]).expect("an assignment");
    let answer = beat(run, &mut joining(run, "modern-converted", "new", "topic"));
    run.note("conversion: an assignment with user data", answer);
}

fn worker(group: &str, member: &str, topic: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(text(member))
        .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
}

/// As [`beat`], without the epoch: Kafka spends one more on initializing its share coordinator.
fn share(run: &Run, request: &mut ShareGroupHeartbeatRequest) -> Answer<String> {
    let response = run.call(1, request)?;
    if response.error_code == 0 {
        request.member_epoch = response.member_epoch;
    }
    let count = response.assignment.map(|assignment| {
        assignment.topic_partitions.iter().map(|it| it.partitions.len()).sum::<usize>()
    });
    Ok(format!("{} {count:?}", error(response.error_code)))
}

fn describe_share(run: &Run, group: &str) -> Answer<String> {
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
    let mut group = run.call(1, &request)?.groups.remove(0);
    group.members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
    let members = list(&group.members, |it| {
        let topics = &it.assignment.topic_partitions;
        let assigned = list(topics, |it| format!("{} {}", *it.topic_name, it.partitions.len()));
        format!("{} {:?} {:?} has {assigned}", it.member_id, it.rack_id, it.subscribed_topic_names)
    });
    let (state, assignor) = (group.group_state, group.assignor_name);
    Ok(format!("{} {state:?} {assignor:?} {members}", error(group.error_code)))
}

fn bad_share_heartbeats(run: &mut Run, topic: &str) {
    type Change = fn(&mut ShareGroupHeartbeatRequest);
    let cases: [(&str, Change); 9] = [
        ("no group id", |it| it.group_id = group_id("")),
        ("no member id", |it| it.member_id = text("")),
        ("a member id of 37 characters", |it| it.member_id = text(&"m".repeat(37))),
        ("an empty rack", |it| it.rack_id = Some(text(""))),
        ("no subscription", |it| it.subscribed_topic_names = None),
        ("an empty subscription", |it| it.subscribed_topic_names = Some(Vec::new())),
        ("epoch -2", |it| it.member_epoch = -2),
        ("epoch -1 in an unknown group", |it| it.member_epoch = -1),
        ("epoch 1 in an unknown group", |it| it.member_epoch = 1),
    ];
    for (case, change) in cases {
        let mut request = worker(&run.topic("modern-share-bad"), "a", topic);
        change(&mut request);
        run.note(&format!("share heartbeat, {case}"), share(run, &mut request));
    }
    run.note("share describe, unknown group", describe_share(run, &run.topic("modern-never")));
    run.note("share describe, a consumer group", describe_share(run, &run.topic("modern-v0")));
    run.note("share describe, no group id", describe_share(run, ""));
}

fn a_share_group_lives(run: &mut Run, topic: &str) {
    let group = run.topic("modern-share");
    let [mut a, mut b] = ["a", "b"].map(|id| worker(&group, id, topic));
    run.note("share group: a joins", until("Some(2)", || share(run, &mut a)));
    run.note("share group: b joins", until("Some(1)", || share(run, &mut b)));
    run.note("share group: a has less", share(run, &mut a));
    let answer = share(run, &mut a.clone().with_subscribed_topic_names(None));
    run.note("share group: a heartbeat without changes", answer);
    let answer = share(run, &mut a.clone().with_member_epoch(99));
    run.note("share group: newer epoch", answer);
    let answer = share(run, &mut a.clone().with_member_id(text("x")));
    run.note("share group: unknown member", answer);
    run.note("share group: described", describe_share(run, &group));
    run.note("share group: described as a consumer group", describe(run, &group));
    run.note("share group: seen by tools", seen_by_tools(run, &group));
    run.note("share group: deleted with members", delete(run, &group));
    for (name, member) in [("a", a), ("b", b)] {
        let answer = share(run, &mut member.with_member_epoch(-1));
        run.note(&format!("share group: {name} leaves"), answer);
    }
    let mut consumer = joining(run, "modern-share", "c", topic);
    run.note("share group: a consumer joins", beat(run, &mut consumer));
    let outsider = consumer.with_member_epoch(-1).with_member_id(text(""));
    for version in [8, 9] {
        run.note(
            &format!("share group: commit v{version}"),
            commit(run, version, &outsider, topic, 0),
        );
    }
    run.note("share group: offset deleted", delete_offset(run, &group, topic));
    let mut script = Script::new(run, "modern-share");
    let answer = script.join(&mut script.member(run, "old"), 9);
    run.note("share group: a classic member joins", answer);
    run.note("share group: empty, described", describe_share(run, &group));
    run.note("share group: empty, deleted", delete(run, &group));
    run.note("share group: described after that", describe_share(run, &group));
}
