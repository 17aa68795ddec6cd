//! The conditions under which a copy may continue.

use std::ops::Range;

use synod_cluster::metadata::mirror::MirroredPartition;
use synod_cluster::planted::{PlantedBug, is_planted};

use crate::{Fault, Located};

const REMEDY: &str = "delete the topic here to copy it again";

/// Checks that the source's log still begins with the copy, which ends at `end`.
pub(super) fn check_prefix(
    known: &MirroredPartition,
    end: u64,
    source: &Located,
) -> Result<(), Fault> {
    match known.epoch_before(end) {
        Some(epoch @ 0..) if !is_planted(PlantedBug::DivergenceUnchecked) => {
            if source.epoch_end.is_some_and(|it| it.0 == epoch && it.1 >= end) {
                return Ok(());
            }
            let from = source.epoch_end.filter(|it| it.0 == epoch);
            let from = from.map_or(String::new(), |(_, from)| format!("from offset {from} "));
            Err(Fault::lasting(format!(
                "the source has diverged: it has lost copied records {from}up to offset {end}, as \
                 after an unclean leader election; keep them with `synod mirror failover`, or {REMEDY}"
            )))
        }
        _ => Ok(()),
    }
}

/// Before a reversed mirror copies its first batch: the end of the local log that the source lacks.
/// `epoch_end` gives the end of the local records up to a leader epoch.
pub(super) fn divergent_offsets(
    known: &MirroredPartition,
    end: u64,
    epoch_end: impl Fn(u32) -> u64,
) -> Option<Range<u64>> {
    let shared_end = known.shared_end.filter(|_| known.epoch_before(end).is_none())?;
    let same_end = known.shared_epoch.map_or(end, |epoch| epoch_end(epoch.cast_unsigned()));
    Some(same_end.min(shared_end).min(end)..end)
}

pub(super) fn check_shared(
    known: &MirroredPartition,
    divergent: Option<Range<u64>>,
) -> Result<(), Fault> {
    let Some(Range { start, end }) = divergent.filter(|it| !it.is_empty()) else { return Ok(()) };
    let cause = if known.shared_end == Some(start) { "never got" } else { "has other records at" };
    Err(Fault::lasting(format!(
        "the source {cause} offsets {start} to {} of this partition; save them and cut them off \
         with `synod mirror rewind`, or {REMEDY}",
        end - 1
    )))
}

pub(super) fn deleted(end: u64, source_start: u64) -> Fault {
    Fault::lasting(format!(
        "the source deleted offsets {end} to {} before they were copied; continue without them with \
         `synod mirror alter --skip-deleted`, or {REMEDY}",
        source_start - 1
    ))
}

/// Compaction removes a tombstone or a marker only `retention_ms` after it was written. A copy
/// that has been incomplete for longer may have a value or an open transaction without it.
pub(super) fn check_compaction(behind_ms: i64, retention_ms: i64) -> Result<(), Fault> {
    if behind_ms <= retention_ms {
        return Ok(());
    }
    Err(Fault::lasting(format!(
        "the copy has been behind for longer than delete.retention.ms ({retention_ms}), so it may \
         miss tombstones or transaction markers; accept that with `synod mirror alter \
         --skip-deleted`, or raise that setting at the source and {REMEDY}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare(
        known: &MirroredPartition,
        end: u64,
        epoch_end: impl Fn(u32) -> u64,
    ) -> Result<(), Fault> {
        check_shared(known, divergent_offsets(known, end, epoch_end))
    }

    #[test]
    fn a_copy_continues_only_where_the_source_has_its_last_epoch_up_to_its_end() {
        let epochs = vec![(0, -1), (5, 2), (20, 4)];
        let known = MirroredPartition { epochs, ..MirroredPartition::default() };
        let check = |end, epoch_end| {
            check_prefix(&known, end, &Located { epoch_end, ..Located::default() })
        };
        assert_eq!(check(5, None), Ok(()), "only gaps are copied");
        assert_eq!(check(20, Some((2, 20))), Ok(()), "the entry of epoch 4 has no batch");
        assert_eq!(check(21, Some((4, 30))), Ok(()));
        assert!(
            check(21, Some((4, 20))).unwrap_err().reason.contains("from offset 20 up to offset 21")
        );
        assert!(check(21, Some((2, 30))).unwrap_err().is_lasting);
        assert!(check(21, None).is_err());
    }

    #[test]
    fn a_reversed_copy_must_have_nothing_that_the_source_lacks() {
        let mut known = MirroredPartition { shared_end: Some(7), ..MirroredPartition::default() };
        assert_eq!(compare(&known, 7, |_| 7), Ok(()));
        assert!(compare(&known, 9, |_| 9).unwrap_err().reason.contains("never got offsets 7 to 8"));
        known.shared_epoch = Some(1);
        assert_eq!(compare(&known, 5, |_| 5), Ok(()), "it has only lost its end");
        assert!(
            compare(&known, 5, |_| 2)
                .unwrap_err()
                .reason
                .contains("other records at offsets 2 to 4")
        );
        known.epochs.push((7, 3));
        assert_eq!(compare(&known, 9, |_| 7), Ok(()));
    }
}
