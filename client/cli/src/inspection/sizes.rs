//! Sizes of replicas on the brokers' disks.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use synod_client_core::admin::Admin;
use synod_client_core::cluster::{Partition, Topic, TopicPartition};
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

    /// The sum of each partition's largest replica, if every partition has a known one.
    pub(crate) fn of_topic(&self, topic: &Topic) -> Option<u64> {
        let largest = |it: &Partition| {
            it.replicas.iter().filter_map(|id| self.of_replica(&topic.name, it.index, *id)).max()
        };
        topic.partitions.iter().map(largest).sum()
    }
}
