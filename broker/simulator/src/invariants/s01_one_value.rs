//! S1: each (partition, offset) only ever has one value. This module keeps every value that any
//! replica has reported as decided; S6 and S10 also compare against those.

use std::collections::BTreeMap;

use synod_log::batch::BatchHeader;
use synod_log::key::PartitionKey;
use synod_replica::partition::Partition;

use crate::checks::violation::{Checked, Violation, demand};

pub(crate) const NAME: &str = "S1 one value per offset";

/// With one value per offset, no replica has a reason to stop as diverged.
pub(crate) fn check_none_diverged<'a>(
    who: impl std::fmt::Display,
    mut replicas: impl Iterator<Item = &'a Partition>,
) -> Checked {
    match replicas.find(|it| it.has_diverged()) {
        Some(it) => Err(Violation::new(NAME, format!("{who} stops {} as diverged", it.key()))),
        None => Ok(()),
    }
}

/// The decided log of one partition, as the first replica to know told of it.
#[derive(Debug, Default)]
pub(crate) struct Decided {
    /// Headers by base offset.
    batches: BTreeMap<u64, BatchHeader>,
    end: u64,
}

/// The decided logs of all partitions.
#[derive(Debug, Default)]
pub(crate) struct OneValue {
    partitions: BTreeMap<PartitionKey, Decided>,
}

impl Decided {
    /// The batch that begins at `base`.
    pub(crate) fn at(&self, base: u64) -> Option<&BatchHeader> {
        self.batches.get(&base)
    }
}

impl OneValue {
    pub(crate) fn partition(&self, key: PartitionKey) -> Option<&Decided> {
        self.partitions.get(&key)
    }

    pub(crate) fn end(&self, key: PartitionKey) -> u64 {
        self.partitions.get(&key).map_or(0, |decided| decided.end)
    }

    /// Something is decided up to `end`, in a log whose batches change later.
    pub(crate) fn note_end(&mut self, key: PartitionKey, end: u64) {
        let decided = self.partitions.entry(key).or_default();
        decided.end = decided.end.max(end);
    }

    /// A replica reports `header` as decided; true if nobody did before.
    pub(crate) fn observe(
        &mut self,
        who: impl std::fmt::Display,
        key: PartitionKey,
        header: &BatchHeader,
    ) -> Result<bool, Violation> {
        let decided = self.partitions.entry(key).or_default();
        let (base, end) = (header.base_offset(), header.end_offset());
        if base >= decided.end {
            demand(NAME, base == decided.end, || {
                format!("{who} skips {key} from {} to {base}", decided.end)
            })?;
            decided.batches.insert(base, *header);
            decided.end = end;
            return Ok(true);
        }
        self.compare(who, key, header).map(|()| false)
    }

    /// Holds a batch that somebody takes for decided against what is.
    pub(crate) fn compare(
        &self,
        who: impl std::fmt::Display,
        key: PartitionKey,
        header: &BatchHeader,
    ) -> Checked {
        let known = self.partitions.get(&key).and_then(|decided| decided.at(header.base_offset()));
        demand(NAME, known.is_some_and(|known| known.as_bytes() == header.as_bytes()), || {
            format!("{who} has {header:?} in {key}, decided is {known:?}")
        })
    }
}
