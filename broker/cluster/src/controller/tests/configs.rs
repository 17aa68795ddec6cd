//! Changing settings.

use super::*;
use crate::controller::request::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ResourceChange,
};
use crate::metadata::{AdminErrorKind as Kind, record::ConfigScope};
use ConfigOperation::{Append, Delete, Set, Subtract};

fn change(name: &str, operation: ConfigOperation) -> ConfigChange {
    ConfigChange { name: name.into(), operation }
}

fn topic(name: &str) -> ConfigResource {
    ConfigResource::Topic(name.into())
}

fn on(resource: ConfigResource, changes: Vec<ConfigChange>) -> ResourceChange {
    ResourceChange { resource, replace: false, changes }
}

impl Cluster {
    pub(super) fn alter(&mut self, resources: Vec<ResourceChange>) -> Outcomes<()> {
        let request = AlterConfigs { resources, validate_only: false };
        let (records, outcomes) = alter_configs(&self.image, &request, &self.context);
        self.take(records);
        outcomes
    }

    pub(super) fn own(&self, name: &str) -> BTreeMap<String, String> {
        self.image.topic(name).unwrap().configs.clone()
    }
}

#[test]
fn rejected_config_change_reports_the_reason() {
    let mut cluster = Cluster::of(1).with_topic("t", 1);
    let set = |name: &str, value: &str| vec![change(name, Set(value.into()))];
    let most = set("log.cleaner.max.compaction.lag.ms", "5");
    cluster.alter(vec![on(ConfigResource::AllBrokers, most)]).remove(0).unwrap();
    let cases = [
        (topic("t"), set("nope", "1"), Kind::InvalidConfig, "Unknown topic config name: nope"),
        (topic("t"), set("segment.byte", "1"), Kind::InvalidConfig, "did you mean segment.bytes?"),
        (topic("t"), set("retention.ms", "x"), Kind::InvalidConfig, "Not a number of type LONG"),
        (
            topic("t"),
            set("unclean.leader.election.enable", "true"),
            Kind::InvalidConfig,
            "Only false is supported",
        ),
        (
            topic("t"),
            vec![change("retention.ms", Append("1".into()))],
            Kind::InvalidConfig,
            "Can't APPEND to key retention.ms because its type is not LIST.",
        ),
        (
            topic("t"),
            vec![change("retention.ms", Subtract("1".into()))],
            Kind::InvalidConfig,
            "Can't SUBTRACT to key",
        ),
        (
            topic("t"),
            vec![change("cleanup.policy", Append("melt".into()))],
            Kind::InvalidConfig,
            "String must be one of",
        ),
        (
            topic("t"),
            vec![change("cleanup.policy", Append(",compact".into()))],
            Kind::InvalidConfig,
            "String must be one of",
        ),
        (
            topic("t"),
            set("min.compaction.lag.ms", "9223372036854775807"),
            Kind::InvalidConfig,
            "min.compaction.lag.ms (9223372036854775807) > max.compaction.lag.ms (5)",
        ),
        (
            ConfigResource::AllBrokers,
            set("log.cleaner.min.compaction.lag.ms", "6"),
            Kind::InvalidConfig,
            "min.compaction.lag.ms (6) > max.compaction.lag.ms (5)",
        ),
        (
            topic("t"),
            vec![change("retention.ms", Delete), change("retention.ms", Delete)],
            Kind::InvalidRequest,
            "duplicate config keys",
        ),
    ];
    refuse_all(&mut cluster, cases);
    assert_eq!(cluster.own("t"), map(&[]));
}

#[test]
fn unknown_resources_and_read_only_settings_are_rejected_by_name() {
    let mut cluster = Cluster::of(1).with_topic("t", 1);
    let set = |name: &str, value: &str| vec![change(name, Set(value.into()))];
    let broker = |id| ConfigResource::Broker(BrokerId(id));
    let cases = [
        (topic("zzz"), set("retention.ms", "1"), Kind::UnknownTopic, "'zzz' does not exist"),
        (topic("../x"), vec![], Kind::InvalidTopicName, "Topic name is invalid"),
        (topic(""), vec![], Kind::InvalidRequest, "Default topic resources are not allowed."),
        (broker(9), set("log.retention.ms", "1"), Kind::InvalidRequest, "No broker 9"),
        (
            broker(1),
            set("log.dirs", "/x"),
            Kind::InvalidRequest,
            "Cannot update these configs dynamically: [log.dirs]",
        ),
        (
            broker(1),
            vec![change("log.retention.hours", Delete)],
            Kind::InvalidRequest,
            "Cannot update",
        ),
        (ConfigResource::AllBrokers, set("node.id", "2"), Kind::InvalidRequest, "Cannot update"),
        (
            broker(1),
            set("log.retention.mss", "1"),
            Kind::InvalidConfig,
            "did you mean log.retention.ms?",
        ),
        (
            broker(1),
            set("log.segment.bytes", "1"),
            Kind::InvalidRequest,
            "Invalid value 1 for configuration log.segment.bytes",
        ),
        (
            ConfigResource::AllBrokers,
            set("log.retention.ms", "0"),
            Kind::InvalidRequest,
            "log.retention.ms must be unlimited (-1) or at least 1",
        ),
    ];
    refuse_all(&mut cluster, cases);
}

/// Each change is refused with its kind of error and these words.
fn refuse_all<const N: usize>(
    cluster: &mut Cluster,
    cases: [(ConfigResource, Vec<ConfigChange>, Kind, &str); N],
) {
    for (resource, changes, kind, message) in cases {
        let shown = format!("{resource:?} {changes:?}");
        let error = cluster.alter(vec![on(resource, changes)]).remove(0).unwrap_err();
        assert_eq!(error.kind, kind, "{shown}");
        assert!(error.message.contains(message), "{shown}: {error}");
    }
}

#[test]
fn changes_to_one_resource_are_atomic() {
    let mut cluster = Cluster::of(1).with_topic("t", 1).with_topic("u", 1);
    let changes = vec![change("retention.ms", Set("1".into())), change("nope", Set("1".into()))];
    let other = vec![change("retention.ms", Set("2".into()))];
    let outcomes = cluster.alter(vec![on(topic("t"), changes), on(topic("u"), other)]);
    assert_eq!(kinds(&outcomes), [Some(Kind::InvalidConfig), None]);
    assert_eq!(cluster.own("t"), map(&[]));
    assert_eq!(cluster.own("u"), map(&[("retention.ms", "2")]));
}

#[test]
fn duplicate_resource_is_rejected_at_each_occurrence() {
    let mut cluster = Cluster::of(1).with_topic("t", 1);
    let set = || vec![change("retention.ms", Set("1".into()))];
    let outcomes = cluster.alter(vec![on(topic("t"), set()), on(topic("t"), set())]);
    assert_eq!(kinds(&outcomes), [Some(Kind::InvalidRequest); 2]);
    assert_eq!(cluster.own("t"), map(&[]));
}

#[test]
fn append_and_subtract_start_from_the_effective_list() {
    let mut cluster = Cluster::of(1).with_topic("t", 1);
    let mut step = |operation: ConfigOperation| {
        let changes = vec![change("cleanup.policy", operation)];
        cluster.alter(vec![on(topic("t"), changes)]).remove(0).unwrap();
        cluster.own("t").remove("cleanup.policy").unwrap()
    };
    assert_eq!(step(Append("compact".into())), "delete,compact", "the default is delete");
    assert_eq!(step(Append("compact".into())), "delete,compact");
    assert_eq!(step(Subtract("delete".into())), "compact");
    assert_eq!(step(Subtract("delete,compact".into())), "");
    assert_eq!(step(Append("compact, delete".into())), "compact,delete");
}

#[test]
fn deleting_an_unknown_or_unset_setting_is_not_an_error() {
    let mut cluster = Cluster::of(1).with_topic("t", 1);
    let changes = vec![change("nope", Delete), change("retention.ms", Delete)];
    assert_eq!(kinds(&cluster.alter(vec![on(topic("t"), changes)])), [None]);
    let end = cluster.image.end();
    let changes = vec![change("nope", Delete)];
    assert_eq!(kinds(&cluster.alter(vec![on(ConfigResource::AllBrokers, changes)])), [None]);
    assert_eq!(cluster.image.end(), end, "nothing changed, so nothing was decided");
}

#[test]
fn replacing_configs_removes_the_omitted_settings() {
    let mut cluster = Cluster::of(1).with_topic("t", 1);
    let set = |name: &str, value: &str| change(name, Set(value.into()));
    let changes = vec![set("retention.ms", "1"), set("flush.ms", "3")];
    cluster.alter(vec![on(topic("t"), changes)]);
    let changes = vec![set("segment.ms", "60000"), set("flush.ms", "3")];
    let replace = ResourceChange { replace: true, ..on(topic("t"), changes) };
    let before = cluster.image.end();
    assert_eq!(kinds(&cluster.alter(vec![replace])), [None]);
    assert_eq!(cluster.own("t"), map(&[("flush.ms", "3"), ("segment.ms", "60000")]));
    assert_eq!(cluster.image.end() - before, 2, "what stays as it is needs no record");
    let replace = ResourceChange { replace: true, ..on(topic("t"), vec![]) };
    cluster.alter(vec![replace]);
    assert_eq!(cluster.own("t"), map(&[]));
}

#[test]
fn validate_only_changes_nothing() {
    let cluster = Cluster::of(1).with_topic("t", 1);
    let changes = vec![change("retention.ms", Set("1".into()))];
    let request = AlterConfigs { resources: vec![on(topic("t"), changes)], validate_only: true };
    let (records, outcomes) = alter_configs(&cluster.image, &request, &cluster.context);
    assert_eq!((records, kinds(&outcomes)), (vec![], vec![None]));
}

#[test]
fn broker_settings_are_stored_per_scope_and_inherited_by_topics() {
    let mut cluster = Cluster::of(1).with_topic("t", 1);
    let set = |value: &str| vec![change("log.retention.ms", Set(value.into()))];
    let broker = ConfigResource::Broker(BrokerId(1));
    cluster.alter(vec![on(broker.clone(), set("5")), on(ConfigResource::AllBrokers, set("6"))]);
    let retention = |cluster: &Cluster| {
        let topic = cluster.image.topic("t").unwrap();
        let view = cluster.context.configs(&cluster.image);
        crate::kafka_config::TopicConfig::new(topic, &view).retention.unwrap().as_millis()
    };
    assert_eq!(retention(&cluster), 5);
    cluster.alter(vec![on(broker, vec![change("log.retention.ms", Delete)])]);
    assert_eq!(cluster.image.configs(ConfigScope::Broker(BrokerId(1))), &map(&[]));
    assert_eq!(retention(&cluster), 6);
    cluster.alter(vec![on(topic("t"), vec![change("retention.ms", Set("7".into()))])]);
    assert_eq!(retention(&cluster), 7);
}

#[test]
fn legacy_alter_configs_ends_a_drain_or_maintenance_only_by_name() {
    let mut cluster = Cluster::of(1);
    let set = |name: &str, value: &str| change(name, Set(value.into()));
    let broker = || ConfigResource::Broker(BrokerId(1));
    let own = |cluster: &Cluster| cluster.image.broker_configs(BrokerId(1)).cloned().unwrap();
    let mut flags =
        ["synod.drained", "synod.maintenance", "synod.rebalancing"].map(|it| (it, "true"));
    let changes = flags.iter().chain(&[("max.connections", "9")]).map(|it| set(it.0, it.1));
    assert_eq!(kinds(&cluster.alter(vec![on(broker(), changes.collect())])), [None]);
    cluster.alter(vec![ResourceChange { replace: true, ..on(broker(), vec![]) }]);
    assert_eq!(own(&cluster), map(&flags));
    let changes = vec![set("synod.drained", "false")];
    cluster.alter(vec![ResourceChange { replace: true, ..on(broker(), changes) }]);
    flags[0].1 = "false";
    assert_eq!(own(&cluster), map(&flags));
}

#[test]
fn setting_cannot_put_a_second_broker_into_maintenance() {
    let mut cluster = Cluster::of(2);
    let mut begin = |id| {
        let changes = vec![change("synod.maintenance", Set("true".into()))];
        kinds(&cluster.alter(vec![on(ConfigResource::Broker(BrokerId(id)), changes)]))
    };
    assert_eq!([begin(1), begin(2), begin(1)], [[None], [Some(Kind::InvalidRequest)], [None]]);
}
