//! The replication factor of topics that have none of their own: it follows the cluster's size.

use super::record::ConfigScope;
use super::{BrokerId, Membership, MetadataImage, MetadataRecord, TopicId, TopicImage};
use crate::limits::DEFAULT_REPLICAS;

/// The controller's note among the settings of a topic that was given fewer replicas than it should
/// have, for lack of brokers: how many it should have. Clients can neither see nor set it.
pub const WANTED_REPLICAS: &str = "synod.wanted.replicas";

/// The record that makes a new topic with `factor` replicas gain more, up to `wanted`.
#[must_use]
pub fn growth(topic: TopicId, factor: usize, wanted: usize) -> Option<MetadataRecord> {
    (factor < wanted).then(|| MetadataRecord::ConfigSet {
        resource: ConfigScope::Topic(topic),
        name: WANTED_REPLICAS.into(),
        value: wanted.to_string(),
    })
}

impl TopicImage {
    /// The replication factor that it reaches as brokers join.
    #[must_use]
    pub fn wanted_replicas(&self) -> Option<usize> {
        self.configs.get(WANTED_REPLICAS)?.parse().ok()
    }
}

impl MetadataImage {
    /// The registered brokers that are not drained, whether or not they are up.
    #[must_use]
    pub fn hosting_broker_count(&self) -> usize {
        self.brokers().filter(|broker| !self.is_drained(broker.id)).count()
    }

    /// The factor of a new topic. Voters count before they have registered, so that a cluster of
    /// three does not begin with topics on one disk.
    #[must_use]
    pub fn default_replication_factor(&self, membership: &Membership) -> usize {
        let is_awaited = |id: &&BrokerId| self.broker(**id).is_none();
        let awaited_count = membership.voters.iter().filter(is_awaited).count();
        (self.hosting_broker_count() + awaited_count).clamp(1, DEFAULT_REPLICAS)
    }
}
