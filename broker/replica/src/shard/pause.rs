//! Holds back all appends of a shard for a moment, while a backup takes its cut.
//!
//! If all shards of a cluster are paused at one time, no record before their positions can depend
//! on a record after them. The logs then look as they would after a power cut.

use synod_cluster::limits::MAX_ROUND_TRIP_MS;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::Now;

use super::Shard;
use crate::calls::{PauseId, Positions};

/// A pause ends by itself after this time and two round trips, and its cut fails. It needs one.
const MAX_PAUSE_MS: u64 = 180;

#[derive(Debug, Default)]
pub(super) struct Pause {
    /// Ids ascend, so a late request cannot begin a pause again.
    id: PauseId,
    pub(super) deadline_ms: Option<u64>,
    positions: Positions,
}

impl Shard {
    /// `round_trip_ms` is that from the controller to the farthest broker.
    pub(super) fn pause(&mut self, id: PauseId, round_trip_ms: u64, now: Now) {
        if id > self.pause.id {
            for view in self.partitions.all().map(|it| it.view()) {
                view.set_unsaved(view.start().max(view.tiered_end())..view.log_end());
            }
            let led = self.partitions.all().filter_map(|it| Some((it.key(), it.position()?)));
            let longest_ms = MAX_PAUSE_MS + 2 * round_trip_ms.min(MAX_ROUND_TRIP_MS);
            let deadline_ms = self.pause.deadline_ms.or(Some(now.mono_ms + longest_ms));
            self.pause = Pause { id, deadline_ms, positions: led.collect() };
        }
    }

    /// Returns the positions if nothing has been appended since the pause began.
    pub(super) fn unpause(&mut self, id: PauseId) -> Option<Positions> {
        let next = (id >= self.pause.id).then(|| Pause { id, ..Pause::default() })?;
        let ended = std::mem::replace(&mut self.pause, next);
        (ended.id == id && ended.deadline_ms.is_some()).then_some(ended.positions)
    }

    pub(super) fn expire_pause(&mut self, now: Now) {
        if self.pause.deadline_ms.is_some_and(|it| it <= now.mono_ms) {
            self.unpause(self.pause.id);
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.pause.deadline_ms.is_some() && !is_planted(PlantedBug::CutWithoutPause)
    }
}
