//! Plans the changes that bring a topic to its declared state.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use synod_client::admin::{ConfigChange, ConfigEntry, ConfigSource, NewTopic};
use synod_client::cluster::Topic;
use synod_wire::protection::{can_lose_records, is_protection, survives_omission};

use super::file::WantedTopic;
use super::values::is_same_value;
use crate::inspection::retention::Expiring;

/// What is to be done with a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Action {
    Create,
    Change,
    /// It is as it shall be.
    Keep,
    /// It cannot become what the file wants.
    Refuse,
}

/// A setting's change; `None`: not set on the topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct SettingStep {
    pub(crate) name: String,
    pub(crate) from: Option<String>,
    pub(crate) to: Option<String>,
}

/// The plan for one topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Step {
    pub(crate) topic: String,
    pub(crate) action: Action,
    /// Partitions now, if the topic exists.
    pub(crate) partitions_from: Option<usize>,
    /// Partitions after; `None`: the broker's default for a new topic, else no change.
    pub(crate) partitions_to: Option<i32>,
    /// Replicas of a new topic, if the file says.
    pub(crate) replicas: Option<i16>,
    pub(crate) settings: Vec<SettingStep>,
    /// The settings that the file omits, and that stay because they protect records.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) kept: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expiring: Option<Expiring>,
    /// Why it is refused, or why applying it failed.
    pub(crate) error: Option<String>,
}

impl Step {
    /// The plan for a topic that does not exist yet.
    pub(crate) fn create(wanted: &WantedTopic) -> Self {
        let setting = |(name, value): (&String, &String)| SettingStep {
            name: name.clone(),
            from: None,
            to: Some(value.clone()),
        };
        Self {
            topic: wanted.name.clone(),
            action: Action::Create,
            partitions_from: None,
            partitions_to: wanted.partitions,
            replicas: wanted.replicas,
            settings: wanted.configs.iter().map(setting).collect(),
            kept: BTreeMap::new(),
            expiring: None,
            error: None,
        }
    }

    /// The plan for a topic that exists, with all its settings and the defaults of its
    /// [`omitted_retention`].
    pub(crate) fn change(
        wanted: &WantedTopic,
        found: &Topic,
        configs: &[ConfigEntry],
        defaults: &BTreeMap<String, String>,
    ) -> Self {
        let count = found.partitions.len();
        let more = wanted.partitions.filter(|&wanted| usize::try_from(wanted) != Ok(count));
        let kept = kept_settings(wanted, configs, defaults);
        let error = impossible(wanted, found);
        let mut settings = setting_steps(wanted, configs);
        settings.retain(|it| !kept.contains_key(&it.name));
        let action = match (&error, more, settings.is_empty()) {
            (Some(_), ..) => Action::Refuse,
            (None, None, true) => Action::Keep,
            _ => Action::Change,
        };
        Self {
            topic: wanted.name.clone(),
            action,
            partitions_from: Some(count),
            partitions_to: more,
            replicas: None,
            settings,
            kept,
            expiring: None,
            error,
        }
    }

    /// The topic to create.
    pub(crate) fn new_topic(&self) -> NewTopic {
        let mut topic = NewTopic::new(&self.topic);
        if let Some(count) = self.partitions_to {
            topic = topic.partitions(count);
        }
        if let Some(count) = self.replicas {
            topic = topic.replicas(count);
        }
        for setting in &self.settings {
            topic = topic.config(&setting.name, setting.to.clone().unwrap_or_default());
        }
        topic
    }

    /// The changes of settings.
    pub(crate) fn config_changes(&self) -> Vec<ConfigChange> {
        let change = |setting: &SettingStep| match &setting.to {
            Some(value) => ConfigChange::Set(setting.name.clone(), value.clone()),
            None => ConfigChange::Unset(setting.name.clone()),
        };
        self.settings.iter().map(change).collect()
    }
}

/// Why a topic cannot become what the file wants.
fn impossible(wanted: &WantedTopic, found: &Topic) -> Option<String> {
    let (topic, count) = (&wanted.name, found.partitions.len());
    if let Some(fewer) = wanted.partitions.filter(|&w| usize::try_from(w).is_ok_and(|w| w < count))
    {
        return Some(format!(
            "topic {topic}: cannot reduce the number of partitions from {count} to {fewer}"
        ));
    }
    let replicas = found.partitions.first().map_or(0, |partition| partition.replicas.len());
    let other = wanted.replicas.filter(|&wanted| usize::try_from(wanted) != Ok(replicas))?;
    Some(format!(
        "topic {topic}: apply cannot change the replication factor from {replicas} to {other}; \
         use synod topic alter --replication-factor"
    ))
}

/// The topic's own settings that the file omits, and that decide which records it keeps.
pub(crate) fn omitted_retention<'a>(
    wanted: &WantedTopic,
    configs: &'a [ConfigEntry],
) -> impl Iterator<Item = (&'a str, &'a str)> {
    own_settings(configs).filter(|(name, value)| {
        survives_omission(name, value) && !wanted.configs.contains_key(*name)
    })
}

fn own_settings(configs: &[ConfigEntry]) -> impl Iterator<Item = (&str, &str)> {
    let own = configs.iter().filter(|entry| entry.source == ConfigSource::Topic);
    own.filter_map(|entry| Some((entry.name.as_str(), entry.value.as_deref()?)))
}

/// An omission never deletes records, and changes no retention of a protected topic.
fn kept_settings(
    wanted: &WantedTopic,
    configs: &[ConfigEntry],
    defaults: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let declared = wanted.configs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let is_protected =
        own_settings(configs).chain(declared).any(|(name, value)| is_protection(name, value));
    let kept = omitted_retention(wanted, configs).filter(|(name, value)| {
        is_protected
            || defaults.get(*name).is_none_or(|default| can_lose_records(name, value, default))
    });
    kept.map(|(name, value)| (name.into(), value.into())).collect()
}

fn setting_steps(wanted: &WantedTopic, configs: &[ConfigEntry]) -> Vec<SettingStep> {
    let set_now = |name: &str| {
        let is_set =
            |config: &&ConfigEntry| config.name == name && config.source == ConfigSource::Topic;
        configs.iter().find(is_set).map(|config| config.value.clone().unwrap_or_default())
    };
    let mut steps = Vec::new();
    for (name, value) in &wanted.configs {
        let from = set_now(name);
        if !from.as_ref().is_some_and(|from| is_same_value(name, from, value)) {
            steps.push(SettingStep { name: name.clone(), from, to: Some(value.clone()) });
        }
    }
    let extra = configs.iter().filter(|config| {
        config.source == ConfigSource::Topic && !wanted.configs.contains_key(&config.name)
    });
    steps.extend(extra.map(|config| SettingStep {
        name: config.name.clone(),
        from: Some(config.value.clone().unwrap_or_default()),
        to: None,
    }));
    steps
}

/// As people read a difference: `+` comes, `-` goes, `~` changes, `!` cannot be done.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topic = &self.topic;
        match self.action {
            Action::Create => writeln!(f, "+ topic {topic}")?,
            Action::Change => writeln!(f, "~ topic {topic}")?,
            Action::Keep => writeln!(f, "= topic {topic}")?,
            Action::Refuse => {
                let why = self.error.as_deref().unwrap_or_default();
                return writeln!(f, "! {why}");
            }
        }
        match (self.partitions_from, self.partitions_to) {
            (Some(from), Some(to)) => writeln!(f, "    ~ partitions {from} -> {to}")?,
            (None, Some(to)) => writeln!(f, "    + partitions {to}")?,
            (_, None) => {}
        }
        if let Some(replicas) = self.replicas {
            writeln!(f, "    + replicas {replicas}")?;
        }
        for SettingStep { name, from, to } in &self.settings {
            match (from, to) {
                (Some(from), Some(to)) => writeln!(f, "    ~ {name} {from} -> {to}")?,
                (None, to) => writeln!(f, "    + {name} {}", to.as_deref().unwrap_or_default())?,
                (Some(from), None) => writeln!(f, "    - {name} {from}")?,
            }
        }
        for (name, value) in &self.kept {
            writeln!(f, "    = {name} {value} (not in the file; kept, so that no record is lost)")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use synod_client::cluster::Partition;
    use synod_wire::{ErrorCode, Uuid};

    use super::*;

    fn change(wanted: &WantedTopic, found: &Topic, configs: &[ConfigEntry]) -> Step {
        let defaults = BTreeMap::from([("retention.ms".into(), "604800000".into())]);
        Step::change(wanted, found, configs, &defaults)
    }

    fn found(partitions: i32, replicas: i32) -> Topic {
        let partition = |index| Partition {
            index,
            leader: Some(1),
            leader_epoch: 0,
            replicas: (1..=replicas).collect(),
            in_sync: Vec::new(),
            offline: Vec::new(),
            error: ErrorCode::NONE,
        };
        Topic {
            name: "t".into(),
            id: Uuid::default(),
            is_internal: false,
            partitions: (0..partitions).map(partition).collect(),
        }
    }

    fn set(name: &str, value: &str, source: ConfigSource) -> ConfigEntry {
        ConfigEntry {
            name: name.into(),
            value: Some(value.into()),
            source,
            is_read_only: false,
            is_sensitive: false,
        }
    }

    fn wanted(partitions: Option<i32>, configs: &[(&str, &str)]) -> WantedTopic {
        let configs = configs.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned()));
        WantedTopic { name: "t".into(), partitions, replicas: None, configs: configs.collect() }
    }

    #[test]
    fn plan_for_a_new_topic_lists_all_its_settings() {
        let step = Step::create(&wanted(Some(3), &[("retention.ms", "1")]));
        assert_eq!(step.to_string(), "+ topic t\n    + partitions 3\n    + retention.ms 1\n");
        assert_eq!(Step::create(&wanted(None, &[])).to_string(), "+ topic t\n");
    }

    #[test]
    fn plan_contains_only_differences() {
        let configs = [
            set("a", "1", ConfigSource::Topic),
            set("b", "2", ConfigSource::Topic),
            set("c", "3", ConfigSource::Default),
            set("d", "4", ConfigSource::Topic),
        ];
        // A default that is written down is set, so that it stays when the default changes.
        let wanted_topic = wanted(Some(6), &[("a", "1"), ("b", "5"), ("c", "3")]);
        let step = change(&wanted_topic, &found(3, 1), &configs);
        assert_eq!(step.action, Action::Change);
        let expected = "~ topic t\n    ~ partitions 3 -> 6\n    ~ b 2 -> 5\n    + c 3\n    - d 4\n";
        assert_eq!(step.to_string(), expected);
        assert_eq!(step.config_changes().len(), 3);
        let same = change(&wanted(Some(3), &[("a", "1")]), &found(3, 1), &configs[..1]);
        assert_eq!((same.action, same.to_string().as_str()), (Action::Keep, "= topic t\n"));
    }

    #[test]
    fn omission_resets_neither_a_protection_nor_the_retention_of_a_protected_topic() {
        let key = "deletion.protection";
        for (protection, file, action, reset) in [
            ("true", &[][..], Action::Change, "segment.ms"),
            ("true", &[("segment.ms", "9")], Action::Keep, ""),
            ("false", &[(key, "TRUE")], Action::Change, "segment.ms"),
            ("false", &[], Action::Change, "deletion.protection segment.ms"),
            ("true", &[(key, "false")], Action::Change, "segment.ms"),
            ("true", &[(key, "false"), ("retention.ms", "1")], Action::Change, "segment.ms"),
        ] {
            let own = [(key, protection), ("retention.ms", "-1"), ("segment.ms", "9")];
            let own = own.map(|(name, value)| set(name, value, ConfigSource::Topic));
            let step = change(&wanted(None, file), &found(1, 1), &own);
            let unset = step.settings.iter().filter(|it| it.to.is_none()).map(|it| &*it.name);
            assert_eq!(Vec::from_iter(unset).join(" "), reset, "{step}");
            assert_eq!(step.action, action, "{step}");
        }
    }

    #[test]
    fn omission_resets_a_retention_only_if_the_default_keeps_every_record() {
        for (name, own, default, is_kept) in [
            ("retention.ms", "-1", Some("604800000"), true),
            ("retention.ms", "2000", Some("1000"), true),
            ("retention.ms", "1000", Some("2000"), false),
            ("retention.ms", "1000", Some("-1"), false),
            ("retention.ms", "1000", None, true),
            ("retention.bytes", "-1", Some("1000"), true),
            ("cleanup.policy", "compact", Some("delete"), true),
            ("cleanup.policy", "compact,delete", Some("delete"), false),
            ("remote.storage.enable", "true", Some(""), true),
            ("schedule.target", "due", Some(""), true),
        ] {
            let configs = [set(name, own, ConfigSource::Topic)];
            let defaults = BTreeMap::from_iter(default.map(|value| (name.into(), value.into())));
            let step = Step::change(&wanted(Some(2), &[]), &found(1, 1), &configs, &defaults);
            assert_eq!(step.kept.contains_key(name), is_kept, "{step}");
            assert_eq!(step.settings.is_empty(), is_kept, "{step}");
        }
    }

    #[test]
    fn impossible_changes_are_rejected() {
        let fewer = change(&wanted(Some(2), &[]), &found(3, 1), &[]);
        assert_eq!(fewer.action, Action::Refuse);
        assert!(fewer.to_string().contains("cannot reduce the number of partitions"), "{fewer}");
        let mut more_replicas = wanted(None, &[]);
        more_replicas.replicas = Some(3);
        let step = change(&more_replicas, &found(3, 1), &[]);
        assert_eq!(step.action, Action::Refuse);
        more_replicas.replicas = Some(1);
        assert_eq!(change(&more_replicas, &found(3, 1), &[]).action, Action::Keep);
    }
}
