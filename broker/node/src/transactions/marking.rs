//! Which partitions of an ended transaction are sent its marker, and until when.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_log::batch::Marker;
use synod_log::key::PartitionKey;
use synod_wire::ErrorCode;

use super::{Ended, Outcome, TransactionError, TransactionRequest};
use crate::groups::TopicPartition;
use crate::metadata::{BrokerId, MetadataImage, TopicId};

/// Partitions of one transaction that lack their marker.
#[derive(Debug)]
pub(super) struct Marking {
    ended: Arc<Ended>,
    partitions: Vec<TopicPartition>,
}

impl Marking {
    /// All partitions of a transaction.
    pub(super) fn new(ended: Arc<Ended>) -> Marking {
        Marking { partitions: ended.partitions.iter().cloned().collect(), ended }
    }

    /// The partitions that are left, in order.
    pub(super) fn partitions(&self) -> &[TopicPartition] {
        &self.partitions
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
    /// deleted one has taken the transaction's records with it. No other refusal proves anything.
    pub(super) fn handle_answers(
        &mut self,
        image: &MetadataImage,
        answers: &BTreeMap<TopicPartition, ErrorCode>,
    ) -> Option<TransactionRequest> {
        let is_done = |partition: &mut TopicPartition| {
            let answer = answers.get(partition).copied();
            matches!(answer, Some(ErrorCode::NONE | ErrorCode::INVALID_PRODUCER_EPOCH))
                || leader(image, partition).is_none()
        };
        let done: BTreeSet<_> = self.partitions.extract_if(.., is_done).collect();
        let Ended { id, number, .. } = &*self.ended;
        (!done.is_empty()).then(|| TransactionRequest::Marked(id.clone(), *number, done))
    }

    /// A part for each broker that leads some of the partitions; under `None`, those that have to
    /// wait for a live leader.
    pub(super) fn by_leader(self, image: &MetadataImage) -> BTreeMap<Option<BrokerId>, Marking> {
        let mut parts = BTreeMap::new();
        for partition in self.partitions {
            let leader = leader(image, &partition).filter(|leader| image.is_live(*leader));
            let empty = || Marking { ended: self.ended.clone(), partitions: Vec::new() };
            parts.entry(leader).or_insert_with(empty).partitions.push(partition);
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
    use super::*;
    use crate::host::tests::image;
    use crate::transactions::Producer;

    #[test]
    fn only_the_last_coordinator_adds_partitions_and_only_those_that_it_knows() {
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
            let mut marking = Marking::new(Arc::new(Ended {
                id: "id".into(),
                number: 7,
                producer: Producer { id: 1, epoch: 0 },
                outcome: Outcome::Commit,
                coordinator_round: 2,
                partitions: [partition.clone()].into(),
            }));
            let answers = answer.map(|code| (partition, code)).into_iter().collect();
            let told = marking.handle_answers(&image("t"), &answers);
            assert_eq!(told.is_some(), is_done, "{topic}: {answer:?}");
            assert_eq!(marking.partitions().is_empty(), is_done);
        }
    }
}
