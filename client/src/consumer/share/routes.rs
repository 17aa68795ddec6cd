//! Which broker each assigned partition is fetched from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::request::Key;
use crate::Error;
use crate::cluster::{Metadata, TopicPartition};

/// The pause between metadata refreshes, and before a partition that failed is fetched again.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The pause after an error that a retry alone does not resolve.
const ERROR_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Routes {
    assigned: BTreeSet<Key>,
    /// Partitions that failed, and when they are fetched again.
    suspended: BTreeMap<Key, Instant>,
    /// The metadata of the last update; `None` after any other change.
    basis: Option<Arc<Metadata>>,
    pub(super) wants_refresh: bool,
}

impl Routes {
    pub(super) fn assign(&mut self, assigned: BTreeSet<Key>) {
        self.assigned = assigned;
        self.basis = None;
    }

    pub(super) fn suspend(&mut self, key: Key, error: &Error, now: Instant) {
        let pause = if error.is_retriable() { RETRY_PAUSE } else { ERROR_PAUSE };
        self.suspended.insert(key, now + pause);
        self.basis = None;
        self.wants_refresh = true;
    }

    /// When the next suspension ends.
    pub(super) fn resume_at(&self) -> Option<Instant> {
        self.suspended.values().copied().min()
    }

    /// The assigned partitions whose topics are known, with their leaders.
    pub(super) fn resolve(&self, metadata: &Metadata) -> Vec<(Key, TopicPartition, Option<i32>)> {
        let topics: BTreeMap<_, _> = metadata.topics().map(|topic| (topic.id, topic)).collect();
        let resolve = |&key: &Key| {
            let topic = topics.get(&key.0)?;
            let leader = topic.partition(key.1).and_then(|partition| partition.leader);
            Some((key, TopicPartition::new(topic.name.clone(), key.1), leader))
        };
        self.assigned.iter().filter_map(resolve).collect()
    }

    /// The partitions to fetch from each broker, if they may have changed.
    pub(super) fn update(
        &mut self,
        metadata: Arc<Metadata>,
        now: Instant,
    ) -> Option<BTreeMap<i32, BTreeMap<Key, TopicPartition>>> {
        let is_current = self.basis.as_ref().is_some_and(|basis| Arc::ptr_eq(basis, &metadata));
        if is_current && self.resume_at().is_none_or(|at| at > now) {
            return None;
        }
        self.suspended.retain(|_, until| *until > now);
        let mut by_leader: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        let mut led_count = 0;
        for (key, name, leader) in self.resolve(&metadata) {
            let Some(leader) = leader else { continue };
            led_count += 1;
            if !self.suspended.contains_key(&key) {
                by_leader.entry(leader).or_default().insert(key, name);
            }
        }
        self.wants_refresh |= led_count < self.assigned.len();
        self.basis = Some(metadata);
        Some(by_leader)
    }
}
