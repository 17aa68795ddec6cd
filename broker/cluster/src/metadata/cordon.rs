//! Broker settings that control the placement of replicas and leaders.

use super::record::{ConfigScope, MetadataRecord};
use super::{BrokerId, MetadataImage};

/// The broker setting by which an operator has all replicas moved away.
pub const DRAINED: &str = "synod.drained";

/// Kafka's setting for directories that get nothing new. A broker has one.
pub const CORDONED: &str = "cordoned.log.dirs";

/// A broker is to lead nothing, and is not replaced however long it is away.
pub const MAINTENANCE: &str = "synod.maintenance";

/// A broker, or each, is to take its share. The controller removes it when that is so.
pub const REBALANCING: &str = "synod.rebalancing";

/// Whether a setting holds the state of a cluster operation. Changing one moves replicas or
/// leaders.
#[must_use]
pub fn is_operation(name: &str) -> bool {
    [DRAINED, MAINTENANCE, REBALANCING].contains(&name)
}

/// The record that sets one of these, or takes it away.
pub fn flag(resource: ConfigScope, name: &str, is_set: bool) -> MetadataRecord {
    match is_set {
        true => MetadataRecord::ConfigSet { resource, name: name.into(), value: "true".into() },
        false => MetadataRecord::ConfigRemoved { resource, name: name.into() },
    }
}

impl MetadataImage {
    #[must_use]
    pub fn has_flag(&self, scope: ConfigScope, name: &str) -> bool {
        self.configs(scope).get(name).is_some_and(|value| value == "true")
    }

    #[must_use]
    pub fn is_in_maintenance(&self, broker: BrokerId) -> bool {
        self.has_flag(ConfigScope::Broker(broker), MAINTENANCE)
    }

    /// Whether the replicas of a broker are to be elsewhere.
    #[must_use]
    pub fn is_drained(&self, broker: BrokerId) -> bool {
        self.has_flag(ConfigScope::Broker(broker), DRAINED)
    }

    /// Whether a broker gets new replicas only where the others do not suffice.
    #[must_use]
    pub fn is_cordoned(&self, broker: BrokerId) -> bool {
        let names_dirs = self.own_setting(broker, CORDONED).is_some_and(|dirs| !dirs.is_empty());
        names_dirs || self.is_drained(broker)
    }

    fn own_setting(&self, broker: BrokerId, name: &str) -> Option<&String> {
        self.broker_configs(broker)?.get(name)
    }
}
