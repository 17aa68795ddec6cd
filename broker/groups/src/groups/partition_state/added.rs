//! Starts partitions that were added to a topic at their first record.
//!
//! With `share.auto.offset.reset=latest`, a group would skip the records that reach a new partition
//! before its first fetch. So a group has an entry for the last partition of each of its topics,
//! even without a state, and any partition after that one was added later.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_log::key::PartitionKey;

use super::record::{PartitionState, StoredState};
use super::request::States;
use crate::groups::state::GroupFacts;

impl GroupFacts {
    /// Its states, and those that the added partitions get when a worker first fetches from them.
    #[must_use]
    pub fn states_with_added(&self, image: &MetadataImage) -> States {
        let topics = BTreeSet::from_iter(self.partitions.keys().map(|key| TopicId::of(*key)));
        let mut states = self.partitions.clone();
        for topic in topics {
            for (key, stored) in missing_entries(&self.partitions, topic.partition(0), image, 0) {
                states.insert_mut(key, Arc::new(stored));
            }
        }
        states
    }
}

/// The entries that a group lacks for the topic of a partition that it is about to use.
pub(super) fn missing_entries(
    states: &States,
    used: PartitionKey,
    image: &MetadataImage,
    epoch: u64,
) -> Vec<(PartitionKey, StoredState)> {
    let topic = TopicId::of(used);
    let count = image.topic_by_id(topic).map_or(0, |it| it.partitions.len() as u32);
    let last = count.saturating_sub(1).max(used.partition);
    match states.range(topic.partition(0)..=topic.partition(u32::MAX)).next_back() {
        // This broker's metadata does not have the topic yet.
        _ if count == 0 => Vec::new(),
        None => vec![(topic.partition(last), StoredState::default())],
        Some((known, _)) => {
            let state = Some(PartitionState::default());
            let start = StoredState { epoch, state, ..StoredState::default() };
            (known.partition + 1..=last).map(|it| (topic.partition(it), start.clone())).collect()
        }
    }
}
