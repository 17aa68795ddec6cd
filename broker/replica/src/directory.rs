//! The lookup table of the partitions that this broker hosts.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use arc_swap::ArcSwap;
use synod_cluster::metadata::{TopicId, TopicMap};

use crate::partition::{ChangedTopics, PartitionView, RemoteTier};
pub use crate::write_policy::{PARTITIONS_PER_SHARD, shard_of};

/// The partitions of one topic that are hosted here, sorted by index.
type Hosted = Vec<(u32, Arc<PartitionView>)>;

/// All partitions hosted here: written by shards as they open and close partitions, read by every
/// request without a lock.
#[derive(Debug, Default)]
pub struct Directory {
    topics: ArcSwap<TopicMap<Hosted>>,
    /// Serialises writers; readers never take it.
    writing: Mutex<()>,
    /// A topic is added after its change is visible, so `take_changed` misses no change.
    changed: ChangedTopics,
    /// Set before the shards start, if the broker has an object store.
    pub remote: OnceLock<Arc<dyn RemoteTier>>,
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

    /// The topics of which, since the last call, a partition was opened or closed, has started or
    /// stopped leading or being intact, or has other lagging followers.
    pub fn take_changed(&self) -> BTreeSet<TopicId> {
        std::mem::take(&mut self.changed.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Adds opened partitions and takes closed ones away, in one step.
    pub fn update(
        &self,
        opened: impl IntoIterator<Item = Arc<PartitionView>>,
        closed: impl IntoIterator<Item = (TopicId, u32)>,
    ) {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut topics = TopicMap::clone(&self.topics.load());
        let mut changed = Vec::new();
        for view in opened {
            view.report_changes_to(&self.changed);
            let (topic, index) = (TopicId::of(view.key()), view.key().partition);
            changed.push(topic);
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
                changed.push(topic);
                if hosted.is_empty() {
                    topics.remove(topic);
                }
            }
        }
        self.topics.store(Arc::new(topics));
        self.changed.lock().unwrap_or_else(PoisonError::into_inner).extend(changed);
    }
}

fn position(hosted: &Hosted, index: u32) -> Result<usize, usize> {
    hosted.binary_search_by_key(&index, |(index, _)| *index)
}
