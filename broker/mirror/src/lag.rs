//! How far a partition is behind its source, and how fast that changes.

use synod_cluster::state_log::Now;
use synod_replica::partition::PartitionView;
use synod_wire::mirror::MirrorLag;

/// Rates are averages over this time.
const WINDOW_MS: u64 = 2000;

/// An idle source responds once a second, so a complete copy of this age counts as current.
const CURRENT_MS: u64 = 2500;

#[derive(Debug, Default)]
pub(crate) struct Lag {
    /// The source's last known high watermark, and since when it has been that.
    pub(crate) source_end: Option<(u64, u64)>,
    /// The oldest high watermark of the source that is not copied, and when it was seen.
    awaited: Option<(u64, Now)>,
    /// The last time at which the source had no more than is copied by now.
    pub(crate) synced: Option<Now>,
    /// Bytes that were appended in the current window.
    pub(crate) copied_size: u64,
    /// When the window began, and the lag in offsets then.
    window: Option<(u64, u64)>,
    last: MirrorLag,
}

impl Lag {
    /// The source has reported its high watermark.
    pub(crate) fn handle_source_end(&mut self, end: u64, now: Now) {
        if self.source_end.is_none_or(|(known, _)| known != end) {
            self.source_end = Some((end, now.mono_ms));
        }
        if self.awaited.is_none_or(|(awaited, _)| awaited >= end) {
            self.awaited = Some((end, now));
        }
    }

    /// `stored_ms` is the metadata's older value of [`Lag::synced`].
    pub(crate) fn measure(&mut self, view: &PartitionView, stored_ms: i64, now: Now) -> MirrorLag {
        let end = view.high_watermark();
        if let Some((_, seen)) = self.awaited.take_if(|(awaited, _)| *awaited <= end) {
            self.synced = Some(seen);
        }
        let records = self.source_end.map_or(0, |(source_end, _)| source_end.saturating_sub(end));
        let offset_size =
            view.reader().size() as f64 / end.saturating_sub(view.start()).max(1) as f64;
        let (began_ms, records_then) = *self.window.get_or_insert((now.mono_ms, records));
        if now.mono_ms >= began_ms + WINDOW_MS {
            let seconds = (now.mono_ms - began_ms) as f64 / 1000.0;
            let shrunk = (records_then as f64 - records as f64) * offset_size;
            self.last.shrinking_bytes_per_second = (shrunk / seconds) as i64;
            self.last.bytes_per_second =
                (std::mem::take(&mut self.copied_size) as f64 / seconds) as u64;
            self.window = Some((now.mono_ms, records));
        }
        let ms = match self.synced.map(|it| now.mono_ms - it.mono_ms) {
            Some(age_ms) if records == 0 && age_ms <= CURRENT_MS => 0,
            Some(age_ms) => age_ms,
            None if stored_ms > 0 => now.wall_ms.saturating_sub(stored_ms).max(0).unsigned_abs(),
            None => 0,
        };
        MirrorLag { records, bytes: (records as f64 * offset_size) as u64, ms, ..self.last }
    }
}
