//! Deleted topics in the image.
//!
//! A *soft-deleted* topic has given up its name, and clients cannot reach it. Its replicas keep
//! running, so failover, repair and reassignment protect it like any other topic until it is
//! *purged*. A *stored* topic is one that is not purged.

use std::sync::Arc;

use super::{Applied, DELETED_TOPICS, MAX_ROUND, MetadataImage, NO_TOPIC, TopicImage, ensure};
use crate::metadata::TopicId;

const NAME_TAKEN: &str = "a topic with that name already exists";

/// Follows the name of a soft-deleted topic in messages.
pub(in crate::metadata) const DELETED_SUFFIX: &str = "(deleted)";

impl TopicImage {
    /// Whether only the topic's current retention and compaction may delete its records.
    #[must_use]
    pub fn has_record_protection(&self) -> bool {
        self.configs.get(synod_wire::protection::RECORD_PROTECTION).is_some_and(|it| it == "true")
    }

    /// Whether it is soft-deleted.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.deleted_ms.is_some()
    }

    /// Whether objects in the store are a part of its log.
    #[must_use]
    pub fn has_tiered_records(&self) -> bool {
        let mut archived = self.partitions.iter().filter_map(|it| it.archived.as_ref());
        archived.any(|it| it.is_tiered && it.root.is_some())
    }

    /// Its name in messages, which distinguishes it from a new topic of the same name.
    #[must_use]
    pub fn label(&self) -> Arc<str> {
        match self.is_deleted() && !self.is_restoring() {
            true => format!("{}{DELETED_SUFFIX}", self.name).into(),
            false => self.name.clone(),
        }
    }
}

impl MetadataImage {
    /// The topic of that id, even if it is soft-deleted.
    #[must_use]
    pub fn stored_topic(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(id)
    }

    /// All topics by name, and then the soft-deleted ones.
    pub fn stored_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics().chain(self.hidden_topics())
    }

    /// The soft-deleted topic of that id.
    #[must_use]
    pub fn deleted_topic(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(id).filter(|it| it.is_deleted() && !it.is_restoring())
    }

    /// The soft-deleted topics, ordered by name.
    pub fn deleted_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.hidden_topics().filter(|it| !it.is_restoring())
    }

    /// The topics that are being restored from a backup.
    pub fn restoring_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.hidden_topics().filter(|it| it.is_restoring())
    }

    fn hidden_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.deleted_names.values().flatten().filter_map(|id| self.topics.get(*id))
    }

    /// The soft-deleted topics that had this name.
    pub fn deleted_topics_named(
        &self,
        name: &str,
    ) -> impl Iterator<Item = &Arc<TopicImage>> + use<'_> {
        self.deleted_names.get(name).into_iter().flatten().filter_map(|id| self.deleted_topic(*id))
    }

    /// Soft-deletes or restores a topic. Each partition begins a new round, which ends whatever
    /// its leader has in progress for clients.
    pub(super) fn set_deleted(&mut self, id: TopicId, deleted_ms: Option<i64>) -> Applied {
        let known = self.topics.get(id).ok_or(NO_TOPIC)?;
        let mut topic = TopicImage { deleted_ms, ..TopicImage::clone(known) };
        ensure(known.is_deleted() != topic.is_deleted(), "the topic is already in that state")?;
        self.check_name_is_free(&topic)?;
        // Another topic may have had the name meanwhile.
        let least_round = if topic.is_deleted() { 0 } else { self.first_round(&topic.name) };
        for partition in &mut topic.partitions {
            partition.round = MAX_ROUND.min(partition.round.max(least_round) + 1);
            partition.since = self.end;
        }
        self.remove_topic(id);
        self.insert_topic(topic)
    }

    /// Purges a topic, whether or not it is soft-deleted.
    pub(super) fn delete_topic(&mut self, id: TopicId) -> Applied {
        ensure(self.topics.contains(id) || self.is_partial, NO_TOPIC)?;
        self.remove_topic(id);
        let deleted = Arc::make_mut(&mut self.deleted);
        deleted.truncate(DELETED_TOPICS - 1);
        deleted.push_front(id);
        Ok(())
    }

    fn check_name_is_free(&self, topic: &TopicImage) -> Applied {
        ensure(topic.is_deleted() || !self.names.contains_key(&topic.name), NAME_TAKEN)
    }

    pub(super) fn insert_topic(&mut self, topic: TopicImage) -> Applied {
        self.check_name_is_free(&topic)?;
        if !topic.is_deleted() {
            self.names.insert_mut(topic.name.clone(), topic.id);
        } else if let Some(ids) = self.deleted_names.get_mut(&topic.name) {
            ids.insert(topic.id);
        } else {
            self.deleted_names.insert_mut(topic.name.clone(), [topic.id].into());
        }
        self.loads.add_topic(&topic);
        self.topics.insert(topic.id, topic);
        Ok(())
    }

    pub(super) fn remove_topic(&mut self, id: TopicId) {
        let Some(topic) = self.topics.remove(id) else { return };
        self.loads.remove_topic(&topic);
        if !topic.is_deleted() {
            self.names.remove_mut(&topic.name);
        } else if let Some(ids) = self.deleted_names.get_mut(&topic.name) {
            ids.remove(&id);
            if ids.is_empty() {
                self.deleted_names.remove_mut(&topic.name);
            }
        }
    }
}
