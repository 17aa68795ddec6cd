//! Tracks how long a connection has waited for a response, and until when it is throttled.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The value of `waiting_since` while no response is pending.
const IDLE: u64 = u64::MAX;

/// Longest throttle time that one response can impose.
const MAX_THROTTLE: Duration = Duration::from_secs(300);

/// A connection's wait and throttle times. The driver updates them, and users of the connection
/// read them to detect an unresponsive broker.
#[derive(Debug)]
pub(super) struct Silence {
    opened: Instant,
    /// Start of the current wait in microseconds since `opened`, or [`IDLE`].
    waiting_since: AtomicU64,
    /// End of the broker's quota throttle in microseconds since `opened`; 0 if never throttled.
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

    /// Restarts the wait when an idle connection gets a request, or a response arrives. `waiting`
    /// is whether responses are still pending.
    pub(super) fn set_waiting(&self, waiting: bool) {
        let since = if waiting { self.elapsed() } else { IDLE };
        // Relaxed is enough: this value does not publish any other data.
        self.waiting_since.store(since, Ordering::Relaxed);
    }

    /// Records the throttle time `ms` of a response that arrived at `came` (KIP-219).
    pub(super) fn handle_throttle(&self, came: Instant, ms: i32) {
        if let Ok(ms @ 1..) = u64::try_from(ms) {
            let until = came - self.opened + Duration::from_millis(ms).min(MAX_THROTTLE);
            self.muted_until.fetch_max(until.as_micros() as u64, Ordering::Relaxed);
        }
    }

    /// The end of the latest throttle, which may be in the past.
    pub(super) fn muted_until(&self) -> Option<Instant> {
        let until = self.muted_until.load(Ordering::Relaxed);
        (until > 0).then(|| self.opened + Duration::from_micros(until))
    }

    /// The remaining throttle time.
    pub(super) fn throttle(&self) -> Duration {
        self.muted_until().map_or(Duration::ZERO, |until| until - Instant::now())
    }

    /// How long the connection has been waiting for a response, if one is pending.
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
    async fn wait_is_measured_from_the_first_pending_request_or_the_last_response() {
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
