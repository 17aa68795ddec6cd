//! Named listeners, configured in Synod's or Kafka's syntax.
//!
//! Both are parsed into values by listener and key. For each listener, these values override the
//! broker's configuration.

use std::collections::BTreeMap;

use synod_wire::security::Protocol;

use super::layers::PREFIX;
use super::secrets::redacted;
use super::settings::{self, Setting};
use super::{ClientAuth, Config, ListenerConfig, Problem, Source, aliases};

const ADDRESS: &str = "address";
const ADVERTISE: &str = "advertise";
const PROTOCOL: &str = "protocol";

const PROTOCOLS: &str = "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";

/// Kafka's lists: the key, what it says of each listener, and what follows a name in it.
pub(super) const LISTS: [(&str, &str, &str); 3] = [
    ("listeners", ADDRESS, "://"),
    ("advertised.listeners", ADVERTISE, "://"),
    ("listener.security.protocol.map", PROTOCOL, ":"),
];

/// A value, with the key under which it was written.
#[derive(Clone, Debug)]
struct Written {
    key: String,
    value: String,
    at: Source,
}

impl Written {
    fn refuse(&self, expected: impl Into<String>) -> Problem {
        let Written { key, value, at } = self.clone();
        let value = redacted(&key, &value);
        Problem::BadValue { at, key, value, expected: expected.into() }
    }

    /// `listeners` is the whole list: it replaces `listen`, unless that is given as a flag or in a
    /// later layer.
    fn replaces(&self, other: &Written) -> bool {
        let wins = match other.at {
            Source::Flag(_) => false,
            Source::Env(_) => match &self.at {
                Source::Env(name) => name.starts_with(PREFIX),
                at => matches!(at, Source::Flag(_)),
            },
            Source::File { .. } | Source::Default => true,
        };
        wins && self.key == LISTS[0].0 && other.key == "listen"
    }
}

type Values = BTreeMap<&'static str, Written>;

/// What was written about listeners.
#[derive(Debug, Default)]
pub(super) struct Listeners {
    by_name: BTreeMap<String, Values>,
    /// Whether there is more than `listen` and `advertise`.
    pub(super) are_named: bool,
}

impl Listeners {
    /// Takes a value. `None`: its key is not about named listeners.
    pub(super) fn set(
        &mut self,
        key: &str,
        value: &str,
        at: &Source,
    ) -> Option<Result<(), Problem>> {
        let written = Written { key: key.into(), value: value.into(), at: at.clone() };
        if let Some(own) =
            [("listen", ADDRESS), (ADVERTISE, ADVERTISE)].iter().find(|it| it.0 == key)
        {
            let known = self.by_name.get(ListenerConfig::PLAINTEXT).and_then(|it| it.get(own.1));
            if known.is_some_and(|known| known.replaces(&written)) {
                return None;
            }
            return self.note(ListenerConfig::PLAINTEXT, own.1, written).err().map(Err);
        }
        if let Some((_, own, separator)) = LISTS.iter().find(|list| list.0 == key) {
            return Some(self.note_list(own, separator, &written));
        }
        let rest = key.strip_prefix("listener.")?;
        let (name, own) = rest.strip_prefix("name.").unwrap_or(rest).split_once('.')?;
        let (own, value) = aliases::translate(own, value);
        let own = keys().find(|key| *key == own)?;
        self.are_named = true;
        Some(self.note(name, own, Written { value, ..written }))
    }

    /// A list replaces that of an earlier layer.
    fn note_list(
        &mut self,
        own: &'static str,
        separator: &str,
        list: &Written,
    ) -> Result<(), Problem> {
        self.are_named = true;
        self.by_name.values_mut().for_each(|values| values.retain(|_, it| it.key != list.key));
        for item in list.value.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            let form = if own == PROTOCOL { "NAME:PROTOCOL" } else { "NAME://HOST:PORT" };
            let refuse = || list.refuse(format!("a list of {form}, each name once"));
            let (name, value) = item.split_once(separator).ok_or_else(refuse)?;
            let known = self.by_name.get(&name.to_uppercase()).and_then(|values| values.get(own));
            if known.is_some_and(|known| known.key == list.key) {
                return Err(refuse());
            }
            // Without a host Kafka listens everywhere.
            let host = if value.starts_with(':') { "0.0.0.0" } else { "" };
            self.note(name, own, Written { value: format!("{host}{value}"), ..list.clone() })?;
        }
        Ok(())
    }

    fn note(&mut self, name: &str, key: &'static str, written: Written) -> Result<(), Problem> {
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c)) {
            return Err(written.refuse("a listener name that consists of letters, digits, _ and -"));
        }
        self.by_name.entry(name.to_uppercase()).or_default().insert(key, written);
        Ok(())
    }

    /// Forgets `listen`, and `advertise` with it, if `listeners` replaces it.
    fn drop_replaced_listen(&mut self) {
        let addresses = || self.by_name.values().filter_map(|values| values.get(ADDRESS));
        if addresses().any(|list| addresses().any(|listen| list.replaces(listen)))
            && let Some(values) = self.by_name.get_mut(ListenerConfig::PLAINTEXT)
        {
            values.retain(|_, it| it.key != "listen" && it.key != ADVERTISE);
        }
    }

    /// Gives the configuration its listeners, PLAINTEXT first.
    pub(super) fn finish(
        mut self,
        config: &mut Config,
        sources: &mut BTreeMap<String, Source>,
    ) -> Vec<Problem> {
        self.drop_replaced_listen();
        let mut problems = Vec::new();
        for (name, values) in self.by_name.iter().filter(|_| self.are_named) {
            match listener(config, name, values) {
                Ok(listener) => config.listeners.extend(listener),
                Err(problem) => problems.push(problem),
            }
            sources.extend(values.iter().map(|(key, it)| (key_of(name, key), it.at.clone())));
        }
        config.listeners.sort_by_key(|it| it.name != ListenerConfig::PLAINTEXT);
        problems
    }
}

/// `None`: only Kafka's map of protocols knows of it, which may have more than are used.
fn listener(all: &Config, name: &str, values: &Values) -> Result<Option<ListenerConfig>, Problem> {
    let Some(address) = values.get(ADDRESS) else {
        // Clients must not be served in plain text by a listener that the map calls secure.
        let is_spare = |it: &Written| {
            it.key == LISTS[2].0 && (name != ListenerConfig::PLAINTEXT || it.value == name)
        };
        let stray = values.values().find(|it| !is_spare(it));
        return stray
            .map_or(Ok(None), |it| Err(it.refuse(format!("an address for listener {name}"))));
    };
    let needs = |what: &str| address.refuse(format!("{what} for listener {name}"));
    let protocol: Protocol = match values.get(PROTOCOL) {
        Some(it) => it.value.trim().to_uppercase().parse().map_err(|_| it.refuse(PROTOCOLS))?,
        None => name.parse().map_err(|_| needs(&format!("a protocol ({PROTOCOLS}) to be set")))?,
    };
    let mut config = Config { advertise: None, ..all.clone() };
    if protocol.has_sasl() {
        // As in Kafka: who logs in needs a certificate only if this very listener says so.
        config.tls.client_auth = ClientAuth::None;
    }
    for (key, written) in values {
        if let Some(setting) = setting_of(key) {
            (setting.set)(&mut config, &written.value)
                .map_err(|_| written.refuse((setting.expected)()))?;
        }
    }
    if let Some((_, expected)) = config.cross_check().into_iter().find(|it| it.0 == ADVERTISE) {
        return Err(values.get(ADVERTISE).unwrap_or(address).refuse(expected));
    }
    let listener = config.as_listener(name, protocol);
    let ListenerConfig { tls, oauth, .. } = &listener;
    let (has_tls, has_oauth) = (protocol.has_tls(), listener.has_oauth());
    let missing = [
        ("tls.certificate", has_tls && tls.certificate.is_none()),
        ("tls.ca_file", has_tls && tls.client_auth != ClientAuth::None && tls.ca_file.is_none()),
        ("oauth.jwks", has_oauth && oauth.jwks.is_none()),
        ("oauth.issuer", has_oauth && oauth.issuer.is_none()),
        ("oauth.audience", has_oauth && oauth.audience.is_none() && !oauth.allow_missing_audience),
    ];
    let missing: Vec<&str> = missing.iter().filter(|it| it.1).map(|it| it.0).collect();
    match missing.is_empty() {
        true => Ok(Some(listener)),
        false => Err(needs(&format!("{} to be set", missing.join(" and ")))),
    }
}

/// What can be said of one listener.
pub(super) fn keys() -> impl Iterator<Item = &'static str> {
    let all = settings::all().map(|setting| setting.key);
    let shared = all.filter(|key| ["tls.", "sasl.", "oauth."].iter().any(|it| key.starts_with(it)));
    [ADDRESS, ADVERTISE, PROTOCOL].into_iter().chain(shared)
}

fn setting_of(key: &str) -> Option<&'static Setting> {
    settings::find(if key == ADDRESS { "listen" } else { key })
}

fn key_of(name: &str, key: &str) -> String {
    format!("listener.{}.{key}", name.to_lowercase())
}

/// The key that a variable such as `SYNOD_LISTENER_INSIDE_TLS_KEY` stands for.
pub(super) fn key_of_variable(variable: &str) -> Option<String> {
    let rest = variable.strip_prefix("SYNOD_LISTENER_")?.to_lowercase();
    let rest = rest.strip_prefix("name_").unwrap_or(&rest);
    let name = |key: &str| rest.strip_suffix(&format!("_{}", key.replace('.', "_")));
    let mut keys = aliases::KAFKA_KEYS.iter().map(|names| names.0).chain(keys());
    keys.find_map(|key| Some(key_of(name(key)?, key)))
}

/// Where the named listeners are, and in what they differ from the rest of the configuration.
pub(super) fn shown(all: &Config) -> Vec<(String, String)> {
    let mut shown = Vec::new();
    for listener in all.listeners.iter().cloned() {
        let ListenerConfig { name, address: listen, advertise, protocol, tls, sasl, oauth } =
            listener;
        let own = Config { listen, advertise, tls, sasl, oauth, ..all.clone() };
        shown.push((key_of(&name, PROTOCOL), protocol.to_string()));
        for (key, setting) in keys().filter_map(|key| Some((key, setting_of(key)?))) {
            let value = (setting.show)(&own);
            let is_own = !key.contains('.') || value != (setting.show)(all);
            if is_own && let Some(value) = value {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                shown.push((key_of(&name, key), text));
            }
        }
    }
    shown
}
