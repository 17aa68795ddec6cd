//! Describes the topics of a Metadata response, or takes them from the broker's cache.

use std::sync::Arc;

use synod_cluster::metadata::{MetadataImage, TopicImage, is_internal};
use synod_wire::messages::metadata::MetadataResponseTopic;
use synod_wire::{EncodeError, ErrorCode, Str, Uuid};

use super::PartitionDescriber;
use super::encoding::TopicEncoder;
use crate::api::listing;
use crate::api::security::operations;
use crate::context::Context;
use crate::limits::INLINE_LISTING_COUNT;
use crate::metadata_cache::{EncodedTopics, ListingKey};

pub(super) enum Entry {
    /// The client may describe it.
    Found(Arc<TopicImage>),
    Failed(MetadataResponseTopic),
}

impl Entry {
    fn topic(&self) -> Option<&TopicImage> {
        match self {
            Entry::Found(topic) => Some(topic),
            Entry::Failed(_) => None,
        }
    }
}

pub(super) struct TopicList {
    pub(super) context: Context,
    pub(super) image: Arc<MetadataImage>,
    pub(super) version: i16,
    pub(super) with_operations: bool,
    pub(super) entries: Vec<Entry>,
}

impl TopicList {
    pub(super) async fn into_encoded(self) -> Result<EncodedTopics, EncodeError> {
        let size = |entry: &Entry| entry.topic().map_or(1, |topic| topic.partitions.len());
        let count = self.entries.iter().map(size).sum();
        if count <= INLINE_LISTING_COUNT {
            return self.encode(&self.describer());
        }
        if let Some(key) = self.key(&self.describer())
            && let Some(cached) = self.context.broker().metadata_cache().get(&key)
        {
            return Ok(cached);
        }
        listing::build(count, move || self.encode_and_cache()).await
    }

    fn describer(&self) -> PartitionDescriber<'_> {
        PartitionDescriber::new(&self.context, &self.image)
    }

    /// `None` if the list has errors or authorized operations, which differ between clients.
    fn key(&self, describer: &PartitionDescriber<'_>) -> Option<ListingKey> {
        if self.with_operations {
            return None;
        }
        let ids = self.entries.iter().map(|entry| entry.topic().map(|topic| topic.id));
        Some(ListingKey {
            topics: ids.collect::<Option<_>>()?,
            image: Arc::downgrade(&self.image),
            reports: describer.isr.reports().clone(),
            reachable: describer.reachable.clone(),
            version: self.version,
        })
    }

    fn encode_and_cache(&self) -> Result<EncodedTopics, EncodeError> {
        let describer = self.describer();
        let encoded = self.encode(&describer)?;
        if let Some(key) = self.key(&describer) {
            self.context.broker().metadata_cache().store(key, encoded.clone());
        }
        Ok(encoded)
    }

    fn encode(&self, describer: &PartitionDescriber<'_>) -> Result<EncodedTopics, EncodeError> {
        let mut encoder = TopicEncoder::new(self.version);
        for entry in &self.entries {
            let fields = self.topic_fields(entry);
            match entry {
                Entry::Found(topic) => {
                    encoder.push(&fields, topic.partitions.len(), |index, out| {
                        let key = topic.id.partition(index as u32);
                        describer.describe_into(key, &topic.partitions[index], out);
                    })?
                }
                Entry::Failed(_) => encoder.push(&fields, 0, |_, _| {})?,
            }
        }
        Ok(encoder.finish())
    }

    /// All fields but the partitions.
    fn topic_fields(&self, entry: &Entry) -> MetadataResponseTopic {
        let mut fields = match entry {
            Entry::Found(topic) => MetadataResponseTopic {
                name: Some(Str::from(&*topic.name)),
                topic_id: Uuid(topic.id.bytes()),
                is_internal: is_internal(&topic.name),
                ..MetadataResponseTopic::default()
            },
            Entry::Failed(fields) => fields.clone(),
        };
        let rejections = [ErrorCode::TOPIC_AUTHORIZATION_FAILED, ErrorCode::INVALID_REQUEST];
        if self.with_operations
            && !rejections.contains(&fields.error_code)
            && let Some(name) = &fields.name
        {
            fields.topic_authorized_operations = operations::of_topic(&self.context, name);
        }
        fields
    }
}
