//! Authorization of describing, creating, extending and deleting topics.

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest,
};
use uuid::Uuid;

use super::trial::{Trial, each};
use crate::support::wire::{create_topic, new_topic, topic_name};

/// Topics that are there and that are not; of each kind, a rule about `t*` fits one.
pub(super) const MIXED: &[&str] = &["u", "t", "u-unknown", "t-unknown"];

pub(super) const UNKNOWN_ID: Uuid = Uuid::from_u128(77);

pub(super) fn run(trial: &mut Trial) {
    looking(trial);
    creating(trial);
    deleting(trial);
    trial.catch_up();
    let all = metadata(&[]).with_topics(None);
    trial.under("after all that was refused", 12, &all, &["all topic *, deny all topic __*"]);
    creating_by_asking(trial);
}

pub(super) fn metadata(topics: &[&str]) -> MetadataRequest {
    let topics = each(topics, |it| MetadataRequestTopic::default().with_name(Some(topic_name(it))));
    MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(false)
}

pub(super) fn id_of(trial: &mut Trial, topic: &str) -> Uuid {
    trial.admin.call(12, &metadata(&[topic])).topics[0].topic_id
}

fn looking(trial: &mut Trial) {
    trial.row(
        "",
        0..=13,
        &metadata(&["t"]).with_allow_auto_topic_creation(true),
        "describe topic t",
    );
    let mixed = metadata(MIXED).with_include_topic_authorized_operations(true);
    trial.under("mixed", 12, &mixed, &["write topic t*", "all cluster"]);
    trial.under("bad name", 12, &metadata(&["t!"]), &["", "describe topic *"]);
    trial.row("all", 4..=13, &metadata(&[]).with_topics(None), "describe topic t");
    trial.under("all", 0, &metadata(&[]).with_allow_auto_topic_creation(true), &["read topic u"]);
    let by_id = |id| {
        let topic = MetadataRequestTopic::default().with_name(None).with_topic_id(id);
        metadata(&[]).with_topics(Some(vec![topic]))
    };
    let id = id_of(trial, "t");
    trial.row("by id", 12..=13, &by_id(id), "describe topic t");
    trial.under("unknown id", 12, &by_id(UNKNOWN_ID), &["", "describe topic *"]);
    let operations = metadata(&[]).with_include_cluster_authorized_operations(true);
    let sets = ["", "create cluster", "alter cluster", "all cluster"];
    trial.under("operations on the cluster", 10, &operations, &sets);
}

fn creating(trial: &mut Trial) {
    let create = |topics| {
        let topics = each(topics, |name| new_topic(name, 1, &[]));
        CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(10_000)
    };
    trial.row("", 2..=7, &create(&["new"]), "create topic new");
    let sets = [
        "create topic t*",
        "create topic t*, describe-configs topic t*",
        "create cluster",
        "create cluster, deny create topic t*",
        "create topic t*, deny create cluster",
        "alter cluster",
    ];
    trial.under("mixed, to validate", 6, &create(MIXED).with_validate_only(true), &sets);
    trial.under("twice", 7, &create(&["twice", "twice"]), &[""]);
    trial.under("bad name", 7, &create(&["t!"]), &[""]);
    trial.under("internal", 7, &create(&["__consumer_offsets"]), &[""]);

    let grow = |topics| {
        CreatePartitionsRequest::default().with_timeout_ms(10_000).with_topics(each(
            topics,
            |name| {
                CreatePartitionsTopic::default()
                    .with_name(topic_name(name))
                    .with_count(2)
                    .with_assignments(None)
            },
        ))
    };
    trial.row("", 0..=3, &grow(&["new"]), "alter topic new");
    let sets = ["alter topic t*", "all cluster"];
    trial.under("mixed, to validate", 3, &grow(MIXED).with_validate_only(true), &sets);
    trial.under("twice", 3, &grow(&["u", "u"]), &[""]);
}

fn deleting(trial: &mut Trial) {
    let request = || DeleteTopicsRequest::default().with_timeout_ms(10_000);
    let by_name = |topics| request().with_topic_names(each(topics, topic_name));
    let by_id = |id| request().with_topics(vec![DeleteTopicState::default().with_topic_id(id)]);
    trial.row("", 1..=5, &by_name(&["new"]), "delete topic new");
    let mixed = each(MIXED, |it| DeleteTopicState::default().with_name(Some(topic_name(it))));
    let sets = ["describe topic t*", "delete topic t-*", "delete topic *, deny describe topic *"];
    trial.under("mixed", 6, &request().with_topics(mixed), &sets);
    for topic in ["by-id", "by-cluster"] {
        create_topic(&mut trial.admin, topic, 1, &[]);
    }
    let id = id_of(trial, "by-id");
    trial.row("by id", 6..=6, &by_id(id), "delete topic by-id");
    trial.under("unknown id", 6, &by_id(UNKNOWN_ID), &["", "delete topic *"]);
    trial.under("", 5, &by_name(&["by-cluster"]), &["alter cluster", "delete cluster"]);
}

fn creating_by_asking(trial: &mut Trial) {
    let ask = |topic: &str| metadata(&[topic]).with_allow_auto_topic_creation(true);
    let sets = ["", "write topic *", "create topic *", "create cluster"];
    trial.under("creating", 12, &ask("refused"), &sets);
    trial.under("creating", 1, &ask("refused"), &sets[..2]);
    for (topic, right) in [("auto-1", "create topic auto-1"), ("auto-2", "create cluster")] {
        // Whether the first answer has the topic already is a matter of time.
        trial.grant(&[&format!("describe topic *, {right}")]);
        trial.log_in("alice").call(12, &ask(topic));
        trial.until(12, &metadata(&[topic]), |it| it.topics[0].error_code == 0);
    }
    trial.case("of what was not to be created", 12, &metadata(&["refused"]));
}
