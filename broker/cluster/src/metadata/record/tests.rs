use std::collections::BTreeMap;

use synod_wire::security::ScramMechanism::Sha256;

use super::*;
use crate::metadata::PartitionImage;
use crate::metadata::queue::{MoveStatus, MoveTask, Progress};

fn topic() -> TopicId {
    TopicId::from_bytes(*b"0123456789abcdef")
}

fn topic_image(configs: BTreeMap<String, String>) -> TopicImage {
    let leader = BrokerId(1);
    let replicas = [leader].into();
    let partition = PartitionImage {
        absent: None,
        archived: None,
        is_pinned: false,
        replicas,
        leader,
        round: 2,
        since: 6,
        compaction: None,
        mirror: None,
        change: None,
    };
    TopicImage {
        id: topic(),
        name: "t".into(),
        partitions: vec![partition],
        configs,
        mirror: None,
        deleted_ms: None,
    }
}

fn cluster_snapshot(endpoints: &[Endpoint], config: (String, String)) -> ClusterSnapshot {
    let (topic, broker) = (topic(), BrokerId(1));
    ClusterSnapshot {
        version: 0,
        membership: None,
        mirrors: Vec::new(),
        catalog: Default::default(),
        cluster_id: "c".into(),
        controller: Some((broker, 3)),
        brokers: vec![BrokerImage {
            id: broker,
            incarnation: IncarnationId(topic.bytes()),
            endpoints: endpoints.into(),
            rack: Some("r".into()),
            start: 7,
            lost: true,
            is_stopping: false,
            since: 2,
            level: 0,
        }],
        broker_configs: vec![(broker, [config.clone()].into())],
        default_configs: [config].into(),
        producer_id_end: 1000,
        deleted: vec![topic],
        retired: RetiredRounds::default(),
    }
}

/// Every kind; `golden.jsonl` has the text of each in the log.
fn every_kind() -> Vec<MetadataRecord> {
    let (topic, broker) = (topic(), BrokerId(1));
    let incarnation = IncarnationId(topic.bytes());
    let endpoints = vec![
        Endpoint { listener: Listener::Kafka, name: None, host: None, port: 9092 },
        Endpoint { listener: Listener::Peer, name: None, host: Some("b1".into()), port: 9192 },
    ];
    let replicas = vec![BrokerId(1), BrokerId(2)];
    let rack = Some("r".into());
    let (of_topic, of_all) = (ConfigScope::Topic(topic), ConfigScope::AllBrokers);
    let (name, value) = ("retention.ms".to_owned(), "1".to_owned());
    let cluster = cluster_snapshot(&endpoints, (name.clone(), value.clone()));
    let image = topic_image([(name.clone(), value.clone())].into());
    vec![
        MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 0 },
        MetadataRecord::ControllerElected { broker, round: 3 },
        MetadataRecord::BrokerRegistered {
            broker,
            incarnation,
            endpoints,
            rack,
            start: 0,
            level: 0,
        },
        MetadataRecord::LeadershipRenewed { broker },
        MetadataRecord::TopicCreated { topic, name: "t".into() },
        MetadataRecord::PartitionCreated {
            topic,
            partition: 0,
            replicas: replicas.clone(),
            leader: broker,
            round: 1,
        },
        MetadataRecord::LeaderAssigned { topic, partition: 0, leader: broker, round: 2, replicas },
        MetadataRecord::TopicDeleted { topic },
        MetadataRecord::ConfigSet { resource: of_topic, name, value },
        MetadataRecord::ConfigRemoved { resource: of_all, name: "n".into() },
        MetadataRecord::ProducerIdsAllocated { broker, end: 1000, count: 1000 },
        MetadataRecord::BrokerLost { broker, incarnation, is_stopping: false },
        MetadataRecord::BrokerReturned { broker, incarnation },
        MetadataRecord::SnapshotBegun { cluster: Box::new(cluster) },
        MetadataRecord::TopicSnapshot { topic: Box::new(image) },
        MetadataRecord::SnapshotEnded,
        MetadataRecord::CompactionDecided {
            topic,
            partition: 0,
            end: 9,
            removed_end: 4,
            time_ms: 5,
        },
        MetadataRecord::CompactionDone { topic, partition: 0, broker, time_ms: 6 },
        MetadataRecord::ReplicasChanged {
            topic,
            partition: 0,
            leader: broker,
            round: 3,
            replicas: vec![broker],
            change: ReplicaChange::Copying(vec![BrokerId(2)]),
            absent: None,
        },
        MetadataRecord::ReplicasSettled { topic, partition: 0 },
        Change::CredentialRemoved { user: "alice".into(), mechanism: Sha256 }.into(),
        MetadataRecord::VersionRaised { version: 5 },
        Membership::of([(1, "d".into(), "a:1".into())]).into(),
        MetadataRecord::GroupConfigured { group: "g".into(), configs: ConfigMap::new() },
        MirrorChange::PartitionSet(topic, 0, Arc::default()).into(),
        MetadataRecord::TopicSoftDeleted { topic, time_ms: 9 },
        MetadataRecord::TopicUndeleted { topic },
        ArchiveChange::PartitionSet(topic, 0, Arc::default()).into(),
        MetadataRecord::LeadersPinned { topic, partitions: 0..2 },
        MetadataRecord::LeadersUnpinned { topic },
        MetadataRecord::RoundsRetired { name: "t".into(), round: 2 },
        queue_changed(topic),
    ]
}

fn queue_changed(topic: TopicId) -> MetadataRecord {
    let configs = [("share.ordering", "key"), ("sqs.tags", r#"{"a":"b"}"#)];
    let configs = configs.map(|(name, value)| (name.into(), value.into())).into();
    let queue = QueueImage::new("q.fifo", ["t".into()].into(), configs);
    let task = MoveTask {
        id: "m".into(),
        destination: None,
        rate: Some(5),
        user: "alice".into(),
        host: [127, 0, 0, 1].into(),
        started_ms: 7,
        total_count: 2,
        moved_count: 1,
        status: MoveStatus::Failed("reason".into()),
    };
    let live = QueueImage { owned: [topic].into(), moves: vec![task], ..queue.clone() };
    let deleted = DeletedQueue {
        queue: Arc::new(queue),
        deleted_ms: 9,
        topics: vec![topic],
        progress: [(topic, vec![Progress { finished: vec![0..2, 3..4], end: 5 }])].into(),
        has_left_configs: false,
    };
    let name = live.name.clone();
    MetadataRecord::QueueChanged { name, queue: Some(live.into()), deleted: Some(deleted.into()) }
}

#[test]
fn encoding_of_every_kind_matches_the_golden_text() {
    // A changed text would orphan existing logs.
    let (records, golden) = (every_kind(), include_str!("golden.jsonl"));
    assert_eq!(records.len(), KINDS.len(), "a new kind needs its line here");
    assert_eq!(golden.lines().count(), KINDS.len(), "a new kind needs its line there");
    for ((record, text), kind) in records.into_iter().zip(golden.lines()).zip(KINDS) {
        assert_eq!(std::str::from_utf8(&record.encode()).unwrap(), text);
        assert_eq!(MetadataRecord::decode(text.as_bytes()).unwrap(), record);
        assert!(text.starts_with(&format!(r#"{{"kind":"{kind}""#)));
    }
}

#[test]
fn optional_start_field_of_a_registration_round_trips() {
    let text = [
        r#"{"kind":"broker_registered","broker":1,"incarnation":"MDEyMzQ1Njc4OWFiY2RlZg","#,
        r#""endpoints":[],"start":7}"#,
    ]
    .concat();
    let record = MetadataRecord::decode(text.as_bytes()).unwrap();
    assert!(matches!(record, MetadataRecord::BrokerRegistered { start: 7, .. }));
    assert_eq!(record.encode(), text.as_bytes());
}

#[test]
fn unknown_kind_is_rejected_by_name_and_unknown_field_is_ignored() {
    let newer = br#"{"kind":"acl_created","rule":1}"#;
    let error = MetadataRecord::decode(newer).unwrap_err();
    assert!(matches!(&error, MetadataDecodeError::UnknownKind { kind } if kind == "acl_created"));
    assert!(error.to_string().contains("upgrade"), "{error}");
    let field = br#"{"kind":"leadership_renewed","broker":1,"reason":"restart"}"#;
    assert!(MetadataRecord::decode(field).is_ok());
}

#[test]
fn invalid_record_is_reported_as_malformed() {
    let cases: [&[u8]; 8] = [
        b"",
        b"\xff",
        b"[]",
        b"{}",
        br#"{"kind":1}"#,
        br#"{"kind":"topic_deleted"}"#,
        br#"{"kind":"topic_deleted","topic":"x"}"#,
        br#"{"kind":"leadership_renewed","broker":-1}"#,
    ];
    for value in cases {
        let error = MetadataRecord::decode(value).unwrap_err();
        assert!(matches!(error, MetadataDecodeError::Malformed(_)), "{value:?}: {error}");
    }
}

#[test]
fn snapshot_that_omits_a_stopping_broker_is_like_one_that_has_it() {
    let older = cluster_snapshot(&[], ("name".into(), "value".into()));
    let mut newer = older.clone();
    newer.brokers[0].is_stopping = true;
    assert!(newer.is_like(&older));
    newer.brokers[0].lost = false;
    assert!(!newer.is_like(&older));
}
