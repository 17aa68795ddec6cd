//! The broker's settings, and those with Kafka's names.

use synod_broker::config::{Description, describe_kafka_keys, describe_settings};
use synod_cluster::kafka_config::broker_config_table::BrokerKey;
use synod_cluster::kafka_config::config_key::{ConfigKey, Effect, Rule};
use synod_cluster::kafka_config::group_config_table::{
    BOUNDED, BROKER_ONLY, group_broker_keys, group_keys,
};
use synod_cluster::kafka_config::topic_config_table::{EXTRA_TOPIC_KEYS, TOPIC_KEYS};

use crate::markdown::{code, codes, prose, table};

/// One table for each section of the configuration file.
pub(crate) fn broker() -> String {
    let section = |setting: &Description| setting.key.split_once('.').map(|(section, _)| section);
    let mut text = String::new();
    for settings in describe_settings().chunk_by(|a, b| section(a) == section(b)) {
        text += &match section(&settings[0]) {
            Some(section) => format!("### `[{section}]`\n\n"),
            None => "### Top-level settings\n\n".into(),
        };
        let titles =
            ["key and variable", "type", "default", "description", "Kafka's name", "aliases"];
        text += &table(titles, settings.iter().map(broker_row));
    }
    text
}

fn broker_row(setting: &Description) -> [String; 6] {
    let Description { key, variable, doc, expected, .. } = setting;
    let default = match &setting.default {
        // The page must be the same on every machine.
        _ if *key == "shards" => "one per core".into(),
        None => "unset".into(),
        Some(toml::Value::String(text)) => value(text),
        Some(other) => code(&other.to_string()),
    };
    [
        format!("`{key}`<br>`{variable}`"),
        prose(&type_of(expected)),
        default + if setting.is_default_derived { " †" } else { "" },
        prose(doc),
        codes(kafka_names(setting)),
        codes(&setting.kafka_aliases),
    ]
}

/// What a setting expects, without the examples of the types that the page explains once.
fn type_of(expected: &str) -> String {
    let range = expected.split_once(" from ").map(|(_, range)| format!(", {range}"));
    let explained = [
        ("a size ", "size"),
        ("a duration ", "duration"),
        ("a whole number ", "integer"),
        ("HOST:PORT ", "address"),
        ("true or false", "boolean"),
    ];
    match explained.iter().find(|(start, _)| expected.starts_with(start)) {
        Some((_, name)) => format!("{name}{}", range.unwrap_or_default()),
        None => expected.trim_start_matches("a ").into(),
    }
}

/// The keys of Kafka's that become this setting, and those under which DescribeConfigs shows it.
/// The documentation of the latter names the key.
fn kafka_names(setting: &Description) -> Vec<&'static str> {
    let mentions = [format!("({})", setting.key), format!("Overrides {}.", setting.key)];
    let all = BrokerKey::all().into_iter();
    let shown = all.filter(|key| mentions.iter().any(|mention| key.doc().contains(mention)));
    let mut names: Vec<_> = shown.map(|key| key.name()).collect();
    let rows = describe_kafka_keys().into_iter();
    names.extend(rows.filter(|row| row.1.as_deref() == Some(setting.key)).flat_map(|row| row.0));
    names.sort_unstable();
    names.dedup();
    names
}

/// The keys that become a setting, and then the others.
pub(crate) fn kafka_keys() -> String {
    let (settings, others): (Vec<_>, Vec<_>) =
        describe_kafka_keys().into_iter().partition(|row| row.1.is_some());
    let tables = [settings, others].map(|rows| {
        let rows = rows.into_iter();
        let rows =
            rows.map(|(keys, setting, remark)| [codes(keys), codes(setting), prose(&remark)]);
        table(["Kafka's key", "Synod's setting", "remark"], rows)
    });
    tables.concat()
}

pub(crate) fn dynamic() -> String {
    let rows = BrokerKey::all().into_iter().filter_map(|key| match key {
        BrokerKey::Changeable(key)
            if key.effect == Effect::Acts && group_broker_keys().all(|it| it.name != key.name) =>
        {
            Some([code(key.name), value(key.default), description(key)])
        }
        _ => None,
    });
    table(["name", "default", "description"], rows)
}

pub(crate) fn group() -> String {
    let mut keys: Vec<_> = group_keys().collect();
    keys.sort_by_key(|key| key.name);
    let rows = keys.into_iter().map(|key| {
        let (bounds, text) = match BOUNDED.iter().find(|it| it.own.name == key.name) {
            Some(it) => (format!("{} to {}", it.min.default, it.max.default), prose(key.doc)),
            None => (String::new(), description(key)),
        };
        [code(key.name), value(key.default), bounds, text]
    });
    table(["name", "default", "bounds", "description"], rows)
}

pub(crate) fn group_broker() -> String {
    let rows = BROKER_ONLY.iter().map(|key| [code(key.name), value(key.default), description(key)]);
    table(["name", "default", "description"], rows)
}

pub(crate) fn topic() -> String {
    let mut keys: Vec<_> = TOPIC_KEYS.iter().chain(EXTRA_TOPIC_KEYS.iter().copied()).collect();
    keys.sort_by_key(|key| key.name);
    let rows = keys.into_iter().map(|key| {
        let broker_names = codes(key.follows.iter().map(|synonym| synonym.name));
        [code(key.name), value(key.default), description(key), broker_names]
    });
    table(["name", "default", "description", "broker-level names"], rows)
}

fn value(text: &str) -> String {
    if text.is_empty() { "empty".into() } else { code(text) }
}

fn description(key: &ConfigKey) -> String {
    let values = match key.rule {
        Rule::OneOf(words) => format!(" Values: {}.", codes(words)),
        Rule::Range(min, max) if max >= i32::MAX.into() => format!(" Minimum: {min}."),
        Rule::Range(min, max) => format!(" Range: {min} to {max}."),
        _ => String::new(),
    };
    prose(key.doc) + &values
}
