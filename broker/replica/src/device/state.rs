//! Decides whether the device has the bandwidth to write small batches twice.
//!
//! When the syncs of such batches queue up on a network volume, the broker's write rate is taken
//! for the volume's bandwidth, and larger syncs bypass the WAL. That lasts only while the WAL would
//! need more than this bandwidth for the same batches, so a wrong estimate corrects itself.
//!
//! A local disk always uses the WAL. It has no fixed bandwidth to measure: its syncs queue up
//! whenever another process writes, and many small syncs cost it more than a second copy.

use std::time::Duration;

use synod_cluster::config::WalBypass;
use synod_log::MIN_OPERATION_SIZE;

use crate::write_policy::Bottleneck;

/// Separates local disks from network volumes. Quicker syncs may run on a shard's thread, and
/// slower ones overlap.
pub const SLOW_SYNC: Duration = Duration::from_micros(500);

/// Rates are measured over this time.
pub(super) const PERIOD: Duration = Duration::from_secs(1);

/// Clients have filled a device when they need it for this share of the time.
pub(super) const FULL_SHARE: f64 = 0.8;

/// After this many periods the bandwidth is measured again, or a failed trial is repeated.
const PERIOD_COUNT: u32 = 64;

/// The baseline of the common cloud volumes.
const OPERATIONS_PER_SECOND: u64 = 3_000;

/// What a sync has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncKind {
    Wal,
    /// So few bytes of a segment that they overwrite preallocated zeros.
    Small,
    /// This many bytes that have bypassed the WAL.
    Group {
        size: u64,
    },
    Large,
}

/// A sync that has ended.
#[derive(Clone, Copy, Debug)]
pub struct SyncSample {
    pub kind: SyncKind,
    pub took: Duration,
    pub now_ms: u64,
    /// All bytes that the broker has written to files since its startup.
    pub written_size: u64,
}

/// A bandwidth is in bytes per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    UsingWal {
        periods_until_trial: u32,
    },
    /// A volume takes seconds to write what was queued. Only then does the gain show.
    TryingBypass {
        bandwidth: u64,
    },
    Bypassing {
        bandwidth: u64,
        periods_left: u32,
    },
}

impl Default for Phase {
    fn default() -> Phase {
        Phase::UsingWal { periods_until_trial: 0 }
    }
}

#[derive(Debug, Default)]
pub(super) struct Device {
    phase: Phase,
    /// The periods that followed the last failed trial. They double with each failure.
    backoff: u32,
    /// The duration of the quickest WAL sync.
    latency: Option<Duration>,
    /// Stands in for `latency` while the WAL is unused. It is less reliable, because a segment's
    /// sync may find that the kernel has written everything, so it forgets old syncs.
    quickest: Option<Duration>,
    /// Moving average of the duration of syncs.
    recent: Duration,
    period: Option<Period>,
}

/// The measurements since the last decision.
#[derive(Clone, Copy, Debug, Default)]
struct Period {
    began_ms: u64,
    written_before: u64,
    sync_time: Duration,
    /// The syncs whose bytes are written twice.
    small_time: Duration,
    small_count: u32,
    bypassed_size: u64,
}

impl Device {
    pub(super) fn handle_sync(&mut self, sample: SyncSample) {
        let SyncSample { kind, took, now_ms, written_size } = sample;
        self.recent = (self.recent * 3 + took) / 4;
        self.quickest = Some(self.quickest.map_or(took, |it| took.min(it + it / 64)));
        if kind == SyncKind::Wal {
            self.latency = Some(self.latency.map_or(took, |it| took.min(it)));
        }

        let next = Period { began_ms: now_ms, written_before: written_size, ..Period::default() };
        let period = self.period.get_or_insert(next);
        period.add(kind, took);
        let length = Duration::from_millis(now_ms.saturating_sub(period.began_ms));
        if length >= PERIOD {
            let ended = std::mem::replace(period, next);
            self.end_period(ended, length, written_size.saturating_sub(ended.written_before));
        }
    }

    pub(super) fn bottleneck(&self, bypass: WalBypass) -> Bottleneck {
        let is_queued = self.latency.is_some() && self.is_queued(self.recent);
        match (bypass, self.phase) {
            (WalBypass::Always, _) => Bottleneck::Bandwidth { operation_size: MIN_OPERATION_SIZE },
            (
                WalBypass::Auto,
                Phase::TryingBypass { bandwidth } | Phase::Bypassing { bandwidth, .. },
            ) => {
                // Batches of this size take as long in the WAL and in their segment as one
                // operation does.
                let size = bandwidth / OPERATIONS_PER_SECOND / 2;
                Bottleneck::Bandwidth { operation_size: size.max(MIN_OPERATION_SIZE) }
            }
            _ if self.is_remote() && !is_queued => Bottleneck::Latency,
            _ => Bottleneck::None,
        }
    }

    /// Whether the device has the latency of a network volume.
    pub(super) fn is_remote(&self) -> bool {
        self.latency.or(self.quickest).is_some_and(|latency| latency >= SLOW_SYNC)
    }

    /// Whether syncs of this duration spend most of it in a queue.
    fn is_queued(&self, took: Duration) -> bool {
        took > 3 * self.latency.unwrap_or(SLOW_SYNC)
    }

    fn end_period(&mut self, period: Period, length: Duration, written_size: u64) {
        // The bandwidth that the same batches would have needed with the WAL.
        let demand = ((written_size + period.bypassed_size) as f64 / length.as_secs_f64()) as u64;
        let is_busy = period.sync_time > length.mul_f64(FULL_SHARE);
        let is_saturated = is_busy && self.is_queued(period.small_time / period.small_count.max(1));
        self.phase = match self.phase {
            _ if !self.is_remote() => Phase::default(),
            Phase::UsingWal { periods_until_trial: 0 } if is_saturated => {
                Phase::TryingBypass { bandwidth: demand }
            }
            // A failed trial says nothing about the next load.
            Phase::UsingWal { .. } if !is_busy => {
                self.backoff = 0;
                Phase::default()
            }
            Phase::UsingWal { periods_until_trial } => {
                Phase::UsingWal { periods_until_trial: periods_until_trial.saturating_sub(1) }
            }
            Phase::TryingBypass { .. } if is_saturated => self.phase,
            Phase::TryingBypass { bandwidth } if demand >= bandwidth => {
                self.backoff = 0;
                Phase::Bypassing { bandwidth, periods_left: PERIOD_COUNT }
            }
            // Without any group, the trial has cost nothing.
            Phase::TryingBypass { .. } if period.bypassed_size == 0 => Phase::default(),
            Phase::TryingBypass { .. } => {
                self.backoff = (2 * self.backoff).clamp(1, PERIOD_COUNT);
                Phase::UsingWal { periods_until_trial: self.backoff }
            }
            Phase::Bypassing { bandwidth, periods_left: left @ 1.. } if demand >= bandwidth => {
                Phase::Bypassing { bandwidth, periods_left: left - 1 }
            }
            Phase::Bypassing { .. } => Phase::default(),
        };
        tracing::debug!(demand, is_saturated, device = ?self, "measured the device");
    }
}

impl Period {
    fn add(&mut self, kind: SyncKind, took: Duration) {
        self.sync_time += took;
        match kind {
            SyncKind::Wal | SyncKind::Small => {
                self.small_time += took;
                self.small_count += 1;
            }
            SyncKind::Group { size } => self.bypassed_size += size,
            SyncKind::Large => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Run {
        device: Device,
        last: SyncSample,
    }

    impl Run {
        fn new(latency_us: u64) -> Run {
            let took = Duration::from_micros(latency_us);
            let last = SyncSample { kind: SyncKind::Wal, took, now_ms: 0, written_size: 0 };
            let mut device = Device::default();
            device.handle_sync(last);
            Run { device, last }
        }

        /// One second of syncs, one after the other.
        fn sync(&mut self, kind: SyncKind, took_ms: u64, rate: u64) {
            for _ in 0..1000 / took_ms {
                self.last = SyncSample {
                    kind,
                    took: Duration::from_millis(took_ms),
                    now_ms: self.last.now_ms + took_ms,
                    written_size: self.last.written_size + rate * took_ms / 1000,
                };
                self.device.handle_sync(self.last);
            }
        }

        fn bypasses(&self) -> bool {
            matches!(self.device.bottleneck(WalBypass::Auto), Bottleneck::Bandwidth { .. })
        }
    }

    /// The number of 1,000 seconds without the WAL, which takes 60 MB/s in syncs of this duration.
    fn seconds_without_wal(latency_us: u64, sync_ms: u64, rate_without: u64) -> usize {
        let mut run = Run::new(latency_us);
        let mut count = 0;
        for _ in 0..1000 {
            if run.bypasses() {
                let expected = Bottleneck::Bandwidth { operation_size: 20_000 };
                assert_eq!(run.device.bottleneck(WalBypass::Auto), expected);
                run.sync(SyncKind::Group { size: rate_without }, 1000, rate_without);
                count += 1;
            } else {
                run.sync(SyncKind::Wal, sync_ms, 120_000_000);
            }
        }
        count
    }

    #[test]
    fn wal_is_bypassed_only_while_its_syncs_would_queue_and_that_is_faster() {
        assert!(seconds_without_wal(1_000, 10, 100_000_000) > 980);
        assert!(seconds_without_wal(1_000, 10, 58_000_000) < 25, "it is slower");
        assert_eq!(seconds_without_wal(1_000, 2, 100_000_000), 0, "the device is not saturated");
        assert_eq!(seconds_without_wal(8_000, 10, 100_000_000), 0, "it has a high latency");
    }

    #[test]
    fn local_disk_keeps_the_wal_while_another_process_slows_it_down() {
        assert_eq!(seconds_without_wal(200, 50, 100_000_000), 0);
    }

    #[test]
    fn idle_time_ends_the_wait_after_a_failed_trial() {
        for (idle_ms, is_tried) in [(0, false), (2_000, true)] {
            let mut run = Run::new(1_000);
            run.device.phase = Phase::UsingWal { periods_until_trial: PERIOD_COUNT };
            run.last.now_ms += idle_ms;
            (0..2).for_each(|_| run.sync(SyncKind::Wal, 100, 1_000));
            assert_eq!(run.bypasses(), is_tried);
        }
    }

    #[test]
    fn trial_is_judged_only_when_small_syncs_no_longer_queue() {
        let mut run = Run::new(1_000);
        for rate in [4_000, 1_000, 1_000] {
            run.sync(SyncKind::Wal, 100, rate);
            assert!(run.bypasses());
        }
        run.sync(SyncKind::Large, 100, 1_000);
        assert!(!run.bypasses());
    }

    #[test]
    fn syncs_overlap_only_after_many_slow_ones_in_a_row() {
        let mut device = Device::default();
        let mut sync = |count, took| {
            let sample = SyncSample { kind: SyncKind::Small, took, now_ms: 0, written_size: 0 };
            (0..count).for_each(|_| device.handle_sync(sample));
            device.bottleneck(WalBypass::Auto)
        };
        sync(1, SLOW_SYNC / 4);
        assert_eq!(sync(20, SLOW_SYNC * 10), Bottleneck::None);
        assert_eq!(sync(200, SLOW_SYNC * 2), Bottleneck::Latency);
        assert_eq!(sync(1, SLOW_SYNC / 2), Bottleneck::None);
    }

    #[test]
    fn setting_overrides_the_measurement() {
        let mut run = Run::new(1_000);
        assert!(matches!(run.device.bottleneck(WalBypass::Always), Bottleneck::Bandwidth { .. }));
        run.sync(SyncKind::Wal, 100, 1_000);
        assert!(run.bypasses());
        assert_eq!(run.device.bottleneck(WalBypass::Never), Bottleneck::None);
    }
}
