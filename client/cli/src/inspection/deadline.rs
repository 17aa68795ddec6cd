//! Polling with a deadline, for conditions of which brokers send no notification.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// Pause between two looks.
const PAUSE: Duration = Duration::from_millis(500);

/// How long a command goes on looking.
#[derive(Debug)]
pub(crate) struct Deadline {
    deadline: Instant,
}

impl Deadline {
    pub(crate) fn new(limit: Duration) -> Self {
        Self { deadline: Instant::now() + limit }
    }

    /// Whether there is no time for another look.
    pub(crate) fn is_over(&self) -> bool {
        Instant::now() + PAUSE >= self.deadline
    }

    pub(crate) async fn pause(&self) {
        sleep(PAUSE).await;
    }
}
