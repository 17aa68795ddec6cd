//! Merges the configuration layers, in increasing precedence: defaults, file, `KAFKA_*` variables,
//! `SYNOD_*` variables, flags.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};

use synod_cli::{plain_setting_value, text_of_toml, toml_error};
use synod_cluster::config::Protection;
use synod_cluster::kafka_config::group_config_table::group_broker_keys;
use synod_cluster::kafka_config::topic_config_table::{TOPIC_KEYS, topic_key};
use toml::de::{DeTable, DeValue};

use super::aliases::KAFKA_KEYS;
use super::error::{nearest, quoted};
use super::kafka::{self, Entry, Outcome, Status, UNRESOLVED, environment};
use super::listeners::{self, LISTS, Listeners};
use super::secrets::redacted;
use super::settings::{GROUP_DEFAULTS, TOPIC_DEFAULTS};
use super::{ByteSize, Config, ConfigError, HostPort, Problem, aliases, missing_unit, settings};

/// Where a setting's value was written.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// Nowhere: the built-in value.
    Default,
    /// A configuration file.
    File {
        /// The file as the operator named it.
        path: String,
        /// The line, from 1.
        line: usize,
    },
    /// An environment variable.
    Env(String),
    /// A command-line flag, with its dashes.
    Flag(String),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Default => f.write_str("default"),
            Source::File { path, line } => write!(f, "{path}:{line}"),
            Source::Env(name) => write!(f, "environment variable {name}"),
            Source::Flag(name) => write!(f, "flag {name}"),
        }
    }
}

/// What was written in each layer, as text and not yet judged.
#[derive(Clone, Debug, Default)]
pub struct Layers {
    /// The configuration file: its path as the operator named it, and its text.
    pub file: Option<(String, String)>,
    /// The environment. Only variables that begin with `SYNOD_` or `KAFKA_` are looked at.
    pub env: Vec<(String, String)>,
    /// Flags: the flag with its dashes, the setting's key, the value.
    pub flags: Vec<(String, String, String)>,
}

/// A configuration with the origin of its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The merged and checked configuration.
    pub config: Config,
    /// Origin of each key that does not have its default.
    pub sources: BTreeMap<String, Source>,
    /// What the operator should know about Kafka's keys and variables.
    pub warnings: Vec<String>,
}

impl Loaded {
    /// Where `listen` was set, if another setting has replaced it.
    pub fn replaced_listen(&self) -> Option<&Source> {
        let is_open = self.config.client_listeners().iter().any(|it| {
            it.name == super::ListenerConfig::PLAINTEXT && it.address == self.config.listen
        });
        self.sources.get("listen").filter(|_| !is_open)
    }
}

/// Variables that are not settings: the file's name, and what the client commands read.
const OTHER_VARIABLES: [&str; 10] = [
    "SYNOD_BINARY",
    "SYNOD_DEV_URL",
    "SYNOD_PROFILE",
    "SYNOD_PROFILES",
    "SYNOD_CONFIG",
    "SYNOD_BROKERS",
    "SYNOD_LOG",
    "SYNOD_KV_ENDPOINTS",
    "SYNOD_LOCK_KEY",
    "SYNOD_LOCK_TOKEN",
];

/// Variables that images, compose files and install scripts set for their own use.
const PACKAGING_VARIABLES: [&str; 9] = [
    "SYNOD_VERSION",
    "SYNOD_COMMIT",
    "SYNOD_SHA256",
    "SYNOD_IMAGE",
    "SYNOD_IMAGE_TAG",
    "SYNOD_TAG",
    "SYNOD_HOME",
    "SYNOD_UID",
    "SYNOD_GID",
];

/// Prefix of the broker's environment variables.
pub(super) const PREFIX: &str = "SYNOD_";

impl Layers {
    /// Merges and checks all layers.
    ///
    /// # Errors
    /// Every unknown key, bad value and broken relation between values, not only the first.
    pub fn load(&self) -> Result<Loaded, ConfigError> {
        self.load_with_memory(None)
    }

    /// As [`Layers::load`], with `total` as the default of `memory.total`.
    ///
    /// # Errors
    /// As [`Layers::load`].
    pub fn load_with_memory(&self, total: Option<ByteSize>) -> Result<Loaded, ConfigError> {
        let mut merge = self.merge(total, Vec::new());
        if merge.config.kafka_environment {
            merge = self.merge(total, environment::translate(&self.env));
            merge.container_defaults();
        } else {
            merge.warnings.extend(environment::unread(&self.env));
        }
        merge.finish()
    }

    fn merge(&self, total: Option<ByteSize>, kafka_variables: Vec<Outcome>) -> Merge {
        let mut merge = Merge::default();
        merge.config.memory.total = total;
        if let Some((path, text)) = &self.file {
            merge.file(path, text);
        }
        merge.end_layer();
        merge.kafka_variables(kafka_variables);
        merge.env(&self.env);
        merge.end_layer();
        for (flag, key, value) in &self.flags {
            merge.set(key, value, Source::Flag(flag.clone()));
        }
        merge.end_layer();
        merge
    }
}

/// What is wrong with the translated settings of a whole node.
pub(super) fn check(outcomes: &[Outcome]) -> Vec<Problem> {
    let mut merge = Merge::default();
    outcomes.iter().for_each(|it| merge.apply(it));
    merge.finish().err().map_or(Vec::new(), |error| error.problems)
}

#[derive(Default)]
struct Merge {
    file_text: String,
    config: Config,
    listeners: Listeners,
    sources: BTreeMap<String, Source>,
    problems: Vec<Problem>,
    warnings: Vec<String>,
    /// The keys of Kafka's in the current layer. They are translated together, since one may take
    /// precedence over another.
    kafka_keys: Vec<Entry>,
}

impl Merge {
    fn set(&mut self, key: &str, value: &str, at: Source) {
        if let Some(row) = key.strip_prefix(TOPIC_DEFAULTS).and_then(topic_key) {
            let plain = plain_setting_value(row.name, value);
            match plain.and_then(|it| row.canonical(&it).map_err(|error| error.to_string())) {
                Ok(value) if row.name == "remote.storage.enable" && value == "true" => {
                    self.warnings.push(format!("{at}: ignoring {key}: set it on each topic"));
                }
                Ok(value) => {
                    self.config.topic_defaults.insert(row.name.to_owned(), value);
                    self.sources.insert(key.to_owned(), at);
                }
                Err(error) => {
                    let reason = error.escape_debug().to_string();
                    self.problems.push(Problem::BadTopicDefault { at, reason });
                }
            }
            return;
        }
        let of_groups = |name| group_broker_keys().find(|row| row.name == name);
        if let Some(row) = key.strip_prefix(GROUP_DEFAULTS).and_then(of_groups) {
            match plain_setting_value(row.name, value).and_then(|it| row.parse(it.trim())) {
                Ok(value) => {
                    self.config.group_defaults.insert(row.name.to_owned(), value);
                    self.sources.insert(key.to_owned(), at);
                }
                Err(why) => self.bad_value(key, value, format!("another value ({why})"), at),
            }
            return;
        }
        if let Some(noted) = self.listeners.set(key, value, &at) {
            return self.problems.extend(noted.err());
        }
        let (own_key, own_value) = aliases::translate(key, value);
        let Some(setting) = settings::find(own_key) else {
            return self.not_a_setting(key, value, at);
        };
        match (setting.set)(&mut self.config, &own_value) {
            Ok(()) => {
                self.sources.insert(setting.key.to_owned(), at);
            }
            Err(_) => match missing_unit::problem(setting, key, &own_value, &at, &self.file_text) {
                Some(problem) => self.problems.push(problem),
                None => self.bad_value(key, value, (setting.expected)(), at),
            },
        }
    }

    fn not_a_setting(&mut self, key: &str, value: &str, at: Source) {
        if let Some(key) = key.strip_prefix(UNRESOLVED) {
            let reason = format!("{}; then delete this line", value.replace(char::is_control, " "));
            return self.problems.push(Problem::KafkaKey { at, key: quoted(key), reason });
        }
        if kafka::is_key(key) {
            return self.kafka_keys.push(Entry { key: quoted(key), value: value.into(), at });
        }
        let mut known = known_keys();
        if let Some((name, _)) = key.strip_prefix("listener.").and_then(|it| it.split_once('.')) {
            known.extend(listeners::keys().map(|key| format!("listener.{name}.{key}")));
        }
        let nearest = kafka::misspelt(key)
            .or_else(|| nearest(key, known.iter().map(String::as_str)))
            .map(str::to_owned);
        self.problems.push(Problem::UnknownKey { at, key: quoted(key), nearest });
    }

    /// Applies the layer's keys of Kafka's, unless it has our key for the same setting too. One
    /// that has no effect is an error, like any other key that is not a setting.
    fn end_layer(&mut self) {
        let entries = std::mem::take(&mut self.kafka_keys);
        for (mut outcome, entry) in kafka::translate_keys(&entries).into_iter().zip(&entries) {
            let is_same_layer = |at: &Source| match (at, &entry.at) {
                (Source::Env(name), Source::Env(_)) => name.starts_with(PREFIX),
                (at, own) => std::mem::discriminant(at) == std::mem::discriminant(own),
            };
            outcome.settings.retain(|it| !self.sources.get(&it.0).is_some_and(is_same_layer));
            match outcome.status {
                Status::Translated | Status::Overridden => self.apply(&outcome),
                Status::NotNeeded | Status::Ignored => self.reject(&outcome, "remove the key"),
                Status::Unresolved => self.reject(&outcome, "correct or replace the key"),
            }
        }
    }

    fn kafka_variables(&mut self, outcomes: Vec<Outcome>) {
        for mut outcome in outcomes {
            if outcome.key == kafka::ROLES {
                // The defaults of a role do not override the file.
                outcome.settings.retain(|it| !self.sources.contains_key(&it.0));
            }
            self.apply(&outcome);
            let Outcome { key, at, note, .. } = &outcome;
            match outcome.status {
                Status::Unresolved => self.reject(&outcome, "correct or remove the variable"),
                Status::Ignored => self.warnings.push(format!("{at}: ignoring {key}: {note}")),
                _ => {}
            }
        }
    }

    fn apply(&mut self, outcome: &Outcome) {
        for (key, value) in &outcome.settings {
            self.set(key, value, outcome.at.clone());
        }
        if outcome.status == Status::Translated && !outcome.note.is_empty() {
            self.warnings.push(format!("{}: {}: {}", outcome.at, outcome.key, outcome.note));
        }
    }

    fn reject(&mut self, Outcome { key, at, note, .. }: &Outcome, advice: &str) {
        let reason = format!("{} ({advice})", note.trim_end_matches('.'));
        self.problems.push(Problem::KafkaKey { at: at.clone(), key: key.clone(), reason });
    }

    /// The defaults of `kafka_environment`.
    fn container_defaults(&mut self) {
        let is_unset = |key: &str| !self.sources.contains_key(key);
        let everywhere =
            |it: &HostPort| SocketAddr::from((Ipv4Addr::UNSPECIFIED, it.port())).into();
        if is_unset("listen") && !self.listeners.are_named {
            self.config.listen = everywhere(&self.config.listen);
        }
        if is_unset("http_listen") {
            self.config.http_listen = everywhere(&self.config.http_listen);
        }
        if is_unset("data_dir") {
            self.config.data_dir = "/var/lib/synod".into();
        }
    }

    fn bad_value(&mut self, key: &str, value: &str, expected: String, at: Source) {
        let (key, value) = (key.to_owned(), quoted(&redacted(key, value)));
        self.problems.push(Problem::BadValue { at, key, value, expected });
    }

    fn file(&mut self, path: &str, text: &str) {
        let at = |position: usize| Source::File {
            path: path.to_owned(),
            line: 1 + text.bytes().take(position).filter(|byte| *byte == b'\n').count(),
        };
        text.clone_into(&mut self.file_text);
        match DeTable::parse(text) {
            Ok(table) => self.table("", table.get_ref(), &at),
            Err(error) => {
                let (position, mut reason) = toml_error(text, &error);
                reason.extend(kafka::import_hint(path, text.as_bytes()));
                self.problems.push(Problem::Syntax { at: at(position), reason });
            }
        }
    }

    /// Sections and dotted keys come out the same: `a.b = 1` and `[a]` with `b = 1`. So Kafka's
    /// names need no quotes under `[topic_defaults]`.
    fn table(&mut self, prefix: &str, table: &DeTable<'_>, at: &dyn Fn(usize) -> Source) {
        // In the order of the file, so that problems are too.
        let mut entries: Vec<_> = table.iter().collect();
        entries.sort_by_key(|(key, _)| key.span().start);
        for (name, value) in entries {
            let key = format!("{prefix}{}", name.get_ref());
            let at_key = at(name.span().start);
            match value.get_ref() {
                DeValue::Table(inner) => {
                    let section = format!("{key}.");
                    if inner.is_empty() && !known_keys().iter().any(|k| k.starts_with(&section)) {
                        self.set(&key, "", at_key);
                    }
                    self.table(&section, inner, at);
                }
                value => match text_of_toml(value) {
                    Some(text) => self.set(&key, &text, at_key),
                    None => {
                        let expected = match settings::find(&key) {
                            Some(setting) => (setting.expected)(),
                            None => "a string, number or boolean".to_owned(),
                        };
                        self.bad_value(&key, "(a value of another type)", expected, at_key);
                    }
                },
            }
        }
    }

    fn env(&mut self, variables: &[(String, String)]) {
        let keys = known_keys();
        let by_name: BTreeMap<String, &String> =
            keys.iter().map(|key| (settings::env_name(key), key)).collect();
        let mut ours: Vec<_> = variables
            .iter()
            .filter(|(name, _)| name.starts_with(PREFIX) && !is_foreign(name, variables))
            .collect();
        ours.sort();
        for (name, value) in ours {
            let at = Source::Env(name.clone());
            let key = by_name.get(name).map(ToString::to_string);
            let of_kafka = || Some(environment::key_of(&name[PREFIX.len()..]));
            let key = key.or_else(|| listeners::key_of_variable(name));
            match key.or_else(|| of_kafka().filter(|it| kafka::is_key(it))) {
                Some(key) => self.set(&key, value, at),
                None => {
                    // Compared as keys, so that the prefix they share makes nothing look near.
                    let wrong = name.trim_start_matches(PREFIX);
                    let known: Vec<_> =
                        by_name.keys().map(|n| n[PREFIX.len()..].to_ascii_lowercase()).collect();
                    let nearest = nearest(wrong, known.iter().map(String::as_str));
                    let nearest = nearest.map(settings::env_name);
                    self.problems.push(Problem::UnknownKey { at, key: quoted(name), nearest });
                }
            }
        }
    }

    fn finish(mut self) -> Result<Loaded, ConfigError> {
        let sources = &self.sources;
        self.config.derive_defaults(|key| sources.contains_key(key));
        let listeners = std::mem::take(&mut self.listeners);
        let of_listeners = listeners.finish(&mut self.config, &mut self.sources);
        for (key, expected) in self.config.cross_check() {
            let at = self.sources.get(key).cloned().unwrap_or(Source::Default);
            let value = settings::find(key).and_then(|setting| (setting.show)(&self.config));
            let value = value.map_or(String::new(), |value| match value {
                toml::Value::String(text) => text,
                other => other.to_string(),
            });
            self.bad_value(key, &value, expected, at);
        }
        self.problems.extend(of_listeners);
        if self.problems.is_empty() {
            let gaps = self.config.check_ports(Protection::default());
            self.problems.extend(gaps.err().map(Problem::OpenPorts));
        }
        if self.problems.is_empty() {
            Ok(Loaded { config: self.config, sources: self.sources, warnings: self.warnings })
        } else {
            Err(ConfigError { problems: self.problems })
        }
    }
}

/// Every key that may be written.
fn known_keys() -> Vec<String> {
    let others = KAFKA_KEYS.iter().map(|names| names.0).chain(LISTS.iter().map(|list| list.0));
    let plain = settings::all().map(|setting| setting.key).chain(others).map(str::to_owned);
    let of_topics = TOPIC_KEYS.iter().map(|row| format!("{TOPIC_DEFAULTS}{}", row.name));
    let of_groups = group_broker_keys().map(|row| format!("{GROUP_DEFAULTS}{}", row.name));
    plain.chain(of_topics).chain(of_groups).collect()
}

/// Variables with our prefix that others set.
fn is_foreign(name: &str, variables: &[(String, String)]) -> bool {
    OTHER_VARIABLES.contains(&name)
        || PACKAGING_VARIABLES.contains(&name)
        || is_of_kubernetes(name, variables)
        || name.starts_with("SYNOD_CLIENT_")
        || name == "SYNOD_PORT"
        || name.starts_with("SYNOD_PORT_")
        || name.starts_with("SYNOD_SERVICE_")
}

/// Whether Kubernetes gives this variable to every container beside a service. Each service has a
/// variable `…_SERVICE_HOST`; without one, `SYNOD_HTTP_PORT` is a misspelt setting.
pub(super) fn is_of_kubernetes(name: &str, variables: &[(String, String)]) -> bool {
    let mut services = variables.iter().filter_map(|(name, _)| name.strip_suffix("_SERVICE_HOST"));
    services.any(|service| {
        name.strip_prefix(service).is_some_and(|rest| {
            ["_PORT", "_SERVICE_HOST", "_SERVICE_PORT"].iter().any(|it| rest.starts_with(it))
        })
    })
}
