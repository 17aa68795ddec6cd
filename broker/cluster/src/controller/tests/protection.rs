//! The settings of protected topics.

use super::*;
use crate::controller::request::{ConfigChange, ConfigOperation, ConfigResource, ResourceChange};
use crate::kafka_config::topic_config::TopicConfig;

/// `NAME=VALUE` sets a setting, and `NAME` resets it.
pub(super) fn request(resource: ConfigResource, words: &str) -> ResourceChange {
    let change = |word: &str| match word.split_once('=') {
        Some((name, value)) => {
            ConfigChange { name: name.into(), operation: ConfigOperation::Set(value.into()) }
        }
        None => ConfigChange { name: word.into(), operation: ConfigOperation::Delete },
    };
    ResourceChange {
        resource,
        replace: false,
        changes: words.split_whitespace().map(change).collect(),
    }
}

fn on_topic(words: &str) -> ResourceChange {
    request(ConfigResource::Topic("t".into()), words)
}

pub(super) fn send(cluster: &mut Cluster, change: ResourceChange) -> Result<(), String> {
    cluster.alter(vec![change]).remove(0).map_err(|error| error.message)
}

fn cluster_with(settings: &str) -> Cluster {
    let mut cluster = Cluster::of(2).with_topic("t", 1);
    cluster.take(vec![MetadataRecord::VersionRaised { version: LEVEL }]);
    cluster.context.has_object_store = true;
    send(&mut cluster, on_topic(settings)).unwrap();
    cluster
}

#[test]
fn only_record_protection_rejects_the_changes_that_can_lose_records() {
    let tiered = "remote.storage.enable=true remote.log.delete.on.disable=true";
    for (settings, change, is_rejected) in [
        ("retention.ms=100", "retention.ms=99", true),
        ("retention.ms=100", "retention.ms=100", false),
        ("retention.ms=100", "retention.ms=-1", false),
        ("retention.ms=100", "retention.ms", false),
        ("retention.ms=-1", "retention.ms", true),
        ("retention.ms=-1", "retention.ms=9223372036854775807", true),
        ("", "retention.ms=1 record.protection", true),
        ("", "record.protection=false", false),
        ("", "retention.bytes=1000000", true),
        ("retention.bytes=5", "retention.bytes=6", false),
        ("", "cleanup.policy=compact", true),
        ("", "delete.retention.ms=1 segment.ms=1000 max.message.bytes=1", false),
        ("cleanup.policy=compact", "cleanup.policy", true),
        ("cleanup.policy=compact", "cleanup.policy=compact,delete", true),
        ("cleanup.policy=compact,delete", "cleanup.policy=compact", false),
        ("cleanup.policy=compact", "delete.retention.ms=1", true),
        ("cleanup.policy=compact min.compaction.lag.ms=5", "min.compaction.lag.ms", true),
        ("", tiered, false),
        (tiered, "remote.storage.enable=false", true),
        (tiered, "remote.storage.enable", true),
        (tiered, "local.retention.ms=1", false),
        (tiered, "remote.log.copy.disable=true", false),
        ("schedule.target=a", "schedule.target", true),
        ("schedule.target=a", "schedule.target=b", false),
    ] {
        let mut strong = cluster_with(&format!("{settings} record.protection=true"));
        let error = send(&mut strong, on_topic(change)).err();
        let names_remedy = error.map(|it| it.contains("--unset record.protection"));
        assert_eq!(names_remedy, is_rejected.then_some(true), "{settings}: {change}");
        let mut weak = cluster_with(&format!("{settings} deletion.protection=true"));
        assert_eq!(send(&mut weak, on_topic(change)), Ok(()), "{settings}: {change}");
    }
}

#[test]
fn changed_defaults_do_not_reach_a_topic_with_record_protection() {
    let config = |cluster: &Cluster| {
        TopicConfig::new(
            cluster.image.topic("t").unwrap(),
            &cluster.context.configs(&cluster.image),
        )
    };
    for (settings, defaults) in [
        ("", "log.retention.ms=1 log.retention.bytes=1 log.cleanup.policy=compact"),
        ("cleanup.policy=compact", "log.cleaner.delete.retention.ms=1"),
    ] {
        let mut cluster = cluster_with(&format!("{settings} record.protection=true"));
        let before = config(&cluster);
        send(&mut cluster, on_topic("retention.bytes")).unwrap();
        send(&mut cluster, request(ConfigResource::AllBrokers, defaults)).unwrap();
        assert_eq!(config(&cluster), before);
        send(&mut cluster, on_topic("record.protection")).unwrap();
        assert_eq!(config(&cluster), before, "lifting the protection deletes nothing");
    }
}

#[test]
fn record_protection_pins_a_chosen_retention_but_ends_the_default_one() {
    for (defaults, pinned) in [("", "-1"), ("log.retention.ms=604800000", "604800000")] {
        let mut cluster = cluster_with("");
        send(&mut cluster, request(ConfigResource::AllBrokers, defaults)).unwrap();
        send(&mut cluster, on_topic("record.protection=true")).unwrap();
        assert_eq!(cluster.own("t")["retention.ms"], pinned);
    }
}

#[test]
fn record_protection_needs_one_default() {
    let protect = || on_topic("record.protection=true");
    let mut cluster = cluster_with("");
    send(&mut cluster, request(ConfigResource::Broker(BrokerId(2)), "log.retention.ms=-1"))
        .unwrap();
    assert!(send(&mut cluster, protect()).unwrap_err().contains("different defaults"));
    send(&mut cluster, on_topic("record.protection=true retention.ms=-1")).unwrap();
}

#[test]
fn replacing_all_settings_keeps_an_omitted_protection_and_retention() {
    let replace = |words: &str| ResourceChange { replace: true, ..on_topic(words) };
    for protection in ["deletion.protection", "record.protection"] {
        let mut cluster = cluster_with(&format!("{protection}=true retention.ms=-1 segment.ms=9"));
        let mut expected = cluster.own("t");
        expected.remove("segment.ms");
        send(&mut cluster, replace("")).unwrap();
        assert_eq!(cluster.own("t"), expected);
        send(&mut cluster, replace(&format!("{protection}=false"))).unwrap();
        send(&mut cluster, replace("")).unwrap();
        assert_eq!(cluster.own("t"), map(&[]));
    }
}
