//! The latency that no queue causes: a round trip between regions, or a disk's slow sync.
//!
//! A smaller window does not shorten it, so a window's target must allow for it. Only work that
//! follows a pause can raise it. Otherwise a standing queue would raise its own target.

use synod_cluster::limits::MAX_ROUND_TRIP_MS;

use super::TARGET_MS;

/// The target for work whose latency is `baseline_ms` without any queue. Work may wait for a sync
/// that has just begun before it gets its own, and a window needs some slack beyond that to grow.
pub fn target_ms(baseline_ms: u64) -> u64 {
    TARGET_MS.max(baseline_ms.min(MAX_ROUND_TRIP_MS) * 5 / 2)
}

/// The latency of the last work after a pause, or any lower one since.
#[derive(Debug, Default)]
pub struct Baseline {
    ms: u64,
    in_flight_count: usize,
    /// When work last ended.
    ended_ms: Option<u64>,
}

/// The beginning of one piece of work.
#[derive(Clone, Copy, Debug)]
pub struct Began {
    ms: u64,
    follows_pause: bool,
}

impl Began {
    pub fn elapsed_ms(self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.ms)
    }
}

impl Baseline {
    pub fn ms(&self) -> u64 {
        self.ms
    }

    pub fn begin(&mut self, now_ms: u64) -> Began {
        let follows_pause = self.in_flight_count == 0
            && self.ended_ms.is_none_or(|ended_ms| now_ms >= ended_ms + TARGET_MS);
        self.in_flight_count += 1;
        Began { ms: now_ms, follows_pause }
    }

    /// Takes a sample from work that has been written.
    pub fn finish(&mut self, began: Began, now_ms: u64) {
        let took_ms = began.elapsed_ms(now_ms);
        self.ms = if began.follows_pause { took_ms } else { self.ms.min(took_ms) };
        self.ended_ms = Some(now_ms);
    }

    /// Ends work that is finished or lost.
    pub fn end(&mut self) {
        self.in_flight_count -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn baseline_rises_only_after_a_pause_and_falls_at_once() {
        let mut baseline = Baseline::default();
        let mut now_ms = 0;
        for (pause_ms, took_ms, expected_ms) in [
            (0, 200, 200),
            (0, 900, 200),
            (0, 70, 70),
            (TARGET_MS - 1, 300, 70),
            (TARGET_MS, 300, 300),
        ] {
            let began = baseline.begin(now_ms + pause_ms);
            now_ms += pause_ms + took_ms;
            baseline.finish(began, now_ms);
            baseline.end();
            assert_eq!(baseline.ms(), expected_ms, "{pause_ms} {took_ms}");
        }
    }

    #[test]
    fn target_is_unchanged_on_one_site_and_bounded() {
        assert_eq!([0, 60, 200, 400, 9_000].map(target_ms), [150, 150, 500, 1_000, 1_000]);
    }
}
