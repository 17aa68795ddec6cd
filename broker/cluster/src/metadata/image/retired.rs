//! The last leader epochs of deleted topics, by name.
//!
//! Clients remember a partition's leader epoch under its topic's name, and ignore metadata with a
//! lower one. So a topic that takes the name of a deleted one continues above its epochs.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{MAX_ROUND, MetadataImage, TopicImage};
use crate::metadata::MetadataRecord;

/// Most names that are remembered. Every snapshot repeats them. The replay depends on this
/// number, so changing it needs a new cluster version.
const NAME_COUNT: usize = 2_000;

/// What is remembered of the names of deleted topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredRounds(Arc<BTreeMap<Arc<str>, Retired>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Retired {
    /// The highest round of any partition.
    round: u32,
    /// The metadata offset of the deletion.
    offset: u64,
}

impl RetiredRounds {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn set(&mut self, name: &str, round: u32, offset: u64) {
        let names = Arc::make_mut(&mut self.0);
        names.insert(name.into(), Retired { round, offset });
        if names.len() > NAME_COUNT {
            // Forgetting a half at once keeps the cost of a deletion constant on average.
            let mut offsets: Vec<u64> = names.values().map(|retired| retired.offset).collect();
            offsets.sort_unstable();
            names.retain(|_, retired| retired.offset > offsets[NAME_COUNT / 2]);
        }
    }
}

impl MetadataImage {
    pub(super) fn retire(&mut self, name: &str, round: u32) {
        self.retired.set(name, round, self.end);
    }

    /// The round in which new partitions of a topic with this name begin.
    #[must_use]
    pub fn first_round(&self, name: &str) -> u32 {
        // Creating a topic again must remain a way out of exhausted leader epochs.
        let retired = self.retired.0.get(name).filter(|retired| retired.round < MAX_ROUND / 2);
        retired.map_or(0, |retired| retired.round) + 1
    }

    /// The record that goes with a topic's deletion. The deletion cannot imply it: a replay
    /// that begins with a snapshot may not know the topic yet.
    pub(crate) fn retirement(topic: &TopicImage) -> Option<MetadataRecord> {
        let round = topic.partitions.iter().map(|partition| partition.round).max()?;
        Some(MetadataRecord::RoundsRetired { name: topic.name.to_string(), round })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_names_are_forgotten_at_the_limit() {
        let mut image = MetadataImage::default();
        for offset in 0..=NAME_COUNT as u64 {
            image.retired.set(&offset.to_string(), 7, offset);
        }
        assert_eq!(["0", "1000", "1001", "2000"].map(|name| image.first_round(name)), [1, 1, 8, 8]);
    }

    #[test]
    fn exhausted_epochs_are_not_inherited() {
        let mut image = MetadataImage::default();
        image.retired.set("t", MAX_ROUND, 0);
        assert_eq!(image.first_round("t"), 1);
    }
}
