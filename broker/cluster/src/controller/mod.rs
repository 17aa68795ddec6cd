//! Controller handlers: pure functions from the image and a request to records and a response.
//!
//! A handler's image includes all earlier records, decided or in flight. Its own records are
//! decided atomically. The items of a request succeed or fail independently, and each sees the
//! changes of the items before it.

mod admission;
pub mod archive;
mod census;
pub mod codec;
mod compaction;
mod configs;
mod create_partitions;
mod create_topics;
mod delete_topics;
mod deletion_protection;
pub mod disks;
pub mod dispatch;
mod draft;
mod failover;
mod group_configs;
mod handover;
mod leadership;
mod lifecycle;
mod minorities;
pub mod mirrors;
mod operations;
mod outdated;
pub mod pacing;
pub mod placement;
pub mod plan;
pub mod queues;
mod replicas;
pub mod request;
pub mod reserve;
mod schedules;
mod security;
pub mod slow_leaders;
pub mod undelete;
mod upgrade;
mod voters;
mod yielding;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub use admission::admit;
pub use census::Census;
pub use compaction::compact;
pub use configs::alter_configs;
pub use create_partitions::create_partitions;
pub use create_topics::{create_topics, validate_topic_name};
pub use delete_topics::delete_topics;
pub use dispatch::{Answer, Ask, ControllerRequest};
pub use failover::{ASSIGNMENTS_PER_BATCH, Resignations, failover};
pub use handover::{elect_leaders, relieve, return_leadership, shut_down};
pub use lifecycle::{allocate_producer_ids, begin_control, register_broker};
pub use minorities::{losses, unblock};
pub use operations::operate;
pub use outdated::drop_outdated;
pub use replicas::{advance_replicas, begin_moves, change_replicas};
pub use request::{BeginControl, ProducerIdBlock, RegisterBroker};
pub use security::{ACL_LIMIT_MESSAGE, alter_security};
pub use voters::{awaits_vote, choose_voters};
pub use yielding::should_yield;

use crate::config::Config;
use crate::kafka_config::config_view::{ConfigView, StaticConfigs};
use crate::metadata::BrokerId;
use crate::metadata::error::AdminError;
use crate::metadata::image::MetadataImage;
use crate::metadata::internal_topics::replication_factors;
use crate::metadata::membership::Membership;
use crate::metadata::record::LEVEL;
use crate::state_log::Now;

/// Round of a partition's first leader assignment, unless a deleted topic had the same name.
/// 0 means "none yet" to the core.
pub const FIRST_ROUND: u32 = 1;

/// Partitions that one request may create, as in Kafka.
pub const PARTITIONS_PER_REQUEST: usize = 10_000;

/// What handlers need to know besides the image: the controller's own configuration, and the
/// brokers' free space.
#[derive(Clone, Debug)]
pub struct ControllerContext {
    /// This broker.
    pub broker: BrokerId,
    /// Partitions of a topic whose creator names no number.
    pub partition_count: u32,
    /// Replicas of a partition whose creator names no number; `None`: it follows the brokers.
    pub replication_factor: Option<u16>,
    /// Replication factors of the internal topics among three brokers or more.
    pub internal_replication_factors: BTreeMap<&'static str, u16>,
    /// Partitions that the cluster may have in all.
    pub partition_limit: usize,
    /// Bytes that ACLs, users and quotas may take.
    pub acls_limit: u64,
    /// After so long without a sign of life a broker's replicas are copied to others, if ever.
    pub replacement_delay: Option<Duration>,
    /// After so long with newer brokers only the cluster's version is raised, if ever.
    pub upgrade_delay: Option<Duration>,
    /// How long soft-deleted topics are kept.
    pub deleted_topic_retention: Duration,
    /// The time of the controller's latest turn.
    pub now: Now,
    /// Whether load is evened out without being asked.
    pub rebalances: bool,
    /// Whether `object_store.url` is set.
    pub has_object_store: bool,
    /// The newest version that this broker knows.
    pub level: u16,
    /// The membership that this broker started with.
    pub membership: Arc<Membership>,
    /// Defaults of topic settings in the broker's configuration.
    pub statics: StaticConfigs,
    /// As of the latest heartbeats.
    pub disks: disks::Disks,
}

impl ControllerContext {
    /// Takes what concerns the controller from the configuration.
    ///
    /// # Errors
    /// A default of a topic setting is not valid.
    pub fn new(config: &Config) -> Result<Self, AdminError> {
        Ok(Self {
            broker: BrokerId(config.node_id),
            partition_count: config.num_partitions,
            replication_factor: config
                .is_chosen("default_replication_factor")
                .then_some(config.default_replication_factor),
            partition_limit: config.limits.partitions,
            acls_limit: config.memory.acls.0,
            replacement_delay: Some(config.broker_replacement_delay).filter(|it| !it.is_zero()),
            upgrade_delay: Some(config.upgrade_delay).filter(|it| !it.is_zero()),
            deleted_topic_retention: config.deleted_topic_retention,
            now: Now::default(),
            rebalances: config.auto_rebalance,
            has_object_store: config.object_store.url.is_some(),
            level: LEVEL,
            internal_replication_factors: replication_factors(config),
            membership: Arc::new(Membership::of([(config.node_id, String::new(), String::new())])),
            statics: StaticConfigs::new(config)?,
            disks: disks::Disks::default(),
        })
    }

    /// The cluster's brokers.
    #[must_use]
    pub fn membership<'a>(&'a self, image: &'a MetadataImage) -> &'a Membership {
        image.membership().unwrap_or(&self.membership)
    }

    /// The values of settings on this broker.
    #[must_use]
    pub fn configs<'a>(&'a self, image: &'a MetadataImage) -> ConfigView<'a> {
        ConfigView { image, statics: &self.statics, broker: self.broker }
    }
}

#[cfg(test)]
mod tests;
