//! The settings of a queue: their flags, and the group configs that they stand for.

use std::collections::BTreeMap;

use clap::Args;
use synod_wire::jobs::UNLIMITED_DELIVERIES;

use crate::arguments::units::{parse_milliseconds, parse_setting};
use crate::commands::group::config::Changes;

pub(crate) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(crate) const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";
pub(crate) const DEAD_LETTER_ENABLE: &str = "errors.deadletterqueue.group.enable";
pub(crate) const ISOLATION: &str = "share.isolation.level";
pub(crate) const ORDERING: &str = "share.ordering";
pub(crate) const OFFSET_RESET: &str = "share.auto.offset.reset";
pub(crate) const PAUSED: &str = "share.paused";

const MAX_DELIVERIES: &str = "share.delivery.count.limit";
const LOCK_DURATION: &str = "share.record.lock.duration.ms";
const BACKOFF: &str = "share.retry.backoff.ms";
const MAX_BACKOFF: &str = "share.retry.backoff.max.ms";
const MAX_RATE: &str = "share.max.records.per.second";
const MAX_IN_FLIGHT: &str = "share.max.records.in.flight";

const UNLIMITED: &str = "unlimited";

#[derive(Debug, Args)]
pub(super) struct QueueSettings {
    /// Deliver records with the same key one at a time and in order, or in any order
    #[arg(long, value_parser = ["key", "none"])]
    ordering: Option<String>,
    /// Give up on a record after this many deliveries, or never with "unlimited"
    #[arg(long, value_name = "N", value_parser = parse_deliveries)]
    max_deliveries: Option<u16>,
    /// Deliver a record again if its worker does not respond for this long, up to 12h
    #[arg(long, value_name = "DURATION", value_parser = parse_milliseconds)]
    lock_duration: Option<u32>,
    /// Wait this long before the first retry, and twice as long before each further one
    #[arg(long, value_name = "DURATION", value_parser = parse_milliseconds)]
    backoff: Option<u32>,
    /// Wait at most this long before a retry
    #[arg(long, value_name = "DURATION", value_parser = parse_milliseconds)]
    max_backoff: Option<u32>,
    /// Start at most this many jobs a second over all workers, or "unlimited"
    #[arg(long, value_name = "N", value_parser = parse_limit)]
    max_rate: Option<Limit>,
    /// Run at most this many jobs at once over all workers, or "unlimited"
    #[arg(long, value_name = "N", value_parser = parse_limit)]
    max_in_flight: Option<Limit>,
    /// Copy dead letters to this topic, which is created if necessary
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    /// Skip dead letters instead of copying them to a topic
    #[arg(long, conflicts_with = "dead_letter_topic")]
    no_dead_letters: bool,
    /// Set any group config; may be repeated
    #[arg(short, long, alias = "config", value_name = "NAME=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,
}

/// `None`: unlimited.
#[derive(Clone, Copy, Debug)]
struct Limit(Option<i32>);

fn parse_deliveries(text: &str) -> Result<u16, &'static str> {
    let count = if text == UNLIMITED { Ok(UNLIMITED_DELIVERIES) } else { text.parse() };
    count.or(Err("expected a number up to 32766, or unlimited"))
}

fn parse_limit(text: &str) -> Result<Limit, &'static str> {
    match text.parse() {
        _ if text == UNLIMITED => Ok(Limit(None)),
        Ok(count @ 1..) => Ok(Limit(Some(count))),
        Ok(0) => Err("the least limit is 1; to stop all jobs, pause the queue"),
        _ => Err("expected a whole number from 1 to 2147483647, or unlimited"),
    }
}

impl QueueSettings {
    pub(super) fn changes(self) -> Changes {
        let plain = |ms: Option<u32>| ms.map(|ms| ms.to_string());
        let flags = [
            (ORDERING, self.ordering),
            (MAX_DELIVERIES, self.max_deliveries.map(|count| count.to_string())),
            (LOCK_DURATION, plain(self.lock_duration)),
            (BACKOFF, plain(self.backoff)),
            (MAX_BACKOFF, plain(self.max_backoff)),
            (DEAD_LETTER_COPY, self.dead_letter_topic.is_some().then(|| "true".into())),
            (DEAD_LETTER_TOPIC, self.dead_letter_topic),
        ];
        let mut changes = Changes::new();
        for (name, value) in flags.into_iter().filter(|(_, value)| value.is_some()) {
            changes.insert(name.into(), value);
        }
        for (name, limit) in [(MAX_RATE, self.max_rate), (MAX_IN_FLIGHT, self.max_in_flight)] {
            changes.extend(limit.map(|Limit(count)| (name.into(), count.map(|n| n.to_string()))));
        }
        changes.extend(self.set.into_iter().map(|(name, value)| (name, Some(value))));
        changes.extend(self.no_dead_letters.then(|| (DEAD_LETTER_TOPIC.into(), None)));
        changes
    }
}

/// Turns the value of a config into that of its flag, if the flag can express it.
type ToText = fn(&str) -> Option<String>;

/// Takes the configs that have a flag out of `configs`, and returns those flags with their values.
pub(crate) fn take_flags(configs: &mut BTreeMap<String, String>) -> Vec<(&'static str, String)> {
    let flags: [(&str, &str, ToText); 7] = [
        ("ordering", ORDERING, |text| Some(text.into())),
        ("max-deliveries", MAX_DELIVERIES, deliveries_text),
        ("lock-duration", LOCK_DURATION, duration_text),
        ("backoff", BACKOFF, duration_text),
        ("max-backoff", MAX_BACKOFF, duration_text),
        ("max-rate", MAX_RATE, limit_text),
        ("max-in-flight", MAX_IN_FLIGHT, limit_text),
    ];
    let mut taken = Vec::new();
    for (flag, name, to_text) in flags {
        if let Some(text) = configs.get(name).and_then(|value| to_text(value)) {
            configs.remove(name);
            taken.push((flag, text));
        }
    }
    // The flag sets both.
    let has_topic = configs.get(DEAD_LETTER_TOPIC).is_some_and(|topic| !topic.is_empty());
    if has_topic && configs.get(DEAD_LETTER_COPY).is_some_and(|copies| copies == "true") {
        configs.remove(DEAD_LETTER_COPY);
        taken.extend(configs.remove(DEAD_LETTER_TOPIC).map(|topic| ("dead-letter-topic", topic)));
    }
    taken
}

fn deliveries_text(count: &str) -> Option<String> {
    Some(if count.parse() == Ok(UNLIMITED_DELIVERIES) { UNLIMITED } else { count }.into())
}

fn limit_text(count: &str) -> Option<String> {
    parse_limit(count).is_ok().then(|| count.into())
}

/// In the largest unit in which it is a whole number.
fn duration_text(ms: &str) -> Option<String> {
    let ms: u32 = ms.parse().ok()?;
    let units = [("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];
    let (unit, size) = units.into_iter().find(|(_, size)| ms.is_multiple_of(*size))?;
    Some(if ms == 0 { "0".into() } else { format!("{}{unit}", ms / size) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::diagnostics;

    #[test]
    fn flags_that_are_read_back_are_those_that_were_given() {
        for given in [
            "--ordering key --max-deliveries unlimited --lock-duration 90s --backoff 0",
            "--max-deliveries 3 --lock-duration 12h --backoff 1500ms --max-backoff 5m",
            "--max-rate 1 --max-in-flight 20 --dead-letter-topic dead",
        ] {
            let words = Vec::from_iter(given.split(' '));
            let settings = diagnostics::parse::<QueueSettings>(&words).expect(given);
            let set = settings.changes().into_iter().map(|(name, value)| (name, value.unwrap()));
            let mut configs = set.collect();
            let flags = take_flags(&mut configs).into_iter();
            let read = Vec::from_iter(flags.map(|(flag, value)| format!("--{flag} {value}")));
            assert_eq!((&*read.join(" "), configs.len()), (given, 0));
        }
    }

    #[test]
    fn config_that_no_flag_would_reproduce_stays_a_config() {
        let own = [(DEAD_LETTER_TOPIC, "dead"), (MAX_RATE, "0"), (ISOLATION, "read_committed")];
        let mut configs = own.map(|(name, value)| (name.into(), value.into())).into();
        assert_eq!((take_flags(&mut configs), configs.len()), (vec![], 3));
    }
}
