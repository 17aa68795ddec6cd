//! Decides which of a partition's objects still continue into its log.

use std::ops::Range;

use synod_node::kafka_config::Tiering;
use synod_node::metadata::archive::Archived;

/// The leader's log and settings.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    pub(super) tiering: Option<Tiering>,
    pub(super) generation: u64,
    pub(super) local: Range<u64>,
    pub(super) stable_end: u64,
    /// The end of what the log has kept from the round of the last upload, and from earlier ones.
    pub(super) kept_end: u64,
    /// Up to where compaction has removed tombstones and markers.
    pub(super) removed_end: u64,
    /// For a compacted log: the size from which a new copy is worth its upload.
    pub(super) max_size: Option<u64>,
}

/// The state from which the next upload continues.
pub(super) fn reconcile(known: &Archived, facts: &Facts) -> Archived {
    let is_copying = facts.tiering.is_some_and(|it| it.is_copying);
    let is_obsolete = match known.is_tiered {
        true => facts.tiering.is_none() || (!is_copying && known.tiered_end() == known.start),
        false => {
            known.generation != facts.generation
                || !(facts.local.start..=facts.kept_end).contains(&known.end())
                // The objects may have a value whose tombstone they would never get.
                || facts.removed_end > known.end().max(known.removed_end)
                || facts.max_size.is_some_and(|it| known.size() > it)
        }
    };
    let mut next = Archived { generation: facts.generation, ..known.clone() };
    if is_obsolete {
        let start = facts.local.start;
        next = Archived { is_tiered: false, root: None, start, local_start: 0, ..next };
    } else if next.is_tiered && facts.local.end < next.tiered_end() {
        next.local_start = next.tiered_end();
    }
    // The controller would keep a higher start, so that takes a version of its own.
    if is_copying && next.start >= known.start && !std::mem::replace(&mut next.is_tiered, true) {
        next.start = next.start.max(facts.local.start);
    }
    // A backup has uploaded open transactions. They are uploaded again with their outcomes.
    if next.is_tiered && (facts.stable_end >= next.end() || facts.kept_end < next.end()) {
        next.root = next.root.and_then(|it| it.within(&(0..next.stable_end)));
    }
    next.root.take_if(|it| it.end <= next.start);
    if next.root.is_none() {
        (next.start, next.stable_end) =
            (next.start.max(facts.local.start), next.start.max(facts.local.start));
    }
    next
}
