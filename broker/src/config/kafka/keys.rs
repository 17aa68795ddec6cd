//! Translates keys one by one, and chooses among those for the same setting as Kafka does.

use synod_cluster::kafka_config::config_key::ConfigKey;

use super::Status::{Ignored, NotNeeded, Overridden, Translated, Unresolved};
use super::ranges::nearest_supported;
use super::table::{self, Rule};
use super::{Entry, Outcome, Status};
use crate::config::aliases::KAFKA_KEYS;
use crate::config::settings::{GROUP_DEFAULTS, TOPIC_DEFAULTS};
use crate::config::{Config, Limits, aliases, listeners, settings};

/// Words that make an unknown key a matter of security.
const SECURITY_WORDS: &str = "acl acls auth authentication authorizer jaas ldap listener oauth \
    principal rbac sasl security ssl super tls";

/// A setting with its value, or the reason for having none.
type Translation = Result<(String, String), (Status, String)>;

/// One outcome for each entry, in their order.
pub(in crate::config) fn translate(entries: &[Entry]) -> Vec<Outcome> {
    let mut outcomes: Vec<_> = entries.iter().map(|it| outcome(it, entries)).collect();
    for (index, entry) in entries.iter().enumerate() {
        if let Some(later) = entries[index + 1..].iter().rfind(|it| it.key == entry.key) {
            outcomes[index].skip(Overridden, format!("{} sets the key again", later.at));
        }
    }
    apply_precedence(&mut outcomes);
    fit_largest_request(&mut outcomes);
    outcomes
}

fn outcome(entry: &Entry, all: &[Entry]) -> Outcome {
    let (status, settings, note) = match translation(entry, all) {
        Ok(setting) => (Translated, vec![setting], String::new()),
        Err((status, note)) => (status, Vec::new(), note),
    };
    let mut outcome =
        Outcome { key: entry.key.clone(), at: entry.at.clone(), status, settings, note };
    match outcome.settings.first_mut() {
        Some((key, path)) if key == "data_dir" && path.contains(',') => {
            *path = path.split(',').next().unwrap_or_default().trim().to_owned();
            outcome.note = "a broker has one data directory, so the others stay unused".into();
        }
        Some((key, value)) if key == "acl.enabled" && value == "true" => {
            outcome.note = "the ACLs are not part of the configuration: create them again".into();
        }
        Some(_) if nearest_supported(&entry.key, &entry.value).is_some() => {
            outcome.note = "this is the nearest value that Synod supports".into();
        }
        _ => {}
    }
    outcome
}

/// The listener that a key is limited to, and the key without that prefix and without a mechanism.
pub(super) fn split_listener(key: &str) -> (Option<&str>, &str) {
    let Some((name, rest)) = key.strip_prefix("listener.name.").and_then(|it| it.split_once('.'))
    else {
        return (None, key);
    };
    let mechanisms = ["plain.", "scram-sha-256.", "scram-sha-512.", "oauthbearer.", "gssapi."];
    (Some(name), mechanisms.iter().find_map(|it| rest.strip_prefix(it)).unwrap_or(rest))
}

/// Whether the table knows a key, which may be limited to a listener.
pub(in crate::config) fn is_key(key: &str) -> bool {
    table::rule(split_listener(key).1).is_some()
}

fn translation(entry: &Entry, all: &[Entry]) -> Translation {
    let (listener, key) = split_listener(&entry.key);
    let nearest = nearest_supported(key, &entry.value);
    let value = nearest.as_deref().unwrap_or(entry.value.trim());
    let (rule, _) = table::rule(key).ok_or_else(|| unknown(&entry.key))?;
    let (own, value) = match rule {
        Rule::Limit(_, unset) if value == unset => {
            return Err((
                NotNeeded,
                format!("{unset} leaves it unset, so Synod's default applies"),
            ));
        }
        Rule::Same(own) | Rule::Limit(own, _) => checked(own, value, "")?,
        Rule::Time(own, unit) => checked(own, value, unit)?,
        Rule::Topic(topic, factor) => topic_default(topic, value, factor)?,
        Rule::Group(row) => {
            check_plain(value)?;
            let value = row.parse(value).map_err(|why| (Unresolved, format!("invalid: {why}")))?;
            (format!("{GROUP_DEFAULTS}{key}"), value)
        }
        Rule::Password(own, store)
            if all.iter().any(|it| it.key.ends_with(store) && !is_pem(it, all)) =>
        {
            (own.into(), value.into())
        }
        Rule::Password(..) => return Err((NotNeeded, "there is no JKS or PKCS#12 store".into())),
        Rule::Guard(is_honoured, why) if !is_honoured(value) => {
            return Err((Unresolved, why.into()));
        }
        Rule::Guard(..) if KAFKA_KEYS.iter().any(|it| it.0 == key) => {
            let (own, value) = aliases::translate(key, value);
            checked(own, &value, "")?
        }
        Rule::Guard(..) => return Err((NotNeeded, "Synod already works this way".into())),
        Rule::IgnoredUnless(own, why) if value.eq_ignore_ascii_case(own) => {
            return Err((NotNeeded, why.into()));
        }
        Rule::Node(why) | Rule::NotNeeded(why) => return Err((NotNeeded, why.into())),
        Rule::Ignored(why) | Rule::IgnoredUnless(_, why) => return Err((Ignored, why.into())),
    };
    match listener {
        None => Ok((own, value)),
        Some(name) if listeners::keys().any(|it| it == own) => {
            Ok((format!("listener.{}.{own}", name.to_lowercase()), value))
        }
        Some(_) => Err((Ignored, format!("Synod has {own} only for the whole broker"))),
    }
}

fn unknown(key: &str) -> (Status, String) {
    let lower = key.to_lowercase();
    let hint = table::misspelt(key).map_or(String::new(), |it| format!("; did you mean {it}?"));
    match lower.split(['.', '_', '-']).any(|word| table::position(SECURITY_WORDS, word).is_some()) {
        true => {
            (Unresolved, format!("an unknown security setting, which Synod cannot apply{hint}"))
        }
        false => (Ignored, format!("not a broker setting of Apache Kafka{hint}")),
    }
}

/// Whether a store is in PEM format, by its name or by the type that is set for it.
fn is_pem(store: &Entry, all: &[Entry]) -> bool {
    let type_of = |key: &str| all.iter().rfind(|it| it.key == key.replace(".location", ".type"));
    let kind = type_of(&store.key).or_else(|| type_of(split_listener(&store.key).1));
    kind.is_some_and(|it| it.value.trim().eq_ignore_ascii_case("PEM"))
        || [".pem", ".crt"].iter().any(|it| store.value.trim().ends_with(it))
}

/// The value in the form in which the setting shows it.
fn checked(own: &str, value: &str, unit: &str) -> Translation {
    check_plain(value)?;
    let setting = settings::find(own).expect("the table names only settings that exist");

    if !unit.is_empty() && value.parse::<i64>().is_err() {
        return Err((Unresolved, "expected a whole number".into()));
    }
    let mut config = Config::default();
    (setting.set)(&mut config, &format!("{value}{unit}"))
        .map_err(|_| (Unresolved, format!("Synod's {own} expects {}", (setting.expected)())))?;
    let shown = (setting.show)(&config).map(|it| it.as_str().map_or(it.to_string(), Into::into));
    Ok((own.to_owned(), shown.unwrap_or_default()))
}

/// Rejects what Java would make part of the value, against the writer's intention, and what only
/// Kafka could resolve.
pub(super) fn check_plain(value: &str) -> Result<(), (Status, String)> {
    let why = if value.contains(" #") || value.contains("\t#") {
        "a comment after a value is part of the value: move it to a line of its own"
    } else if value.starts_with(['"', '\'', '“', '‘']) {
        "quotes are part of the value: remove them"
    } else if value.split("${").skip(1).any(|it| it.starts_with(char::is_alphabetic)) {
        "Synod does not resolve ${...} placeholders: write the value itself"
    } else if value.contains(|c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER) {
        "the value has a control character or an invalid escape: write a backslash as \\\\"
    } else {
        return Ok(());
    };
    Err((Unresolved, why.into()))
}

fn topic_default(topic: &ConfigKey, value: &str, factor: i64) -> Translation {
    check_plain(value)?;
    let is_retention = topic.name == "retention.ms";
    let scaled = match value.parse::<i64>() {
        Ok(0) if is_retention => {
            return Err((Unresolved, "expected at least 1, or -1 for no limit".into()));
        }
        Ok(..0) if is_retention => "-1".to_owned(),
        Ok(number) => number.saturating_mul(factor).to_string(),
        Err(_) => value.to_owned(),
    };
    let value = topic.canonical(&scaled).map_err(|error| {
        // The beginning of the message quotes the value.
        let why = error.message.rsplit_once(&format!("{}: ", topic.name)).map_or("", |it| it.1);
        (Unresolved, format!("invalid for {}: {why}", topic.name))
    })?;
    Ok((format!("{TOPIC_DEFAULTS}{}", topic.name), value))
}

/// Leaves one key for each setting: log.retention.ms wins over minutes, and minutes over hours.
fn apply_precedence(outcomes: &mut [Outcome]) {
    let rank = |it: &Outcome| table::rule(&it.key).map_or(0, |(_, rank)| rank);
    for index in 0..outcomes.len() {
        let own = &outcomes[index];
        let Some((setting, value)) = own.settings.first() else { continue };
        let rivals = outcomes.iter().filter(|it| it.settings.iter().any(|it| it.0 == *setting));
        let Some(winner) = rivals.min_by_key(|it| rank(it)).filter(|it| it.key != own.key) else {
            continue;
        };
        let (status, note) = match rank(winner) == rank(own) && winner.settings[0].1 != *value {
            true => (Unresolved, format!("{} gives {setting} another value", winner.key)),
            false => (Overridden, format!("{} takes precedence", winner.key)),
        };
        outcomes[index].skip(status, note);
    }
}

/// Kafka's requests in memory have no limit by default. Ours must hold the largest request.
fn fit_largest_request(outcomes: &mut [Outcome]) {
    const IN_FLIGHT: &str = "limits.in_flight_size";
    let sets = |it: &Outcome, key: &str| it.settings.first().is_some_and(|it| it.0 == key);
    if !outcomes.iter().any(|it| sets(it, IN_FLIGHT))
        && let Some(largest) = outcomes.iter_mut().find(|it| sets(it, "limits.frame_size"))
        && let size = largest.settings[0].1.clone()
        && size.parse().is_ok_and(|size| Limits::default().in_flight_size < size)
    {
        largest.settings.push((IN_FLIGHT.into(), size));
    }
}
