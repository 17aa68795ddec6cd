//! The racks that should lead a topic's partitions, and the resulting preferred leaders.

use super::image::ConfigMap;
use super::{BrokerId, MetadataImage, PartitionImage, TopicId};

/// The topic setting.
pub const LEADER_RACKS: &str = "leader.racks";

/// The setting of all brokers, for the topics that have none of their own.
pub const DEFAULT_LEADER_RACKS: &str = "synod.leader.racks";

/// Names separated by commas, the best first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderRacks<'a>(&'a str);

impl LeaderRacks<'_> {
    /// Whether any rack is named.
    #[must_use]
    pub fn are_named(self) -> bool {
        !self.0.is_empty()
    }

    /// The position of a broker's rack. Racks that are not named come last, and are equal.
    #[must_use]
    pub fn rank(self, image: &MetadataImage, broker: BrokerId) -> usize {
        self.position(image, broker).unwrap_or(usize::MAX)
    }

    fn position(self, image: &MetadataImage, broker: BrokerId) -> Option<usize> {
        let rack = self.are_named().then(|| image.broker(broker)?.rack.as_deref())??;
        self.0.split(',').position(|name| name == rack)
    }
}

impl MetadataImage {
    /// Those of a topic with these settings.
    #[must_use]
    pub fn leader_racks_with<'a>(&'a self, configs: &'a ConfigMap) -> LeaderRacks<'a> {
        let default = || self.default_configs().get(DEFAULT_LEADER_RACKS);
        LeaderRacks(configs.get(LEADER_RACKS).or_else(default).map_or("", String::as_str))
    }

    /// Those of a topic.
    #[must_use]
    pub fn leader_racks(&self, topic: TopicId) -> LeaderRacks<'_> {
        let topic = self.stored_topic(topic);
        topic.map(|topic| self.leader_racks_with(&topic.configs)).unwrap_or_default()
    }

    /// The replica to which a partition's leadership returns: the first one in the best of the
    /// named racks that can lead, or else the first of all.
    #[must_use]
    pub fn preferred_leader(&self, topic: TopicId, partition: &PartitionImage) -> BrokerId {
        self.preferred_among(topic, &partition.replicas)
    }

    /// The same for a partition that is about to get these replicas.
    #[must_use]
    pub fn preferred_among(&self, topic: TopicId, replicas: &[BrokerId]) -> BrokerId {
        let racks = self.leader_racks(topic);
        let ranked = replicas.iter().filter_map(|broker| {
            let position = racks.position(self, *broker)?;
            (self.is_live(*broker) && !self.is_in_maintenance(*broker))
                .then_some((position, *broker))
        });
        let best = ranked.min_by_key(|(position, _)| *position);
        best.map_or(replicas[0], |(_, broker)| broker)
    }

    /// The topics whose preferred leaders may have changed for a reason outside the topic.
    pub fn topics_with_new_preferences<'a>(
        &'a self,
        old: &'a MetadataImage,
    ) -> impl Iterator<Item = TopicId> + 'a {
        let state = |image: &'a MetadataImage| {
            image.brokers().map(|it| (it.id, &it.rack, it.lost, image.is_in_maintenance(it.id)))
        };
        let default = |image: &'a MetadataImage| image.default_configs().get(DEFAULT_LEADER_RACKS);
        let has_changed = default(self) != default(old) || state(self).ne(state(old));
        let topics = has_changed.then(|| self.topics_by_id()).into_iter().flatten();
        let has_racks =
            |image: &'a MetadataImage, configs| image.leader_racks_with(configs).are_named();
        let affected =
            topics.filter(move |it| has_racks(self, &it.configs) || has_racks(old, &it.configs));
        affected.map(|topic| topic.id)
    }
}
