//! Facts about all partitions that the controller needs at each tick while a broker is down.

use std::collections::BTreeSet;

use crate::metadata::{BrokerId, MetadataImage};

/// Scans the partitions when it is asked, and at most once for each version of the metadata.
#[derive(Debug, Default)]
pub struct Census {
    /// The controller's round and the end of the metadata at the last scan.
    version: Option<(Option<u32>, u64)>,
    leaders: BTreeSet<BrokerId>,
    has_minority: bool,
}

impl Census {
    /// Whether a broker is assigned to lead any partition that has another replica.
    pub fn is_replaceable_leader(&mut self, image: &MetadataImage, broker: BrokerId) -> bool {
        self.update(image).leaders.contains(&broker)
    }

    /// The same as of the last scan, without a new one. True before the first.
    pub(super) fn was_replaceable_leader(&self, broker: BrokerId) -> bool {
        self.version.is_none() || self.leaders.contains(&broker)
    }

    /// Whether any partition lacks a live majority, of its old or of its new replicas.
    pub fn has_minority(&mut self, image: &MetadataImage) -> bool {
        self.update(image).has_minority
    }

    fn update(&mut self, image: &MetadataImage) -> &Census {
        let version = Some((image.controller_round(), image.end()));
        if self.version != version {
            *self = Census { version, ..Census::default() };
            for (_, partition) in image.partitions() {
                if *partition.replicas != [partition.leader] {
                    self.leaders.insert(partition.leader);
                }
                self.has_minority |= !image.has_live_majority(partition.established())
                    || !image.has_live_majority(&partition.replicas);
            }
        }
        self
    }
}
