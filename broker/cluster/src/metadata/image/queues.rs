//! The queues in the image, and the topics that belong to them.

use std::collections::BTreeSet;
use std::sync::Arc;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use synod_wire::jobs::delay_topic;
use synod_wire::schedule::TARGET;

use super::{ConfigMap, MetadataImage, TopicImage};
use crate::metadata::MetadataRecord;
use crate::metadata::queue::{DeletedQueue, QueueImage};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Queues {
    live: RedBlackTreeMapSync<Arc<str>, Arc<QueueImage>>,
    /// The last one of each name.
    deleted: RedBlackTreeMapSync<Arc<str>, Arc<DeletedQueue>>,
    /// A topic for jobs or dead letters, and a live queue that uses it.
    users: RedBlackTreeSetSync<(String, String)>,
    pub(super) live_size: u64,
    pub(super) deleted_size: u64,
}

fn uses(queue: &QueueImage) -> impl Iterator<Item = (String, String)> {
    let topics = queue.topics.iter().chain(queue.dead_letter_topics());
    topics.map(|topic| (topic.clone(), queue.name.clone()))
}

impl MetadataImage {
    /// The queue of that name, if it has a record. See also [`MetadataImage::find_queue`].
    #[must_use]
    pub fn queue(&self, name: &str) -> Option<&Arc<QueueImage>> {
        self.queues.live.get(name)
    }

    /// The queues that have a record, ordered by name.
    pub fn queues(&self) -> impl Iterator<Item = &Arc<QueueImage>> {
        self.queues.live.values()
    }

    /// The last deleted queue of that name.
    #[must_use]
    pub fn deleted_queue(&self, name: &str) -> Option<&Arc<DeletedQueue>> {
        self.queues.deleted.get(name)
    }

    pub fn deleted_queues(&self) -> impl Iterator<Item = &Arc<DeletedQueue>> {
        self.queues.deleted.values()
    }

    /// The queues that have this topic for their jobs or their dead letters.
    pub fn queues_using<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a Arc<QueueImage>> {
        let later = self.queues.users.range((topic.to_owned(), String::new())..);
        later.take_while(move |it| it.0 == topic).filter_map(|it| self.queue(&it.1))
    }

    /// The queues whose jobs are this topic's records.
    pub fn queues_reading<'a>(
        &'a self,
        topic: &'a str,
    ) -> impl Iterator<Item = &'a Arc<QueueImage>> {
        self.queues_using(topic).filter(move |it| it.topics.contains(topic))
    }

    /// Whether the topic has jobs or dead letters, also of a deleted queue that can be restored.
    #[must_use]
    pub fn holds_jobs(&self, topic: &str) -> bool {
        let uses_it = |queue: &QueueImage| {
            queue.topics.contains(topic) || queue.dead_letter_topics().any(|name| name == topic)
        };
        self.queues_using(topic).next().is_some()
            || self.deleted_queues().any(|deleted| uses_it(&deleted.queue))
    }

    /// The topic that holds the delayed jobs of this one.
    #[must_use]
    pub fn delay_topic(&self, topic: &str) -> Option<&Arc<TopicImage>> {
        self.topic(&delay_topic(topic))
            .filter(|it| it.configs.get(TARGET).is_some_and(|it| it == topic))
    }

    /// The record that gives a name this queue, and keeps the deleted one.
    #[must_use]
    pub fn queue_record(&self, name: &str, queue: Option<Arc<QueueImage>>) -> MetadataRecord {
        let deleted = self.deleted_queue(name).cloned();
        MetadataRecord::QueueChanged { name: name.into(), queue, deleted }
    }

    pub(super) fn queue_names(&self) -> BTreeSet<Arc<str>> {
        self.queues.live.keys().chain(self.queues.deleted.keys()).cloned().collect()
    }

    /// The group's configs follow the queue, so that their readers need not know of queues.
    pub(super) fn set_queue(
        &mut self,
        name: &str,
        queue: Option<&Arc<QueueImage>>,
        deleted: Option<&Arc<DeletedQueue>>,
    ) {
        let queues = &mut self.queues;
        if let Some(old) = queues.live.get(name).cloned() {
            uses(&old).for_each(|it| _ = queues.users.remove_mut(&it));
            queues.live.remove_mut(name);
            queues.live_size -= old.size();
            self.groups.set(name, &ConfigMap::new());
        }
        if let Some(new) = queue {
            uses(new).for_each(|it| queues.users.insert_mut(it));
            queues.live.insert_mut(name.into(), new.clone());
            queues.live_size += new.size();
            self.groups.set(name, &new.group_configs());
        }
        queues.deleted_size -= queues.deleted.get(name).map_or(0, |old| old.size());
        queues.deleted.remove_mut(name);
        if let Some(new) = deleted {
            queues.deleted.insert_mut(name.into(), new.clone());
            queues.deleted_size += new.size();
        }
    }
}
