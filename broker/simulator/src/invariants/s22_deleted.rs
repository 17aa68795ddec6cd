//! S22: after a deletion is acknowledged, no later leader serves the deleted records.

use std::collections::BTreeMap;

use synod_log::key::PartitionKey;

use crate::checks::violation::{Checked, demand};

pub(crate) const NAME: &str = "S22 deleted stays deleted";

/// Up to where clients were told that records are deleted, and by which rounds' leaders.
#[derive(Debug, Default)]
pub(crate) struct Deleted {
    told: BTreeMap<PartitionKey, BTreeMap<u32, u64>>,
}

impl Deleted {
    /// The leader of a round tells that the records before `start` are deleted.
    pub(crate) fn told(&mut self, key: PartitionKey, round: u32, start: u64) {
        let told = self.told.entry(key).or_default().entry(round).or_default();
        *told = start.max(*told);
    }

    /// The leader of a round serves what stands from `start` on. One that is superseded and does
    /// not know it yet has not heard what newer ones were asked.
    pub(crate) fn check(
        &self,
        who: impl std::fmt::Display,
        key: PartitionKey,
        round: u32,
        start: u64,
    ) -> Checked {
        let Some(told) = self.told.get(&key) else { return Ok(()) };
        let deleted_end = told.range(..=round).map(|(_, end)| *end).max().unwrap_or(0);
        demand(NAME, start >= deleted_end, || {
            format!("{who} serves {key} in round {round} from {start}; deleted is {deleted_end}")
        })
    }
}
