//! A queue's configs in words.

use std::collections::BTreeMap;

use synod_client::admin::GroupConfigEntry;

use super::DEAD_LETTER_TOPIC;
use crate::ui::format;

/// These are also shown at their defaults.
const MAIN: [(&str, &str); 5] = [
    ("share.ordering", "Ordering"),
    ("share.record.lock.duration.ms", "Lock duration"),
    ("share.delivery.count.limit", "Delivery limit"),
    ("share.retry.backoff.ms", "First backoff"),
    (DEAD_LETTER_TOPIC, "Dead-letter topic"),
];

const OTHERS: [(&str, &str); 12] = [
    ("share.paused", "Paused"),
    ("share.max.records.per.second", "Jobs a second"),
    ("share.max.records.in.flight", "Jobs at once"),
    ("share.retry.backoff.max.ms", "Longest backoff"),
    ("share.record.max.age.ms", "Jobs expire after"),
    ("share.record.min.age.ms", "Delay of all jobs"),
    ("share.auto.offset.reset", "First job"),
    ("share.acquire.mode", "Fetches"),
    ("share.isolation.level", "Transactions"),
    ("errors.deadletterqueue.copy.record.enable", "Dead letters have the job's content"),
    ("sqs.attributes", "SQS attributes"),
    ("sqs.tags", "Tags"),
];

/// Labels and values. A config without a label has its name.
pub(super) fn in_words(configs: &[GroupConfigEntry]) -> Vec<(&str, String)> {
    let labels = || MAIN.iter().chain(&OTHERS);
    let place = |config: &GroupConfigEntry| labels().position(|(name, _)| *name == config.name);
    let is_main = |config: &GroupConfigEntry| place(config).is_some_and(|index| index < MAIN.len());
    let mut shown = Vec::from_iter(configs.iter().filter(|it| !it.is_default || is_main(it)));
    shown.sort_by_key(|config| place(config).unwrap_or(usize::MAX));
    let rows = shown.into_iter().map(|GroupConfigEntry { name, value, .. }| {
        let label = labels().find(|(known, _)| known == name).map_or(name.as_str(), |it| it.1);
        (label, value_in_words(name, value.as_deref().unwrap_or_default()))
    });
    rows.collect()
}

fn value_in_words(name: &str, value: &str) -> String {
    let words = match (name, value) {
        (_, "") => "None",
        ("share.ordering", "key") => "In order for each key",
        ("share.ordering", "none") => "Any order",
        ("share.delivery.count.limit", "32767") => "Unlimited",
        ("share.max.records.per.second" | "share.max.records.in.flight", "0") => "Unlimited",
        ("share.paused", "true") => "Yes",
        ("share.paused", "false") => "No",
        ("share.auto.offset.reset", "earliest") => "The earliest record",
        ("share.auto.offset.reset", "latest") => "The next new record",
        ("share.acquire.mode", "record_limit") => "Never above the worker's limit",
        ("share.isolation.level", "read_committed") => "Only committed jobs",
        ("sqs.attributes" | "sqs.tags", _) => return pairs(value).unwrap_or_else(|| value.into()),
        (_, "0") if name.ends_with(".ms") => "None",
        _ if name.ends_with(".ms") => return value.parse().map_or(value.into(), format::duration),
        (_, "true") if name.ends_with(".enable") => "Yes",
        (_, "false") if name.ends_with(".enable") => "No",
        _ => value,
    };
    words.into()
}

fn pairs(json: &str) -> Option<String> {
    let all: BTreeMap<String, String> = serde_json::from_str(json).ok()?;
    let pair = |(name, value): (String, String)| {
        let seconds = value.parse::<u32>().ok().filter(|_| name.ends_with("Timestamp"));
        let time = seconds.map(|seconds| format::time(1000 * i64::from(seconds)));
        format!("{name}: {}", time.unwrap_or(value))
    };
    Some(Vec::from_iter(all.into_iter().map(pair)).join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_in_words_unless_they_are_unknown() {
        for (name, value, words) in [
            ("share.record.max.age.ms", "345600000", "4d"),
            ("share.retry.backoff.ms", "0", "None"),
            ("share.delivery.count.limit", "32767", "Unlimited"),
            ("share.delivery.count.limit", "3", "3"),
            ("sqs.tags", r#"{"b": "2", "a": "1"}"#, "a: 1, b: 2"),
            ("sqs.tags", "not JSON", "not JSON"),
            (DEAD_LETTER_TOPIC, "true", "true"),
        ] {
            assert_eq!(value_in_words(name, value), words, "{name}");
        }
    }
}
