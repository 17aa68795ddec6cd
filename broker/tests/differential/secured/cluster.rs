//! Authorization of config requests and cluster-wide requests.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest,
    ApiVersionsRequest, DescribeClusterRequest, DescribeConfigsRequest, DescribeLogDirsRequest,
    DescribeQuorumRequest, ElectLeadersRequest, IncrementalAlterConfigsRequest,
    ListConfigResourcesRequest, ListPartitionReassignmentsRequest, alter_configs_request as whole,
    incremental_alter_configs_request as incremental,
};

use super::topics::MIXED;
use super::trial::{Trial, each};
use crate::support::wire::{text, topic_name};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

pub(super) fn run(trial: &mut Trial) {
    configs(trial);
    descriptions(trial);
    replicas(trial);
    brokers(trial);
}

fn brokers(trial: &mut Trial) {
    use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
    use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
    use kafka_protocol::messages::{
        AddRaftVoterRequest, DescribeTopicPartitionsRequest, RemoveRaftVoterRequest,
        UnregisterBrokerRequest, UpdateFeaturesRequest,
    };
    let topics = |names| {
        DescribeTopicPartitionsRequest::default()
            .with_topics(each(names, |name| TopicRequest::default().with_name(topic_name(name))))
    };
    trial.row("", 0..=0, &topics(&["t"]), "describe topic t");
    trial.under("mixed", 0, &topics(MIXED), &["describe topic t*", "all topic *"]);
    let astray = Cursor::default().with_topic_name(topic_name("other"));
    trial.under("cursor astray", 0, &topics(&["t"]).with_cursor(Some(astray)), &["all topic *"]);
    let feature =
        FeatureUpdateKey::default().with_feature(text("unknown")).with_max_version_level(1);
    trial.row(
        "",
        0..=2,
        &UpdateFeaturesRequest::default().with_feature_updates(vec![feature]),
        "alter cluster",
    );
    trial.row(
        "",
        0..=0,
        &UnregisterBrokerRequest::default().with_broker_id(9.into()),
        "alter cluster",
    );
    let other = Some(text("AAAAAAAAAAAAAAAAAAAAAg"));
    trial.row(
        "",
        0..=0,
        &AddRaftVoterRequest::default().with_cluster_id(other.clone()),
        "alter cluster",
    );
    trial.row(
        "",
        0..=0,
        &RemoveRaftVoterRequest::default().with_cluster_id(other),
        "alter cluster",
    );
}

fn configs(trial: &mut Trial) {
    for (what, kind, name, key, resource) in [
        ("topic", TOPIC, "t", "retention.bytes", "topic t"),
        ("broker", BROKER, "1", "log.retention.bytes", "cluster"),
    ] {
        let needs = format!("alter-configs {resource}");
        trial.row(what, 0..=2, &replace(kind, &[name], key).with_validate_only(true), &needs);
        trial.row(what, 0..=1, &alter(kind, &[name], key), &needs);
        trial.row(what, 1..=4, &describe(kind, &[name]), &format!("describe-configs {resource}"));
    }
    let of_all = alter(BROKER, &[""], "log.retention.bytes");
    trial.row("all brokers", 0..=1, &of_all, "alter-configs cluster");
    trial.row("all brokers", 1..=4, &describe(BROKER, &[""]), "describe-configs cluster");
    let sets = ["alter-configs topic t*", "alter topic *, all cluster"];
    trial.under("mixed", 4, &describe(TOPIC, MIXED), &sets);
    trial.under("mixed", 2, &replace(TOPIC, MIXED, "retention.bytes"), &sets);
    trial.under("mixed", 1, &alter(TOPIC, MIXED, "retention.bytes"), &sets);
    trial.under("unknown key", 1, &alter(TOPIC, &["t"], "unknown"), &[""]);
    for (what, kind) in [("logger", LOGGER), ("client metrics", CLIENT_METRICS), ("group", GROUP)] {
        trial.under(what, 4, &describe(kind, &["1"]), &["all topic *"]);
        trial.under(what, 1, &alter(kind, &["1"], "unknown"), &["all topic *"]);
    }
    let list = ListConfigResourcesRequest::default().with_resource_types(vec![TOPIC]);
    trial.row("", 1..=1, &list, "describe-configs cluster");
    trial.under("", 0, &ListConfigResourcesRequest::default(), &["all topic *"]);
}

pub(super) fn describe(kind: i8, names: &[&str]) -> DescribeConfigsRequest {
    DescribeConfigsRequest::default().with_resources(each(names, |name| {
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configuration_keys(None)
    }))
}

fn replace(kind: i8, names: &[&str], key: &str) -> AlterConfigsRequest {
    let config =
        whole::AlterableConfig::default().with_name(text(key)).with_value(Some(text("-1")));
    AlterConfigsRequest::default().with_resources(each(names, |name| {
        whole::AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configs(vec![config.clone()])
    }))
}

pub(super) fn alter(kind: i8, names: &[&str], key: &str) -> IncrementalAlterConfigsRequest {
    let config =
        incremental::AlterableConfig::default().with_name(text(key)).with_value(Some(text("-1")));
    IncrementalAlterConfigsRequest::default().with_resources(each(names, |name| {
        incremental::AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configs(vec![config.clone()])
    }))
}

fn descriptions(trial: &mut Trial) {
    trial.row("", 0..=2, &ApiVersionsRequest::default(), "");
    let cluster =
        DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    trial.row("", 0..=2, &cluster, "");
    let sets = ["create cluster", "alter cluster, alter-configs cluster", "all cluster"];
    trial.under("", 2, &cluster, &sets);

    let log = TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![PartitionData::default()]);
    let quorum = DescribeQuorumRequest::default().with_topics(vec![log]);
    trial.row("", 0..=2, &quorum, "describe cluster");

    let topic =
        DescribableLogDirTopic::default().with_topic(topic_name("t")).with_partitions(vec![0]);
    let dirs = DescribeLogDirsRequest::default().with_topics(Some(vec![topic]));
    trial.row("", 1..=4, &dirs, "describe cluster");
    trial.row("", 0..=0, &ListPartitionReassignmentsRequest::default(), "describe cluster");
}

fn replicas(trial: &mut Trial) {
    let topic = TopicPartitions::default().with_topic(topic_name("t")).with_partitions(vec![0]);
    let elect = |topics| ElectLeadersRequest::default().with_topic_partitions(topics);
    trial.row("", 0..=2, &elect(Some(vec![topic])), "alter cluster");
    trial.under("all", 2, &elect(None), &["all topic *"]);

    let cancel = ReassignablePartition::default().with_replicas(None);
    let topic =
        ReassignableTopic::default().with_name(topic_name("t")).with_partitions(vec![cancel]);
    let reassign = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    trial.row("", 0..=1, &reassign, "alter cluster");

    let topic =
        AlterReplicaLogDirTopic::default().with_name(topic_name("t")).with_partitions(vec![0]);
    let dir = AlterReplicaLogDir::default().with_path(text("/nowhere")).with_topics(vec![topic]);
    trial.row(
        "",
        1..=2,
        &AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]),
        "alter cluster",
    );
}
