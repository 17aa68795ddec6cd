//! The cluster's policy: the settings of brokers' configurations that decide about data and access.
//!
//! Any broker may lead a partition, coordinate a group or control the cluster, so all must use the
//! same values. Each broker *declares* the ones that its configuration sets, and the controller
//! derives the value in force from the declarations:
//!
//! * A broker that declares nothing holds the value in force, and so inherits it.
//! * The strongest value that any broker holds wins. A weaker one therefore needs all brokers.
//!
//! Both are stored among the dynamic broker settings, under names that clients cannot set. The
//! values in force are settings of all brokers, so a backup has them.

mod enforcement;

use std::cmp;
use std::time::Duration;

pub use self::enforcement::with_enforcement;
use super::image::ConfigMap;
use super::record::ConfigScope;
use super::{BrokerId, MetadataImage, MetadataRecord};
use crate::config::Config;

const PREFIX: &str = "synod.policy.";

/// The value in force while declared ones have lost against the built-in one.
const BUILT_IN: &str = "built-in";

/// One setting of the policy.
#[derive(Debug)]
pub struct PolicyKey {
    /// Its name in a broker's configuration.
    pub setting: &'static str,
    built_in: &'static str,
    strength: Strength,
    choice: Choice,
}

/// How the value in force follows from the brokers' values.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Choice {
    Strongest,
    /// Brokers that declare nothing have no say.
    StrongestDeclared,
    /// It changes, in either direction, only when all brokers hold the new value.
    Unanimous,
}

/// Which of two values is safer.
#[derive(Clone, Copy, Debug)]
enum Strength {
    /// The larger number. A negative one means no limit.
    Larger,
    /// Only what both values permit: the items that both lists have. This is their separator.
    Common(&'static str),
    /// This one of `true` and `false`.
    Flag(&'static str),
}

const fn key(setting: &'static str, built_in: &'static str, strength: Strength) -> PolicyKey {
    PolicyKey { setting, built_in, strength, choice: Choice::Strongest }
}

const WEEK_MS: &str = "604800000";
const DAY_MS: &str = "86400000";

const BACKUP_RETENTION: PolicyKey = key("backup.retention", WEEK_MS, Strength::Larger);
const DELETED_TOPICS: PolicyKey = key("deleted_topic_retention", DAY_MS, Strength::Larger);
const OFFSETS_RETENTION: PolicyKey = key("groups.offsets_retention", WEEK_MS, Strength::Larger);
const REPLICAS: PolicyKey = key("default_replication_factor", "3", Strength::Larger);
const TOPIC_DELETION: PolicyKey = key("delete_topic_enable", "true", Strength::Flag("false"));

/// The settings in which the value in force overrules a broker's own.
pub static POLICY_KEYS: [PolicyKey; 13] = [
    enforcement::ACLS,
    enforcement::ALLOW_WITHOUT_ACLS,
    BACKUP_RETENTION,
    DELETED_TOPICS,
    OFFSETS_RETENTION,
    REPLICAS,
    TOPIC_DELETION,
    key("topic_defaults.cleanup.policy", "delete", Strength::Common(",")),
    key("topic_defaults.delete.retention.ms", DAY_MS, Strength::Larger),
    key("topic_defaults.min.compaction.lag.ms", "0", Strength::Larger),
    key("topic_defaults.min.insync.replicas", "1", Strength::Larger),
    key("topic_defaults.retention.bytes", "-1", Strength::Larger),
    key("topic_defaults.retention.ms", WEEK_MS, Strength::Larger),
];

fn all_keys() -> impl Iterator<Item = &'static PolicyKey> {
    POLICY_KEYS.iter().chain(&enforcement::OTHER_KEYS)
}

/// Whether a name among the dynamic settings belongs to the policy.
#[must_use]
pub fn is_policy(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// What a broker with this configuration declares, by the names of the settings.
#[must_use]
pub fn declarations(config: &Config) -> ConfigMap {
    let millis = |duration: Duration| duration.as_millis().to_string();
    let own = [
        (BACKUP_RETENTION, millis(config.backup.retention)),
        (DELETED_TOPICS, millis(config.deleted_topic_retention)),
        (OFFSETS_RETENTION, millis(config.groups.offsets_retention)),
        (REPLICAS, config.default_replication_factor.to_string()),
        (TOPIC_DELETION, config.delete_topic_enable.to_string()),
    ];
    let chosen = own.into_iter().filter(|(key, _)| config.is_chosen(key.setting));
    let chosen = chosen.chain(enforcement::declarations(config));
    let of_topics = POLICY_KEYS.iter().filter_map(|key| {
        let value = config.topic_defaults.get(key.topic_setting()?)?;
        Some((key.setting.to_owned(), value.clone()))
    });
    chosen.map(|(key, value)| (key.setting.to_owned(), value)).chain(of_topics).collect()
}

/// The records that replace a broker's declarations.
#[must_use]
pub fn declare(image: &MetadataImage, broker: BrokerId, values: &ConfigMap) -> Vec<MetadataRecord> {
    let scope = ConfigScope::Broker(broker);
    let mut records = Vec::new();
    for key in all_keys() {
        let value = values.get(key.setting).map(String::as_str);
        if value == key.stored(image, scope) {
            continue;
        }
        records.push(key.record(scope, value));
        // Removing a setting from the last configuration that has it brings the built-in value
        // back, unless that keeps less.
        let mut others = image.brokers().filter(|other| other.id != broker);
        if value.is_none()
            && others.all(|other| key.stored(image, ConfigScope::Broker(other.id)).is_none())
            && let Some(old) = key.stored(image, ConfigScope::AllBrokers)
            && key.stronger(old, BUILT_IN) == BUILT_IN
        {
            records.push(key.record(ConfigScope::AllBrokers, None));
        }
    }
    records
}

/// The records that bring the values in force up to date with the declarations. Drained brokers,
/// such as dedicated controllers, have no say.
#[must_use]
pub fn settle(image: &MetadataImage) -> Vec<MetadataRecord> {
    let brokers = Vec::from_iter(image.brokers().filter(|broker| !image.is_drained(broker.id)));
    let changes = all_keys().filter_map(|key| {
        let declared = brokers.iter().map(|it| key.stored(image, ConfigScope::Broker(it.id)));
        declared.clone().flatten().next()?;
        let old = key.stored(image, ConfigScope::AllBrokers);
        let has_say =
            |value: &Option<_>| value.is_some() || key.choice != Choice::StrongestDeclared;
        let held = declared.filter(has_say).map(|value| value.or(old).unwrap_or(BUILT_IN));
        let is_in_force = |value| key.literal(value) == key.literal(old.unwrap_or(BUILT_IN));
        if key.choice == Choice::Unanimous && held.clone().any(is_in_force) {
            return None;
        }
        let held = held.map(str::to_owned);
        let new = held.reduce(|one, other| key.stronger(&one, &other))?;
        (old != Some(&new)).then(|| key.record(ConfigScope::AllBrokers, Some(&new)))
    });
    changes.collect()
}

impl PolicyKey {
    fn topic_setting(&self) -> Option<&'static str> {
        self.setting.strip_prefix("topic_defaults.")
    }

    fn is_named(&self, name: &str) -> bool {
        name.strip_prefix(PREFIX) == Some(self.setting)
    }

    fn stored<'a>(&self, image: &'a MetadataImage, scope: ConfigScope) -> Option<&'a str> {
        let mut configs = image.configs(scope).iter();
        let found = configs.find(|(name, _)| self.is_named(name));
        found.map(|(_, value)| value.as_str())
    }

    fn record(&self, resource: ConfigScope, value: Option<&str>) -> MetadataRecord {
        let name = format!("{PREFIX}{}", self.setting);
        match value {
            Some(value) => MetadataRecord::ConfigSet { resource, name, value: value.into() },
            None => MetadataRecord::ConfigRemoved { resource, name },
        }
    }

    fn literal<'a>(&self, value: &'a str) -> &'a str {
        if value == BUILT_IN { self.built_in } else { value }
    }

    /// The value in force; `None`: the cluster has no policy for this setting.
    #[must_use]
    pub fn in_force<'a>(&self, image: &'a MetadataImage) -> Option<&'a str> {
        self.stored(image, ConfigScope::AllBrokers).map(|value| self.literal(value))
    }

    /// The built-in value wins a tie, because only it spares unfinished jobs.
    fn stronger(&self, one: &str, other: &str) -> String {
        let left = self.literal(one);
        let right = self.literal(other);
        let strongest = match self.strength {
            Strength::Larger => {
                cmp::max_by_key(left, right, |text| text.parse().unwrap_or(u64::MAX)).to_owned()
            }
            Strength::Common(separator) => {
                let is_common = |item: &&str| right.split(separator).any(|other| other == *item);
                Vec::from_iter(left.split(separator).filter(is_common)).join(separator)
            }
            Strength::Flag(stronger) => if left == stronger { left } else { right }.to_owned(),
        };
        let is_built_in = strongest == self.built_in && [one, other].contains(&BUILT_IN);
        if is_built_in { BUILT_IN.into() } else { strongest }
    }
}

/// The values in force. Each falls back to the broker's `own`, which applies while the cluster has
/// no policy for the setting.
impl MetadataImage {
    #[must_use]
    pub fn backup_retention(&self, own: Duration) -> Duration {
        self.policy_duration(&BACKUP_RETENTION, own)
    }

    #[must_use]
    pub fn deleted_topic_retention(&self, own: Duration) -> Duration {
        self.policy_duration(&DELETED_TOPICS, own)
    }

    #[must_use]
    pub fn offsets_retention(&self, own: Duration) -> Duration {
        self.policy_duration(&OFFSETS_RETENTION, own)
    }

    #[must_use]
    pub fn may_delete_topics(&self, own: bool) -> bool {
        TOPIC_DELETION.in_force(self).map_or(own, |value| value == "true")
    }

    /// `None`: the factor follows the number of brokers.
    #[must_use]
    pub fn chosen_replication_factor(&self, own: Option<u16>) -> Option<u16> {
        REPLICAS.stored(self, ConfigScope::AllBrokers).map_or(own, |value| value.parse().ok())
    }

    /// The chosen default of a topic setting; `None`: the built-in one applies.
    #[must_use]
    pub fn chosen_topic_default<'a>(&'a self, name: &str, own: Option<&'a str>) -> Option<&'a str> {
        let key = POLICY_KEYS.iter().find(|key| key.topic_setting() == Some(name));
        let stored = key.and_then(|key| key.stored(self, ConfigScope::AllBrokers));
        stored.or(own).filter(|value| *value != BUILT_IN)
    }

    fn policy_duration(&self, key: &PolicyKey, own: Duration) -> Duration {
        let millis = |value: &str| value.parse().map_or(Duration::MAX, Duration::from_millis);
        key.in_force(self).map_or(own, millis)
    }
}

#[cfg(test)]
mod tests;
