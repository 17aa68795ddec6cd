//! Committed offsets of soft-deleted topics.
//!
//! Deleting or restoring a topic writes nothing to this log: the topic id in an offset decides
//! whether clients see it. Offsets are keyed by the topic's name, so a commit for another topic of
//! that name first moves the old offset *aside*, to the key `NAME/ID`.

use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_wire::Str;

use super::record::{CommittedOffset, GroupRecord, TopicPartition};
use super::state::GroupFacts;

impl CommittedOffset {
    pub(super) fn topic(&self) -> TopicId {
        TopicId::from_bytes(self.topic_id.0)
    }

    /// An unknown topic does not count as deleted: it may be newer than the image.
    fn is_of_deleted_topic(&self, image: &MetadataImage) -> bool {
        let is_purged = || !self.topic_id.is_zero() && image.has_deleted(self.topic());
        image.stored_topic(self.topic()).map_or_else(is_purged, |it| it.is_deleted())
    }
}

impl TopicPartition {
    fn aside(&self, id: TopicId) -> TopicPartition {
        TopicPartition { topic: format!("{}/{id}", self.topic).into(), partition: self.partition }
    }

    /// The name of the topic in a key that may have been moved aside.
    pub(super) fn topic_name(&self) -> Str {
        self.topic.split_once('/').map_or_else(|| self.topic.clone(), |(name, _)| name.into())
    }
}

impl GroupFacts {
    /// The offset that clients see for a partition, and its key.
    pub(super) fn visible_offset(
        &self,
        image: &MetadataImage,
        at: &TopicPartition,
    ) -> Option<(&TopicPartition, &CommittedOffset)> {
        if at.topic.contains('/') {
            return None;
        }
        let own = self.offsets.entry(at).filter(|(_, it)| !it.is_of_deleted_topic(image));
        own.or_else(|| self.offsets.entry(&at.aside(image.topic_id(&at.topic)?)))
    }

    /// All offsets that clients see.
    pub fn visible_offsets<'a>(
        &'a self,
        image: &'a MetadataImage,
    ) -> impl Iterator<Item = (TopicPartition, &'a CommittedOffset)> {
        self.offsets.iter().filter_map(|(key, offset)| {
            let at = TopicPartition { topic: key.topic_name(), partition: key.partition };
            (self.visible_offset(image, &at)?.0 == key).then_some((at, offset))
        })
    }
}

/// Adds the records that keep offsets of other topics which `records` overwrite, and that delete
/// the offsets which they supersede. All are of the group with these `facts`.
pub(super) fn move_aside(
    facts: &GroupFacts,
    image: &MetadataImage,
    records: &mut Vec<GroupRecord>,
) {
    if facts.offsets.is_empty() {
        return;
    }
    let mut added = Vec::new();
    for record in &*records {
        let GroupRecord::Committed { group, partition: at, offset } = record else { continue };
        let old = facts.offsets.get(at);
        if offset.topic_id.is_zero() || old.is_some_and(|it| it.topic_id == offset.topic_id) {
            continue;
        }
        if let Some(old) = old.filter(|it| image.stored_topic(it.topic()).is_some()) {
            // The encoding with an expiry has no topic id.
            let offset = CommittedOffset { expire_ms: None, ..old.clone() };
            let (group, partition) = (group.clone(), at.aside(old.topic()));
            added.push(GroupRecord::Committed { group, partition, offset });
        }
        let partition = at.aside(offset.topic());
        if facts.offsets.contains_key(&partition) {
            added.push(GroupRecord::Forgotten { group: group.clone(), partition });
        }
    }
    records.append(&mut added);
}
