//! The settings that a queue and its topics keep if a file omits them.

use std::collections::{BTreeMap, BTreeSet};

use synod_client::Error;
use synod_client::admin::Admin;
use synod_wire::queues::{FINISHED_RETENTION, QueueKind, TopicRole, is_fifo};
use synod_wire::schedule::TARGET;

use super::settings::{
    DEAD_LETTER_COPY, DEAD_LETTER_ENABLE, DEAD_LETTER_TOPIC, ISOLATION, OFFSET_RESET, ORDERING,
    PAUSED,
};

/// `queue create` sets these.
const OF_EVERY_QUEUE: [&str; 4] =
    [OFFSET_RESET, "share.acquire.mode", DEAD_LETTER_TOPIC, DEAD_LETTER_COPY];

/// The group configs, and the topic settings, that stand for the attributes of an SQS queue.
const OF_SQS_QUEUE: [&str; 4] = [
    "share.delivery.count.limit",
    "share.record.lock.duration.ms",
    "share.record.max.age.ms",
    "share.record.min.age.ms",
];
const OF_SQS_TOPIC: [&str; 6] = [
    "cleanup.policy",
    "max.message.bytes",
    "message.timestamp.type",
    FINISHED_RETENTION,
    "retention.ms",
    "segment.bytes",
];

/// Whether a queue with these group configs keeps one of them.
pub(crate) fn keeps_config(queue: &str, own: &BTreeMap<String, String>, name: &str) -> bool {
    OF_EVERY_QUEUE.contains(&name)
        // A deployment must not end the pause that an operator has begun.
        || name == PAUSED
        || name.starts_with("sqs.")
        || (name == ISOLATION && own.get(name).is_some_and(|level| level == "read_committed"))
        || (name == ORDERING && is_fifo(queue))
        || (OF_SQS_QUEUE.contains(&name) && own.contains_key("sqs.attributes"))
}

/// For each topic of a queue, the names of the settings that it keeps.
pub(crate) async fn topic_settings(
    admin: &Admin,
) -> Result<BTreeMap<String, BTreeSet<&'static str>>, Error> {
    let mut all: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for queue in admin.queue_definitions(None).await?.into_values() {
        for topic in queue.topics {
            let names: &[_] = match topic.role {
                TopicRole::Jobs if topic.owned && queue.kind != QueueKind::Jobs => &OF_SQS_TOPIC,
                TopicRole::Jobs => &[],
                TopicRole::Delayed => &[TARGET],
                TopicRole::DeadLetters => &[DEAD_LETTER_ENABLE],
            };
            all.entry(topic.name).or_default().extend(names);
        }
    }
    Ok(all)
}
