//! Sizes of replicas on the brokers' disks, and of partitions in both tiers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join, join_all};
use synod_client::Error;
use synod_client::admin::Admin;
use synod_client::cluster::{Partition, Topic, TopicPartition};
use synod_wire::messages::operate_cluster::OperateClusterRequest;
use tokio::time::timeout;

/// Longest wait for a broker's sizes.
const RESPONSE_TIME: Duration = Duration::from_secs(2);

/// Bytes of each replica, by partition and broker.
#[derive(Debug, Default)]
pub(crate) struct Sizes(BTreeMap<(TopicPartition, i32), u64>);

impl Sizes {
    /// Requests the sizes from these brokers. One that is down or denies the request is skipped.
    pub(crate) async fn request(admin: &Admin, brokers: impl IntoIterator<Item = i32>) -> Sizes {
        let requests = brokers.into_iter().map(async |id| {
            let dirs =
                timeout(RESPONSE_TIME, admin.log_dirs(id)).await.into_iter().flatten().flatten();
            dirs.flat_map(|dir| dir.replicas).map(move |it| ((it.partition, id), it.size))
        });
        Sizes(join_all(requests).await.into_iter().flatten().collect())
    }

    pub(crate) fn of_replica(&self, topic: &str, partition: i32, broker: i32) -> Option<u64> {
        self.0.get(&(TopicPartition::new(topic, partition), broker)).copied()
    }

    /// Of the largest replica that is known.
    fn of_partition(&self, topic: &Topic, partition: &Partition) -> Option<u64> {
        let replicas = partition.replicas.iter();
        replicas.filter_map(|id| self.of_replica(&topic.name, partition.index, *id)).max()
    }
}

/// Bytes of partitions, with their records in tiered storage.
#[derive(Debug)]
pub(crate) struct TotalSizes {
    local: Sizes,
    /// Only of tiered replicas. Kafka and older releases report none.
    tiered: Sizes,
}

impl TotalSizes {
    pub(crate) async fn request(admin: &Admin, brokers: BTreeSet<i32>) -> TotalSizes {
        let requests = brokers.iter().map(async |id| {
            (*id, timeout(RESPONSE_TIME, tiered_sizes(admin, *id)).await.ok().flatten())
        });
        let (mut local, responses) =
            join(Sizes::request(admin, brokers.clone()), join_all(requests)).await;
        let mut tiered = Sizes::default();
        for (id, response) in responses {
            if response.is_none() {
                // The broker's disk may have only a part of each partition.
                local.0.retain(|(_, broker), _| *broker != id);
            }
            for (topic, index, size) in response.into_iter().flatten() {
                tiered.0.insert((TopicPartition::new(topic, index), id), size);
            }
        }
        TotalSizes { local, tiered }
    }

    pub(crate) fn of_partition(&self, topic: &Topic, partition: &Partition) -> Option<u64> {
        self.tiered.of_partition(topic, partition).or(self.local.of_partition(topic, partition))
    }

    /// Whether a broker has reported the partition's size in both tiers.
    pub(crate) fn has_both_tiers(&self, topic: &Topic, partition: &Partition) -> bool {
        self.tiered.of_partition(topic, partition).is_some()
    }

    /// `None` unless the size of every partition is known.
    pub(crate) fn of_topic(&self, topic: &Topic) -> Option<u64> {
        topic.partitions.iter().map(|it| self.of_partition(topic, it)).sum()
    }

    /// The part of a topic that is on the disks.
    pub(crate) fn local_part(&self, topic: &Topic) -> Option<u64> {
        topic.partitions.iter().map(|it| self.local.of_partition(topic, it)).sum()
    }
}

/// `None` if the broker does not respond. The list is empty if it does not know the operation.
async fn tiered_sizes(admin: &Admin, broker: i32) -> Option<Vec<(String, i32, u64)>> {
    let request = OperateClusterRequest { operation: "\"tiered_sizes\"".into(), dry_run: true };
    match admin.cluster().broker(broker).await.ok()?.send(&request).await {
        Ok(response) => Some(serde_json::from_slice(&response.outlook).unwrap_or_default()),
        Err(Error::Unsupported { .. }) => Some(Vec::new()),
        Err(_) => None,
    }
}
