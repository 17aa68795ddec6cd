//! One [`TopicConfig`] for all topics that override the same settings, so that a changed default
//! is computed and stored once for all their partitions.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::TopicConfig;
use crate::metadata::internal_topics::is_internal;
use crate::metadata::{MetadataImage, TopicImage};

/// Unused entries are not looked for among fewer than this.
const MIN_PRUNED_COUNT: usize = 256;

/// Settings that are replaced in place when a default changes.
pub type SharedConfig = ArcSwap<TopicConfig>;

type Compute = dyn Fn(&MetadataImage, &TopicImage) -> Arc<TopicConfig> + Send;

/// The settings of a shard's topics.
pub struct SharedConfigs {
    compute: Box<Compute>,
    current: BTreeMap<Overrides, Arc<SharedConfig>>,
    /// Computed from earlier defaults.
    outdated: BTreeMap<Overrides, Arc<SharedConfig>>,
    /// A value was replaced since [`SharedConfigs::update`] last said so.
    has_changed: bool,
    /// How many entries were in use when the others were last dropped.
    used_count: usize,
}

/// A topic that stands for all topics with the same inputs to [`TopicConfig::new`].
struct Overrides(Arc<TopicImage>);

impl SharedConfigs {
    /// `compute` must use no more of a topic than [`TopicConfig::new`] does.
    pub fn new(
        compute: impl Fn(&MetadataImage, &TopicImage) -> Arc<TopicConfig> + Send + 'static,
    ) -> Self {
        let (compute, current, outdated) = (Box::new(compute), BTreeMap::new(), BTreeMap::new());
        Self { compute, current, outdated, has_changed: false, used_count: 0 }
    }

    /// The settings in force for a topic.
    pub fn get(&mut self, image: &MetadataImage, of: &Arc<TopicImage>) -> Arc<SharedConfig> {
        let key = Overrides(of.clone());
        if let Some(shared) = self.current.get(&key) {
            return shared.clone();
        }
        if self.current.len() >= MIN_PRUNED_COUNT.max(2 * self.used_count) {
            self.current.retain(|_, shared| Arc::strong_count(shared) > 1);
            self.used_count = self.current.len();
        }
        let earlier = self.outdated.remove(&key);
        self.insert(image, key, earlier)
    }

    /// The broker's dynamic settings have changed.
    pub fn handle_new_defaults(&mut self) {
        self.outdated.append(&mut self.current);
    }

    /// Whether all settings follow the latest defaults.
    pub fn is_current(&self) -> bool {
        self.outdated.is_empty()
    }

    /// Computes up to `count` outdated settings again. Returns true once all are current, if any of
    /// them has changed.
    pub fn update(&mut self, image: &MetadataImage, count: usize) -> bool {
        for _ in 0..count {
            let Some((key, shared)) = self.outdated.pop_first() else { break };
            self.insert(image, key, Some(shared));
        }
        self.is_current() && std::mem::take(&mut self.has_changed)
    }

    fn insert(
        &mut self,
        image: &MetadataImage,
        key: Overrides,
        earlier: Option<Arc<SharedConfig>>,
    ) -> Arc<SharedConfig> {
        let config = (self.compute)(image, &key.0);
        let shared = earlier.unwrap_or_else(|| Arc::new(ArcSwap::new(config.clone())));
        if *shared.load() != config {
            shared.store(config);
            self.has_changed = true;
        }
        self.current.insert(key, shared.clone());
        shared
    }
}

impl fmt::Debug for SharedConfigs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedConfigs").finish_non_exhaustive()
    }
}

impl Overrides {
    fn inputs(&self) -> impl Ord {
        let mirror = self.0.mirror_state().map(|it| it as u8);
        (
            &self.0.configs,
            is_internal(&self.0.name),
            mirror,
            self.0.is_deleted(),
            self.0.is_restoring(),
        )
    }
}

impl Ord for Overrides {
    fn cmp(&self, other: &Self) -> Ordering {
        self.inputs().cmp(&other.inputs())
    }
}

impl PartialOrd for Overrides {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Overrides {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Overrides {}

#[cfg(any(test, feature = "simulator"))]
impl SharedConfigs {
    /// For a broker with the default configuration.
    pub fn with_defaults() -> Self {
        let statics = super::StaticConfigs::new(&Default::default()).expect("defaults");
        Self::new(move |image, topic| {
            let broker = crate::metadata::BrokerId(1);
            Arc::new(TopicConfig::new(
                topic,
                &super::ConfigView { image, statics: &statics, broker },
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::metadata::record::ConfigScope;
    use crate::metadata::{BrokerId, MetadataRecord};

    fn topic(name: &str, overrides: &[(&str, &str)]) -> Arc<TopicImage> {
        let configs = overrides.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        Arc::new(TopicImage { name: name.into(), configs, ..TopicImage::metadata_log() })
    }

    fn formed() -> MetadataImage {
        let mut image = MetadataImage::default();
        let record = MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 0 };
        image.apply(0, &record).unwrap();
        image
    }

    fn set(image: &mut MetadataImage, resource: ConfigScope, name: &str, value: &str) {
        let record = MetadataRecord::ConfigSet { resource, name: name.into(), value: value.into() };
        image.apply(image.end(), &record).unwrap();
    }

    #[test]
    fn topics_with_equal_overrides_share_settings_that_follow_the_defaults() {
        let topics = [
            topic("a", &[]),
            topic("b", &[]),
            topic("c", &[("retention.ms", "1")]),
            topic("__consumer_offsets", &[]),
        ];
        let (mut configs, mut image) = (SharedConfigs::with_defaults(), formed());
        let shared = topics.each_ref().map(|topic| configs.get(&image, topic));
        assert_eq!(
            shared.each_ref().map(|it| Arc::ptr_eq(it, &shared[0])),
            [true, true, false, false]
        );
        for (scope, ms) in [(ConfigScope::AllBrokers, 2), (ConfigScope::Broker(BrokerId(1)), 3)] {
            set(&mut image, scope, "log.retention.ms", &ms.to_string());
            configs.handle_new_defaults();
            assert_eq!([(); 4].map(|()| configs.update(&image, 1)), [false, false, true, false]);
            let retentions = shared.each_ref().map(|it| it.load().retention);
            assert_eq!(retentions, [ms, ms, 1, ms].map(|ms| Some(Duration::from_millis(ms))));
        }
        set(&mut image, ConfigScope::AllBrokers, "max.connections", "5");
        configs.handle_new_defaults();
        assert!(!configs.update(&image, 3) && configs.is_current(), "no topic follows that");
    }

    #[test]
    fn settings_that_are_asked_for_during_an_update_are_current_and_count_as_changed() {
        let (mut configs, mut image) = (SharedConfigs::with_defaults(), formed());
        let shared = configs.get(&image, &topic("a", &[]));
        set(&mut image, ConfigScope::AllBrokers, "log.segment.bytes", "2000000");
        configs.handle_new_defaults();
        assert!(Arc::ptr_eq(&configs.get(&image, &topic("b", &[])), &shared));
        assert_eq!(shared.load().segment_size, 2_000_000);
        assert!(configs.update(&image, 0));
    }

    #[test]
    fn unused_settings_are_dropped() {
        let (mut configs, image) = (SharedConfigs::with_defaults(), formed());
        let used = configs.get(&image, &topic("a", &[]));
        for ms in 0..3 * MIN_PRUNED_COUNT {
            configs.get(&image, &topic("b", &[("retention.ms", &ms.to_string())]));
            assert!(configs.current.len() <= MIN_PRUNED_COUNT);
        }
        assert!(Arc::ptr_eq(&configs.get(&image, &topic("a", &[])), &used));
    }
}
