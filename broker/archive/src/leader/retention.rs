//! Decides which of a partition's oldest objects are dropped.

use synod_node::metadata::archive::{Archived, Extent};

use super::Leader;
use crate::context::millis;

#[derive(Clone, Copy, Debug)]
pub(super) struct Retention {
    /// The records before this offset are deleted.
    start: u64,
    /// The records from this offset on are kept, whatever their age and size.
    floor: u64,
    oldest_ms: i64,
    /// Of the objects, without the records that are only local.
    max_size: u64,
}

impl Retention {
    /// `later_size` is that of all objects after this one.
    pub(super) fn has_expired(&self, extent: &Extent, later_size: u64) -> bool {
        let is_beyond_limits = extent.max_timestamp < self.oldest_ms || later_size >= self.max_size;
        extent.end <= self.start || (extent.end <= self.floor && is_beyond_limits)
    }
}

impl Leader {
    /// For objects that reach `end`. A backup needs none before `cut_start`.
    pub(super) fn retention(&self, next: &Archived, cut_start: u64, end: u64) -> Retention {
        let config = self.view.config();
        let image = self.archive.image();
        let applies = next.is_tiered && !image.catalog().is_backing_up();
        let has_limits = applies && config.delete && !image.catalog().is_retention_paused();
        let now_ms = self.archive.now().expiry_ms();
        let local_size = self.view.log().size_from(end);
        Retention {
            start: if applies { next.start } else { cut_start },
            floor: if has_limits { self.view.retention_floor().min(next.stable_end) } else { 0 },
            oldest_ms: config
                .retention
                .map_or(i64::MIN, |retention| now_ms.saturating_sub_unsigned(millis(retention))),
            max_size: config.retention_size.unwrap_or(u64::MAX).saturating_sub(local_size),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_expires_only_if_all_its_records_do() {
        let extent = Extent { max_timestamp: 1000, ..crate::testing::leaf(10..20) };
        let keeping = Retention { start: 19, floor: 20, oldest_ms: 1000, max_size: 501 };
        for (case, retention, has_expired) in [
            ("within all limits", keeping, false),
            ("trimmed", Retention { start: 20, floor: 0, ..keeping }, true),
            ("too old", Retention { oldest_ms: 1001, ..keeping }, true),
            ("the later ones are large enough", Retention { max_size: 500, ..keeping }, true),
            ("held back", Retention { floor: 19, oldest_ms: 1001, max_size: 0, ..keeping }, false),
        ] {
            assert_eq!(retention.has_expired(&extent, 500), has_expired, "{case}");
        }
    }
}
