//! A topic's retention limits before and after a change of its settings or of their defaults.

use std::collections::BTreeMap;

use synod_client::admin::ConfigChange;
use synod_wire::messages::describe_configs::DescribeConfigsResourceResult as Described;

use crate::inspection::topic_settings::DEFAULT_AGE_MS;

/// The names that give a setting its value, from the highest precedence to the lowest, each with
/// the factor of its unit. The first is the topic's own.
type Names = &'static [(&'static str, i64)];

const AGE: Names = &[
    ("retention.ms", 1),
    ("log.retention.ms", 1),
    ("log.retention.minutes", 60_000),
    ("log.retention.hours", 3_600_000),
];
const SIZE: Names = &[("retention.bytes", 1), ("log.retention.bytes", 1)];
const POLICY: Names = &[("cleanup.policy", 1), ("log.cleanup.policy", 1)];
const TIERING: Names = &[("remote.storage.enable", 1)];
pub(super) const SETTINGS: [Names; 4] = [AGE, SIZE, POLICY, TIERING];

/// Where a change is made, as the source in DescribeConfigs. A lower number takes precedence.
#[derive(Clone, Copy)]
pub(crate) enum Level {
    Topic = 1,
    Broker = 2,
    Cluster = 3,
}

/// The limits that a change lowers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Limits {
    pub(super) age_ms: Option<i64>,
    pub(super) bytes: Option<i64>,
    pub(super) is_tiered: bool,
    /// The change disables tiered storage, so only the records on the disks remain.
    pub(super) ends_tiering: bool,
}

pub(super) fn affects_limits(change: &ConfigChange) -> bool {
    let (ConfigChange::Set(name, _) | ConfigChange::Unset(name)) = change else { return false };
    SETTINGS.into_iter().flatten().any(|it| it.0 == name)
}

/// `None` if the changes lower no limit of the described topic.
pub(super) fn lowered(
    topic: &[Described],
    level: Level,
    changes: &[ConfigChange],
) -> Option<Limits> {
    let mut values = values(topic);
    let mut before = limits(&values);
    let old_origin = age_origin(&values);
    for change in changes {
        match change {
            ConfigChange::Set(name, value) => values.insert((name, level as i8), value),
            ConfigChange::Unset(name) => values.remove(&(name.as_str(), level as i8)),
            ConfigChange::Append(..) | ConfigChange::Subtract(..) => None,
        };
    }
    let after = limits(&values);
    if age_origin(&values) > old_origin {
        // A default has kept unfinished jobs of any age, and the built-in one also imports.
        before.age_ms = None;
    }
    let lower = |old: Option<i64>, new: Option<i64>| new.filter(|_| old.is_none() || new < old);
    let (age_ms, bytes) = (lower(before.age_ms, after.age_ms), lower(before.bytes, after.bytes));
    let is_tiered = before.is_tiered;
    let ends_tiering = is_tiered && !after.is_tiered;
    let is_lower = age_ms.is_some() || bytes.is_some() || ends_tiering;
    is_lower.then_some(Limits { age_ms, bytes, is_tiered, ends_tiering })
}

/// Values by name and source.
type Values<'a> = BTreeMap<(&'a str, i8), &'a str>;

/// `None` if the described topic has no limit.
pub(super) fn current(topic: &[Described]) -> Option<Limits> {
    Some(limits(&values(topic))).filter(|it| it.age_ms.is_some() || it.bytes.is_some())
}

/// What gives the age limit its value. A later one deletes records that an earlier one keeps.
#[derive(PartialEq, PartialOrd)]
enum Origin {
    BuiltIn,
    Cluster,
    Topic,
}

fn age_origin(values: &Values<'_>) -> Origin {
    let has = |names: Names| values.keys().any(|(key, _)| names.iter().any(|name| name.0 == *key));
    if has(&AGE[..1]) {
        Origin::Topic
    } else if has(AGE) {
        Origin::Cluster
    } else {
        Origin::BuiltIn
    }
}

fn values(topic: &[Described]) -> Values<'_> {
    let synonyms = topic.iter().flat_map(|it| &it.synonyms);
    synonyms.filter_map(|it| Some(((&*it.name, it.source), it.value.as_deref()?))).collect()
}

fn limits(values: &Values<'_>) -> Limits {
    let effective = |names: Names| {
        names.iter().find_map(|(name, factor)| {
            values.iter().find(|(key, _)| key.0 == *name).map(|(_, value)| (value.trim(), *factor))
        })
    };
    let is_tiered = effective(TIERING).is_some_and(|(it, _)| it.eq_ignore_ascii_case("true"));
    let unlimited = Limits { is_tiered, ..Limits::default() };
    if effective(POLICY).is_some_and(|(policy, _)| !policy.contains("delete")) {
        return unlimited;
    }
    let limit = |names, default| {
        let scaled = |(value, factor): (&str, i64)| value.parse::<i64>().ok()?.checked_mul(factor);
        effective(names).map_or(default, scaled).filter(|it| *it >= 0)
    };
    Limits { age_ms: limit(AGE, Some(DEFAULT_AGE_MS)), bytes: limit(SIZE, None), ..unlimited }
}
