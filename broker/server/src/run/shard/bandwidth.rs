//! Decides whether the device has the bandwidth to write small batches twice.
//!
//! When the syncs of such batches queue up, the broker's write rate is taken for the device's
//! bandwidth, and larger syncs bypass the WAL. That lasts only while the WAL would need more than
//! this bandwidth for the same batches. So a wrong estimate, for example on a machine that lacks
//! CPU time, corrects itself.

use std::time::{Duration, Instant};

use synod_log::MIN_OPERATION_SIZE;

use super::write_policy::SLOW_SYNC;

const PERIOD: Duration = Duration::from_secs(1);

/// After this many periods the bandwidth is measured again, or a failed attempt is repeated.
const PERIOD_COUNT: u32 = 64;

/// The baseline of the common cloud volumes.
const OPERATIONS_PER_SECOND: u64 = 3_000;

/// Shared by a broker's shards.
#[derive(Debug, Default)]
pub(in crate::run) struct Bandwidth {
    /// The duration of the quickest WAL sync.
    latency: Option<Duration>,
    /// When the period began, and the bytes written until then.
    began: Option<(Instant, u64)>,
    sync_time: Duration,
    /// The syncs whose bytes are written twice.
    small_time: Duration,
    small_count: u32,
    /// Bytes of this period that have bypassed the WAL.
    saved_size: u64,
    /// Bytes per second, while it is the bottleneck.
    limit: Option<u64>,
    /// Periods since `limit` has changed, and the number that must pass before it is set again.
    age: u32,
    backoff: u32,
}

impl Bandwidth {
    pub(super) fn note_sync(&mut self, took: Duration, is_written_twice: bool) {
        self.sync_time += took;
        if is_written_twice {
            (self.small_time, self.small_count) = (self.small_time + took, self.small_count + 1);
        }
    }

    pub(super) fn note_wal_sync(&mut self, took: Duration) {
        self.latency = Some(self.latency.map_or(took, |it| it.min(took)));
    }

    pub(super) fn note_group(&mut self, size: usize) {
        self.saved_size += size as u64;
    }

    /// Whether the device has the latency of a network volume. Only WAL syncs show that reliably: a
    /// segment's sync may find that the kernel has written everything.
    pub(super) fn is_remote(&self) -> Option<bool> {
        self.latency.map(|it| it >= SLOW_SYNC)
    }

    /// Whether syncs of this duration spend most of it in a queue.
    pub(super) fn is_queued(&self, took: Duration) -> bool {
        took > 3 * self.latency.unwrap_or_default().max(2 * SLOW_SYNC)
    }

    /// If bandwidth is the bottleneck, the size of batches that take as long in the WAL and in
    /// their segment as one operation does. `written_size` is the broker's total.
    pub(super) fn operation_size(&mut self, now: Instant, written_size: u64) -> Option<u64> {
        let (began, before) = *self.began.get_or_insert((now, written_size));
        if now - began >= PERIOD {
            self.end_period(now - began, written_size - before);
            let Bandwidth { latency, limit, age, backoff, .. } = *self;
            let began = Some((now, written_size));
            *self = Bandwidth { latency, began, limit, age, backoff, ..Bandwidth::default() };
        }
        self.limit.map(|it| (it / OPERATIONS_PER_SECOND / 2).max(MIN_OPERATION_SIZE))
    }

    fn end_period(&mut self, took: Duration, size: u64) {
        let demand = ((size + self.saved_size) as f64 / took.as_secs_f64()) as u64;
        let is_saturated = self.sync_time > took * 3 / 4
            && self.is_queued(self.small_time / self.small_count.max(1));
        tracing::debug!(demand, is_saturated, state = ?self, "measured the device");
        // A network volume takes seconds to write what was queued. Only then does the gain show.
        if is_saturated && self.limit.is_some() && self.age == 0 && self.is_remote() != Some(false)
        {
            return;
        }
        self.age = self.age.saturating_add(1);
        // Producers that the WAL has held back must then be clearly faster.
        let has_failed = self.age == 1 && self.limit > Some(demand * 4 / 5);
        match self.limit {
            None if is_saturated && self.age > self.backoff => {
                (self.limit, self.age) = (Some(demand), 0)
            }
            Some(limit) if has_failed || demand < limit || self.age >= PERIOD_COUNT => {
                // Without any group, the attempt has cost nothing.
                let must_wait = has_failed && self.saved_size > 0;
                self.backoff =
                    if must_wait { (2 * self.backoff).clamp(1, PERIOD_COUNT) } else { 0 };
                (self.limit, self.age) = (None, 0);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of 1,000 seconds without the WAL, which takes 60 MB/s in syncs of this duration.
    fn seconds_without_wal(latency_ms: u64, sync_ms: u64, rate_without: u64) -> usize {
        let (mut bandwidth, start, mut written) = (Bandwidth::default(), Instant::now(), 0);
        bandwidth.note_wal_sync(Duration::from_millis(latency_ms));
        let bypasses = |second: &u32| {
            let size = bandwidth.operation_size(start + *second * PERIOD, written);
            assert!(size.is_none_or(|it| it == 20_000));
            match size {
                Some(_) => bandwidth.note_group(rate_without as usize),
                None => (0..1000 / sync_ms)
                    .for_each(|_| bandwidth.note_sync(Duration::from_millis(sync_ms), true)),
            }
            written += size.map_or(120_000_000, |_| rate_without);
            size.is_some()
        };
        (0..1000).filter(bypasses).count()
    }

    #[test]
    fn wal_is_bypassed_only_while_its_syncs_would_queue_and_that_is_faster() {
        assert!(seconds_without_wal(1, 10, 100_000_000) > 980);
        assert!(seconds_without_wal(1, 10, 62_000_000) < 25, "it is hardly faster");
        assert_eq!(seconds_without_wal(1, 2, 100_000_000), 0, "the device is not saturated");
        assert_eq!(seconds_without_wal(8, 10, 100_000_000), 0, "the device has a high latency");
    }

    #[test]
    fn attempt_is_judged_only_when_small_syncs_no_longer_queue() {
        let (mut bandwidth, start) = (Bandwidth::default(), Instant::now());
        let bypasses = [0, 1, 2, 3, 4].map(|second| {
            bandwidth.note_sync(PERIOD, second < 4);
            bandwidth.operation_size(start + second * PERIOD, u64::from(second) << 20).is_some()
        });
        assert_eq!(bypasses, [false, true, true, true, false]);
    }
}
