//! One [`TopicConfig`] for all topics that override the same settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{ConfigView, TopicConfig};
use crate::metadata::image::ConfigMap;
use crate::metadata::internal_topics::is_internal;
use crate::metadata::{TopicImage, record::ConfigScope};

/// Most sets of overrides that are remembered. One more empties the cache.
const CAPACITY: usize = 256;

/// The topic settings that were last computed for one broker.
#[derive(Debug, Default)]
pub struct TopicConfigCache {
    /// The dynamic broker settings that they follow.
    defaults: [ConfigMap; 2],
    by_overrides: BTreeMap<ConfigMap, Arc<TopicConfig>>,
}

impl TopicConfigCache {
    /// The same value as [`TopicConfig::new`].
    pub fn get(&mut self, topic: &TopicImage, view: &ConfigView<'_>) -> Arc<TopicConfig> {
        let compute = || Arc::new(TopicConfig::new(topic, view));
        if is_internal(&topic.name) || topic.mirror_state().is_some() {
            return compute();
        }
        let scopes = [ConfigScope::Broker(view.broker), ConfigScope::AllBrokers];
        let defaults = scopes.map(|scope| view.image.configs(scope));
        if self.defaults.each_ref() != defaults || self.by_overrides.len() > CAPACITY {
            *self = Self { defaults: defaults.map(Clone::clone), by_overrides: BTreeMap::new() };
        }
        self.by_overrides.entry(topic.configs.clone()).or_insert_with(compute).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::kafka_config::StaticConfigs;
    use crate::metadata::{BrokerId, MetadataImage, MetadataRecord};

    #[test]
    fn topics_share_a_config_only_while_their_settings_are_equal() {
        let (statics, broker) = (StaticConfigs::new(&Config::default()).unwrap(), BrokerId(1));
        let topic = |name: &str, overrides: &[(&str, &str)]| TopicImage {
            name: name.into(),
            configs: overrides.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect(),
            ..TopicImage::metadata_log()
        };
        let topics = [
            topic("a", &[]),
            topic("b", &[]),
            topic("c", &[("retention.ms", "1")]),
            topic("__consumer_offsets", &[]),
        ];
        let set = |resource, value: &str| MetadataRecord::ConfigSet {
            resource,
            name: "log.retention.ms".into(),
            value: value.into(),
        };
        let (mut cache, mut image) = (TopicConfigCache::default(), MetadataImage::default());
        for record in [
            MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 0 },
            set(ConfigScope::AllBrokers, "2"),
            set(ConfigScope::Broker(broker), "3"),
        ] {
            image.apply(image.end(), &record).unwrap();
            let view = ConfigView { image: &image, statics: &statics, broker };
            let cached = topics.each_ref().map(|topic| cache.get(topic, &view));
            assert!(Arc::ptr_eq(&cached[0], &cached[1]));
            assert_eq!(cached, topics.each_ref().map(|it| Arc::new(TopicConfig::new(it, &view))));
        }
    }
}
