//! The target assignment: when it is computed, and from what.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_wire::Uuid;
use synod_wire::modern_groups::{Part, TargetAssignment, TargetEpoch};

use super::assignors::{Input, Subscriber, assign};
use super::draft::Draft;
use super::state::{by_topic, partitions};

impl Draft {
    /// Computes the target assignment if members or topics have changed. Unless it `is_urgent`,
    /// that happens once per assignment interval, so that many changes share one run.
    pub(super) fn update_target(&mut self, is_urgent: bool) {
        let last = self.group.target_epoch.clone().unwrap_or_default();
        if self.is_image_new
            && !self.group.needs_assignment()
            && hash(&self.subscribed()) != last.topics_hash
        {
            self.bump_epoch();
        }
        self.progress.checked_image = Some(self.image.end());
        let interval_ms = self.member_settings().assignment_interval_ms;
        if self.group.needs_assignment()
            && (is_urgent || self.has_passed(interval_ms, last.timestamp))
        {
            self.compute_target();
        }
    }

    /// The subscribed topics that exist, with their partition counts, ordered by id.
    fn subscribed(&self) -> Vec<(Uuid, i32)> {
        let names = self.group.subscribed_topics();
        let topics = names.iter().filter_map(|name| self.image.topic(name));
        let count = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
        let mut topics: Vec<_> =
            topics.map(|it| (Uuid(it.id.bytes()), count(it.partitions.len()))).collect();
        topics.sort_unstable();
        topics
    }

    /// Writes the targets that differ from the previous ones.
    fn compute_target(&mut self) {
        let (group, topics) = (self.group.clone(), self.subscribed());
        let index_of = |id: Uuid| topics.binary_search_by_key(&id, |topic| topic.0).ok();
        let partition_counts = topics.iter().map(|topic| topic.1).collect();
        let mut input = Input { partition_counts, subscriptions: Vec::new(), members: Vec::new() };
        let mut known = BTreeMap::new();
        for (id, member) in group.members() {
            let subscription = *known.entry((&member.topics, &member.regex)).or_insert_with(|| {
                let ids = group.topics_of(member).filter_map(|name| self.image.topic_id(name));
                input.subscriptions.push(ids.filter_map(|id| index_of(Uuid(id.bytes()))).collect());
                input.subscriptions.len() - 1
            });
            let previous = partitions(group.target(id)).filter_map(|(topic, index)| {
                let topic = index_of(topic)?;
                let is_subscribed = input.subscriptions[subscription].contains(&topic);
                (is_subscribed && (0..topics[topic].1).contains(&index)).then_some((topic, index))
            });
            input.members.push(Subscriber { subscription, previous: previous.collect() });
        }
        for ((id, _), mut slots) in group.members().zip(assign(group.assignor(), &input)) {
            slots.sort_unstable();
            let target = slots.into_iter().map(|(topic, index)| ((topics[topic].0, index), None));
            let partitions = by_topic(target);
            if partitions != group.target(id) {
                let target = Arc::new(TargetAssignment { partitions });
                self.write(Part::Target(id.clone(), Some(target)));
            }
        }
        let (epoch, topics_hash) = (group.epoch(), hash(&topics));
        let computed = TargetEpoch { epoch, timestamp: self.now_ms, topics_hash };
        self.write(Part::TargetEpoch(Some(Arc::new(computed))));
    }
}

/// Zero for no topics.
fn hash(topics: &[(Uuid, i32)]) -> i32 {
    let mut hasher = crc32fast::Hasher::new();
    for (id, partition_count) in topics {
        hasher.update(&id.0);
        hasher.update(&partition_count.to_be_bytes());
    }
    hasher.finalize().cast_signed()
}
