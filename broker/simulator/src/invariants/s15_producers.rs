//! S15, for producers: what a replica remembers of them equals the result of replaying the
//! partition's log.

use std::collections::{BTreeMap, VecDeque};

use synod_log::batch::BatchHeader;
use synod_log::key::PartitionKey;
use synod_log::producers::ProducerStates;

use super::s15_state::NAME;
use crate::checks::violation::{Checked, demand};

/// Batches that are remembered of each producer.
const REMEMBERED: usize = 5;

/// A batch: sequence number of its first record, and its base offset.
type Remembered = (i32, u64);

/// What the decided batches say of producers.
#[derive(Debug, Default)]
pub(crate) struct Producers {
    states: BTreeMap<PartitionKey, BTreeMap<i64, (i16, VecDeque<Remembered>)>>,
    /// Batches before these offsets may be forgotten.
    unstored_ends: BTreeMap<PartitionKey, u64>,
}

impl Producers {
    /// A batch is decided, as the next one of its partition.
    pub(crate) fn decided(&mut self, key: PartitionKey, header: &BatchHeader) {
        let Some(producer) = header.producer_id() else { return };
        let epoch = header.producer_epoch();
        let states = self.states.entry(key).or_default();
        let state = states.entry(producer).or_insert_with(|| (epoch, VecDeque::new()));
        if state.0 != epoch {
            *state = (epoch, VecDeque::new());
        }
        if !header.is_control() {
            state.1.push_back((header.base_sequence(), header.base_offset()));
        }
        if state.1.len() > REMEMBERED {
            state.1.pop_front();
        }
    }

    /// A process ended after it had deleted the batches before `end` on a full disk, and before it
    /// had space for their producers. That is a known gap (`docs/internals/storage.md`).
    pub(crate) fn note_unstored(&mut self, key: PartitionKey, end: u64) {
        let unstored_end = self.unstored_ends.entry(key).or_default();
        *unstored_end = end.max(*unstored_end);
    }

    /// At the end, on a replica that holds everything that was ever decided.
    pub(crate) fn check_end(
        &self,
        key: PartitionKey,
        who: impl std::fmt::Display,
        found: &ProducerStates,
    ) -> Checked {
        let found: BTreeMap<i64, (i16, VecDeque<Remembered>)> = found
            .iter()
            .map(|(producer, state)| {
                let batches = state.batches().map(|it| (it.first_sequence, it.base_offset));
                (producer, (state.producer_epoch, batches.collect()))
            })
            .collect();
        let expected = self.states.get(&key).cloned().unwrap_or_default();
        let unstored_end = self.unstored_ends.get(&key).copied().unwrap_or(0);
        let [found, expected] = [found, expected].map(|mut states| {
            states.retain(|_, (_, batches)| {
                batches.retain(|(_, base_offset)| *base_offset >= unstored_end);
                unstored_end == 0 || !batches.is_empty()
            });
            states
        });
        demand(NAME, found == expected, || {
            format!("{who} remembers of {key}'s producers {found:?}, its log says {expected:?}")
        })
    }
}
