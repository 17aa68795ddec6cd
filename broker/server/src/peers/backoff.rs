//! Exponential backoff between a link's connection attempts.

use std::time::Duration;

use synod_log::random::Random;

use crate::limits::{DIAL_PAUSE, DIAL_PAUSE_LIMIT};

/// Pauses that double from [`DIAL_PAUSE`] to [`DIAL_PAUSE_LIMIT`], each shortened by up to a half
/// at random: brokers that lost each other at one moment do not all come back at one moment.
#[derive(Debug)]
pub(super) struct Backoff {
    pause: Duration,
    random: Random,
}

impl Backoff {
    pub(super) fn new(seed: u64) -> Backoff {
        Backoff { pause: DIAL_PAUSE, random: Random::new(seed) }
    }

    /// How long to wait this time.
    pub(super) fn next(&mut self) -> Duration {
        let pause = self.pause;
        self.pause = (pause * 2).min(DIAL_PAUSE_LIMIT);
        pause - pause.mul_f64(self.random.below(1024) as f64 / 2048.0)
    }

    /// The peer was reached: the next pause is a short one.
    pub(super) fn reset(&mut self) {
        self.pause = DIAL_PAUSE;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_the_limit_and_restarts_after_a_reset() {
        let mut backoff = Backoff::new(5);
        let mut full = DIAL_PAUSE;
        for _ in 0..20 {
            let pause = backoff.next();
            assert!(pause > full / 2 && pause <= full, "{pause:?} of {full:?}");
            full = (full * 2).min(DIAL_PAUSE_LIMIT);
        }
        assert_eq!(full, DIAL_PAUSE_LIMIT);
        backoff.reset();
        assert!(backoff.next() <= DIAL_PAUSE);
    }
}
