//! The ordered queue of a replica's writes.
//!
//! Promises go to the journal and batches to the log, and the core requires them to become durable
//! in the order in which it output them (contract 2 in its crate documentation). So a write starts
//! only when it cannot overtake an earlier one: consecutive appends share log syncs, consecutive
//! promises share journal syncs, and any other write waits until all earlier ones are durable.

use std::collections::VecDeque;

use synod_log::batch::Batch;
use synod_log::journal::PersistedPromise;
use synod_paxos::WriteId;

/// A write that the core requested.
#[derive(Debug)]
pub(crate) enum Write {
    /// Make a promise durable in the journal.
    Promise(PersistedPromise),
    /// Append batches, starting at the log's end.
    Append { end: u64, batches: Vec<Batch> },
    /// Truncate or restart the log.
    Cut(Cut),
}

/// An operation that removes batches from the log: a truncation or a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    /// Drop the batches from this offset on.
    Truncate { end: u64 },
    /// Drop everything and begin an empty log here.
    Restart { at: u64 },
}

/// A write that was given to the journal or the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Started {
    Promise,
    /// Durable once the log's durable end reaches `end`.
    Append {
        end: u64,
    },
    /// Durable when it is done.
    Cut,
}

/// Writes that are not durable yet, in the order in which the core output them.
#[derive(Debug, Default)]
pub(crate) struct WriteStream {
    /// Writes in flight: promises only, appends only, or a single cut.
    started: VecDeque<(WriteId, Started)>,
    /// Writes that wait for those in flight. Their payload is bounded by what a leader keeps in
    /// flight to one follower.
    waiting: VecDeque<(WriteId, Write)>,
    /// Number of started promise writes that are durable, but not yet reported by `complete`.
    promises_durable: usize,
    cut_done: bool,
}

impl WriteStream {
    /// Queues a write.
    pub(crate) fn push(&mut self, id: WriteId, write: Write) {
        self.waiting.push_back((id, write));
    }

    /// Tracks an append that is already in the log. Requires [`WriteStream::takes_appends`].
    pub(crate) fn push_appended(&mut self, id: WriteId, end: u64) {
        assert!(self.takes_appends(), "an append overtook what has to be durable before it");
        self.started.push_back((id, Started::Append { end }));
    }

    /// Whether all writes are durable.
    pub(crate) fn is_idle(&self) -> bool {
        self.started.is_empty() && self.waiting.is_empty()
    }

    /// Whether an append would start at once.
    pub(crate) fn takes_appends(&self) -> bool {
        let joins = self.started.back().is_none_or(|(_, last)| is_append(*last));
        joins && self.waiting.is_empty()
    }

    /// Whether a cut is queued or in flight, so that the log may not be a prefix of the core's log.
    pub(crate) fn has_cut(&self) -> bool {
        matches!(self.started.front(), Some((_, Started::Cut)))
            || self.waiting.iter().any(|(_, write)| matches!(write, Write::Cut(_)))
    }

    /// Whether the journal has yet to report a promise as durable.
    pub(crate) fn has_promise_in_flight(&self) -> bool {
        let promises = self.started.iter().filter(|(_, started)| *started == Started::Promise);
        promises.count() > self.promises_durable
    }

    /// The next queued write, if it may start now.
    pub(crate) fn next(&self) -> Option<&Write> {
        let (_, write) = self.waiting.front()?;
        let may_start = match self.started.back() {
            None => true,
            Some((_, Started::Promise)) => matches!(write, Write::Promise(_)),
            Some((_, Started::Append { .. })) => matches!(write, Write::Append { .. }),
            Some((_, Started::Cut)) => false,
        };
        may_start.then_some(write)
    }

    /// Takes the next queued write if it may start now, and marks it as in flight.
    pub(crate) fn start_next(&mut self) -> Option<Write> {
        let started = match self.next()? {
            Write::Promise(_) => Started::Promise,
            Write::Append { end, .. } => Started::Append { end: *end },
            Write::Cut(_) => Started::Cut,
        };
        let (id, write) = self.waiting.pop_front()?;
        self.started.push_back((id, started));
        Some(write)
    }

    /// The oldest promise write that was in flight is durable.
    pub(crate) fn promise_durable(&mut self) {
        self.promises_durable += 1;
    }

    /// The cut that was in flight is durable.
    pub(crate) fn cut_done(&mut self) {
        self.cut_done = true;
    }

    /// Removes the durable writes from the front of the queue, and returns the id of the last one.
    /// `log_durable_end` is the log's current durable end.
    pub(crate) fn complete(&mut self, log_durable_end: u64) -> Option<WriteId> {
        let mut completed = None;
        while let Some(&(id, started)) = self.started.front() {
            match started {
                Started::Promise if self.promises_durable > 0 => self.promises_durable -= 1,
                Started::Append { end } if end <= log_durable_end => {}
                Started::Cut if self.cut_done => self.cut_done = false,
                _ => break,
            }
            self.started.pop_front();
            completed = Some(id);
        }
        completed
    }
}

fn is_append(started: Started) -> bool {
    matches!(started, Started::Append { .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(end: u64) -> Write {
        Write::Append { end, batches: Vec::new() }
    }

    fn promise() -> Write {
        Write::Promise(PersistedPromise::default())
    }

    /// Starts all writes that may start, and returns their number.
    fn start(writes: &mut WriteStream) -> usize {
        std::iter::from_fn(|| writes.start_next()).count()
    }

    #[test]
    fn a_write_starts_only_when_it_cannot_overtake() {
        let mut writes = WriteStream::default();
        writes.push(WriteId(1), append(5));
        writes.push(WriteId(2), append(10));
        writes.push(WriteId(3), promise());
        writes.push(WriteId(4), promise());
        writes.push(WriteId(5), append(12));
        assert_eq!(start(&mut writes), 2, "appends in a row");
        assert_eq!(writes.complete(7), Some(WriteId(1)));
        assert_eq!(start(&mut writes), 0, "an append is not durable");
        assert_eq!(writes.complete(10), Some(WriteId(2)));
        assert_eq!(start(&mut writes), 2, "promises in a row");
        assert!(writes.has_promise_in_flight() && !writes.takes_appends());
        writes.promise_durable();
        assert_eq!(writes.complete(10), Some(WriteId(3)));
        assert_eq!(start(&mut writes), 0, "a promise is not durable");
        writes.promise_durable();
        assert_eq!(writes.complete(10), Some(WriteId(4)));
        assert!(!writes.has_promise_in_flight());
        assert_eq!(start(&mut writes), 1);
        assert!(writes.takes_appends());
        writes.push_appended(WriteId(6), 13);
        assert_eq!(writes.complete(12), Some(WriteId(5)));
        assert_eq!(writes.complete(13), Some(WriteId(6)));
    }

    #[test]
    fn cut_does_not_overlap_other_writes() {
        let mut writes = WriteStream::default();
        writes.push(WriteId(1), append(5));
        writes.push(WriteId(2), Write::Cut(Cut::Truncate { end: 3 }));
        writes.push(WriteId(3), append(4));
        assert_eq!(start(&mut writes), 1);
        assert!(writes.has_cut());
        assert_eq!(writes.complete(5), Some(WriteId(1)));
        assert_eq!(start(&mut writes), 1);
        assert_eq!(writes.complete(5), None, "the cut is not done");
        assert_eq!(start(&mut writes), 0);
        writes.cut_done();
        assert_eq!(writes.complete(3), Some(WriteId(2)));
        assert!(!writes.has_cut());
        assert_eq!(start(&mut writes), 1);
        assert_eq!(writes.complete(3), None, "the cut lowered the durable end");
        assert_eq!(writes.complete(4), Some(WriteId(3)));
    }

    #[test]
    #[should_panic(expected = "overtook")]
    fn a_leader_does_not_write_ahead_of_its_promise() {
        let mut writes = WriteStream::default();
        writes.push(WriteId(1), promise());
        assert_eq!(start(&mut writes), 1);
        writes.push_appended(WriteId(2), 5);
    }
}
