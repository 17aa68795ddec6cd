//! Rate limit for repeated log messages about a peer.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use crate::limits::REPEATED_LOG_INTERVAL;

/// Most subjects that are remembered; with more of them the log may say a thing once too often.
const SUBJECTS: usize = 256;

/// What was said about whom, and when. The same warning is repeated seldom; a new one is told at
/// once.
#[derive(Debug, Default)]
pub(super) struct LogLimiter(Mutex<BTreeMap<String, (Instant, String)>>);

impl LogLimiter {
    /// Whether `text` about `subject` is worth a line now.
    pub(super) fn is_due(&self, subject: &str, text: &str) -> bool {
        let now = Instant::now();
        let mut said = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((at, last)) = said.get(subject)
            && last == text
            && now.duration_since(*at) < REPEATED_LOG_INTERVAL
        {
            return false;
        }
        if said.len() >= SUBJECTS && !said.contains_key(subject) {
            said.clear();
        }
        said.insert(subject.to_owned(), (now, text.to_owned()));
        true
    }

    /// All is well with `subject` now: the next warning is news.
    pub(super) fn clear(&self, subject: &str) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(subject);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_message_is_suppressed_and_a_new_one_is_logged() {
        let log_limiter = LogLimiter::default();
        assert!(log_limiter.is_due("node 2", "refused"));
        assert!(!log_limiter.is_due("node 2", "refused"));
        assert!(log_limiter.is_due("node 3", "refused"));
        assert!(log_limiter.is_due("node 2", "another thing"));
        log_limiter.clear("node 2");
        assert!(log_limiter.is_due("node 2", "another thing"));
        for unknown in 0..10 * SUBJECTS {
            log_limiter.is_due(&unknown.to_string(), "garbage");
        }
        assert!(log_limiter.0.lock().expect("valid").len() <= SUBJECTS);
    }
}
