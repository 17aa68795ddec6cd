//! Queue attributes as a queue's settings. Those that only SQS has are stored as they are.

use std::ops::RangeInclusive;

use serde_json::json;
use synod_server::gateway::QueueInfo;
use synod_wire::jobs::{MAX_LOCK_MS, UNLIMITED_DELIVERIES};
use synod_wire::queues::{QueueChange, is_fifo};

use crate::error::{Kind, Result};
use crate::input::Texts;
use crate::redrive::{self, ALLOW_POLICY, Policy};

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(crate) const MIN_AGE: &str = "share.record.min.age.ms";

pub(crate) const MAX_MESSAGE_SIZE: u64 = 1 << 20;
const MAX_DELAY: u64 = 900;
const MAX_RETENTION: u64 = 14 * 86_400;

/// The least retention of the topic. A new leader reads the recent deduplication ids from it.
const MIN_RETENTION_MS: u64 = 600_000;

/// Attributes that have no effect. A policy or a key is rejected.
pub(crate) const UNSUPPORTED: [&str; 3] =
    ["Policy", "KmsMasterKeyId", "KmsDataKeyReusePeriodSeconds"];

/// It only repeats the operator's statement that the disks are encrypted.
pub(crate) const ENCRYPTION: &str = "SqsManagedSseEnabled";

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
        let defaults = Defaults::new(is_fifo(queue.name()), &queue.definition.attributes);
        let is_delayed_by_age = defaults.is_fifo && queue.definition.settings.contains_key(MIN_AGE);
        Defaults { delay: if is_delayed_by_age { 0 } else { defaults.delay }, ..defaults }
    }

    pub(crate) fn new(is_fifo: bool, stored: &Texts) -> Defaults {
        let [delay, wait, max_size] = NUMBERS.map(|(name, default, range)| {
            stored.get(name).and_then(|text| number(name, text, &range).ok()).unwrap_or(default)
        });
        let is = |name: &str, value: &str| stored.get(name).is_some_and(|stored| stored == value);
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
        0 => queue.retention().map_or(MAX_RETENTION, |retention| retention.as_secs()),
        ms => ms / 1000,
    };
    let mut all = vec![
        ("QueueArn", [arn, queue.name()].concat()),
        ("VisibilityTimeout", (settings.lock_duration_ms / 1000).to_string()),
        ("MessageRetentionPeriod", retention.to_string()),
        (ENCRYPTION, "false".into()),
        ("CreatedTimestamp", "0".into()),
        ("LastModifiedTimestamp", "0".into()),
    ];
    all.extend(NUMBERS.map(|(name, default, _)| (name, default.to_string())));
    if is_fifo(queue.name()) {
        all.extend(OF_FIFO.map(|(name, values)| (name, values[0].into())));
    }
    if let Some(letters) = settings.dead_letters {
        let target = [arn, &letters.topic].concat();
        let count = settings.delivery_count_limit;
        let policy = json!({"deadLetterTargetArn": target, "maxReceiveCount": count});
        all.push(("RedrivePolicy", policy.to_string()));
    }
    let stored = queue.definition.attributes.clone();
    all.into_iter().map(|(name, value)| (name.into(), value)).chain(stored).collect()
}

/// The configs that attributes stand for. An empty value resets a config or a stored attribute.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    pub(crate) group: Vec<(&'static str, String)>,
    pub(crate) retention_ms: Option<u64>,
    pub(crate) stored: Texts,
    pub(crate) dead_letter_queue: Option<String>,
}

impl Changes {
    pub(crate) fn of(queue: &str, attributes: &Texts) -> Result<Changes> {
        let mut changes = Changes::default();
        attributes.iter().try_for_each(|(name, value)| changes.set(queue, name, value))?;
        Ok(changes)
    }

    pub(crate) fn into_request(self, queue: &str) -> QueueChange {
        let edit =
            |name: String, value: String| (name, Some(value).filter(|value| !value.is_empty()));
        QueueChange {
            name: queue.into(),
            settings: self
                .group
                .into_iter()
                .map(|(name, value)| edit(name.into(), value))
                .collect(),
            attributes: self.stored.into_iter().map(|(name, value)| edit(name, value)).collect(),
            retention_ms: self.retention_ms,
            ..QueueChange::default()
        }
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
                self.retention_ms = Some(ms.max(MIN_RETENTION_MS));
            }
            "RedrivePolicy" => self.set_redrive_policy(queue, value)?,
            ALLOW_POLICY if is_off => drop(self.stored.insert(name.into(), String::new())),
            ENCRYPTION if is_off => drop(self.stored.insert(name.into(), "false".into())),
            "FifoQueue" if is_off && !is_fifo(queue) => {}
            _ if UNSUPPORTED.contains(&name) && is_off => {}
            // Terraform always sends it. Without a key it has no effect.
            "KmsDataKeyReusePeriodSeconds" => {
                self.stored.insert(name.into(), number(name, value, &(60..=86_400))?.to_string());
            }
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
        let Policy { target, max_receive_count } = if policy.is_empty() {
            Policy { target: String::new(), max_receive_count: UNLIMITED_DELIVERIES.into() }
        } else {
            let fits = |policy: &Policy| {
                policy.target != queue && is_fifo(&policy.target) == is_fifo(queue)
            };
            redrive::policy(policy).filter(fits).ok_or_else(|| {
                Kind::InvalidParameterValue.error(
                    "RedrivePolicy needs a maxReceiveCount from 1 to 1000, and the \
                     deadLetterTargetArn of another queue of the same type.",
                )
            })?
        };
        self.dead_letter_queue = Some(target.clone()).filter(|name| !name.is_empty());
        let copies = if target.is_empty() { "" } else { "true" };
        self.group.extend([
            ("share.delivery.count.limit", max_receive_count.to_string()),
            ("errors.deadletterqueue.copy.record.enable", copies.into()),
            (DEAD_LETTER_TOPIC, target),
        ]);
        Ok(())
    }
}

fn stored_value(queue: &str, name: &str, value: &str) -> Result<String> {
    if let Some((.., range)) = NUMBERS.iter().find(|(known, ..)| *known == name) {
        return Ok(number(name, value, range)?.to_string());
    }
    if name == ALLOW_POLICY {
        return redrive::checked_allow_policy(value);
    }
    let of_fifo = OF_FIFO.into_iter().filter(|_| is_fifo(queue));
    let mut choices = of_fifo.chain([(ENCRYPTION, &["false", "true"][..])]);
    let Some((_, values)) = choices.find(|(known, _)| *known == name) else {
        return Err(Kind::InvalidAttributeName
            .error(format!("This queue has no settable attribute {name}.")));
    };
    let known = values
        .iter()
        .find(|known| known.eq_ignore_ascii_case(value))
        .map(|known| known.to_string());
    known.ok_or_else(|| {
        Kind::InvalidAttributeValue.error(format!("{name} must be {}.", values.join(" or ")))
    })
}

fn number(name: &str, value: &str, range: &RangeInclusive<u64>) -> Result<u64> {
    value.parse().ok().filter(|number| range.contains(number)).ok_or_else(|| {
        Kind::InvalidAttributeValue.error(format!(
            "{name} must be from {} to {}.",
            range.start(),
            range.end()
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(queue: &str, name: &str, value: &str) -> Result<Changes> {
        Changes::of(queue, &[(name.into(), value.into())].into())
    }

    fn redrive_policy(target: &str, count: u64) -> String {
        let arn = format!("arn:aws:sqs:r:1:{target}");
        json!({"deadLetterTargetArn": arn, "maxReceiveCount": count}).to_string()
    }

    #[test]
    fn values_outside_their_ranges_and_attributes_of_the_other_type_are_rejected() {
        for (queue, name, value, expected) in [
            ("q", "VisibilityTimeout", "43200", None),
            ("q", "VisibilityTimeout", "43201", Some(Kind::InvalidAttributeValue)),
            ("q", "MessageRetentionPeriod", "59", Some(Kind::InvalidAttributeValue)),
            ("q", "DelaySeconds", "-1", Some(Kind::InvalidAttributeValue)),
            ("q", "FifoQueue", "false", None),
            ("q", "ContentBasedDeduplication", "true", Some(Kind::InvalidAttributeName)),
            ("q.fifo", "ContentBasedDeduplication", "TRUE", None),
            ("q.fifo", "FifoQueue", "false", Some(Kind::InvalidAttributeValue)),
            ("q", "KmsMasterKeyId", "", None),
            ("q", "KmsDataKeyReusePeriodSeconds", "300", None),
            ("q", "KmsDataKeyReusePeriodSeconds", "59", Some(Kind::InvalidAttributeValue)),
            ("q", "KmsMasterKeyId", "key", Some(Kind::UnsupportedOperation)),
        ] {
            let found = change(queue, name, value).err().map(|error| error.kind);
            assert_eq!(found, expected, "{queue}: {name}={value}");
        }
    }

    #[test]
    fn short_retention_expires_messages_but_keeps_their_deduplication_ids() {
        let changes = change("q.fifo", "MessageRetentionPeriod", "60").unwrap();
        assert_eq!(changes.group, [("share.record.max.age.ms", "60000".into())]);
        assert_eq!(changes.retention_ms, Some(MIN_RETENTION_MS));
    }

    #[test]
    fn dead_letter_queue_is_another_queue_of_the_same_type() {
        for (target, count, is_valid) in
            [("dead", 1000, true), ("dead", 0, false), ("q", 1, false), ("dead.fifo", 1, false)]
        {
            let result = change("q", "RedrivePolicy", &redrive_policy(target, count));
            assert_eq!(result.is_ok(), is_valid, "{target} {count}");
        }
    }

    #[test]
    fn removed_redrive_policy_leaves_no_delivery_limit() {
        let request = change("q", "RedrivePolicy", "").unwrap().into_request("q");
        let limit = Some(UNLIMITED_DELIVERIES.to_string());
        assert_eq!(request.settings["share.delivery.count.limit"], limit);
        assert_eq!(request.settings[DEAD_LETTER_TOPIC], None);
    }
}
