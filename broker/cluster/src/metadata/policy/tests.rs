use super::*;
use crate::config::AclConfig;
use crate::kafka_config::topic_config_table::topic_key;
use crate::metadata::cordon::{DRAINED, flag};
use crate::metadata::{IncarnationId, LEVEL};
use crate::security::Change;

const RETENTION: &str = "topic_defaults.retention.ms";
const HOUR: &str = "3600000";

struct Cluster(MetadataImage);

impl Cluster {
    fn new() -> Cluster {
        let mut cluster = Cluster(MetadataImage::default());
        cluster.take([MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: LEVEL }]);
        cluster
    }

    fn take(&mut self, records: impl IntoIterator<Item = MetadataRecord>) {
        records.into_iter().for_each(|record| self.0.apply(self.0.end(), &record).unwrap());
    }

    fn start(&mut self, broker: u32, values: &[(&str, &str)]) {
        let broker = BrokerId(broker);
        self.take([MetadataRecord::BrokerRegistered {
            broker,
            incarnation: IncarnationId([1; 16]),
            endpoints: Vec::new(),
            rack: None,
            start: 1,
            level: LEVEL,
        }]);
        let values = values.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        self.take(declare(&self.0, broker, &values));
        self.take(settle(&self.0));
        assert_eq!(settle(&self.0), [], "one step settles it");
    }

    /// On a broker without a value of its own.
    fn retention(&self) -> Option<&str> {
        self.0.chosen_topic_default("retention.ms", None)
    }
}

#[test]
fn cluster_without_declarations_stores_no_policy() {
    let mut cluster = Cluster::new();
    cluster.start(1, &[]);
    assert!(cluster.0.default_configs().is_empty());
    assert_eq!(declarations(&Config::default()), ConfigMap::new());
    assert_eq!(cluster.0.chosen_topic_default("retention.ms", Some(HOUR)), Some(HOUR));
}

#[test]
fn broker_without_a_value_inherits_a_longer_or_a_shorter_one() {
    for value in ["-1", HOUR] {
        let mut cluster = Cluster::new();
        cluster.start(1, &[(RETENTION, value)]);
        cluster.start(2, &[]);
        assert_eq!(cluster.retention(), Some(value));
    }
}

#[test]
fn weaker_value_applies_only_when_every_broker_declares_it() {
    let mut cluster = Cluster::new();
    cluster.start(1, &[(RETENTION, "-1")]);
    cluster.start(2, &[]);
    cluster.start(3, &[(RETENTION, HOUR)]);
    cluster.start(1, &[(RETENTION, HOUR)]);
    assert_eq!(cluster.0.chosen_topic_default("retention.ms", Some(HOUR)), Some("-1"));
    cluster.start(2, &[(RETENTION, HOUR)]);
    assert_eq!(cluster.retention(), Some(HOUR));
    cluster.start(3, &[(RETENTION, "-1")]);
    assert_eq!(cluster.retention(), Some("-1"), "a stronger one applies at once");
}

#[test]
fn joining_broker_does_not_replace_the_built_in_value_by_a_weaker_or_equal_one() {
    for value in [HOUR, WEEK_MS] {
        let mut cluster = Cluster::new();
        cluster.start(1, &[]);
        cluster.start(2, &[(RETENTION, value), ("deleted_topic_retention", "0")]);
        assert_eq!(cluster.0.chosen_topic_default("retention.ms", Some(value)), None);
        assert_eq!(cluster.0.deleted_topic_retention(Duration::ZERO).as_secs(), 86_400);
    }
}

#[test]
fn removing_the_last_declaration_never_shortens_the_retention() {
    for (value, afterwards) in [("-1", Some("-1")), (HOUR, None)] {
        let mut cluster = Cluster::new();
        cluster.start(1, &[(RETENTION, value)]);
        cluster.start(2, &[(RETENTION, value)]);
        cluster.start(1, &[]);
        assert_eq!(cluster.retention(), Some(value));
        cluster.start(2, &[]);
        assert_eq!(cluster.retention(), afterwards);
    }
}

#[test]
fn drained_broker_has_no_say() {
    let mut cluster = Cluster::new();
    cluster.start(1, &[]);
    cluster.take([flag(ConfigScope::Broker(BrokerId(1)), DRAINED, true)]);
    cluster.start(2, &[(RETENTION, HOUR)]);
    assert_eq!(cluster.retention(), Some(HOUR));
}

#[test]
fn brokers_that_disagree_permit_only_what_all_of_them_permit() {
    let policy = "topic_defaults.cleanup.policy";
    let mut cluster = Cluster::new();
    cluster.start(1, &[(policy, "compact"), ("delete_topic_enable", "false")]);
    cluster.start(2, &[(policy, "compact,delete"), ("delete_topic_enable", "true")]);
    assert_eq!(cluster.0.chosen_topic_default("cleanup.policy", None), Some("compact"));
    assert!(!cluster.0.may_delete_topics(true));
    cluster.start(2, &[(policy, "delete")]);
    assert_eq!(cluster.0.chosen_topic_default("cleanup.policy", None), Some(""));
}

#[test]
fn built_in_values_are_those_of_the_configuration_and_the_topic_settings() {
    let mut config = Config::of_a_cluster();
    config.derive_defaults(|_| true);
    let mut declared = declarations(&config);
    declared
        .insert("acl.allow_if_no_acl_found".into(), config.acl.allow_if_no_acl_found.to_string());
    for key in &POLICY_KEYS {
        let expected = match key.topic_setting() {
            Some(name) => topic_key(name).unwrap().default,
            None => &declared[key.setting],
        };
        assert_eq!(key.built_in, expected, "{}", key.setting);
    }
}

const NO_ACLS: AclConfig =
    AclConfig { enabled: false, super_users: Vec::new(), allow_if_no_acl_found: false };

fn enforcing<'a>(super_users: &'a str, allows: &'a str) -> [(&'a str, &'a str); 3] {
    [
        ("acl.enabled", "true"),
        ("acl.super_users", super_users),
        ("acl.allow_if_no_acl_found", allows),
    ]
}

#[test]
fn broker_without_acl_settings_inherits_what_all_enforcing_brokers_permit() {
    let mut cluster = Cluster::new();
    cluster.start(1, &[]);
    assert!(!cluster.0.enforces_acls(&NO_ACLS));
    cluster.start(2, &enforcing("User:CN=a,O=b;User:ANONYMOUS", "true"));
    assert!(cluster.0.enforces_acls(&NO_ACLS) && cluster.0.allows_without_acls(&NO_ACLS));
    assert!(cluster.0.is_super_user(&NO_ACLS, "User:ANONYMOUS"));
    cluster.start(3, &enforcing("User:CN=a,O=b", "false"));
    assert!(cluster.0.is_super_user(&NO_ACLS, "User:CN=a,O=b"));
    assert!(!cluster.0.is_super_user(&NO_ACLS, "User:ANONYMOUS"));
    let lenient = AclConfig { enabled: true, allow_if_no_acl_found: true, ..NO_ACLS };
    assert!(!cluster.0.allows_without_acls(&lenient));
}

#[test]
fn protection_changes_only_when_all_brokers_have_changed() {
    let mut cluster = Cluster::new();
    cluster.start(1, &[]);
    cluster.start(2, &[]);
    for (broker, declared, expected) in [
        (1, Some("true"), false),
        (2, Some("true"), true),
        (3, None, true),
        (1, Some("false"), true),
        (2, Some("false"), true),
        (3, Some("false"), false),
    ] {
        cluster.start(broker, &Vec::from_iter(declared.map(|value| ("listeners.tls", value))));
        assert_eq!(cluster.0.protection().tls, expected, "{broker}: {declared:?}");
    }
}

#[test]
fn backup_with_acls_enforces_them_unless_it_says_otherwise() {
    let acl = r#"{"resource_type": "topic", "pattern_type": "literal", "name": "a", "host": "*",
        "principal": "User:a", "operation": "read", "permission": "deny"}"#;
    let acl = MetadataRecord::from(Change::AclAdded(serde_json::from_str(acl).unwrap()));
    let stored = |value| enforcement::ACLS.record(ConfigScope::AllBrokers, Some(value));
    for (records, expected) in [
        (vec![], false),
        (vec![acl.clone()], true),
        (vec![acl.clone(), stored(BUILT_IN)], true),
        (vec![acl, stored("false")], false),
        (vec![stored("true")], true),
    ] {
        let (records, is_enforced) = with_enforcement(records);
        let mut cluster = Cluster::new();
        cluster.take(records);
        assert_eq!([is_enforced, cluster.0.enforces_acls(&NO_ACLS)], [expected; 2]);
    }
}
