//! The image as the state of a replicated log: the encoding of its records, and its snapshots.

use super::{MetadataImage, TopicImage};
use crate::limits::TOPICS_PER_CHANGE;
use crate::metadata::{MetadataRecord, TopicId};
use crate::state_log::{EncodedRecord, Parts, Restate, StateError, StateMachine};

/// Bytes of a snapshot for a topic with a short name and no settings, and for each partition.
const TOPIC_SIZE: usize = 100;
const PARTITION_SIZE: usize = 50;

/// Changing a partition in memory counts as replaying this many bytes. That is three times its
/// cost, so that a snapshot comes before earlier restarts have doubled the time of a replay.
const VISIT_COST: u64 = 48;

/// ACLs, users, quotas and group configs take this many times as much memory as their records.
const MEMORY_FACTOR: u64 = 4;

impl StateMachine for MetadataImage {
    type Record = MetadataRecord;

    /// A record takes some microseconds of every shard, whose producers wait meanwhile.
    const PROPOSAL_RECORDS: usize = TOPICS_PER_CHANGE;

    fn apply(&mut self, offset: u64, record: &MetadataRecord) -> Result<(), StateError> {
        Ok(self.apply(offset, record)?)
    }

    fn encode(record: &MetadataRecord) -> EncodedRecord {
        EncodedRecord { key: None, value: Some(record.encode()) }
    }

    fn decode(record: &EncodedRecord) -> Result<MetadataRecord, StateError> {
        let value = record.value.as_deref().ok_or("metadata record without a value")?;
        Ok(MetadataRecord::decode(value)?)
    }

    /// The cluster, then each topic, user, ACL, quota, group with configs and queue, then the end.
    fn parts(&self) -> Option<Parts<MetadataImage>> {
        let cluster: Restate<Self> = Box::new(|now| {
            let begun = |cluster| MetadataRecord::SnapshotBegun { cluster: Box::new(cluster) };
            now.cluster().map(begun).into_iter().collect()
        });
        let topics: Vec<TopicId> = self.topics.iter().map(|(id, _)| id).collect();
        let topics = topics.into_iter().map(|id| -> Restate<Self> {
            Box::new(move |now| {
                let topic = now.stored_topic(id).map(|it| Box::new(TopicImage::clone(it)));
                topic.map(|topic| MetadataRecord::TopicSnapshot { topic }).into_iter().collect()
            })
        });
        // What holds no longer was changed by a record since the snapshot began.
        let security = self.security.changes().into_iter().map(|it| -> Restate<Self> {
            Box::new(move |now| now.security.holds(&it).then(|| it.into()).into_iter().collect())
        });
        let groups: Vec<_> = self.configured_groups().cloned().collect();
        let groups = groups.into_iter().map(|group| -> Restate<Self> {
            Box::new(move |now| {
                let configs = now.group_configs(&group).clone();
                let record = MetadataRecord::GroupConfigured { group: group.to_string(), configs };
                Vec::from_iter(now.queue(&group).is_none().then_some(record))
            })
        });
        let queues = self.queue_names().into_iter().map(|name| -> Restate<Self> {
            Box::new(move |now| vec![now.queue_record(&name, now.queue(&name).cloned())])
        });
        let end: Restate<Self> = Box::new(|_| vec![MetadataRecord::SnapshotEnded]);
        let parts = [cluster].into_iter().chain(topics).chain(security).chain(groups);
        Some(Box::new(parts.chain(queues).chain([end])))
    }

    fn snapshot_size(&self) -> u64 {
        let topic_count = self.topic_count() + self.deleted_names.size();
        let topics = topic_count * TOPIC_SIZE + self.stored_partition_count() * PARTITION_SIZE;
        let others = self.security.size() + self.group_configs_size() + self.deleted_queues_size();
        topics as u64 + others / MEMORY_FACTOR
    }

    fn replay_cost(&self, record: &MetadataRecord) -> u64 {
        match record {
            MetadataRecord::LeadershipRenewed { .. } => {
                self.stored_partition_count() as u64 * VISIT_COST
            }
            _ => 0,
        }
    }

    fn is_whole(&self) -> bool {
        !self.is_partial
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::BrokerId;
    use crate::state_log::{AppliedState, StateLog, set_small_log_size};

    const BROKER: BrokerId = BrokerId(1);

    /// Decides the records, and then a snapshot if one is due. Returns the bytes of that snapshot.
    fn decide(log: &mut StateLog<MetadataImage>, records: &[MetadataRecord]) -> usize {
        let records: Vec<_> = records.iter().map(MetadataImage::encode).collect();
        log.handle_decided(log.end(), &records).unwrap().send();
        log.keep_short();
        let mut size = 0;
        while let Some(proposal) = log.poll_proposal() {
            log.handle_decided(proposal.base_offset, &proposal.records).unwrap().send();
            size += proposal.records.iter().flat_map(|it| &it.value).flatten().count();
        }
        size
    }

    #[test]
    fn large_requests_that_wait_together_are_proposed_one_at_a_time() {
        let mut log = StateLog::new(AppliedState::default());
        log.handle_leading();
        decide(&mut log, &[MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 0 }]);
        let renewals =
            vec![MetadataRecord::LeadershipRenewed { broker: BROKER }; TOPICS_PER_CHANGE];
        for records in [renewals.clone(), renewals] {
            log.submit(|_| (records, ()), drop);
        }
        assert_eq!(log.poll_proposal().unwrap().records.len(), TOPICS_PER_CHANGE);
    }

    #[test]
    fn restarts_of_a_broker_with_many_topics_lead_to_a_snapshot_but_creating_them_does_not() {
        set_small_log_size(10_000);
        let mut log = StateLog::new(AppliedState::default());
        log.handle_leading();
        decide(&mut log, &[MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 0 }]);
        for number in 2..1002u128 {
            let (topic, leader) = (TopicId::from_bytes(number.to_le_bytes()), BROKER);
            let replicas = vec![leader];
            let records = [
                MetadataRecord::TopicCreated { topic, name: format!("topic-{number}") },
                MetadataRecord::PartitionCreated {
                    topic,
                    partition: 0,
                    replicas,
                    leader,
                    round: 1,
                },
            ];
            assert_eq!(decide(&mut log, &records), 0, "the log holds no waste");
        }
        let restart = [MetadataRecord::LeadershipRenewed { broker: BROKER }];
        let size = (0..10).map(|_| decide(&mut log, &restart)).find(|size| *size > 0);
        let (size, estimate) = (size.expect("a snapshot") as u64, log.state().snapshot_size());
        assert!((estimate..2 * estimate).contains(&size), "{size} bytes, estimated {estimate}");
    }
}
