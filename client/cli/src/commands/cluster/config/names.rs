//! The setting names that `cluster config` accepts, and hints for those that it rejects.

use std::collections::BTreeMap;

use synod_client::admin::BrokerSetting;

/// Dynamic settings that brokers describe only while they are set.
const THROTTLES: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Settings that brokers store for the whole cluster too, where they have no effect.
pub(super) const PER_BROKER: [&str; 3] =
    ["cordoned.log.dirs", "synod.drained", "synod.maintenance"];

/// Apache Kafka has settings for each listener under this prefix. The broker validates those.
const LISTENER_PREFIX: &str = "listener.name.";

/// Synod's settings that brokers do not describe under these names.
#[derive(Debug, Default)]
pub struct OtherSettings {
    /// The keys of the configuration file.
    pub file_keys: Vec<&'static str>,
    /// Topic settings, each with the broker setting that is its default.
    pub topic_keys: Vec<(&'static str, &'static str)>,
}

pub(super) struct Names<'a> {
    described: BTreeMap<&'a str, &'a BrokerSetting>,
    other: &'a OtherSettings,
}

impl<'a> Names<'a> {
    pub(super) fn new(described: &'a Described, other: &'a OtherSettings) -> Self {
        let all = described.iter().flat_map(|(_, settings)| settings);
        Names { described: all.map(|it| (it.entry.name.as_str(), it)).collect(), other }
    }

    pub(super) fn find(&self, name: &str) -> Option<&'a BrokerSetting> {
        self.described.get(name).copied()
    }

    pub(super) fn check_known(&self, name: &str) -> Result<(), String> {
        if self.find(name).is_some()
            || THROTTLES.contains(&name)
            || name.starts_with(LISTENER_PREFIX)
        {
            return Ok(());
        }
        let OtherSettings { file_keys, topic_keys } = self.other;
        let topic_key = name.strip_prefix("topic_defaults.").unwrap_or(name);
        if let Some((_, default)) = topic_keys.iter().find(|it| it.0 == topic_key) {
            return Err(format!(
                "{topic_key} is a topic setting; its default for all topics is named {default}"
            ));
        }
        if file_keys.contains(&name) {
            return Err(format!(
                "{name} is a key of the configuration file; synod config check shows it on the \
                 broker's machine"
            ));
        }
        let known = self.described.keys().copied().chain(THROTTLES);
        let others = file_keys.iter().copied().chain(topic_keys.iter().map(|it| it.0));
        let near = nearest(name, known.chain(others));
        // A name that is nearest to a topic setting stands for that setting's default.
        let near = near.map(|it| topic_keys.iter().find(|key| key.0 == it).map_or(it, |key| key.1));
        Err(match near {
            Some(near) => format!("unknown setting {name}; did you mean {near}?"),
            None => format!("unknown setting {name}; synod cluster config get --all lists them"),
        })
    }

    /// Checks that a setting can be changed while the brokers run.
    pub(super) fn check_dynamic(&self, name: &str) -> Result<(), String> {
        let restart = |key: &str| {
            format!(
                "{name} needs a restart: set {key} in each broker's configuration and restart it"
            )
        };
        let setting = match self.find(name) {
            Some(setting) if setting.entry.is_read_only => setting,
            None if self.other.file_keys.contains(&name) => {
                let overrides = format!("Overrides {name}.");
                return Err(match self.find_dynamic(|it| it.ends_with(&overrides)) {
                    Some(dynamic) => format!("{}, or set {dynamic} now", restart(name)),
                    None => restart(name),
                });
            }
            _ => return self.check_known(name),
        };
        // Synod describes log.retention.hours like log.retention.ms, and names a setting's key in
        // the configuration file in parentheses.
        let description = &setting.description;
        let same = self.find_dynamic(|it| !it.is_empty() && it == description);
        let key = self.other.file_keys.iter().find(|key| description.contains(&format!("({key})")));
        Err(match (same, key) {
            (Some(dynamic), _) => format!("{name} is read-only; set {dynamic} instead"),
            (None, Some(key)) => restart(key),
            (None, None) => format!("{name} cannot be changed on a running broker. {description}"),
        })
    }

    fn find_dynamic(&self, is_described: impl Fn(&str) -> bool) -> Option<&'a str> {
        let mut dynamic = self.described.iter().filter(|(_, it)| !it.entry.is_read_only);
        dynamic.find(|(_, it)| is_described(&it.description)).map(|(name, _)| *name)
    }
}

/// The known name that is fewest edits away, if it is near enough to be a typing error.
fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.to_ascii_lowercase();
    let (distance, near) = known.map(|it| (strsim::osa_distance(&name, it), it)).min()?;
    (distance <= 1 + name.len() / 4).then_some(near)
}

pub(super) type Described = Vec<(i32, Vec<BrokerSetting>)>;
