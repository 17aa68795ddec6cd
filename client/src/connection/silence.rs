//! Since when a connection keeps us waiting, and until when it has said that it will.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The value for: nothing is awaited.
const IDLE: u64 = u64::MAX;

/// No broker makes a client wait for ever by one word.
const MAX_THROTTLE: Duration = Duration::from_secs(300);

/// Written by the connection's driver, read by whoever wonders whether the broker still lives.
#[derive(Debug)]
pub(super) struct Silence {
    opened: Instant,
    /// Microseconds from `opened` to the moment from which the present wait counts, or [`IDLE`].
    waiting_since: AtomicU64,
    /// Microseconds from `opened` until which the broker reads nothing, for a quota; 0: never.
    muted_until: AtomicU64,
}

impl Silence {
    pub(super) fn new() -> Self {
        Self {
            opened: Instant::now(),
            waiting_since: AtomicU64::new(IDLE),
            muted_until: AtomicU64::new(0),
        }
    }

    /// Something was sent after nothing, or an answer came; `waiting`: more answers have to come.
    pub(super) fn set_waiting(&self, waiting: bool) {
        let since = if waiting { self.elapsed() } else { IDLE };
        // A number that stands for itself: nothing else is read on the strength of it.
        self.waiting_since.store(since, Ordering::Relaxed);
    }

    /// An answer that came at this time asks for a pause of `ms` (KIP-219).
    pub(super) fn handle_throttle(&self, came: Instant, ms: i32) {
        if let Ok(ms @ 1..) = u64::try_from(ms) {
            let until = came - self.opened + Duration::from_millis(ms).min(MAX_THROTTLE);
            self.muted_until.fetch_max(until.as_micros() as u64, Ordering::Relaxed);
        }
    }

    /// The end of the last pause that was asked for, which may be past.
    pub(super) fn muted_until(&self) -> Option<Instant> {
        let until = self.muted_until.load(Ordering::Relaxed);
        (until > 0).then(|| self.opened + Duration::from_micros(until))
    }

    /// What is left of that pause.
    pub(super) fn throttle(&self) -> Duration {
        self.muted_until().map_or(Duration::ZERO, |until| until - Instant::now())
    }

    /// How long an answer has been awaited, if one is.
    pub(super) fn silence(&self) -> Option<Duration> {
        let since = self.waiting_since.load(Ordering::Relaxed);
        let since = since.max(self.muted_until.load(Ordering::Relaxed));
        (since != IDLE).then(|| Duration::from_micros(self.elapsed().saturating_sub(since)))
    }

    fn elapsed(&self) -> u64 {
        u64::try_from(self.opened.elapsed().as_micros()).unwrap_or(IDLE - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_the_first_unanswered_request_or_the_last_answer() {
        let silence = Silence::new();
        assert_eq!(silence.silence(), None);
        let second = Duration::from_secs(1);
        tokio::time::advance(second).await;
        silence.set_waiting(true);
        tokio::time::advance(second * 2).await;
        assert_eq!(silence.silence(), Some(second * 2));
        silence.set_waiting(true);
        assert_eq!(silence.silence(), Some(Duration::ZERO), "an answer came, another is awaited");
        silence.set_waiting(false);
        tokio::time::advance(second).await;
        assert_eq!(silence.silence(), None);
    }
}
