//! Shows configurations: the commented defaults, and the effective one with its sources.

use std::fmt::Write;

use synod_cluster::metadata::policy::POLICY_KEYS;

use super::aliases::KAFKA_KEYS;
use super::secrets::redacted;
use super::settings::{self, GROUP_DEFAULTS, Setting, TOPIC_DEFAULTS};
use super::{ByteSize, Config, ListenerConfig, Loaded, Source, listeners};

/// Settings whose default changes with `join`, `listeners` or `kafka_environment`.
const UNPINNED: [&str; 5] = ["node_id", "listen", "http_listen", "data_dir", "acl.super_users"];

/// The documentation of one setting.
#[derive(Clone, Debug)]
pub struct Description {
    /// Its key in the file: `name` or `section.name`.
    pub key: &'static str,
    /// Its environment variable.
    pub variable: String,
    /// Kafka's keys that are accepted for it.
    pub kafka_aliases: Vec<&'static str>,
    /// What it does.
    pub doc: &'static str,
    /// The values that it takes.
    pub expected: String,
    /// Its default for a single broker; `None` if it is unset.
    pub default: Option<toml::Value>,
    /// Whether the default depends on the machine or on the cluster.
    pub is_default_derived: bool,
}

/// Describes every setting, in the order of the default file.
pub fn describe_settings() -> Vec<Description> {
    let (config, clustered) = (Config::default(), Config::of_a_cluster());
    let mut small = Config::default();
    small.memory.total = Some(ByteSize(64 << 20));
    small.derive_defaults(|_| false);
    let describe = |setting: &Setting| {
        let (key, default) = (setting.key, (setting.show)(&config));
        let differs = [&clustered, &small].iter().any(|it| (setting.show)(it) != default);
        Description {
            key,
            variable: setting.env_name(),
            kafka_aliases: KAFKA_KEYS.iter().filter(|it| it.1 == key).map(|it| it.0).collect(),
            doc: setting.doc,
            expected: (setting.expected)(),
            is_default_derived: key == "shards" || (differs && default.is_some()),
            default,
        }
    };
    settings::all().map(describe).collect()
}

/// A configuration file with every setting at its default, each explained by a comment.
///
/// A default that follows from the machine or from other settings is shown in a comment: a file
/// that pinned it would give a cluster what is right for one broker.
pub fn show_default() -> String {
    let mut text = String::from(
        "# Synod configuration, with every setting at its default.\n# Flags override SYNOD_... \
         environment variables, which override this file.\n",
    );
    let mut section = "";
    for setting in describe_settings() {
        let (this_section, name) = split(setting.key);
        if this_section != section {
            section = this_section;
            let _ = write!(text, "\n[{section}]\n");
        }
        let _ = write!(text, "\n# {}\n# Expects {}.", setting.doc, setting.expected);
        let _ = writeln!(text, " Variable: {}", setting.variable);
        // A broker that sets one of these no longer inherits the cluster's value.
        let is_cluster_wide = POLICY_KEYS.iter().any(|key| key.setting == setting.key);
        let is_comment =
            setting.is_default_derived || is_cluster_wide || UNPINNED.contains(&setting.key);
        let _ = match setting.default {
            Some(value) if is_comment => writeln!(text, "# {name} = {value}"),
            Some(value) => writeln!(text, "{name} = {value}"),
            None => writeln!(text, "# {name} = \"\""),
        };
    }
    text.push_str(
        "\n# Named listeners. Each can override the tls.*, sasl.* and oauth.* settings:\n\
         # [listener.secure]\n# address = \"0.0.0.0:9093\"\n# protocol = \"SASL_SSL\"\n\
         \n# Kafka's group.consumer.* and group.share.* settings:\n\
         # [group_defaults]\n# group.share.max.size = 500\n\
         \n[topic_defaults]\n\n\
         # Defaults for Kafka's topic settings, for example:\n\
         # retention.ms = \"7d\"\n# segment.bytes = \"1GiB\"\n",
    );
    text
}

/// The effective configuration as TOML, each value with its source in a comment.
pub fn show_effective(loaded: &Loaded) -> String {
    let mut text = String::new();
    let mut section = String::new();
    for (key, value, source) in rows(loaded) {
        let (this_section, name) = split(&key);
        if this_section != section {
            section = this_section.into();
            let _ = write!(text, "\n[{section}]\n");
        }
        let _ = match value {
            Some(value) => writeln!(text, "{name} = {value} # {source}"),
            None => writeln!(text, "# {name} is unset # {source}"),
        };
    }
    text
}

/// The effective configuration as one JSON object: key → `{"value": …, "source": …}`.
pub fn show_json(loaded: &Loaded) -> serde_json::Value {
    let mut entries = serde_json::Map::new();
    for (key, value, source) in rows(loaded) {
        let entry = serde_json::json!({ "value": value, "source": source.to_string() });
        entries.insert(key, entry);
    }
    entries.into()
}

/// A key, the value in force without its secrets, and where that comes from.
type Row<'a> = (String, Option<toml::Value>, &'a Source);

fn rows(loaded @ Loaded { config, sources, .. }: &Loaded) -> impl Iterator<Item = Row<'_>> {
    let is_in_force = move |key| match key {
        // A broker that joins chooses `peer_listen` at startup.
        "peer_listen" => !config.joins() || sources.contains_key(key),
        _ if config.listeners.is_empty() => true,
        // Beside named listeners, `listen` has no default.
        "listen" => sources.contains_key(key) && loaded.replaced_listen().is_none(),
        "advertise" => config.listeners.iter().any(|it| it.name == ListenerConfig::PLAINTEXT),
        _ => true,
    };
    let plain = settings::all()
        .map(move |it| (it.key.to_owned(), (it.show)(config).filter(|_| is_in_force(it.key))));
    let sections =
        [(TOPIC_DEFAULTS, &config.topic_defaults), (GROUP_DEFAULTS, &config.group_defaults)];
    let defaults = sections.into_iter().flat_map(|(section, values)| {
        values.iter().map(move |(name, value)| (format!("{section}{name}"), value.clone()))
    });
    let named = listeners::shown(config).into_iter().chain(defaults);
    plain.chain(named.map(|(key, text)| (key, Some(text.into())))).map(|(key, value)| {
        let source = sources.get(&key).unwrap_or(&Source::Default);
        let value = value.map(|value| match value {
            toml::Value::String(text) => redacted(&key, &text).into(),
            other => other,
        });
        (key, value, source)
    })
}

fn split(key: &str) -> (&str, &str) {
    key.split_once('.').unwrap_or(("", key))
}
