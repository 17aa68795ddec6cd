//! Partition reassignment.

use std::collections::BTreeMap;

use synod_wire::assignor::by_topic;
use synod_wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use synod_wire::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, OngoingTopicReassignment,
};

use super::Admin;
use super::topics::moved;
use crate::Error;
use crate::cluster::{PerPartition, TopicPartition};

/// A partition whose replicas are being changed.
///
/// ```
/// # use synod_client::admin::Reassignment;
/// fn is_copying(reassignment: &Reassignment) -> bool {
///     !reassignment.adding.is_empty()
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reassignment {
    /// The partition.
    pub partition: TopicPartition,
    /// All its replicas, including those being added and removed.
    pub replicas: Vec<i32>,
    /// Replicas being added.
    pub adding: Vec<i32>,
    /// Replicas that are removed when the reassignment completes.
    pub removing: Vec<i32>,
}

impl Admin {
    /// Reassigns these partitions to the brokers in `replicas`, preferred leader first. `None`
    /// cancels a reassignment in progress. Returns once the change is decided; copying continues in
    /// the background, and [`Admin::reassignments`] lists the unfinished partitions.
    ///
    /// ```no_run
    /// # use synod_client::cluster::TopicPartition;
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// let partition = TopicPartition::new("orders", 0);
    /// for (partition, result) in admin.reassign(&[partition], Some(&[4, 2, 3])).await? {
    ///     println!("{partition}: {result:?}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The controller did not respond, or rejected the request. Per-partition errors, such as
    /// `INVALID_REPLICA_ASSIGNMENT` or `NO_REASSIGNMENT_IN_PROGRESS`, are in the result.
    pub async fn reassign(
        &self,
        partitions: &[TopicPartition],
        replicas: Option<&[i32]>,
    ) -> Result<PerPartition<()>, Error> {
        self.reassign_each(partitions, |_| replicas.map(<[i32]>::to_vec)).await
    }

    /// As [`Admin::reassign`], with different replicas for each partition.
    pub async fn reassign_each(
        &self,
        partitions: &[TopicPartition],
        replicas: impl Fn(&TopicPartition) -> Option<Vec<i32>>,
    ) -> Result<PerPartition<()>, Error> {
        let partition = |topic: &str, partition_index| ReassignablePartition {
            partition_index,
            replicas: replicas(&TopicPartition::new(topic, partition_index)),
            ..ReassignablePartition::default()
        };
        let topics = by_topic(partitions.iter()).into_iter().map(|topic| ReassignableTopic {
            partitions: topic.partitions.iter().map(|it| partition(&topic.topic, *it)).collect(),
            name: topic.topic,
            ..ReassignableTopic::default()
        });
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: self.timeout_ms(),
            topics: topics.collect(),
            ..AlterPartitionReassignmentsRequest::default()
        };
        let context = || "replicas".to_owned();
        let response =
            self.change(&request, |response| moved(response.error_code, context)).await?;
        Error::check(response.error_code, context, response.error_message.as_deref())?;
        let mut results = BTreeMap::new();
        for topic in response.responses {
            for answer in topic.partitions {
                let partition = TopicPartition::new(&*topic.name, answer.partition_index);
                let (code, message) = (answer.error_code, answer.error_message.as_deref());
                let result = Error::check(code, || partition.to_string(), message);
                results.insert(partition, result);
            }
        }
        Ok(results)
    }

    /// The partitions whose replicas are being changed.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// for reassignment in admin.reassignments().await? {
    ///     println!("{} goes to {:?}", reassignment.partition, reassignment.adding);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The controller did not respond, or rejected the request.
    pub async fn reassignments(&self) -> Result<Vec<Reassignment>, Error> {
        let timeout_ms = self.timeout_ms();
        let request = ListPartitionReassignmentsRequest { timeout_ms, ..Default::default() };
        let context = || "replicas".to_owned();
        let response =
            self.change(&request, |response| moved(response.error_code, context)).await?;
        Error::check(response.error_code, context, response.error_message.as_deref())?;
        let of_topic = |topic: OngoingTopicReassignment| {
            let name = topic.name;
            topic.partitions.into_iter().map(move |it| Reassignment {
                partition: TopicPartition::new(&*name, it.partition_index),
                replicas: it.replicas,
                adding: it.adding_replicas,
                removing: it.removing_replicas,
            })
        };
        Ok(response.topics.into_iter().flat_map(of_topic).collect())
    }
}
