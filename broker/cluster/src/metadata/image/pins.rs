//! Pinned partitions: an operator has chosen their replicas, so balancing does not move them.

use std::ops::Range;

use super::{Applied, MetadataImage};
use crate::metadata::{MetadataRecord, TopicId};

impl MetadataImage {
    /// The record for an explicit assignment, if the cluster's version has one.
    pub(crate) fn pinning(topic: TopicId, first: usize, count: usize) -> Option<MetadataRecord> {
        let partitions = first as u32..(first + count) as u32;
        (count > 0).then_some(MetadataRecord::LeadersPinned { topic, partitions })
    }

    /// The records that release all pins.
    pub(crate) fn unpinning(&self) -> impl Iterator<Item = MetadataRecord> {
        let pinned = self.topics().filter(|it| it.partitions.iter().any(|it| it.is_pinned));
        pinned.map(|it| MetadataRecord::LeadersUnpinned { topic: it.id })
    }

    pub(super) fn pin(&mut self, topic: TopicId, range: &Range<u32>) -> Applied {
        let pinned =
            self.topic_mut(topic)?.partitions.get_mut(range.start as usize..range.end as usize);
        pinned.ok_or("no such partition")?.iter_mut().for_each(|it| it.is_pinned = true);
        Ok(())
    }

    pub(super) fn unpin(&mut self, topic: TopicId) -> Applied {
        self.topic_mut(topic)?.partitions.iter_mut().for_each(|it| it.is_pinned = false);
        Ok(())
    }
}
