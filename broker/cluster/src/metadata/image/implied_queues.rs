//! Queues that have no record.
//!
//! Before cluster version 9, a queue was a share group with certain configs. Such groups still come
//! from older command lines, backups and mirrored clusters. A queue's dead-letter topic is a queue
//! as well, because SQS clients expect that. Both kinds get a record when they are first changed.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_wire::jobs::UNLIMITED_DELIVERIES;
use synod_wire::queues::{QueueKind, default_dead_letter_topic, is_fifo};

use super::{ConfigMap, MetadataImage, TopicImage};
use crate::metadata::queue::QueueImage;
use crate::metadata::queue_configs::{ACQUIRE_MODE, DELIVERY_LIMIT, OFFSET_RESET};

/// The attribute that only CreateQueue sets.
const CREATED: &str = "CreatedTimestamp";

/// Settings by which the topic of a CreateQueue differs from one that existed before.
const SQS_TOPIC: [(&str, &str); 2] =
    [("max.message.bytes", "1114112"), ("message.timestamp.type", "LogAppendTime")];

impl MetadataImage {
    /// The queue that the HTTP and SQS APIs serve under this name, with or without a record.
    #[must_use]
    pub fn find_queue(&self, name: &str) -> Option<Arc<QueueImage>> {
        if let Some(queue) = self.queue(name) {
            return Some(queue.clone());
        }
        let topics = self.topic(name).map(|_| name.to_owned()).into_iter().collect();
        self.implied_queue(name, topics).map(Arc::new)
    }

    /// The queue that a group without a record stands for, if it reads these topics.
    #[must_use]
    pub fn implied_queue(&self, name: &str, topics: BTreeSet<String>) -> Option<QueueImage> {
        if self.is_implied_dead_letter_queue(name) {
            let limit = UNLIMITED_DELIVERIES.to_string();
            let configs = [
                (OFFSET_RESET, "earliest"),
                (ACQUIRE_MODE, "record_limit"),
                (DELIVERY_LIMIT, &limit),
            ];
            let configs = configs.map(|(name, value)| (name.into(), value.into())).into();
            return Some(QueueImage::new(name, topics, configs));
        }
        let configs = self.group_configs(name);
        if !configs.contains_key(OFFSET_RESET) || self.has_configs_of_deleted_queue(name) {
            return None;
        }
        let mut queue = QueueImage::new(name, topics, configs.clone());
        let is_of_sqs = |topic: &&Arc<TopicImage>| {
            let has = |(name, value): &(&str, &str)| {
                topic.configs.get(*name).is_some_and(|it| it == value)
            };
            queue.attributes.contains_key(CREATED) && SQS_TOPIC.iter().all(has)
        };
        let letters =
            queue.dead_letter_topic().filter(|it| **it == default_dead_letter_topic(name));
        let owned = [self.topic(name).filter(is_of_sqs), letters.and_then(|it| self.topic(it))];
        queue.owned = owned.into_iter().flatten().map(|it| it.id).collect();
        Some(queue)
    }

    /// Whether this is the dead-letter topic of a queue, and no group of that name has configs.
    #[must_use]
    pub fn is_implied_dead_letter_queue(&self, name: &str) -> bool {
        self.group_configs(name).is_empty()
            && self.deleted_queue(name).is_none()
            && self.topic(name).is_some()
            && self.queues_using(name).any(|it| it.dead_letter_topics().any(|it| it == name))
    }

    /// The groups without a record that `queue create` or CreateQueue of an earlier release has set
    /// up. Kafka's tools do not know the acquire mode, so a plain share group has none.
    pub fn released_queues(&self) -> impl Iterator<Item = &Arc<str>> {
        self.configured_groups().filter(|name| {
            let configs = self.group_configs(name);
            self.queue(name).is_none()
                && configs.contains_key(OFFSET_RESET)
                && configs.get(ACQUIRE_MODE).is_some_and(|it| it == "record_limit")
                && !self.has_configs_of_deleted_queue(name)
        })
    }

    fn has_configs_of_deleted_queue(&self, name: &str) -> bool {
        self.deleted_queue(name).is_some_and(|it| it.has_left_configs)
    }
}

impl QueueImage {
    /// A queue that owns no topic. Its name and its group configs decide its kind.
    #[must_use]
    pub fn new(name: &str, topics: BTreeSet<String>, configs: ConfigMap) -> QueueImage {
        let mut queue = QueueImage { name: name.into(), topics, ..QueueImage::default() };
        queue.set_group_configs(configs);
        queue.choose_kind();
        queue
    }

    pub(crate) fn choose_kind(&mut self) {
        if is_fifo(&self.name) {
            self.kind = QueueKind::Fifo;
        } else if self.attributes.contains_key(CREATED) {
            self.kind = QueueKind::Standard;
        }
    }
}
