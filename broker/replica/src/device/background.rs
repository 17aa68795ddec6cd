//! Gives background work the device time that clients leave.
//!
//! The work runs in steps. A step's size and duration show the speed of the device, and with it the
//! share of the time that the clients' bytes need. A pause after the step leaves them that share.
//! A step takes longer on a busy device, so the work yields more as acknowledgements slow down.

use super::state::{FULL_SHARE, PERIOD};
use super::window::TARGET_MS;

/// A step counts for at most this long, and no acknowledgement waits longer for the next one. Under
/// load, every acknowledgement takes the target time.
pub const MAX_STEP_MS: u64 = 2 * TARGET_MS;

const PERIOD_MS: u64 = PERIOD.as_millis() as u64;

#[derive(Debug, Default)]
pub(super) struct Background {
    /// The last period in which clients wrote.
    period: u64,
    /// Their bytes in that period, and in the one before.
    size: u64,
    size_before: u64,
    /// When the pauses so far end.
    free_ms: u64,
}

impl Background {
    pub(super) fn note_client_writes(&mut self, size: u64, now_ms: u64) {
        let period = now_ms / PERIOD_MS;
        if period > self.period {
            self.size_before = if period == self.period + 1 { self.size } else { 0 };
            self.size = 0;
            self.period = period;
        }
        self.size += size;
    }

    /// The clients' bytes in this period or in the last one, whichever is more.
    pub(super) fn client_rate(&self, now_ms: u64) -> u64 {
        match (now_ms / PERIOD_MS).saturating_sub(self.period) {
            0 => self.size.max(self.size_before),
            1 => self.size,
            _ => 0,
        }
    }

    pub(super) fn pause_ms(&self, size: u64, began_ms: u64, now_ms: u64) -> u64 {
        let took_ms = now_ms.saturating_sub(began_ms).clamp(1, MAX_STEP_MS) as f64;
        let speed = ((size * PERIOD_MS) as f64 / took_ms).max(1.0);
        // Small batches are written twice. Clients get twice that time: their rate shows only what
        // they have achieved, and could not rise again on a device without idle time.
        let demand = 4.0 * self.client_rate(now_ms) as f64;
        // Background work gets the rest of a full device, however much clients write.
        let client_share = (demand / speed).min(FULL_SHARE);
        (took_ms * client_share / (1.0 - client_share)).round() as u64
    }

    /// Pauses are served in order, so all kinds of work have one share and none starves.
    pub(super) fn charge(&mut self, size: u64, began_ms: u64, now_ms: u64) -> u64 {
        let pause_ms = self.pause_ms(size, began_ms, now_ms);
        if pause_ms == 0 {
            return now_ms;
        }
        let took_ms = now_ms.saturating_sub(began_ms).min(MAX_STEP_MS);
        self.free_ms = (self.free_ms + took_ms).max(now_ms) + pause_ms;
        self.free_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes that the device moves in a millisecond.
    const SPEED: u64 = 100_000;

    /// The number of steps in ten seconds, for kinds of work whose steps take these times.
    fn step_counts<const N: usize>(client_speed: u64, times_ms: [u64; N]) -> [u64; N] {
        let mut background = Background::default();
        background.note_client_writes(1000 * client_speed, 0);
        let mut due_ms = [1000; N];
        let mut counts = [0; N];
        for now_ms in 1000..=11_000 {
            background.note_client_writes(client_speed, now_ms);
            for (work, took_ms) in times_ms.into_iter().enumerate() {
                if now_ms == due_ms[work] + took_ms {
                    due_ms[work] = background.charge(took_ms * SPEED, due_ms[work], now_ms);
                    counts[work] += 1;
                }
            }
        }
        counts
    }

    #[test]
    fn work_takes_what_clients_leave_and_at_least_a_fifth() {
        for (client_speed, percent) in [(0, 100), (20, 100), (5_000, 80), (12_500, 50), (SPEED, 20)]
        {
            assert_eq!(step_counts(client_speed, [100]), [percent], "{client_speed} kB/s");
        }
    }

    #[test]
    fn all_work_progresses_within_one_share_while_clients_need_the_device() {
        assert_eq!(step_counts(0, [1, 4, 10]), [10_000, 2_500, 1_000]);
        let counts = step_counts(SPEED, [1, 4, 10]);
        assert!(counts.iter().all(|count| count.abs_diff(133) <= 2), "{counts:?}");
    }

    #[test]
    fn client_writes_count_until_the_end_of_the_next_second() {
        let mut background = Background::default();
        background.note_client_writes(7, 5_900);
        assert_eq!([5_900, 6_999, 7_000].map(|now_ms| background.client_rate(now_ms)), [7, 7, 0]);
        background.note_client_writes(1, 7_000);
        assert_eq!(background.client_rate(7_000), 1);
    }
}
