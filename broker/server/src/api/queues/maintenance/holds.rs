//! The one list of everything that may still need a record. The default retention and the freeing
//! of finished jobs both delete through [`trim`], which obeys it.
//!
//! | holder | also holds back a topic's own retention |
//! |---|---|
//! | a queue, a deleted queue that can be restored, a dead letter | no |
//! | a schedule, a mirror, a dead letter in flight, a backup, paused retention | yes |

use synod_cluster::kafka_config::topic_config_table::DEAD_LETTERS_ENABLE;
use synod_cluster::metadata::queue::{DeletedQueue, QueueImage};
use synod_cluster::metadata::queue_configs::DEAD_LETTER_COPY;
use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_log::key::PartitionKey;
use synod_replica::calls::Trim;
use synod_replica::partition::PartitionView;
use synod_wire::jobs::JobError;

use crate::api::queues::leader::{self, unavailable};
use crate::api::queues::target;
use crate::broker::Broker;

/// Unfinished work in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Hold {
    /// The records that this share group has not finished.
    Queue(String),
    /// The records from this offset on, which a deleted queue delivers if it is restored.
    DeletedQueue(u64),
    /// All records while this topic has dead letters, because those have only headers.
    DeadLettersIn(TopicId),
}

/// Deletes the records before `end`, up to the first one that is still needed. `is_allowed` is
/// asked last, because the settings may change while the coordinators respond.
pub(super) async fn trim(
    broker: &Broker,
    view: &PartitionView,
    mut end: u64,
    is_allowed: impl Fn(&MetadataImage) -> bool,
) -> Result<(), JobError> {
    if end <= view.start() {
        return Ok(());
    }
    let key = view.key();
    let holds = of_queues(key, &broker.image());
    for hold in &holds {
        end = end.min(hold.first_needed(broker, key).await?);
    }
    let image = broker.image();
    let end = end.min(floor(view, &image));
    if end > view.start() && is_allowed(&image) && of_queues(key, &image) == holds {
        leader::call(broker, key, Trim(end)).await.map_err(unavailable)?;
    }
    Ok(())
}

/// Whether [`trim`] has to ask other brokers.
pub(super) fn has_queues(key: PartitionKey, image: &MetadataImage) -> bool {
    !of_queues(key, image).is_empty()
}

/// The first offset that the partition's services, a backup or a pause of retention need.
fn floor(view: &PartitionView, image: &MetadataImage) -> u64 {
    let catalog = image.catalog();
    if catalog.is_retention_paused() {
        return 0;
    }
    let backup_floor = if catalog.holds_records() { view.backup_floor() } else { u64::MAX };
    view.retention_floor().min(backup_floor)
}

impl Hold {
    async fn first_needed(&self, broker: &Broker, key: PartitionKey) -> Result<u64, JobError> {
        match self {
            // A queue that has stored no position yet needs all records.
            Hold::Queue(name) => {
                Ok(leader::stored(broker, name, key).await?.map_or(0, |state| state.start_offset))
            }
            Hold::DeletedQueue(offset) => Ok(*offset),
            Hold::DeadLettersIn(id) => {
                let Some(topic) = broker.image().topic_by_id(*id).cloned() else { return Ok(0) };
                let partitions = Vec::from_iter(target::partitions(&topic));
                for letters in partitions {
                    if !leader::offsets(broker, letters).await?.is_empty() {
                        return Ok(0);
                    }
                }
                Ok(u64::MAX)
            }
        }
    }
}

/// The unfinished work that a partition may have.
fn of_queues(key: PartitionKey, image: &MetadataImage) -> Vec<Hold> {
    let Some(topic) = image.topic_by_id(TopicId::of(key)) else { return Vec::new() };
    let name = &*topic.name;
    let mut holds = Vec::new();
    // A queue of an earlier release has no record, and neither has that of a dead-letter topic.
    let implied = image.find_queue(name).filter(|_| image.queues_reading(name).next().is_none());
    let readers = image.queues_reading(name).chain(&implied);
    for queue in readers.filter(|queue| queue.topics.contains(name)) {
        holds.push(Hold::Queue(queue.name.clone()));
        holds.extend(of_dead_letters(queue, image));
    }
    // Dead letters outlast their queue. A redrive trims them, or workers of the topic finish them.
    if holds.is_empty()
        && topic.configs.get(DEAD_LETTERS_ENABLE.name).is_some_and(|value| value == "true")
    {
        holds.push(Hold::Queue(name.into()));
    }
    for deleted in image.deleted_queues() {
        if let Some(offset) = first_unfinished(deleted, key) {
            holds.push(Hold::DeletedQueue(offset));
            holds.extend(of_dead_letters(&deleted.queue, image));
        }
    }
    holds
}

fn of_dead_letters(queue: &QueueImage, image: &MetadataImage) -> Vec<Hold> {
    let are_copies = queue.settings.get(DEAD_LETTER_COPY).is_some_and(|value| value == "true");
    let topics = queue.dead_letter_topics().filter(|_| !are_copies);
    topics.filter_map(|name| image.topic_id(name)).map(Hold::DeadLettersIn).collect()
}

/// `None` if the queue did not read this topic.
fn first_unfinished(deleted: &DeletedQueue, key: PartitionKey) -> Option<u64> {
    let progress = deleted.progress.get(&TopicId::of(key))?.get(key.partition as usize);
    let finished = progress.and_then(|progress| progress.finished.first());
    Some(finished.filter(|offsets| offsets.start == 0).map_or(0, |offsets| offsets.end))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use synod_cluster::metadata::MetadataRecord;
    use synod_cluster::metadata::queue::Progress;
    use synod_cluster::metadata::queue_configs::DEAD_LETTER_TOPIC;
    use synod_cluster::metadata::record::ConfigScope;

    use super::*;

    const JOBS: TopicId = TopicId::from_bytes([1; 16]);
    const LETTERS: TopicId = TopicId::from_bytes([2; 16]);

    fn image(records: impl IntoIterator<Item = MetadataRecord>) -> MetadataImage {
        let topics = [
            MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 9 },
            MetadataRecord::TopicCreated { topic: JOBS, name: "jobs".into() },
            MetadataRecord::TopicCreated { topic: LETTERS, name: "letters".into() },
            MetadataRecord::ConfigSet {
                resource: ConfigScope::Topic(LETTERS),
                name: DEAD_LETTERS_ENABLE.name.into(),
                value: "true".into(),
            },
        ];
        let mut image = MetadataImage::default();
        for record in topics.into_iter().chain(records) {
            image.apply(image.end(), &record).unwrap();
        }
        image
    }

    fn queue(name: &str, topic: &str, settings: &[(&str, &str)]) -> Arc<QueueImage> {
        let settings =
            settings.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        Arc::new(QueueImage::new(name, [topic.to_owned()].into(), settings))
    }

    fn live(queue: Arc<QueueImage>) -> MetadataRecord {
        MetadataRecord::QueueChanged { name: queue.name.clone(), queue: Some(queue), deleted: None }
    }

    fn deleted(topic: TopicId, progress: Vec<Progress>) -> MetadataRecord {
        let deleted = DeletedQueue {
            queue: queue("old", "jobs", &[]),
            deleted_ms: 0,
            topics: Vec::new(),
            progress: [(topic, progress)].into(),
            has_left_configs: false,
        };
        let deleted = Some(deleted.into());
        MetadataRecord::QueueChanged { name: "old".into(), queue: None, deleted }
    }

    #[test]
    fn plain_topic_has_no_holds_and_each_queue_has_one() {
        assert_eq!(of_queues(JOBS.partition(0), &image([])), []);
        let image = image(["a", "b"].map(|name| live(queue(name, "jobs", &[]))));
        assert_eq!(
            of_queues(JOBS.partition(0), &image),
            ["a", "b"].map(|name| Hold::Queue(name.into()))
        );
    }

    #[test]
    fn dead_letters_are_held_without_a_queue_and_until_their_own_queue_finishes_them() {
        let holds = |image| of_queues(LETTERS.partition(0), &image);
        assert_eq!(holds(image([])), [Hold::Queue("letters".into())]);
        let inspected = image([live(queue("inspect", "letters", &[]))]);
        assert_eq!(holds(inspected), [Hold::Queue("inspect".into())]);
    }

    #[test]
    fn only_dead_letters_without_a_copy_hold_their_jobs() {
        for (copies, is_held) in [("true", false), ("false", true)] {
            let settings = [(DEAD_LETTER_TOPIC, "letters"), (DEAD_LETTER_COPY, copies)];
            let image = image([live(queue("a", "jobs", &settings))]);
            let holds = of_queues(JOBS.partition(0), &image);
            assert_eq!(holds.contains(&Hold::DeadLettersIn(LETTERS)), is_held);
        }
    }

    #[test]
    fn deleted_queue_holds_its_unfinished_jobs_until_it_is_forgotten() {
        let progress =
            [vec![0..3, 5..7], vec![2..3, 5..7]].map(|finished| Progress { finished, end: 9 });
        let restorable = deleted(JOBS, progress.into());
        let holds =
            [0, 1, 2].map(|index| of_queues(JOBS.partition(index), &image([restorable.clone()])));
        assert_eq!(holds, [3, 0, 0].map(|offset| vec![Hold::DeletedQueue(offset)]));

        let forget =
            MetadataRecord::QueueChanged { name: "old".into(), queue: None, deleted: None };
        assert_eq!(of_queues(JOBS.partition(0), &image([restorable, forget])), []);
        let of_earlier_topic = deleted(TopicId::from_bytes([3; 16]), Vec::new());
        assert_eq!(of_queues(JOBS.partition(0), &image([of_earlier_topic])), []);
    }
}
