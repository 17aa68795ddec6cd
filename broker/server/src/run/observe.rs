//! Takes a snapshot of the running broker for a metrics scrape.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use synod_cluster::failure_detection::status::BrokerStatus;
use synod_cluster::metadata::record::Listener;
use synod_cluster::metadata::{BrokerId, MetadataImage, PartitionImage, TopicImage};
use synod_mirror::describe;
use synod_replica::partition::ReplicaFault;
use synod_wire::health::MajorityLost;

use super::lags::Lags;
use super::observe_groups;
use crate::broker::Broker;
use crate::metrics::{
    BrokerSnapshot, BudgetSnapshot, DiskSpace, LogSnapshot, PartitionSnapshot, Snapshot, Source,
};

/// Reads the broker's shared views; never waits for a shard.
pub(super) struct Observer {
    broker: Arc<Broker>,
    lags: Arc<Lags>,
}

// A derived one would have the `Debug` code of the whole broker compiled for the trait object.
impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").finish_non_exhaustive()
    }
}

impl Observer {
    pub(super) fn new(broker: Arc<Broker>, lags: Arc<Lags>) -> Observer {
        Observer { broker, lags }
    }

    fn partition(
        &self,
        topic: &TopicImage,
        index: u32,
        partition: &PartitionImage,
        live: &BTreeSet<BrokerId>,
    ) -> PartitionSnapshot {
        let me = self.broker.id();
        let view = self.broker.directory().partition(topic.id, index);
        let ready = view.as_ref().filter(|view| view.leading_round().is_some());
        let led = match partition.leader == me {
            true => ready.is_some(),
            false => live.contains(&partition.leader),
        };
        PartitionSnapshot {
            topic: topic.name.clone(),
            partition: index,
            leader: led.then(|| partition.leader.as_wire()),
            is_told_here: teller(partition, live) == Some(me),
            is_preferred_leader: led
                && self.broker.image().preferred_leader(topic.id, partition) == partition.leader,
            replica_count: count(partition.replicas.len()),
            in_sync_count: ready.map_or(0, |view| count(view.in_sync_count())),
            leader_epoch: partition.round,
            schedule: ready.and_then(|view| view.schedule().as_ref()?.status.clone()),
            log: view.map(|view| LogSnapshot {
                start_offset: view.start(),
                end_offset: view.log_end(),
                high_watermark: view.high_watermark(),
                size: view.log().size(),
                total_size: view.reader().size(),
                last_stable_offset: view.last_stable_offset(),
                open_transactions: view.log().open_transaction_count() as u64,
                corrupt_count: view.corrupt_count(),
            }),
        }
    }

    fn budgets(&self, image: &MetadataImage) -> Vec<BudgetSnapshot> {
        let acls = BudgetSnapshot {
            name: "acls",
            used: image.security().size(),
            limit: self.broker.config().memory.acls.0,
            rejections: self.broker.metrics().security.limit_rejections.value(),
        };
        self.broker.state_budgets().all().into_iter().map(Into::into).chain([acls]).collect()
    }

    /// The brokers that are there. Without a majority nobody decides who is lost, and this broker
    /// counts those that it hears.
    fn live(&self, image: &MetadataImage, lost: Option<&MajorityLost>) -> BTreeSet<BrokerId> {
        let is_gone = |id: BrokerId| lost.is_some_and(|lost| lost.gone.contains(&id.as_wire()));
        let brokers = image.brokers().filter(|broker| !broker.lost && !is_gone(broker.id));
        brokers.map(|broker| broker.id).chain([self.broker.id()]).collect()
    }
}

/// The one broker that tells of a partition as a whole: its leader, else the first of its replicas
/// that is there, else the first broker.
fn teller(partition: &PartitionImage, live: &BTreeSet<BrokerId>) -> Option<BrokerId> {
    let mut candidates = [partition.leader].into_iter().chain(partition.replicas.iter().copied());
    candidates.find(|id| live.contains(id)).or_else(|| live.first().copied())
}

fn count(len: usize) -> u32 {
    u32::try_from(len).unwrap_or(u32::MAX)
}

impl Source for Observer {
    fn snapshot(&self) -> Snapshot {
        let image = self.broker.image();
        let condition = self.broker.condition();
        let live = self.live(&image, condition.majority_lost.as_ref());
        let address = |id: BrokerId| {
            let endpoint = image.broker(id).and_then(|broker| broker.endpoint(Listener::Kafka));
            endpoint.map_or_else(String::new, |endpoint| {
                let bound = self.broker.kafka_address().ip().to_string();
                format!("{}:{}", endpoint.host.as_deref().unwrap_or(&bound), endpoint.port)
            })
        };
        let mirrored = self.broker.mirrors().status().clone();
        let (config, stats) = (self.broker.config(), *self.broker.archive().stats());
        let BrokerStatus { total_size, free_size, is_full, .. } = *self.broker.watchdog().status();
        Snapshot {
            disk_stalled: condition.stall.is_some(),
            disk_full: is_full,
            lacks_object_store: self.broker.lacks_object_store(&image),
            majority_lost: condition.majority_lost.is_some(),
            impaired_replicas: ReplicaFault::ALL.map(|it| (it.name(), condition.count(it))).into(),
            brokers: live
                .iter()
                .map(|id| BrokerSnapshot { id: id.as_wire(), address: address(*id) })
                .collect(),
            disk: (total_size > 0).then_some(DiskSpace { total_size, free_size }),
            memory_used: self.broker.budget().used() as u64,
            budgets: self.budgets(&image),
            size_limit: Some(self.broker.config().memory.metrics.bytes()),
            groups: observe_groups::groups(&self.broker, &image, &self.lags),
            mirrors: image.mirrors().iter().map(|it| describe(&image, it, &mirrored)).collect(),
            archive: config
                .object_store
                .url
                .as_ref()
                .map(|_| (stats, synod_archive::status(&image, config))),
            memory_limit: self.broker.budget().total() as u64,
            partitions: image
                .topics()
                .flat_map(|topic| {
                    let partitions = (0u32..).zip(&topic.partitions);
                    partitions
                        .map(|(index, partition)| self.partition(topic, index, partition, &live))
                })
                .collect(),
        }
    }
}
