//! S19: data is deleted only on request. A log's start offset never exceeds the one that a client
//! requested, and a partition's directory is removed only with its topic.

use std::collections::{BTreeMap, BTreeSet};

use synod_log::key::PartitionKey;

use crate::checks::violation::{Checked, demand};

pub(crate) const NAME: &str = "S19 deletion by decision";

/// Up to where clients had each partition deleted.
#[derive(Debug, Default)]
pub(crate) struct Deletion {
    allowed: BTreeMap<PartitionKey, u64>,
    /// Topics that decided records deleted.
    deleted: BTreeSet<[u8; 16]>,
    /// Directories that are durable on each broker's disk.
    owned: BTreeMap<usize, BTreeSet<PartitionKey>>,
}

impl Deletion {
    /// A client asks for the records before `end` to be deleted.
    pub(crate) fn allow(&mut self, key: PartitionKey, end: u64) {
        let allowed = self.allowed.entry(key).or_default();
        *allowed = end.max(*allowed);
    }

    pub(crate) fn allowed_end(&self, key: PartitionKey) -> u64 {
        self.allowed.get(&key).copied().unwrap_or(0)
    }

    /// A replica's log starts at `start`.
    pub(crate) fn check(
        &self,
        who: impl std::fmt::Display,
        key: PartitionKey,
        start: u64,
    ) -> Checked {
        let allowed = self.allowed_end(key);
        demand(NAME, start <= allowed, || {
            format!("the log of {key} on {who} starts at {start}; deletable was {allowed}")
        })
    }

    /// A record that deletes a topic is decided.
    pub(crate) fn decided(&mut self, topic: [u8; 16]) {
        self.deleted.insert(topic);
    }

    /// A broker's disk has a directory for sure.
    pub(crate) fn own(&mut self, broker: usize, key: PartitionKey) {
        self.owned.entry(broker).or_default().insert(key);
    }

    /// A broker has another disk, under another id.
    pub(crate) fn forget_all(&mut self, broker: usize) {
        self.owned.remove(&broker);
    }

    /// A broker has these directories.
    /// Those of which `is_released` holds may have gone to other brokers.
    pub(crate) fn observe_directories(
        &mut self,
        broker: usize,
        found: &[PartitionKey],
        is_released: impl Fn(PartitionKey) -> bool,
    ) -> Checked {
        let owned = self.owned.entry(broker).or_default();
        let gone: Vec<PartitionKey> =
            owned.iter().filter(|key| !found.contains(key)).copied().collect();
        for key in gone {
            demand(NAME, self.deleted.contains(&key.topic) || is_released(key), || {
                format!("the directory of {key} is gone from broker {}", broker + 1)
            })?;
            owned.remove(&key);
        }
        Ok(())
    }

    /// At the end: what was deleted by decision is gone from a broker.
    pub(crate) fn check_end(&self, broker: usize, found: &[PartitionKey]) -> Checked {
        for key in found {
            demand(NAME, !self.deleted.contains(&key.topic), || {
                format!("the directory of {key}, which was deleted, is left on {}", broker + 1)
            })?;
        }
        Ok(())
    }
}
