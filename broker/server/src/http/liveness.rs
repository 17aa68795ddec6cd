//! Detects a hung broker from the HTTP thread, which depends on none of the threads that it checks.

use std::time::Duration;

use super::Health;

/// Time is counted in checks, so a pause of the whole process is not a hang.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The progress of a broker's threads.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// Values that keep changing, even in an idle broker.
    pub(crate) counters: Vec<u32>,
    /// The broker is hung if one of them has not changed for this long.
    pub(crate) timeout: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct Observed {
    counter: u32,
    unchanged_time: Duration,
}

#[derive(Debug, Default)]
struct HangDetector(Vec<Observed>);

impl HangDetector {
    /// Lets [`CHECK_INTERVAL`] pass, and returns whether the broker is hung.
    fn check(&mut self, progress: &Progress) -> bool {
        self.0.resize(progress.counters.len(), Observed::default());
        for (observed, &counter) in self.0.iter_mut().zip(&progress.counters) {
            if observed.counter == counter {
                observed.unchanged_time += CHECK_INTERVAL;
            } else {
                *observed = Observed { counter, unchanged_time: Duration::ZERO };
            }
        }
        self.0.iter().any(|observed| observed.unchanged_time >= progress.timeout)
    }
}

pub(super) async fn watch(health: Health) {
    let mut detector = HangDetector::default();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let progress = health.progress();
        let is_hung = detector.check(&progress);
        let was_hung = health.replace_hung(is_hung);
        if is_hung && !was_hung {
            tracing::error!(
                seconds = progress.timeout.as_secs(),
                "a shard or the main thread is hung; failing /healthz until it continues; check \
                 the disk, and restart the broker"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_stopped_counter_is_a_hang_from_the_timeout_until_it_changes() {
        let mut detector = HangDetector::default();
        assert!(!detector.check(&Progress::default()));
        let timeout = CHECK_INTERVAL * 2;
        let results = [[1, 1], [2, 1], [2, 2], [3, 2], [4, 2], [5, 3]]
            .map(|counters| detector.check(&Progress { counters: counters.into(), timeout }));
        assert_eq!(results, [false, false, false, false, true, false]);
    }
}
