//! The replicas that brokers report as not in sync.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_log::key::PartitionKey;

use crate::metadata::BrokerId;

/// One replica that is not in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LaggingReplica {
    /// The broker that hosts it.
    pub node: u32,
    /// The id of its topic.
    pub topic: [u8; 16],
    /// The index of its partition.
    pub partition: u32,
}

impl LaggingReplica {
    /// The replica of a partition on a broker.
    #[must_use]
    pub fn new(broker: BrokerId, key: PartitionKey) -> LaggingReplica {
        LaggingReplica { node: broker.0, topic: key.topic, partition: key.partition }
    }
}

/// The current report of each broker that names any replica. They are shared instead of merged,
/// because the controller takes them at every tick.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LagReports(pub Vec<Arc<BTreeSet<LaggingReplica>>>);

impl LagReports {
    /// Whether any report names the replica of a partition on a broker.
    #[must_use]
    pub fn contains(&self, broker: BrokerId, key: PartitionKey) -> bool {
        let replica = LaggingReplica::new(broker, key);
        self.0.iter().any(|report| report.contains(&replica))
    }
}
