//! Paginated reads of the change history, which feed watches.

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_etcd::messages::{Event, EventType, KeyValue};
use synod_etcd::{Error, KeyRange};

use super::Store;
use super::effort::{Effort, told_size};
use super::limits::{ANSWER_SIZE, BRIEF_READ_KEYS, PAGE_SIZE};
use super::version::Version;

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
pub fn event_size(event: &Event) -> usize {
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
    let (mut news, mut olds) = (Vec::new(), Vec::new());
    for (count, version) in store.versions_from(from).enumerate() {
        if version.mod_revision() > last && (size >= PAGE_SIZE || count >= BRIEF_READ_KEYS / 2) {
            page.end = version.mod_revision();
            break;
        }
        effort.look()?;
        last = version.mod_revision();
        if range.contains(&version.key) {
            let has_old = version.version != 1 && size <= ANSWER_SIZE;
            let old = has_old.then(|| store.past_value(&version.key, last - 1)).flatten();
            size += version.told_size() + old.as_ref().map_or(0, Version::told_size);
            olds.extend(old.map(|old| (news.len(), old)));
            news.push(version);
        }
    }
    page.is_bare = size > ANSWER_SIZE;
    let event = |kv: KeyValue| {
        let kind = if kv.is_deletion() { EventType::Delete } else { EventType::Put };
        Event { kind, kv, prev_kv: None }
    };
    page.events = effort.tell(store, news)?.into_iter().map(event).collect();
    if !page.is_bare {
        let (places, olds): (Vec<usize>, _) = olds.into_iter().unzip();
        for (place, old) in places.into_iter().zip(effort.tell(store, olds)?) {
            page.events[place].prev_kv = Some(old);
        }
    }
    Ok(page)
}
