//! Tracks consecutive failures for the retry timeout.

use std::time::Duration;

use tokio::time::Instant;

use crate::Error;

/// Failures of one kind in a row.
#[derive(Debug, Default)]
pub(super) struct FailureStreak {
    /// The time of the last success, if recorded.
    heard: Option<Instant>,
    /// When the first failed attempt began or the streak was last reported, and the last error.
    open: Option<(Instant, Error)>,
}

impl FailureStreak {
    /// Records a success, which ends the streak.
    pub(super) fn end(&mut self, now: Instant) {
        *self = Self { heard: Some(now), open: None };
    }

    /// Records the failure of an attempt that started at `began`.
    pub(super) fn note(&mut self, began: Instant, error: &Error) {
        let since = match &self.open {
            Some((since, _)) => *since,
            None => self.heard.map_or(began, |heard| heard.max(began)),
        };
        self.open = Some((since, error.clone()));
    }

    /// Returns the last error once all attempts have failed for `retry_timeout`, and again after
    /// each further `retry_timeout`.
    pub(super) fn outlived(&mut self, retry_timeout: Duration, now: Instant) -> Option<Error> {
        let (since, error) = self.open.as_mut()?;
        if now.duration_since(*since) < retry_timeout {
            return None;
        }
        *since = now;
        Some(error.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn persistent_failure_is_reported_once_per_retry_timeout() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut failures = FailureStreak::default();
        let is_told = |failures: &mut FailureStreak, after| {
            failures.outlived(second * 10, start + second * after).is_some()
        };
        assert!(!is_told(&mut failures, 100));
        failures.note(start, &Error::Closed);
        failures.note(start + second * 9, &Error::Closed);
        assert!(!is_told(&mut failures, 9));
        assert!(is_told(&mut failures, 10), "counted from the first attempt");
        assert!(!is_told(&mut failures, 19));
        assert!(is_told(&mut failures, 20));
        failures.end(start + second * 25);
        assert!(!is_told(&mut failures, 40));
        // The attempt began before the last success, so the streak counts from that success.
        failures.note(start, &Error::Closed);
        assert!(!is_told(&mut failures, 34));
        assert!(is_told(&mut failures, 35));
    }
}
