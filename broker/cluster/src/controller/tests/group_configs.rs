//! Changing group configs, and the settings that follow from them.

use super::*;
use crate::controller::request::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ResourceChange,
};
use crate::kafka_config::{DeadLetters, GroupSettings, OffsetReset};
use crate::metadata::AdminErrorKind::{InvalidConfig, InvalidRequest, LimitExceeded};
use crate::state_log::StateMachine;

const LOCK: &str = "share.record.lock.duration.ms";
const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name";

fn group(name: &str) -> ConfigResource {
    ConfigResource::Group(name.into())
}

impl Cluster {
    /// Sets configs; the value `-` deletes one.
    fn set(
        &mut self,
        resource: ConfigResource,
        configs: &[(&str, &str)],
    ) -> Option<AdminErrorKind> {
        let changes = configs.iter().map(|&(name, value)| ConfigChange {
            name: name.into(),
            operation: match value {
                "-" => ConfigOperation::Delete,
                _ => ConfigOperation::Set(value.into()),
            },
        });
        let change = ResourceChange { resource, replace: false, changes: changes.collect() };
        let request = AlterConfigs { resources: vec![change], validate_only: false };
        let (records, outcomes) = alter_configs(&self.image, &request, &self.context);
        self.take(records);
        kinds(&outcomes)[0]
    }

    fn settings(&self, group: &str) -> GroupSettings {
        GroupSettings::new(group, &self.context.configs(&self.image))
    }
}

#[test]
fn invalid_group_configs_change_nothing() {
    let mut cluster = Cluster::of(1);
    for bad in [
        ("nope", "1"),
        (LOCK, "0"),
        (LOCK, "43200001"),
        (LOCK, "soon"),
        ("share.ordering", "value"),
        ("share.retry.backoff.ms", "-1"),
        ("share.auto.offset.reset", "by_duration:1h"),
        (DEAD_LETTERS, "__orders"),
        (DEAD_LETTERS, "dlq.a b"),
    ] {
        let outcome = cluster.set(group("g"), &[("share.delivery.count.limit", "3"), bad]);
        assert_eq!(outcome, Some(InvalidConfig), "{bad:?}");
    }
    cluster.set(ConfigResource::AllBrokers, &[("errors.deadletterqueue.topic.name.prefix", "d.")]);
    assert_eq!(cluster.set(group("g"), &[(DEAD_LETTERS, "orders")]), Some(InvalidConfig));
    assert_eq!(cluster.set(group(""), &[(LOCK, "20000")]), Some(InvalidRequest));
    cluster.set(ConfigResource::AllBrokers, &[("group.share.min.session.timeout.ms", "1")]);
    let shorter_than_heartbeat = [("share.session.timeout.ms", "5000")];
    assert_eq!(cluster.set(group("g"), &shorter_than_heartbeat), Some(InvalidConfig));
    assert_eq!(cluster.image.configured_groups().count(), 0);
}

#[test]
fn group_config_overrides_the_broker_default_within_the_current_bounds() {
    let mut cluster = Cluster::of(1);
    assert_eq!(cluster.settings("g"), GroupSettings::default());
    let broker = [
        ("group.share.record.lock.duration.ms", "500"),
        ("group.share.min.record.lock.duration.ms", "100"),
    ];
    assert_eq!(cluster.set(ConfigResource::AllBrokers, &broker), None);
    let own = [
        (LOCK, "200"),
        (DEAD_LETTERS, "dlq.g"),
        ("share.ordering", "key"),
        ("share.retry.backoff.ms", "90000"),
        ("share.auto.offset.reset", "by_duration:PT1M"),
    ];
    assert_eq!(cluster.set(group("g"), &own), None);
    let share = cluster.settings("g").share;
    assert_eq!((share.lock_duration_ms, cluster.settings("h").share.lock_duration_ms), (200, 500));
    assert_eq!((share.ordered_by_key, share.retry_backoff_max_ms), (true, 90_000));
    assert_eq!(share.offset_reset, OffsetReset::ByDuration { ms: 60_000 });
    assert_eq!(share.dead_letters, Some(DeadLetters { topic: "dlq.g".into(), copy_record: false }));
    cluster.set(ConfigResource::AllBrokers, &[(broker[1].0, "300")]);
    assert_eq!(cluster.settings("g").share.lock_duration_ms, 300);
    cluster.set(group("g"), &own.map(|(name, _)| (name, "-")));
    assert_eq!(cluster.image.group_configs_size(), 0);
}

#[test]
fn dead_letter_topic_is_a_target_only_once_it_is_enabled() {
    let mut cluster = Cluster::of(1).with_topic("dlq.g", 1);
    let dead_letters = DeadLetters { topic: "dlq.g".into(), copy_record: true };
    assert!(dead_letters.target(&cluster.image).is_none());
    let enable = [("errors.deadletterqueue.group.enable", "TRUE")];
    assert_eq!(cluster.set(ConfigResource::Topic("dlq.g".into()), &enable), None);
    assert!(dead_letters.target(&cluster.image).is_some());
}

#[test]
fn snapshot_restores_group_configs() {
    let mut cluster = Cluster::of(1);
    cluster.set(group("g"), &[(LOCK, "20000")]);
    let (image, mut restored) = (&cluster.image, MetadataImage::default());
    for (offset, record) in (50..).zip(image.parts().unwrap().flat_map(|part| part(image))) {
        restored.apply(offset, &record).unwrap();
    }
    assert_eq!(*restored.group_configs("g"), map(&[(LOCK, "20000")]));
}

#[test]
fn at_the_memory_limit_group_configs_can_change_but_not_grow() {
    let mut cluster = Cluster::of(1);
    cluster.set(group("g"), &[(LOCK, "20000")]);
    let configs = map(&[("large", &"x".repeat(64 << 20))]);
    cluster.take(vec![MetadataRecord::GroupConfigured { group: "large".into(), configs }]);
    assert_eq!(cluster.set(group("h"), &[(LOCK, "20000")]), Some(LimitExceeded));
    assert_eq!(cluster.set(group("g"), &[(LOCK, "25000")]), None);
    assert_eq!(cluster.set(group("large"), &[("large", "-")]), None);
    assert_eq!(cluster.set(group("h"), &[(LOCK, "20000")]), None);
}
