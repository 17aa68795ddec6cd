//! Which partitions this broker hosts.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use synod_log::key::PartitionKey;

use crate::metadata::{TopicId, TopicMap};
use crate::partition::PartitionView;

/// The partitions of one topic that are hosted here, sorted by index.
type Hosted = Vec<(u32, Arc<PartitionView>)>;

/// All partitions hosted here: written by shards as they open and close partitions, read by every
/// request without a lock.
#[derive(Debug, Default)]
pub struct Directory {
    topics: ArcSwap<TopicMap<Hosted>>,
    /// Serialises writers; readers never take it.
    writing: Mutex<()>,
    /// Raised after a change is visible, so a reader that first reads it misses no change.
    changes: Arc<AtomicU64>,
}

impl Directory {
    /// The view of one partition, if it is hosted here and open.
    pub fn partition(&self, topic: TopicId, index: u32) -> Option<Arc<PartitionView>> {
        let topics = self.topics.load();
        let hosted = topics.get(topic)?;
        Some(hosted[position(hosted, index).ok()?].1.clone())
    }

    /// All open partitions, grouped by topic.
    pub fn all(&self) -> Arc<TopicMap<Hosted>> {
        self.topics.load_full()
    }

    /// Grows whenever a partition is opened or closed, starts or stops leading or being intact, or
    /// has other lagging followers.
    pub fn change_count(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Adds opened partitions and takes closed ones away, in one step.
    pub fn update(
        &self,
        opened: impl IntoIterator<Item = Arc<PartitionView>>,
        closed: impl IntoIterator<Item = (TopicId, u32)>,
    ) {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut topics = TopicMap::clone(&self.topics.load());
        for view in opened {
            view.count_changes_in(&self.changes);
            let (topic, index) = (TopicId::of(view.key()), view.key().partition);
            match topics.edit(topic) {
                Some(hosted) => match position(hosted, index) {
                    Ok(at) => hosted[at].1 = view,
                    Err(at) => hosted.insert(at, (index, view)),
                },
                None => topics.insert(topic, vec![(index, view)]),
            }
        }
        for (topic, index) in closed {
            if let Some(hosted) = topics.edit(topic)
                && let Ok(at) = position(hosted, index)
            {
                hosted.remove(at);
                if hosted.is_empty() {
                    topics.remove(topic);
                }
            }
        }
        self.topics.store(Arc::new(topics));
        self.changes.fetch_add(1, Ordering::Release);
    }
}

fn position(hosted: &Hosted, index: u32) -> Result<usize, usize> {
    hosted.binary_search_by_key(&index, |(index, _)| *index)
}

/// The shard that owns a partition. Partitions of one topic are spread over all shards, each topic
/// beginning at a shard of its own.
pub fn shard_of(key: PartitionKey, shard_count: usize) -> usize {
    let topic =
        key.topic.iter().fold(0usize, |sum, &byte| sum.wrapping_mul(31) + usize::from(byte));
    topic.wrapping_add(key.partition as usize) % shard_count
}
