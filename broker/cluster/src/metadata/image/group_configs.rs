//! The group configs in the image.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use super::{ConfigMap, MetadataImage};

/// Bytes of memory besides strings: of a group with configs, and of one config.
const GROUP_SIZE: usize = 700;
const CONFIG_SIZE: usize = 32;

/// The configs of the groups that have any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupConfigs {
    by_group: RedBlackTreeMapSync<Arc<str>, ConfigMap>,
    size: u64,
}

impl GroupConfigs {
    pub(super) fn set(&mut self, group: &str, configs: &ConfigMap) {
        self.size -= self.by_group.get(group).map_or(0, |old| size_of(group, old));
        if configs.is_empty() {
            self.by_group.remove_mut(group);
        } else {
            self.size += size_of(group, configs);
            self.by_group.insert_mut(group.into(), configs.clone());
        }
    }
}

fn size_of(group: &str, configs: &ConfigMap) -> u64 {
    let sizes = configs.iter().map(|(name, value)| CONFIG_SIZE + name.len() + value.len());
    (GROUP_SIZE + group.len() + sizes.sum::<usize>()) as u64
}

impl MetadataImage {
    /// The configs that a group sets; empty if it has none.
    #[must_use]
    pub fn group_configs(&self, group: &str) -> &ConfigMap {
        static NONE: ConfigMap = ConfigMap::new();
        self.groups.by_group.get(group).unwrap_or(&NONE)
    }

    /// The groups that set any config, ordered by name.
    pub fn configured_groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.groups.by_group.keys()
    }

    /// Bytes of memory that all group configs and queues take.
    #[must_use]
    pub fn group_configs_size(&self) -> u64 {
        self.groups.size + self.queues.live_size
    }

    /// Bytes of memory that the deleted queues take.
    #[must_use]
    pub fn deleted_queues_size(&self) -> u64 {
        self.queues.deleted_size
    }
}
