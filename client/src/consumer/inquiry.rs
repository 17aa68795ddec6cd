//! Detection of overdue fetches.

use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::fetch::Asked;
use crate::cluster::Metadata;

/// A fetch in flight to one broker.
#[derive(Debug)]
pub(super) struct Inquiry {
    asked: Vec<Asked>,
    /// When the response becomes overdue.
    due: Instant,
    /// The earliest time of the next metadata refresh for this fetch.
    ask_at: Instant,
    given_up: CancellationToken,
}

/// The action to take for a fetch that may be overdue.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Lateness {
    /// Check again at this time.
    None(Instant),
    /// Refresh the metadata, and check again at this time.
    Ask(Instant),
    /// The fetch was cancelled, because another broker leads one of its partitions.
    GivenUp,
}

impl Inquiry {
    /// Tracks a fetch whose response is expected by `due`.
    pub(super) fn new(asked: Vec<Asked>, due: Instant) -> Self {
        Self { asked, due, ask_at: due, given_up: CancellationToken::new() }
    }

    /// A token that is cancelled when the fetch is abandoned.
    pub(super) fn given_up(&self) -> CancellationToken {
        self.given_up.clone()
    }

    /// Checks whether the fetch is overdue, and if so cancels it after a leader change.
    pub(super) fn lateness(
        &mut self,
        metadata: &Metadata,
        leader: i32,
        pause: Duration,
        now: Instant,
    ) -> Lateness {
        if now < self.due {
            return Lateness::None(self.due);
        }
        let mut led = self.asked.iter().map(|asked| {
            let partition = &asked.partition;
            metadata.leader(&partition.topic, partition.partition)
        });
        if led.any(|now| now.is_some_and(|now| now != leader)) {
            self.given_up.cancel();
            return Lateness::GivenUp;
        }
        if now < self.ask_at {
            return Lateness::None(self.ask_at);
        }
        self.ask_at = now + pause;
        Lateness::Ask(self.ask_at)
    }
}
