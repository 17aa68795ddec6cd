//! S9: the last stable offset never goes back for a consumer that follows leader epochs.

use std::collections::BTreeMap;

use synod_log::key::PartitionKey;

use crate::checks::violation::{Checked, demand};

const NAME: &str = "S9 last stable offset";

/// The newest round in which each partition was served, and what its leader showed last.
#[derive(Debug, Default)]
pub(crate) struct StableOffset {
    seen: BTreeMap<PartitionKey, (u32, u64)>,
}

impl StableOffset {
    /// What a leader shows after its turn: any reader may ask then.
    pub(crate) fn observe(&mut self, key: PartitionKey, round: u32, shown: u64) -> Checked {
        let (newest, seen) = self.seen.entry(key).or_default();
        if round < *newest {
            return Ok(());
        }
        demand(NAME, shown >= *seen, || {
            format!("{key} showed {seen} in round {newest}, and shows {shown} in round {round}")
        })?;
        (*newest, *seen) = (round, shown);
        Ok(())
    }
}
