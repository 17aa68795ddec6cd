//! Soft-deleted topics: which are kept, restoring them, and when they are purged.

use std::collections::BTreeMap;

use synod_log::PartitionKey;
use synod_wire::mirror::MirrorState;

use super::create_topics::{check_name, check_partition_limits};
use super::draft::Draft;
use super::operations::refused;
use super::request::TopicRef;
use super::schedules::check_schedule;
use super::{ControllerContext, delete_topics, queues};
use crate::limits::TOPICS_PER_CHANGE;
use crate::metadata::{
    AdminError, AdminErrorKind, BrokerId, MetadataImage, MetadataRecord, TopicId, TopicImage,
    is_internal,
};

/// A disk is low if less than a tenth of it is free, and less than this.
const LOW_FREE_SIZE: u64 = 10 << 30;

/// A topic with records in the object store is purged for space only if that frees this much.
const LEAST_FREED_SIZE: u64 = 1 << 20;

/// Time between two checks, in ticks of 50 ms: long enough for a purge to show in the free space.
const CHECK_TICKS: u64 = 40;

type Records = Result<Vec<MetadataRecord>, AdminError>;

/// The record that deletes a topic: softly, if it can be kept. Only the [`Purger`] knows whether a
/// tiered topic takes disk space.
pub(super) fn deletion(
    image: &MetadataImage,
    topic: &TopicImage,
    context: &ControllerContext,
) -> MetadataRecord {
    let is_kept = !image.deleted_topic_retention(context.deleted_topic_retention).is_zero()
        && !is_internal(&topic.name)
        && can_resume_mirror(image, topic)
        && (topic.has_tiered_records() || !is_on_low_disk(topic, context));
    match is_kept {
        true => MetadataRecord::TopicSoftDeleted { topic: topic.id, time_ms: context.now.wall_ms },
        false => MetadataRecord::TopicDeleted { topic: topic.id },
    }
}

/// Restores a topic, and the queue that was deleted with it. `replaced` is deleted in the same
/// batch, so that no client can create the name again in between.
pub(super) fn undelete(
    image: &MetadataImage,
    id: TopicId,
    replaced: Option<TopicId>,
    context: &ControllerContext,
) -> Records {
    let mut draft = Draft::new(image);
    draft.add(undelete_alone(image, id, replaced, context)?)?;
    if let Some(deleted) = queues::restored_with(image, id, replaced) {
        for helper in &deleted.topics {
            draft.add(undelete_alone(draft.image(), *helper, None, context).unwrap_or_default())?;
        }
        draft.add(vec![queues::restoration(deleted)])?;
    }
    Ok(draft.finish(false))
}

pub(super) fn undelete_alone(
    image: &MetadataImage,
    id: TopicId,
    replaced: Option<TopicId>,
    context: &ControllerContext,
) -> Records {
    let topic = image.deleted_topic(id).filter(|it| can_resume_mirror(image, it));
    let topic = topic.ok_or_else(not_deleted)?;
    let mut draft = Draft::new(image);
    if let Some(other) = image.topic_id(&topic.name).filter(|it| Some(*it) == replaced) {
        let (records, mut outcomes) = delete_topics(image, &[TopicRef::Id(other)], context);
        outcomes.pop().transpose()?;
        draft.add(records)?;
        if draft.image().deleted_topic(other).is_none_or(|it| is_on_low_disk(it, context)) {
            return Err(refused(format!(
                "The present topic {} could not be restored after a deletion, for example because \
                 a disk is low on space. Delete it yourself if you do not need it.",
                topic.name
            )));
        }
    }
    check_name(draft.image(), &topic.name)?;
    check_partition_limits(draft.image(), context, topic.partitions.len(), usize::MAX)?;
    check_schedule(draft.image(), &topic.name, &topic.configs)?;
    draft.add(vec![MetadataRecord::TopicUndeleted { topic: id }])?;
    Ok(draft.finish(false))
}

pub(super) fn purge(image: &MetadataImage, topic: TopicId) -> Records {
    image.deleted_topic(topic).ok_or_else(not_deleted)?;
    Ok(vec![MetadataRecord::TopicDeleted { topic }])
}

/// No soft-deleted topic has that id.
#[must_use]
pub fn not_deleted() -> AdminError {
    let message = "No deleted topic has this id; it may have been restored or purged.";
    AdminError::new(AdminErrorKind::UnknownTopicId, message)
}

/// A copy needs its mirror, and a promotion that is in progress goes on without the topic.
fn can_resume_mirror(image: &MetadataImage, topic: &TopicImage) -> bool {
    topic.mirror.as_ref().is_none_or(|it| match it.state {
        MirrorState::Mirroring => image.mirror(it.mirror).is_some(),
        state => state == MirrorState::Promoted,
    })
}

fn is_low(broker: BrokerId, context: &ControllerContext) -> bool {
    let disk = context.disks.0.get(&broker);
    disk.is_some_and(|it| it.free_size < LOW_FREE_SIZE.min(it.total_size / 10))
}

fn is_on_low_disk(topic: &TopicImage, context: &ControllerContext) -> bool {
    topic.partitions.iter().flat_map(|it| it.hosts()).any(|it| is_low(it, context))
}

/// Whether a purge helps a low disk. A size that is not reported is no reason to purge.
fn frees_space(
    topic: &TopicImage,
    context: &ControllerContext,
    sizes: &BTreeMap<PartitionKey, u64>,
) -> bool {
    if !topic.has_tiered_records() {
        return is_on_low_disk(topic, context);
    }
    let partitions = (0..).zip(&topic.partitions);
    let low = partitions.filter(|(_, it)| it.hosts().any(|broker| is_low(broker, context)));
    let freed = low.filter_map(|(index, _)| sizes.get(&topic.id.partition(index)));
    freed.sum::<u64>() >= LEAST_FREED_SIZE
}

/// Purges soft-deleted topics that have expired or are in the way, the oldest first. Tiered topics
/// come last, because they lose more records than they free.
#[derive(Debug, Default)]
pub struct Purger {
    check_tick: u64,
    /// How many topics the last check purged for space. The next may purge twice as many.
    freed_count: usize,
}

impl Purger {
    /// The records that are due at this tick. `sizes` are the bytes on the leaders' disks.
    pub fn check(
        &mut self,
        tick: u64,
        image: &MetadataImage,
        context: &ControllerContext,
        sizes: &BTreeMap<PartitionKey, u64>,
    ) -> Vec<MetadataRecord> {
        if tick < self.check_tick {
            return Vec::new();
        }
        let retention_ms = i64::try_from(
            image.deleted_topic_retention(context.deleted_topic_retention).as_millis(),
        );
        let expired_ms = context.now.expiry_ms().saturating_sub(retention_ms.unwrap_or(i64::MAX));
        let mut excess = image.stored_partition_count().saturating_sub(context.partition_limit);
        let max_freed_count = (2 * std::mem::take(&mut self.freed_count)).max(1);
        let mut topics: Vec<_> = image.deleted_topics().collect();
        let is_kept_longer =
            |it: &TopicImage| it.deleted_ms > Some(expired_ms) && it.has_tiered_records();
        topics.sort_by_cached_key(|it| (is_kept_longer(it), it.deleted_ms));
        let due = topics.into_iter().filter_map(|topic| {
            let reason = if topic.deleted_ms <= Some(expired_ms) {
                "deleted_topic_retention has passed"
            } else if !can_resume_mirror(image, topic) {
                "its mirror was deleted"
            } else if excess > 0 {
                "the cluster has reached limits.partitions"
            } else if self.freed_count < max_freed_count && frees_space(topic, context, sizes) {
                self.freed_count += 1;
                "a broker is low on disk space"
            } else {
                return None;
            };
            excess = excess.saturating_sub(topic.partitions.len());
            tracing::info!(
                topic = %topic.name, id = %topic.id, reason,
                "purging a deleted topic; it can no longer be restored"
            );
            Some(MetadataRecord::TopicDeleted { topic: topic.id })
        });
        let forgotten = queues::expirations(image, context);
        let records: Vec<_> = due.chain(forgotten).take(TOPICS_PER_CHANGE).collect();
        let has_more = records.len() == TOPICS_PER_CHANGE;
        self.check_tick = tick + if has_more { 1 } else { CHECK_TICKS };
        records
    }
}
