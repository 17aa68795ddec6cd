//! Decides which partitions of an ended transaction get its marker, and when to stop retrying.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_cluster::metadata::{BrokerId, MetadataImage, TopicId, TopicImage};
use synod_log::batch::Marker;
use synod_log::key::PartitionKey;
use synod_wire::ErrorCode;

use super::marker_targets::{alias, targets};
use super::{Ended, Outcome, TransactionError, TransactionRequest};
use crate::groups::TopicPartition;

/// Partitions of one transaction that lack their marker.
#[derive(Debug)]
pub(super) struct Marking {
    ended: Arc<Ended>,
    started_ms: Option<i64>,
    partitions: Vec<TopicPartition>,
    /// The targets of the request in flight, as it names them.
    addressed: Vec<(TopicPartition, PartitionKey)>,
    /// The targets that have the marker.
    marked: BTreeSet<PartitionKey>,
}

impl Marking {
    /// All partitions of a transaction.
    pub(super) fn new(ended: Arc<Ended>, started_ms: Option<i64>) -> Marking {
        let partitions = ended.partitions.iter().cloned().collect();
        Marking { ended, started_ms, partitions, addressed: Vec::new(), marked: BTreeSet::new() }
    }

    /// The partitions that are left, in order.
    pub(super) fn partitions(&self) -> &[TopicPartition] {
        &self.partitions
    }

    /// The partitions to name in the request for a part of [`Marking::by_leader`].
    pub(super) fn addressed(&self) -> impl Iterator<Item = &TopicPartition> {
        self.addressed.iter().map(|(name, _)| name)
    }

    /// The targets of a partition that lack the marker, with their leaders. An offline topic that
    /// was deleted before the transaction began must not block the topic that replaces it.
    fn unmarked<'a>(
        &'a self,
        image: &'a MetadataImage,
        at: &'a TopicPartition,
    ) -> impl Iterator<Item = (&'a TopicImage, PartitionKey, BrokerId)> {
        targets(image, &at.topic).filter_map(move |topic| {
            let key = topic.id.partition(u32::try_from(at.partition).ok()?);
            let known = topic.partition(key.partition).filter(|_| !self.marked.contains(&key))?;
            let is_skipped = topic.is_deleted()
                && topic.deleted_ms < self.started_ms
                && !image.has_live_majority(known.established());
            (!is_skipped).then_some((&**topic, key, known.leader))
        })
    }

    /// What each partition is sent.
    pub(super) fn marker(&self) -> Marker {
        let Ended { producer, outcome, coordinator_round, number, .. } = *self.ended;
        Marker {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            is_commit: outcome == Outcome::Commit,
            coordinator_epoch: i32::try_from(coordinator_round).unwrap_or(i32::MAX),
            number,
        }
    }

    /// Takes out the partitions that need no marker any more, and returns what tells the
    /// coordinator of them. One that knows a newer epoch of the producer had the marker before; a
    /// purged one has taken the transaction's records with it. No other refusal proves anything.
    pub(super) fn handle_answers(
        &mut self,
        image: &MetadataImage,
        answers: &BTreeMap<TopicPartition, ErrorCode>,
    ) -> Option<TransactionRequest> {
        for (name, key) in self.addressed.drain(..) {
            if let Some(&(ErrorCode::NONE | ErrorCode::INVALID_PRODUCER_EPOCH)) = answers.get(&name)
            {
                self.marked.insert(key);
            }
        }
        let mut partitions = std::mem::take(&mut self.partitions);
        let done: BTreeSet<_> =
            partitions.extract_if(.., |it| self.unmarked(image, it).next().is_none()).collect();
        self.partitions = partitions;
        let Ended { id, number, .. } = &*self.ended;
        (!done.is_empty()).then(|| TransactionRequest::Marked(id.clone(), *number, done))
    }

    /// A part for each broker that leads some of the partitions; under `None`, those that have to
    /// wait for a live leader. A partition with several targets goes to one leader at a time.
    pub(super) fn by_leader(self, image: &MetadataImage) -> BTreeMap<Option<BrokerId>, Marking> {
        let mut parts = BTreeMap::new();
        for at in &self.partitions {
            let mut targets = self.unmarked(image, at).peekable();
            let first = targets.peek().map(|it| it.2);
            let leader = first.filter(|leader| image.is_live(*leader));
            let part = parts.entry(leader).or_insert_with(|| Marking {
                ended: self.ended.clone(),
                started_ms: self.started_ms,
                partitions: Vec::new(),
                addressed: Vec::new(),
                marked: self.marked.clone(),
            });
            part.partitions.push(at.clone());
            for (topic, key, _) in targets.filter(|it| Some(it.2) == first) {
                let topic = alias(image, topic).unwrap_or_else(|| at.topic.clone());
                part.addressed.push((TopicPartition { topic, partition: at.partition }, key));
            }
        }
        parts
    }
}

/// Checks that a coordinator, which leads its `log` in that round, may add partitions to a
/// transaction. It has to know them from an image in which its round is the last. Every successor
/// is assigned after that, and knows them too: so a partition that a coordinator misses is deleted,
/// and never one that it has yet to hear of.
pub(super) fn check_adding(
    image: &MetadataImage,
    (log, leading_round): (PartitionKey, u32),
    partitions: &BTreeSet<TopicPartition>,
) -> Result<(), TransactionError> {
    let assigned = image.partition(TopicId::of(log), log.partition);
    if assigned.is_none_or(|it| leading_round < it.round) {
        return Err(TransactionError::NotCoordinator);
    }
    let are_known = partitions.iter().all(|it| leader(image, it).is_some());
    are_known.then_some(()).ok_or(TransactionError::Loading)
}

/// The leader of a partition, if that exists.
fn leader(image: &MetadataImage, at: &TopicPartition) -> Option<BrokerId> {
    let topic = image.topic(&at.topic)?;
    Some(topic.partition(u32::try_from(at.partition).ok()?)?.leader)
}

#[cfg(test)]
mod tests {
    use synod_cluster::metadata::MetadataRecord;
    use synod_replica::testing::image;

    use super::*;
    use crate::transactions::Producer;
    use crate::transactions::marker_targets::resolve;

    fn ended(partition: TopicPartition) -> Arc<Ended> {
        Arc::new(Ended {
            id: "id".into(),
            number: 7,
            producer: Producer { id: 1, epoch: 0 },
            outcome: Outcome::Commit,
            coordinator_round: 2,
            partitions: [partition].into(),
        })
    }

    #[test]
    fn only_the_current_coordinator_adds_partitions_and_only_known_ones() {
        let image = image("t");
        let topic = image.topic("t").unwrap();
        let (log, round) = (topic.id.partition(0), topic.partitions[0].round);
        let adds = |round, name: &str| {
            let partitions = [TopicPartition { topic: name.into(), partition: 0 }].into();
            check_adding(&image, (log, round), &partitions).is_ok()
        };
        assert!(adds(round, "t"));
        assert!(!adds(round - 1, "t") && !adds(round, "new"));
    }

    #[test]
    fn a_partition_is_sent_its_marker_until_it_has_it_or_is_deleted() {
        for (topic, answer, is_done) in [
            ("t", Some(ErrorCode::NONE), true),
            ("t", Some(ErrorCode::INVALID_PRODUCER_EPOCH), true),
            ("deleted", None, true),
            ("t", None, false),
            ("t", Some(ErrorCode::TRANSACTION_COORDINATOR_FENCED), false),
            ("t", Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), false),
            ("t", Some(ErrorCode::KAFKA_STORAGE_ERROR), false),
        ] {
            let partition = TopicPartition { topic: topic.into(), partition: 0 };
            let marking = Marking::new(ended(partition.clone()), None);
            let (_, mut marking) = marking.by_leader(&image("t")).pop_first().unwrap();
            let answers = answer.map(|code| (partition, code)).into_iter().collect();
            let told = marking.handle_answers(&image("t"), &answers);
            assert_eq!(told.is_some(), is_done, "{topic}: {answer:?}");
            assert_eq!(marking.partitions().is_empty(), is_done);
        }
    }

    #[test]
    fn an_offline_deleted_topic_holds_back_only_transactions_that_began_before_its_deletion() {
        let mut image = MetadataImage::clone(&image("t"));
        let topic = image.topic_id("t").unwrap();
        image.apply(image.end(), &MetadataRecord::TopicSoftDeleted { topic, time_ms: 5 }).unwrap();
        for (started_ms, is_done) in [(4, false), (6, true)] {
            let partition = TopicPartition { topic: "t".into(), partition: 0 };
            let mut marking = Marking::new(ended(partition), Some(started_ms));
            assert_eq!(marking.handle_answers(&image, &BTreeMap::new()).is_some(), is_done);
        }
        assert!(resolve(&image, "t").is_none());
        assert!(resolve(&image, &format!("t/{topic}")).is_none(), "the sender's image is older");
        assert!(resolve(&image, &format!("t(deleted)/{topic}")).is_some());
    }
}
