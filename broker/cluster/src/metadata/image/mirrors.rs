//! The mirrors in the image.

use std::ops::Range;
use std::sync::Arc;

use synod_wire::mirror::MirrorState;

use super::{Applied, MetadataImage, NO_TOPIC, TopicImage};
use crate::metadata::TopicId;
use crate::metadata::mirror::{Mirror, MirrorChange, MirroredTopic};

impl TopicImage {
    /// For each partition of a reversed mirror, the offsets that the source lacks. `None` if there
    /// are none, or a leader has yet to report them.
    #[must_use]
    pub fn divergent_offsets(&self) -> Option<Vec<Range<u64>>> {
        let all = self.partitions.iter().map(|it| match it.mirror.as_ref()? {
            added if added.shared_end.is_none() => Some(0..0),
            reversed => reversed.divergent.clone(),
        });
        self.mirror_state()
            .and(all.collect())
            .filter(|all: &Vec<_>| !all.iter().all(Range::is_empty))
    }

    /// The state of a topic that is a mirror and not yet promoted.
    #[must_use]
    pub fn mirror_state(&self) -> Option<MirrorState> {
        self.mirror.as_ref().map(|it| it.state).filter(|it| *it != MirrorState::Promoted)
    }
}

impl MetadataImage {
    /// All mirrors, the oldest first.
    #[must_use]
    pub fn mirrors(&self) -> &[Arc<Mirror>] {
        &self.mirrors
    }

    #[must_use]
    pub fn mirror(&self, id: u64) -> Option<&Arc<Mirror>> {
        self.mirrors.iter().find(|it| it.id == id)
    }

    /// The topics that a mirror copies or has copied, by name.
    #[must_use]
    pub fn mirrored_topics(&self, mirror: u64) -> Vec<(&TopicImage, MirroredTopic)> {
        let all = self.topics().filter_map(|it| Some((&**it, **it.mirror.as_ref()?)));
        all.filter(|(_, it)| it.mirror == mirror).collect()
    }

    pub(super) fn change_mirrors(&mut self, change: &MirrorChange) -> Applied {
        match change {
            MirrorChange::MirrorSet(mirror) => {
                let mirrors = Arc::make_mut(&mut self.mirrors);
                match mirrors.iter_mut().find(|it| it.id == mirror.id) {
                    Some(known) => *known = mirror.clone(),
                    None => mirrors.push(mirror.clone()),
                }
            }
            MirrorChange::MirrorDeleted(id) => {
                Arc::make_mut(&mut self.mirrors).retain(|it| it.id != *id);
            }
            MirrorChange::TopicSet(id, mirrored) => {
                self.topic_mut(*id)?.mirror = Some(Arc::new(*mirrored));
            }
            MirrorChange::StateSet(topics, state) => {
                let is_mirrored = |id: &TopicId| {
                    self.topic_by_id(*id).map_or(self.is_partial, |it| it.mirror.is_some())
                };
                super::ensure(topics.iter().all(is_mirrored), NO_TOPIC)?;
                topics.iter().for_each(|id| self.set_mirror_state(*id, *state));
            }
            MirrorChange::PartitionSet(id, index, mirrored) => {
                let partition = self.topic_mut(*id)?.partitions.get_mut(*index as usize);
                partition.ok_or("no such partition")?.mirror = Some(mirrored.clone());
            }
            MirrorChange::ProducerIdsSkipped(end) => {
                self.producer_id_end = self.producer_id_end.max(*end);
            }
        }
        Ok(())
    }

    fn set_mirror_state(&mut self, id: TopicId, state: MirrorState) {
        let Ok(topic) = self.topic_mut(id) else { return };
        topic.mirror.iter_mut().for_each(|it| Arc::make_mut(it).state = state);
        for partition in topic.partitions.iter_mut().filter(|_| state != MirrorState::Promoted) {
            let mirrored = Arc::make_mut(partition.mirror.get_or_insert_default());
            (mirrored.version, mirrored.seal) = (mirrored.version + 1, None);
        }
    }
}
