//! What does not work at the moment, and for how long it has not.

use std::time::Duration;

use tokio::time::Instant;

use crate::Error;

/// Failures of one kind in a row.
#[derive(Debug, Default)]
pub(super) struct FailureStreak {
    /// When an answer came last, if that is noted.
    heard: Option<Instant>,
    /// Beginning of the first failed attempt, or when it was told last; and the last error.
    open: Option<(Instant, Error)>,
}

impl FailureStreak {
    /// It works.
    pub(super) fn end(&mut self, now: Instant) {
        *self = Self { heard: Some(now), open: None };
    }

    /// An attempt that began at this time has failed.
    pub(super) fn note(&mut self, began: Instant, error: &Error) {
        let since = match &self.open {
            Some((since, _)) => *since,
            None => self.heard.map_or(began, |heard| heard.max(began)),
        };
        self.open = Some((since, error.clone()));
    }

    /// The last error, once every attempt has failed for as long as `retry_timeout`; then again
    /// after as long.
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
    fn only_what_lasts_is_told_and_not_all_the_time() {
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
        // The attempt had been answered in part.
        failures.note(start, &Error::Closed);
        assert!(!is_told(&mut failures, 34));
        assert!(is_told(&mut failures, 35));
    }
}
