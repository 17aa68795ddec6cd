//! Completion events that other threads send to a shard.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use synod_log::journal::{JournalError, JournalRecord};
use synod_log::sync::{JobPanicked, JobReport};
use synod_replica::device::SyncKind;
use synod_replica::shard::Done;

use super::group_commit::GroupCommit;

/// The result of a job that ran on another thread.
#[derive(Debug)]
pub(super) enum Event {
    /// A sync returned.
    Synced { report: JobReport<Done>, kind: SyncKind },
    /// The shard's sync group may begin.
    GroupCommit(Arc<GroupCommit>),
    /// Other work is done.
    Done(Result<Done, JobPanicked>),
    /// A journal write is durable, or has failed permanently.
    Journaled(Vec<JournalRecord>, Result<(), JournalError>),
}

/// The event queue. It holds at most one event per job, so the shard's jobs in flight bound its
/// size.
#[derive(Debug, Default)]
pub(super) struct Events(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    events: Vec<Event>,
    shard: Option<Waker>,
}

impl Events {
    /// Queues an event and wakes the shard. Callable from any thread; never blocks for long.
    pub(super) fn push(&self, event: Event) {
        let mut queue = self.lock();
        queue.events.push(event);
        let shard = queue.shard.take();
        drop(queue);
        if let Some(shard) = shard {
            shard.wake();
        }
    }

    /// Ready if there is an event; otherwise `waker` is woken by the next one.
    pub(super) fn poll_ready(&self, waker: &Waker) -> Poll<()> {
        let mut queue = self.lock();
        if !queue.events.is_empty() {
            return Poll::Ready(());
        }
        queue.shard.get_or_insert_with(|| waker.clone()).clone_from(waker);
        Poll::Pending
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lock().events.is_empty()
    }

    /// Moves all queued events to the end of `events`.
    pub(super) fn take(&self, events: &mut Vec<Event>) {
        events.append(&mut self.lock().events);
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_is_not_ready_after_its_events_are_taken() {
        let (events, mut taken) = (Events::default(), Vec::new());
        events.push(Event::Done(Ok(Done::Ran)));
        assert!(events.poll_ready(Waker::noop()).is_ready());
        events.push(Event::Done(Ok(Done::Ran)));
        events.take(&mut taken);
        assert_eq!((taken.len(), events.poll_ready(Waker::noop())), (2, Poll::Pending));
    }
}
