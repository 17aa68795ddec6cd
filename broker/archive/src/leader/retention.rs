//! Decides which of a partition's oldest objects are dropped.

use synod_cluster::metadata::archive::{Archived, Extent};

use super::Leader;
use crate::context::millis;
use crate::fault::Result;
use crate::manifest::Editor;

#[derive(Clone, Copy, Debug)]
pub(super) struct Retention {
    /// The records before this offset are deleted.
    start: u64,
    /// The records from this offset on are kept, whatever their age and size.
    floor: u64,
    oldest_ms: i64,
    /// The default retention only reports old objects, because a queue may need them.
    is_default: bool,
    /// The built-in retention counts from the upload, which follows the append.
    counts_from_upload: bool,
    /// Of the objects, without the records that are only local.
    max_size: u64,
}

impl Retention {
    /// `later_size` is that of all objects after this one.
    pub(super) fn has_expired(&self, extent: &Extent, later_size: u64) -> bool {
        let is_beyond_limits =
            (self.is_old(extent) && !self.is_default) || later_size >= self.max_size;
        extent.end <= self.start || (extent.end <= self.floor && is_beyond_limits)
    }

    /// Whether the default retention deletes it, unless a queue needs it.
    pub(super) fn is_reported(&self, extent: &Extent) -> bool {
        self.is_default && extent.end <= self.floor && self.is_old(extent)
    }

    fn is_old(&self, extent: &Extent) -> bool {
        extent.max_timestamp < self.oldest_ms
            && (!self.counts_from_upload || extent.uploaded_ms < self.oldest_ms)
    }
}

impl Leader {
    /// Reports the end of the objects that are older than the default retention.
    pub(super) async fn report_old_objects(&self) -> Result {
        let known = self.archived();
        let retention = self.retention(&known, 0, known.end());
        let oldest = self.archive.oldest.borrow().get(&self.view.key()).map(|it| it.extent.clone());
        if oldest.is_some_and(|extent| retention.is_reported(&extent)) {
            // The edit is not finished, so it writes nothing.
            let mut manifest = Editor::open(&self.archive, "", known.root).await?;
            self.view
                .set_old_end(manifest.expire(|extent, _| retention.is_reported(extent)).await?);
        }
        Ok(())
    }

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
            is_default: config.has_default_retention,
            counts_from_upload: config.retains_from_append,
            max_size: config.retention_size.unwrap_or(u64::MAX).saturating_sub(local_size),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEPING: Retention = Retention {
        start: 19,
        floor: 20,
        oldest_ms: 1000,
        is_default: false,
        counts_from_upload: false,
        max_size: 501,
    };

    #[test]
    fn default_retention_only_reports_objects_with_an_old_upload() {
        let extent = Extent { uploaded_ms: 500, ..crate::testing::leaf(10..20) };
        let default = Retention { is_default: true, counts_from_upload: true, ..KEEPING };
        for (case, retention, has_expired, is_reported) in [
            ("chosen", Retention { oldest_ms: 100, ..KEEPING }, true, false),
            (
                "of the cluster",
                Retention { oldest_ms: 100, is_default: true, ..KEEPING },
                false,
                true,
            ),
            ("old", default, false, true),
            ("only old timestamps", Retention { oldest_ms: 100, ..default }, false, false),
            ("held back", Retention { floor: 19, ..default }, false, false),
            ("too large", Retention { oldest_ms: 0, max_size: 500, ..default }, true, false),
        ] {
            assert_eq!(retention.has_expired(&extent, 500), has_expired, "{case}");
            assert_eq!(retention.is_reported(&extent), is_reported, "{case}");
        }
    }

    #[test]
    fn object_expires_only_if_all_its_records_do() {
        let extent = Extent { max_timestamp: 1000, ..crate::testing::leaf(10..20) };
        let keeping = KEEPING;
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
