//! Adding partitions to topics.

use super::create_topics::{check_partition_limits, check_replica_set, partition_records, place};
use super::delete_topics::unknown_topic;
use super::draft::Draft;
use super::{ControllerContext, PARTITIONS_PER_REQUEST};
use crate::controller::placement::Placement;
use crate::controller::request::{CreatePartitions, Outcomes};
use crate::metadata::error::{AdminError, AdminErrorKind as Kind};
use crate::metadata::internal_topics::is_internal;
use crate::metadata::{BrokerId, MetadataImage, MetadataRecord, PartitionImage, TopicImage};

/// Makes the records that add partitions.
#[must_use]
pub fn create_partitions(
    image: &MetadataImage,
    request: &CreatePartitions,
    context: &ControllerContext,
) -> (Vec<MetadataRecord>, Outcomes<()>) {
    add_partitions(image, request, None, context)
}

/// Only its own mirror adds partitions to a topic that is being copied.
pub(super) fn add_partitions(
    image: &MetadataImage,
    request: &CreatePartitions,
    mirror: Option<u64>,
    context: &ControllerContext,
) -> (Vec<MetadataRecord>, Outcomes<()>) {
    let mut draft = Draft::new(image);
    let mut placement = Placement::of(image).with_disks(&context.disks);
    let mut remaining = PARTITIONS_PER_REQUEST;
    let outcomes = request
        .topics
        .iter()
        .map(|more| {
            let topic = draft.image().topic(&more.name).ok_or_else(unknown_topic)?;
            if is_internal(&more.name) {
                let message = "The number of an internal topic's partitions cannot be changed.";
                return Err(AdminError::new(Kind::InvalidTopicName, message));
            }
            let copied_by = topic.mirror_state().and(topic.mirror.as_ref()).map(|it| it.mirror);
            if copied_by != mirror {
                let message = "The topic is a mirror; add the partitions at its source.";
                return Err(AdminError::new(Kind::InvalidRequest, message));
            }
            let (topic_id, first) = (topic.id, topic.partitions.len());
            let added = added_count(topic, more.count)?;
            let sets = match &more.assignments {
                Some(sets) => manual_assignment(draft.image(), topic, sets, added)?,
                None => {
                    check_partition_limits(draft.image(), context, added, remaining)?;
                    // A topic grows with as many replicas as its first partition will have.
                    let replicas = topic.partition(0).map_or(1, |first| first.target().len());
                    let existing: Vec<_> =
                        topic.partitions.iter().map(PartitionImage::target).collect();
                    place(&mut placement, topic_id, &existing, added, replicas)?
                }
            };
            check_partition_limits(draft.image(), context, added, remaining)?;
            let pins =
                more.assignments.as_ref().and(MetadataImage::pinning(topic_id, first, added));
            let round = image.first_round(&more.name);
            let racks = image.leader_racks(topic_id);
            let created = partition_records(image, &placement, racks, topic_id, first, round, sets);
            draft.add(created.chain(pins).collect())?;
            remaining -= added;
            Ok(())
        })
        .collect();
    (draft.finish(request.validate_only), outcomes)
}

fn added_count(topic: &TopicImage, count: i32) -> Result<usize, AdminError> {
    let present = topic.partitions.len();
    let refused = |message: String| AdminError::new(Kind::InvalidPartitionCount, message);
    match usize::try_from(count) {
        Ok(count) if count > present => Ok(count - present),
        Ok(count) if count == present => {
            Err(refused(format!("Topic already has {present} partition(s).")))
        }
        _ => Err(refused(format!(
            "The topic {} currently has {present} partition(s); {count} would not be an increase.",
            topic.name
        ))),
    }
}

fn manual_assignment(
    image: &MetadataImage,
    topic: &TopicImage,
    sets: &[Vec<i32>],
    added: usize,
) -> Result<Vec<Vec<BrokerId>>, AdminError> {
    if sets.len() != added {
        let message = format!(
            "Attempted to add {added} additional partition(s), but only {} assignment(s) were \
             specified.",
            sets.len()
        );
        return Err(AdminError::new(Kind::InvalidReplicaAssignment, message));
    }
    let mut size = topic.partition(0).map(|first| first.target().len());
    sets.iter().map(|set| check_replica_set(image, set, &mut size)).collect()
}
