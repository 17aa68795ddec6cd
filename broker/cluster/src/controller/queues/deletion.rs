//! What is deleted with a queue, and how long it can be restored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_wire::queues::DeletionScope;

use super::plan::Plan;
use super::{invalid, no_queue};
use crate::controller::ControllerContext;
use crate::controller::request::TopicRef;
use crate::metadata::queue::{DeletedQueue, Progress, QueueImage};
use crate::metadata::{AdminError, MetadataImage, MetadataRecord, TopicId, TopicImage};
use crate::text::shown;

/// A deleted queue whose topics stay is remembered for SQS's longest retention, so that the next
/// one with its name gets none of its messages.
const MIN_RETENTION: Duration = Duration::from_secs(14 * 86_400);

/// Bytes of memory for deleted queues. Beyond it the oldest are forgotten.
const TOTAL_SIZE: u64 = 32 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueDeletion {
    pub name: String,
    pub scope: DeletionScope,
    /// The [`deletable_topics`] for which the client was authorized.
    pub topics: Vec<TopicId>,
    /// In the other topics.
    pub progress: BTreeMap<TopicId, Vec<Progress>>,
    /// Kafka's DeleteGroups keeps a group's configs.
    pub leaves_configs: bool,
}

/// The topics that are deleted with a queue. A topic for delayed jobs follows its target.
#[must_use]
pub fn deletable_topics<'a>(
    image: &'a MetadataImage,
    queue: &QueueImage,
    scope: DeletionScope,
) -> Vec<&'a Arc<TopicImage>> {
    let own = |name: &String| image.topic(name).filter(|topic| queue.owns(topic));
    let is_other = |other: &Arc<QueueImage>| other.name != queue.name;
    let jobs = queue.topics.iter().filter(|_| scope != DeletionScope::NoTopics).filter_map(own);
    let jobs = jobs.filter(|topic| !image.queues_reading(&topic.name).any(is_other));
    let letters =
        queue.dead_letter_topics().filter(|_| scope == DeletionScope::AllTopics).filter_map(own);
    let letters = letters.filter(|topic| !image.queues_using(&topic.name).any(is_other));
    let with_delays = jobs.chain(letters).flat_map(|topic| {
        let delays = image.delay_topic(&topic.name);
        [Some(topic), delays.filter(|delays| !image.queues_using(&delays.name).any(is_other))]
    });
    with_delays.flatten().collect()
}

pub(super) fn delete(
    request: &QueueDeletion,
    image: &MetadataImage,
    now_ms: i64,
) -> Result<Plan, AdminError> {
    let name = &request.name;
    let queue = image.find_queue(name).ok_or_else(|| no_queue(name))?;
    let topics =
        Vec::from_iter(deletable_topics(image, &queue, request.scope).iter().map(|topic| topic.id));
    if topics != request.topics {
        let message = "The queue's topics have changed meanwhile; repeat the request.";
        return Err(AdminError::new(crate::metadata::AdminErrorKind::Busy, message));
    }
    let configs = if request.leaves_configs { queue.group_configs() } else { BTreeMap::new() };
    let deleted = DeletedQueue {
        // A task must not resume when the queue is restored.
        queue: Arc::new(QueueImage { moves: Vec::new(), ..QueueImage::clone(&queue) }),
        deleted_ms: now_ms,
        topics,
        progress: request.progress.clone(),
        has_left_configs: request.leaves_configs,
    };
    Ok(Plan {
        deleted: deleted.topics.iter().copied().map(TopicRef::Id).collect(),
        queue: vec![
            MetadataRecord::QueueChanged {
                name: name.clone(),
                queue: None,
                deleted: Some(deleted.into()),
            },
            MetadataRecord::GroupConfigured { group: name.clone(), configs },
        ],
        ..Plan::default()
    })
}

pub(super) fn undelete(name: &str, image: &MetadataImage) -> Result<Plan, AdminError> {
    let shown = shown(name);
    let deleted = image.deleted_queue(name);
    if image.queue(name).is_some() {
        let remedy = "; `synod topic undelete TOPIC --replace` replaces it with the deleted one";
        return Err(invalid(format!("Queue {shown} exists{}.", deleted.map_or("", |_| remedy))));
    }
    let deleted =
        deleted.ok_or_else(|| invalid(format!("No deleted queue has the name {shown}.")))?;
    if deleted.topics.iter().any(|id| image.stored_topic(*id).is_none()) {
        return Err(invalid(format!(
            "A topic of queue {shown} was purged. `synod topic undelete` restores the queue with the \
             topics that are left."
        )));
    }
    let restored = deleted.topics.iter().copied().filter(|id| image.deleted_topic(*id).is_some());
    Ok(Plan { restored: restored.collect(), queue: vec![restoration(deleted)], ..Plan::default() })
}

/// The queue that returns with this deleted topic. It takes the place of a queue with its name only
/// if that loses its own topic, `replaced`.
#[must_use]
pub fn restored_with(
    image: &MetadataImage,
    topic: TopicId,
    replaced: Option<TopicId>,
) -> Option<&Arc<DeletedQueue>> {
    let name = &*image.deleted_topic(topic)?.name;
    let deleted = image
        .deleted_queues()
        .find(|deleted| deleted.topics.contains(&topic) && deleted.queue.topics.contains(name))?;
    let is_replaced = |live: &Arc<QueueImage>| replaced.is_some_and(|id| live.owned.contains(&id));
    image.queue(&deleted.queue.name).is_none_or(is_replaced).then_some(deleted)
}

pub(in crate::controller) fn restoration(deleted: &DeletedQueue) -> MetadataRecord {
    let queue = deleted.queue.clone();
    MetadataRecord::QueueChanged { name: queue.name.clone(), queue: Some(queue), deleted: None }
}

/// The records that forget deleted queues, the oldest first.
pub(in crate::controller) fn expirations<'a>(
    image: &'a MetadataImage,
    context: &ControllerContext,
) -> impl Iterator<Item = MetadataRecord> + use<'a> {
    let retention_ms = image
        .deleted_topic_retention(context.deleted_topic_retention)
        .max(MIN_RETENTION)
        .as_millis();
    let expired_ms =
        context.now.expiry_ms().saturating_sub(retention_ms.try_into().unwrap_or(i64::MAX));
    let mut excess = image.deleted_queues_size().saturating_sub(TOTAL_SIZE);
    let mut all = Vec::from_iter(image.deleted_queues());
    all.sort_by_key(|deleted| deleted.deleted_ms);
    all.into_iter().filter_map(move |deleted| {
        let mut topics = deleted.topics.iter().chain(deleted.progress.keys());
        let has_topic = topics.any(|id| image.stored_topic(*id).is_some());
        if has_topic && excess == 0 && deleted.deleted_ms > expired_ms {
            return None;
        }
        excess = excess.saturating_sub(deleted.size());
        let name = deleted.queue.name.clone();
        Some(MetadataRecord::QueueChanged {
            queue: image.queue(&name).cloned(),
            name,
            deleted: None,
        })
    })
}
