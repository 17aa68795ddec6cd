//! Groups and their offsets. `g` and `h` have offsets in `t` and `u`; `m` gets a member.

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest,
    DescribeGroupsRequest, FindCoordinatorRequest, GroupId, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest,
    OffsetFetchRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest, SyncGroupRequest,
};

use super::topics::MIXED;
use super::trial::{Trial, each};
use crate::support::wire::{text, topic_name};

/// As [`MIXED`], for a rule about `g*`.
const GROUPS: &[&str] = &["h", "g", "h-unknown", "g-unknown"];

pub(super) fn run(trial: &mut Trial) {
    let find = FindCoordinatorRequest::default().with_key(text("g"));
    trial.until(3, &find, |it| it.error_code == 0);
    for name in ["g", "h", "m", "gone"] {
        trial.until(8, &commit(name, &["t", "u"], 1), |it| {
            it.topics[0].partitions[0].error_code == 0
        });
    }
    trial.until(4, &ListGroupsRequest::default(), |it| it.error_code == 0);
    trial.row("group", 0..=3, &find, "describe group g");
    let find = FindCoordinatorRequest::default().with_coordinator_keys(each(GROUPS, text));
    trial.under("groups", 6, &find, &["describe group g*", "all txn *, all cluster"]);
    members(trial);
    modern_members(trial);
    commits(trial);
    lookups(trial);
    administration(trial);
}

pub(super) fn group(name: &str) -> GroupId {
    GroupId(text(name))
}

fn commit(name: &str, topics: &[&str], offset: i64) -> OffsetCommitRequest {
    OffsetCommitRequest::default().with_group_id(group(name)).with_topics(each(topics, |name| {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        OffsetCommitRequestTopic::default()
            .with_name(topic_name(name))
            .with_partitions(vec![partition])
    }))
}

fn describe(groups: &[&str]) -> DescribeGroupsRequest {
    DescribeGroupsRequest::default().with_groups(each(groups, group))
}

fn members(trial: &mut Trial) {
    let join = JoinGroupRequest::default()
        .with_group_id(group("m"))
        .with_session_timeout_ms(300_000)
        .with_rebalance_timeout_ms(300_000)
        .with_protocol_type(text("test"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("one"))]);
    trial.row("", 0..=3, &join, "read group m");
    let member = trial.admin.call(5, &describe(&["m"])).groups[0].members[0].member_id.clone();
    trial.row("again", 4..=9, &join.clone().with_member_id(member.clone()), "read group m");
    trial.under("no name", 9, &join.with_group_id(group("")), &["", "read group *"]);
    let sync = SyncGroupRequest::default()
        .with_group_id(group("m"))
        .with_generation_id(1)
        .with_member_id(member.clone())
        .with_protocol_type(Some(text("test")))
        .with_protocol_name(Some(text("one")));
    trial.row("", 0..=5, &sync, "read group m");
    let beat = HeartbeatRequest::default().with_group_id(group("m")).with_generation_id(1);
    trial.row("", 0..=4, &beat.with_member_id(member.clone()), "read group m");
    trial.row("", 0..=6, &describe(&["m"]), "describe group m");
    let leave = LeaveGroupRequest::default().with_group_id(group("m"));
    trial.under("", 2, &leave.clone().with_member_id(member.clone()), &["describe group m"]);
    let members = vec![MemberIdentity::default().with_member_id(member)];
    trial.row("", 3..=5, &leave.with_members(members), "read group m");
}

/// Both groups are deleted afterwards, since later cases list all groups.
fn modern_members(trial: &mut Trial) {
    let topics = Some(vec![topic_name("t")]);
    let beat = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group("consumers"))
        .with_member_id(text("a"))
        .with_rebalance_timeout_ms(300_000)
        .with_subscribed_topic_names(topics.clone())
        .with_topic_partitions(Some(Vec::new()));
    trial.until(1, &beat, |it| it.assignment.iter().any(|it| !it.topic_partitions.is_empty()));
    trial.row("", 0..=1, &beat, "read group consumers, describe topic t");
    let describe = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group("consumers")]);
    trial.row("", 0..=1, &describe, "describe group consumers, describe topic t");
    trial.admin.call(1, &beat.with_member_epoch(-1));

    let beat = ShareGroupHeartbeatRequest::default()
        .with_group_id(group("members"))
        .with_member_id(text("a"))
        .with_subscribed_topic_names(topics);
    trial.until(1, &beat, |it| it.assignment.iter().any(|it| !it.topic_partitions.is_empty()));
    trial.row("", 1..=1, &beat, "read group members, describe topic t");
    let describe = ShareGroupDescribeRequest::default().with_group_ids(vec![group("members")]);
    trial.row("", 1..=1, &describe, "describe group members, describe topic t");
    trial.admin.call(1, &beat.with_member_epoch(-1));
    let both = each(&["consumers", "members"], group);
    trial.case("of both new types", 2, &DeleteGroupsRequest::default().with_groups_names(both));
}

fn commits(trial: &mut Trial) {
    trial.row("", 2..=9, &commit("g", &["t"], 2), "read group g, read topic t");
    trial.under(
        "mixed",
        9,
        &commit("g", MIXED, 3),
        &["read topic t*", "read group g, read topic t*"],
    );
    trial.under("new group", 9, &commit("never", &["t"], 3), &["read group never"]);

    let delete = |topics| {
        OffsetDeleteRequest::default().with_group_id(group("h")).with_topics(each(topics, |name| {
            let partitions = vec![OffsetDeleteRequestPartition::default()];
            OffsetDeleteRequestTopic::default()
                .with_name(topic_name(name))
                .with_partitions(partitions)
        }))
    };
    trial.row("", 0..=0, &delete(&["t"]), "delete group h, read topic t");
    trial.under("mixed", 0, &delete(MIXED), &["delete group h, read topic t*"]);
}

fn lookups(trial: &mut Trial) {
    let old = |topics: Option<&[&str]>| {
        let topic = |name: &str| {
            OffsetFetchRequestTopic::default()
                .with_name(topic_name(name))
                .with_partition_indexes(vec![0])
        };
        let topics = topics.map(|topics| each(topics, topic));
        OffsetFetchRequest::default().with_group_id(group("g")).with_topics(topics)
    };
    let new = |groups: &[&str], topics: Option<&[&str]>| {
        let topic = |name: &str| {
            OffsetFetchRequestTopics::default()
                .with_name(topic_name(name))
                .with_partition_indexes(vec![0])
        };
        OffsetFetchRequest::default().with_groups(each(groups, |name| {
            let topics = topics.map(|topics| each(topics, topic));
            OffsetFetchRequestGroup::default().with_group_id(group(name)).with_topics(topics)
        }))
    };
    trial.row("", 1..=7, &old(Some(&["t"])), "describe group g, describe topic t");
    trial.row("", 8..=9, &new(&["g"], Some(&["t"])), "describe group g, describe topic t");
    let some = ["describe group g*", "describe group g*, describe topic t*"];
    trial.under("mixed", 7, &old(Some(MIXED)), &some);
    trial.under("all", 7, &old(None), &some);
    trial.under("mixed", 9, &new(GROUPS, Some(MIXED)), &some);
    trial.under("all", 9, &new(GROUPS, None), &some);
    trial.case("after all that was refused", 9, &new(&["g", "h"], None));
}

fn administration(trial: &mut Trial) {
    let operations = describe(GROUPS).with_include_authorized_operations(true);
    let sets = ["describe group g*", "read group g", "all group g", "all cluster"];
    trial.under("mixed", 5, &operations, &sets);
    trial.under("mixed", 6, &operations, &sets[..1]);

    let delete = |groups| DeleteGroupsRequest::default().with_groups_names(each(groups, group));
    trial.row("", 0..=2, &delete(&["gone"]), "delete group gone");
    trial.under("mixed", 2, &delete(GROUPS), &["delete group g-*", "all cluster"]);

    let list = ListGroupsRequest::default();
    trial.row("", 0..=5, &list, "describe group g");
    let sets = [
        "describe cluster",
        "describe cluster, deny all group g",
        "read group *, deny all group g",
    ];
    trial.under("", 5, &list, &sets);
}
