//! History, a page at a time: what watches are fed with.

use synod_etcd::messages::{Event, EventType};
use synod_etcd::{Error, KeyRange};

use super::Store;
use super::effort::{Effort, told_size};
use super::limits::{ANSWER_SIZE, BRIEF_READ_KEYS, PAGE_SIZE};
use crate::planted::{PlantedBug, is_planted};

synod_etcd::messages! {
    /// Asks what happened to some keys from a revision on. It waits a moment for that revision.
    /// From revision 0: only where the store stands, as a quorum confirms.
    ChangesRequest { 1 from: i64, 2 range: KeyRange }

    /// All events of the keys in the revisions `from..end`.
    Changes {
        1 from: i64,
        2 end: i64,
        3 events: Vec<Event>,
        /// Of the store.
        4 revision: i64,
        /// Of the store.
        5 compacted: i64,
        /// There are no events, since `from` is compacted.
        6 is_compacted: bool,
        /// The values before would not have fitted, and are left out.
        7 is_bare: bool,
    }
}

/// Bytes of an event in an answer, at most.
pub(super) fn event_size(event: &Event) -> usize {
    told_size(&event.kv) + event.prev_kv.as_ref().map_or(0, told_size)
}

/// The store has all events from the revision `swept` on.
pub(super) fn changes(
    store: &Store,
    ChangesRequest { from, range }: &ChangesRequest,
    swept: i64,
    effort: &mut Effort,
) -> Result<Changes, Error> {
    let (from, revision, compacted) = (*from, store.revision(), store.totals.compacted);
    let mut page = Changes { from, end: from, revision, compacted, ..Changes::default() };
    if from == 0 || (from < swept && !is_planted(PlantedBug::CompactedEventsSkipped)) {
        return Ok(Changes { is_compacted: from > 0, ..page });
    }
    // A leader that was superseded may know less than who asks.
    page.end = from.max(revision + 1);
    let (mut size, mut last) = (0, from);
    for (count, version) in store.versions_from(from).enumerate() {
        if version.mod_revision() > last && (size >= PAGE_SIZE || count >= BRIEF_READ_KEYS / 2) {
            page.end = version.mod_revision();
            break;
        }
        effort.look()?;
        last = version.mod_revision();
        if range.contains(&version.key) {
            let kind = if version.is_deletion() { EventType::Delete } else { EventType::Put };
            let has_old = version.version != 1 && !page.is_bare;
            let old = has_old.then(|| store.past_value(&version.key, last - 1));
            let prev_kv = old.flatten().map(|old| effort.whole(store, &old)).transpose()?;
            let event = Event { kind, kv: effort.whole(store, &version)?, prev_kv };
            size += event_size(&event);
            page.events.push(event);
        }
        if size > ANSWER_SIZE && !page.is_bare {
            page.is_bare = true;
            page.events.iter_mut().for_each(|event| event.prev_kv = None);
        }
    }
    Ok(page)
}
