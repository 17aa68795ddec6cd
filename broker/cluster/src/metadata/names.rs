//! Human-readable partition names, such as `orders-0`.
//!
//! On disk and between brokers a partition is identified by its topic's id, which stays unique even
//! if the name is reused. All output for people goes through [`named`]. Nothing else depends on
//! these names, so there is one global table per process.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use synod_log::key::PartitionKey;

use super::image::DELETED_SUFFIX;
use super::{MetadataImage, MetadataRecord, TopicId};

/// The name under which the metadata group's own log is told.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// Partitions that are named in one sentence.
const MOST_NAMED: usize = 5;

static NAMES: RwLock<BTreeMap<TopicId, Arc<str>>> = RwLock::new(BTreeMap::new());

/// Learns from a decided record which topics there are.
pub fn note(record: &MetadataRecord) {
    let names = || NAMES.write().unwrap_or_else(PoisonError::into_inner);
    let set_suffix = |topic, suffix: &str| {
        if let Some(name) = names().get_mut(&topic) {
            *name = [name.trim_end_matches(DELETED_SUFFIX), suffix].concat().into();
        }
    };
    match record {
        MetadataRecord::TopicCreated { topic, name } => {
            names().insert(*topic, name.as_str().into());
        }
        MetadataRecord::TopicSnapshot { topic } => {
            names().entry(topic.id).or_insert_with(|| topic.label());
        }
        MetadataRecord::TopicDeleted { topic } => {
            names().remove(topic);
        }
        MetadataRecord::TopicSoftDeleted { time_ms: super::TopicImage::RESTORING, .. } => {}
        MetadataRecord::TopicSoftDeleted { topic, .. } => set_suffix(*topic, DELETED_SUFFIX),
        MetadataRecord::TopicUndeleted { topic } => set_suffix(*topic, ""),
        _ => {}
    }
}

/// Learns the names of all topics at once.
pub fn learn(image: &MetadataImage) {
    let mut names = image.topics_by_id().map(|topic| (topic.id, topic.label())).collect();
    NAMES.write().unwrap_or_else(PoisonError::into_inner).append(&mut names);
}

/// The partition for people: by its topic's name, or by its id where that has none (any more).
pub fn named(key: PartitionKey) -> impl fmt::Display {
    Named(key)
}

/// Several partitions: the first few by name, the others by number.
pub fn named_all(keys: impl IntoIterator<Item = PartitionKey>) -> String {
    let mut names: Vec<String> = keys.into_iter().map(|key| named(key).to_string()).collect();
    names.sort();
    let rest = names.len().saturating_sub(MOST_NAMED);
    names.truncate(MOST_NAMED);
    let more = if rest > 0 { format!(" and {rest} more") } else { String::new() };
    names.join(", ") + &more
}

struct Named(PartitionKey);

impl fmt::Display for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PartitionKey { topic, partition } = self.0;
        let topic = TopicId::from_bytes(topic);
        if topic == TopicId::METADATA {
            return write!(f, "{METADATA_TOPIC}-{partition}");
        }
        match NAMES.read().unwrap_or_else(PoisonError::into_inner).get(&topic) {
            Some(name) => write!(f, "{name}-{partition}"),
            None => self.0.fmt(f),
        }
    }
}
