//! Disk space, clock and logging metrics.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use super::encode::{Encoder, Kind};
use crate::output::Stream;

/// The file system that holds the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// All bytes of it.
    pub total_size: u64,
    /// Bytes that the broker may still take.
    pub free_size: u64,
}

impl DiskSpace {
    /// That of the file system that holds `path`; `None` if the system does not tell.
    pub fn of(path: &Path) -> Option<DiskSpace> {
        let device = rustix::fs::statvfs(path).ok()?;
        let size = |blocks: u64| blocks.saturating_mul(device.f_frsize);
        Some(DiskSpace { total_size: size(device.f_blocks), free_size: size(device.f_bavail) })
    }
}

pub(super) fn disk(out: &mut Encoder, disk: Option<DiskSpace>) {
    let Some(DiskSpace { total_size, free_size }) = disk else { return };
    let help = "Size of the file system that holds the data directory.";
    out.single("synod_disk_size_bytes", Kind::Gauge, help, total_size);
    let help = "Bytes of the data directory's file system that are available to the broker.";
    out.single("synod_disk_free_bytes", Kind::Gauge, help, free_size);
}

/// Prometheus notes by its own clock when it read this, so the two can be compared.
pub(super) fn clock(out: &mut Encoder) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let help = "The broker's clock, in seconds since the Unix epoch.";
    out.single("synod_time_seconds", Kind::Gauge, help, now.as_secs_f64());
    let help = "How far the broker's clock is ahead of the time that the broker trusts.";
    let offset = crate::clock::error_ms() as f64 / 1000.0;
    out.single("synod_clock_offset_seconds", Kind::Gauge, help, offset);
}

pub(super) fn logging(out: &mut Encoder) {
    let help = "Lines that were dropped because stderr was blocked or failing.";
    let count = Stream::Stderr.dropped_count();
    out.single("synod_stderr_dropped_lines_total", Kind::Counter, help, count);
    let help = "Lines that were dropped because audit.file was blocked or failing.";
    let count = Stream::Audit.dropped_count();
    out.single("synod_audit_dropped_lines_total", Kind::Counter, help, count);
}
