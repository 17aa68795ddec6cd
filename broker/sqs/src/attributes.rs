//! Queue attributes as configs. Those that only this package uses are JSON in one group config.

use std::ops::RangeInclusive;

use serde_json::{Value, json};
use synod_server::gateway::QueueInfo;
use synod_wire::jobs::{MAX_LOCK_MS, UNLIMITED_DELIVERIES};

use crate::error::{Kind, Result};
use crate::input::Texts;

pub(crate) const STORED: &str = "sqs.attributes";
pub(crate) const TAGS: &str = "sqs.tags";
pub(crate) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

pub(crate) const MAX_MESSAGE_SIZE: u64 = 1 << 20;
const MAX_DELAY: u64 = 900;
const MAX_RETENTION: u64 = 14 * 86_400;

/// The least retention of the topic. A new leader reads the recent deduplication ids from it.
const MIN_RETENTION_MS: u64 = 600_000;

/// Attributes that are accepted only with a value that turns them off.
pub(crate) const UNSUPPORTED: [&str; 5] = [
    "Policy",
    "KmsMasterKeyId",
    "KmsDataKeyReusePeriodSeconds",
    "SqsManagedSseEnabled",
    "RedriveAllowPolicy",
];

/// The stored attributes that are numbers, with their defaults and ranges.
const NUMBERS: [(&str, u64, RangeInclusive<u64>); 3] = [
    ("DelaySeconds", 0, 0..=MAX_DELAY),
    ("ReceiveMessageWaitTimeSeconds", 0, 0..=20),
    ("MaximumMessageSize", MAX_MESSAGE_SIZE, 1024..=MAX_MESSAGE_SIZE),
];

/// The attributes of FIFO queues with their values. The first is the default.
pub(crate) const OF_FIFO: [(&str, &[&str]); 4] = [
    ("FifoQueue", &["true"]),
    ("ContentBasedDeduplication", &["false", "true"]),
    ("DeduplicationScope", &["queue", "messageGroup"]),
    ("FifoThroughputLimit", &["perQueue", "perMessageGroupId"]),
];

pub(crate) fn is_fifo(queue: &str) -> bool {
    queue.ends_with(".fifo")
}

/// The JSON object in a group config.
pub(crate) fn stored(queue: &QueueInfo, config: &str) -> Texts {
    queue.config(config).and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default()
}

/// The attributes that apply to sending and receiving. Times are in seconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Defaults {
    pub(crate) is_fifo: bool,
    pub(crate) delay: u64,
    pub(crate) max_message_delay: u64,
    pub(crate) wait: u64,
    pub(crate) max_size: usize,
    pub(crate) is_content_based: bool,
    pub(crate) is_scoped_by_group: bool,
}

impl Defaults {
    pub(crate) fn of(queue: &QueueInfo) -> Defaults {
        Defaults::new(is_fifo(queue.name()), &stored(queue, STORED))
    }

    pub(crate) fn new(is_fifo: bool, stored: &Texts) -> Defaults {
        let [delay, wait, max_size] = NUMBERS.map(|(name, default, range)| {
            stored.get(name).and_then(|it| number(name, it, &range).ok()).unwrap_or(default)
        });
        let is = |name: &str, value: &str| stored.get(name).is_some_and(|it| it == value);
        Defaults {
            is_fifo,
            delay,
            max_message_delay: if is_fifo { 0 } else { MAX_DELAY },
            wait,
            max_size: max_size as usize,
            is_content_based: is("ContentBasedDeduplication", "true"),
            is_scoped_by_group: is("DeduplicationScope", "messageGroup"),
        }
    }
}

/// All attributes but the counts. `arn` is that of a queue with an empty name.
pub(crate) fn read(queue: &QueueInfo, arn: &str) -> Texts {
    let settings = queue.settings();
    let retention = match settings.max_age_ms {
        0 => queue.retention().map_or(MAX_RETENTION, |it| it.as_secs()),
        ms => ms / 1000,
    };
    let mut all = vec![
        ("QueueArn", [arn, queue.name()].concat()),
        ("VisibilityTimeout", (settings.lock_duration_ms / 1000).to_string()),
        ("MessageRetentionPeriod", retention.to_string()),
        ("SqsManagedSseEnabled", "false".into()),
        ("CreatedTimestamp", "0".into()),
        ("LastModifiedTimestamp", "0".into()),
    ];
    all.extend(NUMBERS.map(|(name, default, _)| (name, default.to_string())));
    if is_fifo(queue.name()) {
        all.extend(OF_FIFO.map(|(name, values)| (name, values[0].into())));
    }
    if let Some(letters) = settings.dead_letters {
        let (target, count) = ([arn, &letters.topic].concat(), settings.delivery_count_limit);
        let policy = json!({"deadLetterTargetArn": target, "maxReceiveCount": count});
        all.push(("RedrivePolicy", policy.to_string()));
    }
    all.into_iter().map(|(name, value)| (name.into(), value)).chain(stored(queue, STORED)).collect()
}

/// The configs that attributes stand for. An empty value resets a config.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    pub(crate) group: Vec<(&'static str, String)>,
    pub(crate) topic: Vec<(&'static str, String)>,
    pub(crate) stored: Texts,
    pub(crate) dead_letter_queue: Option<String>,
}

impl Changes {
    pub(crate) fn of(queue: &str, attributes: &Texts) -> Result<Changes> {
        let mut changes = Changes::default();
        attributes.iter().try_for_each(|(name, value)| changes.set(queue, name, value))?;
        Ok(changes)
    }

    fn set(&mut self, queue: &str, name: &str, value: &str) -> Result<()> {
        let is_off = value.is_empty() || value.eq_ignore_ascii_case("false");
        match name {
            "VisibilityTimeout" => {
                let ms = 1000 * number(name, value, &(0..=MAX_LOCK_MS / 1000))?;
                self.group.push(("share.record.lock.duration.ms", ms.max(1).to_string()));
            }
            "MessageRetentionPeriod" => {
                let ms = 1000 * number(name, value, &(60..=MAX_RETENTION))?;
                self.group.push(("share.record.max.age.ms", ms.to_string()));
                self.topic.push(("retention.ms", ms.max(MIN_RETENTION_MS).to_string()));
            }
            "RedrivePolicy" => self.set_redrive_policy(queue, value)?,
            "FifoQueue" if is_off && !is_fifo(queue) => {}
            _ if UNSUPPORTED.contains(&name) && is_off => {}
            _ if UNSUPPORTED.contains(&name) => {
                let advice = "Use ACLs for permissions, and an encrypted disk for encryption.";
                return Err(Kind::UnsupportedOperation
                    .error(format!("Synod does not support {name}. {advice}")));
            }
            _ => drop(self.stored.insert(name.into(), stored_value(queue, name, value)?)),
        }
        Ok(())
    }

    fn set_redrive_policy(&mut self, queue: &str, policy: &str) -> Result<()> {
        let (target, count) = match policy {
            "" => (String::new(), UNLIMITED_DELIVERIES.into()),
            _ => redrive_policy(policy)
                .filter(|it| it.0 != queue && is_fifo(&it.0) == is_fifo(queue))
                .ok_or_else(|| {
                    Kind::InvalidParameterValue.error(
                        "RedrivePolicy needs a maxReceiveCount from 1 to 1000, and the \
                     deadLetterTargetArn of another queue of the same type.",
                    )
                })?,
        };
        self.dead_letter_queue = Some(target.clone()).filter(|it| !it.is_empty());
        let copies = if target.is_empty() { "" } else { "true" };
        self.group.extend([
            ("share.delivery.count.limit", count.to_string()),
            ("errors.deadletterqueue.copy.record.enable", copies.into()),
            (DEAD_LETTER_TOPIC, target),
        ]);
        Ok(())
    }
}

/// The name of the dead-letter queue, and the delivery limit.
fn redrive_policy(text: &str) -> Option<(String, u64)> {
    let policy: Value = serde_json::from_str(Some(text).filter(|it| it.len() <= 4096)?).ok()?;
    let (_, name) =
        policy["deadLetterTargetArn"].as_str()?.strip_prefix("arn:")?.rsplit_once(':')?;
    let count = &policy["maxReceiveCount"];
    let count = count.as_u64().or_else(|| count.as_str()?.parse().ok())?;
    ((1..=1000).contains(&count) && !name.is_empty()).then(|| (name.into(), count))
}

fn stored_value(queue: &str, name: &str, value: &str) -> Result<String> {
    if let Some((.., range)) = NUMBERS.iter().find(|it| it.0 == name) {
        return Ok(number(name, value, range)?.to_string());
    }
    let Some((_, values)) = OF_FIFO.iter().find(|it| it.0 == name && is_fifo(queue)) else {
        return Err(Kind::InvalidAttributeName
            .error(format!("This queue has no settable attribute {name}.")));
    };
    let known = values.iter().find(|it| it.eq_ignore_ascii_case(value)).map(|it| it.to_string());
    known.ok_or_else(|| {
        Kind::InvalidAttributeValue.error(format!("{name} must be {}.", values.join(" or ")))
    })
}

fn number(name: &str, value: &str, range: &RangeInclusive<u64>) -> Result<u64> {
    value.parse().ok().filter(|it| range.contains(it)).ok_or_else(|| {
        Kind::InvalidAttributeValue.error(format!(
            "{name} must be from {} to {}.",
            range.start(),
            range.end()
        ))
    })
}
