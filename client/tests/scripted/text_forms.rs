//! The text of values, which programs print, store and parse. Error messages and reports are for
//! people, and may be reworded.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use synod_client::Compression;
use synod_client::admin::{Ballot, ConfigResource, QuotaEntity, ReplicaRole};
use synod_client::cluster::TopicPartition;
use synod_client::wire::security::{
    Acl, Mechanism, Operation, PatternType, Permission, Protocol, ResourceType, ScramMechanism,
};
use synod_client::wire::{ApiKey, ErrorCode, Uuid};

/// The values print as these words, and the words parse as these values.
#[track_caller]
fn assert_round_trip<T>(values: &[T], words: &str)
where
    T: Debug + Display + FromStr<Err: Debug> + PartialEq,
{
    let words: Vec<_> = words.split_whitespace().collect();
    assert_eq!(values.iter().map(T::to_string).collect::<Vec<_>>(), words);
    let parsed: Vec<T> = words.iter().map(|word| word.parse().expect(word)).collect();
    assert_eq!(parsed, values);
}

/// The first release printed `topic orders, partition 3`. The second changed that to Kafka's form,
/// which stays.
#[test]
fn topic_partition_prints_as_in_kafka() {
    assert_eq!(TopicPartition::new("orders", 3).to_string(), "orders-3");
}

#[test]
fn admin_values_print_as_released() {
    use ReplicaRole::{Candidate, Follower, Leader, Other, Stopped, Unready};
    assert_eq!(Ballot { round: 7, node: 2 }.to_string(), "7@2");
    assert_eq!(ConfigResource::Topic("orders".into()).to_string(), "topic orders");
    assert_eq!(ConfigResource::Broker(2).to_string(), "broker 2");
    let entity = QuotaEntity::default().user(Some("alice")).client_id(None);
    assert_eq!(entity.to_string(), "user alice, each client-id");
    let roles = [Follower, Candidate, Unready, Leader, Stopped, Other].map(|it| it.to_string());
    assert_eq!(roles, ["follower", "candidate", "unready", "leader", "stopped", "other"]);
}

#[test]
fn protocol_values_print_and_parse_as_released() {
    assert_round_trip(&Compression::ALL, "none gzip snappy lz4 zstd");
    let id = "GmEe1kf2GLR3zNuzMb31MA";
    assert_eq!(id.parse::<Uuid>().expect("a topic id").to_string(), id);
    assert_eq!(Uuid::default().to_string(), "AAAAAAAAAAAAAAAAAAAAAA");
    assert_eq!(ApiKey::PRODUCE.to_string(), "Produce");
    assert_eq!(ApiKey::from(999).to_string(), "Unknown(999)");
    let error = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.to_string();
    assert!(error.starts_with("UNKNOWN_TOPIC_OR_PARTITION (3): "), "{error}");
}

#[test]
fn security_values_print_and_parse_as_released() {
    assert_round_trip(&Protocol::ALL, "PLAINTEXT SSL SASL_PLAINTEXT SASL_SSL");
    assert_round_trip(&Mechanism::ALL, "PLAIN SCRAM-SHA-256 SCRAM-SHA-512 OAUTHBEARER");
    assert_round_trip(&ScramMechanism::ALL, "SCRAM-SHA-256 SCRAM-SHA-512");
    assert_round_trip(&PatternType::ALL, "literal prefixed");
    assert_round_trip(&Permission::ALL, "deny allow");
    let resources = "topic group cluster transactional_id delegation_token user";
    assert_round_trip(&ResourceType::ALL, resources);
    let operations = "all read write create delete alter describe cluster_action describe_configs \
        alter_configs idempotent_write create_tokens describe_tokens two_phase_commit";
    assert_round_trip(&Operation::ALL, operations);
    assert_eq!("Describe-Configs".parse(), Ok(Operation::DescribeConfigs));
    let acl = Acl {
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Literal,
        name: "orders".into(),
        principal: "User:alice".into(),
        host: "*".into(),
        operation: Operation::Read,
        permission: Permission::Allow,
    };
    assert_eq!(acl.to_string(), "allow User:alice from * read on topic:literal:orders");
}
