//! Decides which of a partition's objects still continue into its log.

use std::ops::Range;

use synod_cluster::kafka_config::Tiering;
use synod_cluster::metadata::archive::{Archived, Repair};

/// The leader's log and settings.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    pub(super) tiering: Option<Tiering>,
    pub(super) generation: u64,
    pub(super) repair_id: u64,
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
    let is_copying = facts.tiering.is_some_and(|tiering| tiering.is_copying);
    let is_obsolete = if known.is_tiered {
        facts.tiering.is_none() || (!is_copying && known.tiered_end() == known.start)
    } else {
        known.generation != facts.generation
                || !(facts.local.start..=facts.kept_end).contains(&known.end())
                // The objects may have a value whose tombstone they would never get.
                || facts.removed_end > known.end().max(known.removed_end)
                || facts.max_size.is_some_and(|max_size| known.size() > max_size)
    };
    let mut next = Archived { generation: facts.generation, ..known.clone() };
    if is_obsolete {
        let start = facts.local.start;
        let repair = Repair::default();
        next = Archived { is_tiered: false, root: None, start, local_start: 0, repair, ..next };
    } else if next.is_tiered && facts.local.end < next.tiered_end() {
        next.local_start = next.tiered_end();
    }
    // The controller would keep a higher start, so that takes a version of its own.
    if is_copying && next.start >= known.start && !next.is_tiered {
        next.is_tiered = true;
        next.start = next.start.max(facts.local.start);
    }
    // A backup has uploaded open transactions. They are uploaded again with their outcomes.
    if next.is_tiered && (facts.stable_end >= next.end() || facts.kept_end < next.end()) {
        next.root = next.root.and_then(|root| root.within(&(0..next.stable_end)));
    }
    next.root.take_if(|root| root.end <= next.start);
    if next.root.is_none() {
        next.start = next.start.max(facts.local.start);
        next.stable_end = next.start;
    }
    if next.repair.id < facts.repair_id {
        let unchecked = if next.is_tiered { next.start..next.end() } else { 0..0 };
        next.repair = Repair { id: facts.repair_id, unchecked, unreadable: None };
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::leaf;

    const COPYING: Tiering =
        Tiering { is_copying: true, local_retention: None, local_retention_size: None };

    type Case = (&'static str, fn(&mut Archived, &mut Facts), &'static str);

    /// The store has the offsets 10..50, and the log 20..80, unless a case changes that.
    fn check(is_tiered: bool, cases: &[Case]) {
        for (case, change, expected) in cases {
            let root = Some(leaf(10..50));
            let mut known =
                Archived { is_tiered, start: 10, root, stable_end: 50, ..Archived::default() };
            let tiering = is_tiered.then_some(COPYING);
            let mut facts =
                Facts { tiering, local: 20..80, stable_end: 80, kept_end: 80, ..Facts::default() };
            change(&mut known, &mut facts);
            let next = reconcile(&known, &facts);
            let mut shown = format!("{:?}", next.start..next.end());
            shown.extend(next.is_tiered.then_some(" tiered"));
            shown.extend((next.local_start > 0).then(|| format!(" local {}", next.local_start)));
            let unchecked = next.repair.unchecked;
            shown.extend((!unchecked.is_empty()).then(|| format!(" unchecked {unchecked:?}")));
            assert_eq!(shown, *expected, "{case}");
        }
    }

    #[test]
    fn objects_of_a_backup_are_reused_only_while_the_log_continues_them() {
        check(
            false,
            &[
                ("appended", |_, _| {}, "10..50"),
                ("a full backup", |_, facts| facts.generation = 1, "20..20"),
                ("trimmed to their end", |_, facts| facts.local.start = 50, "10..50"),
                ("trimmed beyond it", |_, facts| facts.local.start = 51, "51..51"),
                ("recovered unsafely", |_, facts| facts.kept_end = 49, "20..20"),
                ("uploaded tombstones removed", |_, facts| facts.removed_end = 50, "10..50"),
                ("later tombstones removed", |_, facts| facts.removed_end = 51, "20..20"),
                ("compacted to a fraction", |_, facts| facts.max_size = Some(39), "20..20"),
                ("tiering enabled", |_, facts| facts.tiering = Some(COPYING), "20..50 tiered"),
            ],
        );
    }

    #[test]
    fn tiered_objects_are_dropped_only_on_request() {
        const PAUSED: Tiering = Tiering { is_copying: false, ..COPYING };
        check(
            true,
            &[
                ("appended", |_, _| {}, "10..50 tiered"),
                ("the last backup deleted", |_, facts| facts.generation = 1, "10..50 tiered"),
                ("a full backup", |_, facts| facts.repair_id = 1, "10..50 tiered unchecked 10..50"),
                ("copying disabled", |_, facts| facts.tiering = Some(PAUSED), "10..50 tiered"),
                ("the local log lost", |_, facts| facts.local = 0..0, "10..50 tiered local 50"),
                ("open transactions ended", |known, _| known.stable_end = 40, "10..40 tiered"),
                ("trimmed beyond them", |known, _| known.start = 60, "60..60 tiered"),
                ("tiering disabled", |_, facts| facts.tiering = None, "20..20"),
            ],
        );
    }
}
