//! The journal's submission queue, which orders submissions and groups them into frames.
//!
//! It has no thread or clock, so both the journal's thread and the simulator can drive it. Times
//! are relative to any origin that the owner chooses.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::error::JournalError;
use super::frame::MAX_PAYLOAD_SIZE;
use super::record::JournalRecord;
use super::store::payload_size;
use crate::key::PartitionKey;

/// Queued records, in encoded bytes, beyond which submitters have to wait.
const QUEUE_SIZE: usize = 4 * MAX_PAYLOAD_SIZE;

/// Queued submissions beyond which submitters have to wait.
const QUEUE_COUNT: usize = 64 * 1024;

/// The longest record's encoded size.
const RECORD_SIZE: usize = 37;

/// Records that become durable together, and their completion callback.
#[derive(Debug)]
pub struct Submission<D> {
    /// The records.
    pub records: Vec<JournalRecord>,
    /// The submitter's callback or token.
    pub done: Option<D>,
    size: usize,
}

/// Submissions and lazy marks that wait to be written.
#[derive(Debug)]
pub struct JournalQueue<D> {
    submissions: VecDeque<Submission<D>>,
    /// Encoded bytes of all submissions.
    size: usize,
    /// Lazy marks that wait to share a write. They are newer than any mark in the submissions.
    lazy: BTreeMap<PartitionKey, u64>,
    lazy_since: Option<Duration>,
    lazy_delay: Duration,
}

impl<D> JournalQueue<D> {
    /// Creates an empty queue whose lazy marks wait at most `lazy_delay`.
    #[must_use]
    pub fn new(lazy_delay: Duration) -> Self {
        let (submissions, lazy) = (VecDeque::new(), BTreeMap::new());
        Self { submissions, size: 0, lazy, lazy_since: None, lazy_delay }
    }

    /// Whether the queue has reached its size or count limit.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.size >= QUEUE_SIZE || self.submissions.len() >= QUEUE_COUNT
    }

    /// Whether no submission is queued. Lazy marks do not count.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.submissions.is_empty()
    }

    /// Queues records. A `Mark` or `Forget` among them cancels the partition's lazy mark.
    ///
    /// # Errors
    /// `TooLarge`: they do not fit one write.
    pub fn submit(
        &mut self,
        records: Vec<JournalRecord>,
        done: Option<D>,
    ) -> Result<(), (JournalError, Option<D>)> {
        let size = payload_size(&records);
        if size > MAX_PAYLOAD_SIZE {
            return Err((JournalError::TooLarge { size, limit: MAX_PAYLOAD_SIZE }, done));
        }
        for record in &records {
            if let JournalRecord::Mark { key, .. } | JournalRecord::Forget { key } = record {
                self.lazy.remove(key);
            }
        }
        self.size += size;
        self.submissions.push_back(Submission { records, done, size });
        self.check();
        Ok(())
    }

    fn check(&self) {
        assert!(self.size == 0 || !self.submissions.is_empty(), "empty queue with a nonzero size");
        assert!(self.lazy.is_empty() || self.lazy_since.is_some(), "lazy marks without a deadline");
    }

    /// Queues lazy marks. Returns true if that starts the lazy timer.
    pub fn submit_lazy(
        &mut self,
        marks: impl IntoIterator<Item = (PartitionKey, u64)>,
        now: Duration,
    ) -> bool {
        let was_empty = self.lazy.is_empty();
        self.lazy.extend(marks);
        let first = was_empty && !self.lazy.is_empty();
        if first {
            self.lazy_since = Some(now);
        }
        self.check();
        first
    }

    /// The deadline for writing the lazy marks, if there are any.
    #[must_use]
    pub fn lazy_due(&self) -> Option<Duration> {
        self.lazy_since.map(|since| since + self.lazy_delay)
    }

    /// Moves the lazy marks to the end of the submission queue.
    pub fn queue_lazy(&mut self) {
        self.lazy_since = None;
        let marks = std::mem::take(&mut self.lazy);
        let records: Vec<JournalRecord> = marks
            .into_iter()
            .map(|(key, durable_end)| JournalRecord::Mark { key, durable_end })
            .collect();
        for group in records.chunks(MAX_PAYLOAD_SIZE / RECORD_SIZE) {
            let size = payload_size(group);
            assert!(size <= MAX_PAYLOAD_SIZE, "lazy marks exceed one frame");
            self.size += size;
            self.submissions.push_back(Submission { records: group.to_vec(), done: None, size });
        }
    }

    /// The submissions to be written next, as many as fit one frame. Lazy marks are included if
    /// there is space, and are written alone when they are due.
    pub fn poll_group(&mut self, now: Duration) -> Option<Vec<Submission<D>>> {
        let overdue = self.lazy_due().is_some_and(|due| now >= due);
        let company = !self.submissions.is_empty() && self.size < MAX_PAYLOAD_SIZE / 2;
        if overdue || company {
            self.queue_lazy();
        }
        let mut group = Vec::new();
        let mut remaining = MAX_PAYLOAD_SIZE;
        while let Some(next) = self.submissions.front()
            && next.size <= remaining
        {
            remaining -= next.size;
            self.size -= next.size;
            group.extend(self.submissions.pop_front());
        }
        assert!(!group.is_empty() || self.submissions.is_empty(), "a submission exceeds one frame");
        self.check();
        (!group.is_empty()).then_some(group)
    }

    /// Removes and returns all queued submissions, when the journal stops.
    pub fn take_all(&mut self) -> impl Iterator<Item = Submission<D>> + use<D> {
        self.size = 0;
        std::mem::take(&mut self.submissions).into_iter()
    }
}
