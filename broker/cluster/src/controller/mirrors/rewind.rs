//! Cuts the divergent end off a topic of a reversed mirror.
//!
//! A decided log is never truncated. A new topic takes the name, on the same brokers, and its
//! copiers read the shared records from the old topic's replicas instead of from the source.

use std::sync::Arc;

use synod_wire::mirror::MirrorState;

use super::{Records, refused};
use crate::controller::create_topics::create_topics_with_any_names;
use crate::controller::draft::Draft;
use crate::controller::request::{CreateTopics, NewTopic, TopicRef};
use crate::controller::{ControllerContext, delete_topics};
use crate::metadata::mirror::{MirrorChange, MirroredPartition};
use crate::metadata::replication_factor::{WANTED_REPLICAS, growth};
use crate::metadata::{MetadataImage, TopicId};

pub(super) fn rewind(
    image: &MetadataImage,
    old: TopicId,
    new: TopicId,
    context: &ControllerContext,
) -> Records {
    let topic =
        image.topic_by_id(old).filter(|it| it.mirror_state() == Some(MirrorState::Mirroring));
    let found = topic.and_then(|it| Some((it, **it.mirror.as_ref()?, it.divergent_offsets()?)));
    let (topic, mirrored, divergent) =
        found.ok_or_else(|| refused("The topic has not diverged from its source."))?;
    let mut draft = Draft::new(image);
    let (records, mut outcomes) = delete_topics(image, &[TopicRef::Id(old)], context);
    outcomes.pop().transpose().and_then(|_| draft.add(records))?;
    let replicas =
        topic.partitions.iter().map(|it| it.replicas.iter().map(|it| it.as_wire()).collect());
    let settings = topic.configs.iter().filter(|(name, _)| *name != WANTED_REPLICAS);
    let topics = vec![NewTopic {
        assignments: (0..).zip(replicas).collect(),
        configs: settings.map(|(name, it)| (name.clone(), Some(it.clone()))).collect(),
        ..NewTopic::with_defaults(new, &*topic.name)
    }];
    let (mut records, mut outcomes) = create_topics_with_any_names(
        draft.image(),
        &CreateTopics { topics, validate_only: false },
        context,
    );
    outcomes.pop().transpose()?;
    records.extend(growth(new, 0, topic.wanted_replicas().unwrap_or(0)));
    records.push(MirrorChange::TopicSet(new, mirrored).into());
    for (index, offsets) in (0..).zip(divergent) {
        let next =
            MirroredPartition { predecessor: Some((old, offsets.start)), ..Default::default() };
        records.push(MirrorChange::PartitionSet(new, index, Arc::new(next)).into());
    }
    draft.add(records)?;
    Ok(draft.finish(false))
}
