//! What other threads report back to a shard.

use std::sync::{Mutex, PoisonError};

use synod_log::journal::{JournalError, JournalRecord};
use synod_log::sync::{JobPanicked, JobReport};
use tokio::sync::Notify;

use synod_node::shard::Done;

/// One report.
#[derive(Debug)]
pub(super) enum Event {
    /// A sync returned.
    Synced(JobReport<Done>),
    /// Other work is done.
    Done(Result<Done, JobPanicked>),
    /// A journal submission is durable, or can never be.
    Journaled(Vec<JournalRecord>, Result<(), JournalError>),
}

/// The queue of reports. It holds at most one report per piece of work that the shard gave away,
/// so its size is bounded by what the shard has in flight.
#[derive(Debug, Default)]
pub(super) struct Events {
    queue: Mutex<Vec<Event>>,
    ready: Notify,
}

impl Events {
    /// Queues a report and wakes the shard. Callable from any thread; never blocks for long.
    pub(super) fn push(&self, event: Event) {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner).push(event);
        self.ready.notify_one();
    }

    /// Waits until there is a report. May be cancelled.
    pub(super) async fn ready(&self) {
        self.ready.notified().await;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Moves all reports to the end of `events`.
    pub(super) fn take(&self, events: &mut Vec<Event>) {
        events.append(&mut self.queue.lock().unwrap_or_else(PoisonError::into_inner));
    }
}
