//! Resolves a setting's effective value and its source.
//!
//! The order of precedence is: the topic's own value, the dynamic value for this broker, the
//! dynamic value for all brokers, the broker's static configuration, and the built-in default.
//! The cluster's [policy](crate::metadata::policy) takes the place of the static configuration.

use std::collections::BTreeMap;

use super::config_key::{ConfigKey, ConfigType, Synonym};
use super::dynamic_config_table::{changeable_keys, configured};
use super::topic_config_table::{TOPIC_KEYS, check_together, topic_key};
use crate::config::Config;
use crate::metadata::error::AdminError;
use crate::metadata::image::ConfigMap;
use crate::metadata::queue_configs::queue_default;
use crate::metadata::record::ConfigScope;
use crate::metadata::{BrokerId, MetadataImage, TopicImage};

/// Where a value was set, widest last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigSource {
    /// On the topic.
    Topic,
    /// On the group.
    Group,
    /// Dynamically, for one broker.
    Broker,
    /// Dynamically, for all brokers.
    AllBrokers,
    /// In the broker's configuration.
    Static,
    /// Nowhere: the built-in value.
    Default,
}

/// A setting's value with all places that have one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effective {
    /// The value in force; `None` if the setting has none.
    pub value: Option<String>,
    /// Where it comes from.
    pub source: ConfigSource,
    /// Every place that has a value, the one in force first.
    pub synonyms: Vec<ConfigSynonym>,
}

/// A value that some place gives a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigSynonym {
    /// The name under which the place knows it.
    pub name: &'static str,
    /// The value there, in that name's unit.
    pub value: String,
    /// The place.
    pub source: ConfigSource,
}

/// What the broker's configuration says of settings that can be changed while it runs, by
/// broker-level name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StaticConfigs(BTreeMap<&'static str, String>);

impl StaticConfigs {
    /// Takes the configuration's part of the settings.
    ///
    /// # Errors
    /// A value that the topic setting does not take; the message names the setting.
    pub fn new(config: &Config) -> Result<Self, AdminError> {
        let is_set = |(name, value): &(&str, String)| {
            !changeable_keys().any(|key| key.name == *name && key.default == value)
        };
        let mut values: BTreeMap<_, _> = configured(config).into_iter().filter(is_set).collect();
        for (name, value) in &config.topic_defaults {
            // The configuration takes known names only.
            if let Some(key) = topic_key(name)
                && let Some(nearest) = key.follows.first()
            {
                values.insert(nearest.name, key.canonical(value)?);
            }
        }
        for key in changeable_keys() {
            if let Some(value) = config.group_defaults.get(key.name) {
                values.insert(key.name, key.canonical(value)?);
            }
        }
        check_together(|key| {
            let own = key.follows.first().and_then(|nearest| values.get(nearest.name));
            Some(own.map_or(key.default, String::as_str).to_owned())
        })?;
        Ok(Self(values))
    }
}

/// Everything that decides the value of a setting on one broker.
#[derive(Clone, Copy, Debug)]
pub struct ConfigView<'a> {
    /// What is set dynamically.
    pub image: &'a MetadataImage,
    /// What is set in the broker's configuration.
    pub statics: &'a StaticConfigs,
    /// The broker.
    pub broker: BrokerId,
}

impl ConfigView<'_> {
    /// The value of a topic setting on `topic`.
    #[must_use]
    pub fn topic_setting(&self, key: &ConfigKey, topic: &TopicImage) -> Effective {
        let own = topic.configs.get(key.name).map(|value| {
            let value = value.clone();
            (ConfigSynonym { name: key.name, value, source: ConfigSource::Topic }, 1)
        });
        Effective::of(key, own.into_iter().chain(self.followed(key, key.follows)))
    }

    /// The value of a group config on `group`.
    #[must_use]
    pub fn group_setting(&self, key: &ConfigKey, group: &str) -> Effective {
        let place = |value: &str, source| {
            (ConfigSynonym { name: key.name, value: value.to_owned(), source }, 1)
        };
        let own = self.image.group_configs(group).get(key.name);
        let own = own.map(|value| place(value, ConfigSource::Group));
        let default = self.image.queue(group).and(queue_default(key.name)).unwrap_or(key.default);
        let built_in = key.follows.is_empty().then(|| place(default, ConfigSource::Default));
        Effective::of(key, own.into_iter().chain(self.followed(key, key.follows)).chain(built_in))
    }

    /// The value of a topic setting on a topic that does not set it.
    #[must_use]
    pub fn topic_default(&self, key: &ConfigKey) -> Effective {
        Effective::of(key, self.followed(key, key.follows))
    }

    /// Whether no setting of the cluster or of this broker replaces the built-in `retention.ms`.
    #[must_use]
    pub fn has_built_in_retention(&self) -> bool {
        topic_key("retention.ms")
            .is_some_and(|key| self.topic_default(key).source == ConfigSource::Default)
    }

    /// The values of all settings on a topic that sets none.
    #[must_use]
    pub fn topic_defaults(&self) -> ConfigMap {
        let keys = TOPIC_KEYS.iter().filter(|it| !it.follows.is_empty());
        keys.filter_map(|it| Some((it.name.to_owned(), self.topic_default(it).value?))).collect()
    }

    /// The value of the broker-level setting `synonym`, which topics follow for `key`.
    #[must_use]
    pub fn broker_setting(&self, key: &ConfigKey, synonym: &'static Synonym) -> Effective {
        let values = self.followed(key, std::slice::from_ref(synonym));
        Effective::of(key, values.map(|(value, _)| (value, 1))).or_none()
    }

    /// The value of a broker-level setting that no topic follows.
    #[must_use]
    pub fn changeable_setting(&self, key: &ConfigKey) -> Effective {
        let name = key.name;
        // An empty text is no value; an empty list is one.
        let has_built_in = !key.default.is_empty() || key.kind == ConfigType::List;
        let built_in = has_built_in.then(|| (ConfigSource::Default, key.default.to_owned()));
        let values = self.dynamic(name).chain(self.fixed(name)).chain(built_in);
        let synonyms = values.map(|(source, value)| (ConfigSynonym { name, value, source }, 1));
        Effective::of(key, synonyms).or_none()
    }

    /// The number in force for a broker-level setting that no topic follows; the built-in one in
    /// place of what another version stored and this one cannot read.
    #[must_use]
    pub fn changeable_number(&self, name: &str) -> u64 {
        self.changeable_value(name).unwrap_or_default()
    }

    /// The same of a setting that may be a fraction.
    #[must_use]
    pub fn changeable_share(&self, name: &str) -> f64 {
        self.changeable_value(name).unwrap_or_default()
    }

    /// The same of a setting that is text.
    #[must_use]
    pub fn changeable_text(&self, name: &str) -> String {
        self.changeable_value(name).unwrap_or_default()
    }

    fn changeable_value<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        let key = changeable_keys().find(|key| key.name == name);
        let Some(key) = key else { unreachable!("{name} is not in the table") };
        self.parsed(key)
    }

    /// The value in force for a broker-level setting that no topic follows.
    pub(super) fn parsed<T: std::str::FromStr>(&self, key: &ConfigKey) -> Option<T> {
        let scopes = [ConfigScope::Broker(self.broker), ConfigScope::AllBrokers];
        let dynamic = scopes.iter().find_map(|scope| self.image.configs(*scope).get(key.name));
        let value = dynamic.or_else(|| self.statics.0.get(key.name));
        value.and_then(|value| value.parse().ok()).or_else(|| key.default.parse().ok())
    }

    fn fixed(&self, name: &'static str) -> Option<(ConfigSource, String)> {
        self.statics.0.get(name).map(|value| (ConfigSource::Static, value.clone()))
    }

    /// The default that the brokers' configurations give the topic setting `key`, under the nearest
    /// of its broker-level names.
    fn configured_default(
        &self,
        key: &str,
        name: &'static str,
        nearest: Option<&str>,
    ) -> Option<(ConfigSource, String)> {
        let own = self.statics.0.get(name).map(String::as_str);
        let value =
            if nearest == Some(name) { self.image.chosen_topic_default(key, own) } else { own };
        value.map(|value| (ConfigSource::Static, value.to_owned()))
    }

    fn dynamic(&self, name: &'static str) -> impl Iterator<Item = (ConfigSource, String)> {
        let scopes = [
            (ConfigSource::Broker, self.image.configs(ConfigScope::Broker(self.broker))),
            (ConfigSource::AllBrokers, self.image.configs(ConfigScope::AllBrokers)),
        ];
        let value = move |values: &ConfigMap| values.get(name).cloned();
        scopes.into_iter().filter_map(move |(source, values)| Some((source, value(values)?)))
    }

    /// The values of broker-level settings, each with the factor to the topic-level unit.
    fn followed(
        &self,
        key: &ConfigKey,
        synonyms: &'static [Synonym],
    ) -> impl Iterator<Item = (ConfigSynonym, i64)> {
        let last = key.follows.last().copied();
        let default = key.default;
        let key_name = key.name;
        let nearest = key.follows.first().map(|synonym| synonym.name);
        synonyms.iter().flat_map(move |synonym| {
            let name = synonym.name;
            let dynamic = self.dynamic(name);
            let fixed = self.configured_default(key_name, name, nearest);
            // Of several names for one thing only the last has a built-in value, which is told
            // when that name itself is asked about, and left out of a topic's list, as in Kafka.
            let is_told = synonyms.len() == 1 && last == Some(*synonym);
            let built_in =
                is_told.then(|| (ConfigSource::Default, divided(default, synonym.factor)));
            dynamic
                .chain(fixed)
                .chain(built_in)
                .map(move |(source, value)| (ConfigSynonym { name, value, source }, synonym.factor))
        })
    }
}

impl Effective {
    fn of(key: &ConfigKey, values: impl Iterator<Item = (ConfigSynonym, i64)>) -> Self {
        let mut first = None;
        let mut synonyms = Vec::new();
        for (synonym, factor) in values {
            first.get_or_insert_with(|| (multiplied(&synonym.value, factor), synonym.source));
            synonyms.push(synonym);
        }
        let (value, source) =
            first.unwrap_or_else(|| (key.default.to_owned(), ConfigSource::Default));
        Self { value: Some(value), source, synonyms }
    }

    /// No value where no place has one.
    fn or_none(self) -> Self {
        let value = self.value.filter(|_| !self.synonyms.is_empty());
        Self { value, ..self }
    }
}

/// A number in a unit that is `factor` times smaller; negative numbers mean "none" in any unit.
fn multiplied(value: &str, factor: i64) -> String {
    match value.parse::<i64>() {
        Ok(number) if factor != 1 && number > 0 => number.saturating_mul(factor).to_string(),
        _ => value.to_owned(),
    }
}

fn divided(value: &str, factor: i64) -> String {
    match value.parse::<i64>() {
        Ok(number) if factor != 1 && number > 0 => (number / factor).to_string(),
        _ => value.to_owned(),
    }
}

/// The topic setting that follows the broker-level one of that name, with the link between them.
#[must_use]
pub fn followed_by(broker_name: &str) -> Option<(&'static ConfigKey, &'static Synonym)> {
    TOPIC_KEYS.iter().find_map(|key| {
        let synonym = key.follows.iter().find(|synonym| synonym.name == broker_name)?;
        Some((key, synonym))
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::kafka_config::TopicConfig;
    use crate::metadata::{MetadataRecord, TopicId};

    /// A cluster with topic "t" and the given settings.
    fn image(settings: &[(ConfigScope, &str, &str)]) -> MetadataImage {
        let mut image = MetadataImage::default();
        let fixed = [
            MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 0 },
            MetadataRecord::TopicCreated { topic: id(), name: "t".into() },
        ];
        let set = settings.iter().map(|(resource, name, value)| MetadataRecord::ConfigSet {
            resource: *resource,
            name: (*name).into(),
            value: (*value).into(),
        });
        for record in fixed.into_iter().chain(set) {
            image.apply(image.end(), &record).unwrap();
        }
        image
    }

    fn id() -> TopicId {
        TopicId::from_bytes([1; 16])
    }

    const ONE: ConfigScope = ConfigScope::Broker(BrokerId(1));
    const OTHER: ConfigScope = ConfigScope::Broker(BrokerId(2));
    const ALL: ConfigScope = ConfigScope::AllBrokers;

    fn statics(values: &[(&str, &str)]) -> Result<StaticConfigs, AdminError> {
        let topic_defaults =
            values.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        StaticConfigs::new(&Config { topic_defaults, ..Config::default() })
    }

    #[test]
    fn most_specific_source_wins_and_all_are_listed_as_synonyms() {
        let topic = ConfigScope::Topic(id());
        let image = image(&[
            (topic, "retention.ms", "1"),
            (ONE, "log.retention.ms", "2"),
            (OTHER, "log.retention.ms", "99"),
            (ALL, "log.retention.ms", "3"),
        ]);
        let statics = statics(&[("retention.ms", "4")]).unwrap();
        let view = ConfigView { image: &image, statics: &statics, broker: BrokerId(1) };
        let key = topic_key("retention.ms").unwrap();
        let effective = view.topic_setting(key, image.topic("t").unwrap());
        assert_eq!(
            (effective.value.as_deref(), effective.source),
            (Some("1"), ConfigSource::Topic)
        );
        let told: Vec<_> =
            effective.synonyms.iter().map(|s| (s.name, s.value.as_str(), s.source)).collect();
        assert_eq!(
            told,
            [
                ("retention.ms", "1", ConfigSource::Topic),
                ("log.retention.ms", "2", ConfigSource::Broker),
                ("log.retention.ms", "3", ConfigSource::AllBrokers),
                ("log.retention.ms", "4", ConfigSource::Static),
            ]
        );
        let default = view.topic_default(key);
        assert_eq!((default.value.as_deref(), default.source), (Some("2"), ConfigSource::Broker));
    }

    #[test]
    fn units_are_converted_and_built_in_values_are_exact() {
        let (image, statics) = (image(&[(ONE, "log.retention.hours", "2")]), statics(&[]).unwrap());
        let view = ConfigView { image: &image, statics: &statics, broker: BrokerId(1) };
        let value = |name| view.topic_default(topic_key(name).unwrap()).value.unwrap();
        assert_eq!(value("retention.ms"), "7200000");
        for key in TOPIC_KEYS.iter().filter(|key| key.name != "retention.ms") {
            assert_eq!(value(key.name), key.default, "{}", key.name);
        }
        assert_eq!(multiplied("9223372036854775807", 3_600_000), i64::MAX.to_string());
        assert_eq!(multiplied("-1", 3_600_000), "-1");
    }

    #[test]
    fn only_a_retention_of_the_topic_deletes_jobs_and_only_the_built_in_one_ignores_timestamps() {
        let week = "604800000";
        let own = (ConfigScope::Topic(id()), "retention.ms", week);
        for (dynamic, fixed, is_default, retains_from_append) in [
            (&[][..], &[("retention.bytes", "9")][..], true, true),
            (&[own], &[], false, false),
            (&[(ALL, "log.retention.ms", week)], &[], true, false),
            (&[], &[("retention.ms", week)], true, false),
        ] {
            let image = image(dynamic);
            let statics = statics(fixed).unwrap();
            let view = ConfigView { image: &image, statics: &statics, broker: BrokerId(1) };
            let config = TopicConfig::new(image.topic("t").unwrap(), &view);
            assert_eq!(config.has_default_retention, is_default, "{dynamic:?} {fixed:?}");
            assert_eq!(config.retains_from_append, retains_from_append, "{dynamic:?} {fixed:?}");
        }
    }

    #[test]
    fn defaults_in_the_configuration_are_checked() {
        let error = statics(&[("segment.bytes", "1")]).unwrap_err();
        assert!(error.message.contains("segment.bytes"), "{error}");
    }

    #[test]
    fn settings_are_converted_to_typed_values() {
        let topic = ConfigScope::Topic(id());
        let image = image(&[
            (topic, "cleanup.policy", "compact,delete"),
            (topic, "retention.ms", "-1"),
            (topic, "retention.bytes", "12"),
            (topic, "message.timestamp.type", "LogAppendTime"),
            (topic, "segment.ms", "60000"),
            (topic, "compression.type", "zstd"),
            // As a version with other rules might have stored it.
            (topic, "max.message.bytes", "plenty"),
        ]);
        let statics = statics(&[]).unwrap();
        let view = ConfigView { image: &image, statics: &statics, broker: BrokerId(1) };
        let config = TopicConfig::new(image.topic("t").unwrap(), &view);
        let rate = crate::kafka_config::topic_config::CopyRate {
            throttled: u64::MAX,
            beside_clients: 100 << 20,
        };
        let expected = TopicConfig {
            is_deleted: false,
            is_restoring: false,
            tiering: None,
            giving: rate,
            taking: rate,
            is_internal: false,
            fence_lock: None,
            schedule_target: None,
            schema_validation: None,
            delete: true,
            compact: true,
            compression: Some(synod_wire::batch::Compression::Zstd),
            retention: None,
            has_default_retention: false,
            retains_from_append: false,
            retention_size: Some(12),
            segment_size: 1 << 30,
            segment_age: Duration::from_secs(60),
            index_interval_size: 4096,
            max_batch_size: 1_048_588,
            min_in_sync_replicas: 1,
            allows_lone_replica: false,
            leader_acks: false,
            timestamp_type: crate::kafka_config::TimestampType::LogAppendTime,
            timestamp_before_max: Duration::from_millis(i64::MAX as u64),
            timestamp_after_max: Duration::from_secs(3600),
            producer_expiration: Duration::from_secs(86_400),
            mirror: None,
            compaction: crate::kafka_config::CompactionConfig {
                dirty_share: 500_000,
                lag_min: Duration::ZERO,
                lag_max: Duration::from_millis(i64::MAX as u64),
                delete_retention: Duration::from_secs(86_400),
                memory_size: 128 << 20,
                size_per_second: u64::MAX,
                step_size: crate::limits::COMPACTION_STEP_SIZE,
            },
        };
        assert_eq!(config, expected);
    }
}
