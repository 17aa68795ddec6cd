//! Chooses the id of a new schema.
//!
//! Records and the caches of clients outlive the log. After a restore, an unsafe recovery or a
//! failover to a mirror, they may have ids that the log lacks. So whenever the cluster's history is
//! not the one in which the last id was chosen, the next id skips far ahead.

use serde::{Deserialize, Serialize};
use synod_cluster::metadata::MetadataImage;

use crate::store::Store;

/// Clients keep an id in a signed integer.
pub(crate) const LARGEST: u32 = i32::MAX as u32;

/// More ids than the lost part of a history has used.
const GAP: u32 = 1 << 20;

/// A skip also has the time's milliseconds modulo this, so that two restores of one backup continue
/// at different ids. There are enough ids for at least 120 skips.
const SPREAD: u32 = 1 << 24;

/// Changes with each event after which others may know ids that this log lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History {
    /// A restore and a first mirror both raise the upper half of the producer ids.
    producer_id_range: u64,
    /// The data directories that unsafe recoveries have given up.
    written_off: Vec<u32>,
}

impl History {
    pub(crate) fn of(image: &MetadataImage) -> History {
        let lost = image.membership().into_iter().flat_map(|membership| &membership.written_off);
        History {
            producer_id_range: image.producer_id_end() >> 32,
            written_off: lost.map(|broker| broker.0).collect(),
        }
    }

    #[cfg(test)]
    pub(crate) fn after_losing(broker: u32) -> History {
        History { written_off: vec![broker], ..History::default() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    pub(crate) next: u32,
    /// `None` after an import, whose source may go on using the ids that follow.
    pub(crate) history: Option<History>,
}

impl Default for Cursor {
    fn default() -> Cursor {
        Cursor { next: 1, history: Some(History::default()) }
    }
}

/// `None` if no id is left.
pub(crate) fn choose(store: &Store, history: &History, wall_ms: i64) -> Option<u32> {
    let cursor = store.cursor();
    let mut first = cursor.next;
    if cursor.history.as_ref() != Some(history) {
        let skip = GAP + wall_ms.rem_euclid(SPREAD.into()) as u32;
        // An import may have brought an id near the largest.
        let is_usable = |start: &u32| *start <= LARGEST - 2 * SPREAD;
        first = Some(first.max(store.largest_id())).filter(is_usable).unwrap_or(first) + skip;
    }
    (first..=LARGEST).find(|id| store.entry(*id).is_none())
}
