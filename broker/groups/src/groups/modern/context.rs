//! The coordinator's in-memory state for consumer groups and share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_cluster::kafka_config::{ConfigView, GroupSettings, StaticConfigs};
use synod_cluster::metadata::{BrokerId, MetadataImage};
use synod_wire::Str;

/// What a coordinator keeps in memory for consumer groups and share groups.
#[derive(Debug, Default)]
pub(in crate::groups) struct ModernContext {
    pub(in crate::groups) image: Arc<MetadataImage>,
    pub(super) statics: Arc<StaticConfigs>,
    pub(super) broker: Option<BrokerId>,
    /// The number of undecided joins of each group. They may change its type.
    pub(super) joining: BTreeMap<Str, usize>,
    /// Groups whose topics were compared with this image.
    pub(super) checked: BTreeSet<Str>,
}

impl ModernContext {
    pub(in crate::groups) fn set_image(&mut self, image: &Arc<MetadataImage>) {
        self.image = image.clone();
        self.checked.clear();
    }

    pub(super) fn settings(&self, group: &str) -> GroupSettings {
        let broker = self.broker.unwrap_or(BrokerId(0));
        GroupSettings::new(
            group,
            &ConfigView { image: &self.image, statics: &self.statics, broker },
        )
    }
}
