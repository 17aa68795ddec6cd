//! A black-box consistency checker for the operations that clients observed.
//!
//! Each client records its operations: a [`Sender`] every sent value and its outcome, a [`Reader`]
//! every record read. Afterwards, [`History::check`] searches for violations of the cluster's
//! guarantees, such as a lost write, a duplicate or a skipped record. It uses no knowledge of
//! brokers, leaders or rounds.
//!
//! Values are unique. The outcome after a timeout, a lost connection or NOT_LEADER is *unknown*,
//! never "did not happen". An operation without a recorded outcome is unknown too.
//!
//! ```
//! use synod_client::history::{Guarantee, History, Outcome};
//!
//! let mut history = History::new(["orders-0"]);
//! let mut sender = history.sender(Guarantee::Exact);
//! let first = sender.invoke(0);
//! let second = sender.invoke(0);
//! sender.settle(first, Outcome::Written { offset: Some(0) });
//! sender.settle(second, Outcome::Unknown);
//! let mut reader = history.reader();
//! reader.starts_at(0, 0);
//! reader.read(0, 0, Some(first));
//! history.add_sender(sender);
//! history.add_reader(reader);
//! let report = history.check();
//! assert!(report.is_clean(), "{report}");
//! ```

mod anomaly;
mod check;
mod value;

#[cfg(test)]
mod tests;

pub use anomaly::{Anomaly, AnomalyKind, Report};
pub use value::Value;

use crate::Error;

/// The outcome of a send.
///
/// ```
/// use synod_client::Error;
/// use synod_client::history::Outcome;
/// // A record's outcome is unknown after a lost connection.
/// let error = Error::Disconnected { address: "localhost:9092".into(), reason: "reset".into() };
/// assert_eq!(Outcome::of_delivery(&Err(error)), Outcome::Unknown);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Acknowledged. The offset is absent if the broker confirmed the record without one.
    Written {
        /// The offset that the broker reported.
        offset: Option<i64>,
    },
    /// Definitely rejected: the value must never be read.
    Refused,
    /// It may or may not have been written.
    Unknown,
}

impl Outcome {
    /// Classifies a producer's delivery result. An error is definite only if it rules out that any
    /// attempt was written, because a producer that retried reports only its last error.
    pub fn of_delivery(answer: &Result<crate::producer::Receipt, Error>) -> Self {
        match answer {
            Ok(receipt) => Self::Written { offset: receipt.offset },
            Err(Error::Expired { sent: false, .. } | Error::RecordTooLarge { .. }) => Self::Refused,
            Err(_) => Self::Unknown,
        }
    }
}

/// The delivery guarantee of a sender.
///
/// ```
/// use synod_client::history::{Guarantee, History};
/// let mut history = History::new(["orders-0"]);
/// let idempotent = history.sender(Guarantee::Exact);
/// let plain = history.sender(Guarantee::AtLeastOnce);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guarantee {
    /// Each value at most once, per partition in the order sent: an idempotent producer.
    Exact,
    /// Retries may duplicate and reorder values: a non-idempotent producer.
    AtLeastOnce,
}

/// One value that was sent.
#[derive(Debug, Clone, Copy)]
struct Send {
    partition: u32,
    /// `Unknown` until the outcome is recorded.
    outcome: Outcome,
}

/// The sends of one producer, in invocation order.
///
/// ```
/// use synod_client::history::{Guarantee, History, Outcome};
/// let mut history = History::new(["orders-0"]);
/// let mut sender = history.sender(Guarantee::Exact);
/// let value = sender.invoke(0);
/// sender.settle(value, Outcome::Written { offset: Some(0) });
/// assert_eq!((sender.invoked_count(), sender.written_count()), (1, 1));
/// ```
#[derive(Debug)]
pub struct Sender {
    id: u32,
    guarantee: Guarantee,
    sends: Vec<Send>,
}

impl Sender {
    /// Records the start of a send to this partition, and returns the unique value to send.
    ///
    /// # Panics
    /// After 2^32 values.
    pub fn invoke(&mut self, partition: u32) -> Value {
        self.sends.push(Send { partition, outcome: Outcome::Unknown });
        self.value(self.sends.len() - 1)
    }

    /// The value of the send with this index.
    fn value(&self, index: usize) -> Value {
        Value::new(self.id, u32::try_from(index).expect("fewer than 2^32 values per sender"))
    }

    /// Records the outcome of a send.
    ///
    /// # Panics
    /// For a value of another sender.
    pub fn settle(&mut self, value: Value, outcome: Outcome) {
        assert_eq!(value.sender(), self.id, "a value of this sender");
        self.sends[value.number() as usize].outcome = outcome;
    }

    /// Number of sends started so far.
    pub fn invoked_count(&self) -> usize {
        self.sends.len()
    }

    /// Values acknowledged so far.
    pub fn written_count(&self) -> usize {
        let is_written = |send: &&Send| matches!(send.outcome, Outcome::Written { .. });
        self.sends.iter().filter(is_written).count()
    }
}

/// A step of a reader.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// The position was set, by the initial assignment or a seek.
    Start { partition: u32, offset: i64 },
    /// A record was read. `value` is `None` if its bytes are not a valid [`Value`].
    Read { partition: u32, offset: i64, value: Option<Value> },
}

/// The reads of one consumer, in order.
///
/// ```
/// use synod_client::history::{AnomalyKind, Guarantee, History};
/// let mut history = History::new(["orders-0"]);
/// let mut sender = history.sender(Guarantee::Exact);
/// let mut reader = history.reader();
/// reader.starts_at(0, 5);
/// reader.read(0, 4, Some(sender.invoke(0)));
/// history.add_sender(sender);
/// history.add_reader(reader);
/// assert_eq!(history.check().count(AnomalyKind::StepBack), 1);
/// ```
#[derive(Debug)]
pub struct Reader {
    id: u32,
    steps: Vec<Step>,
}

impl Reader {
    /// Records the reader's position in a partition. Call it initially and after each seek.
    pub fn starts_at(&mut self, partition: u32, offset: i64) {
        self.steps.push(Step::Start { partition, offset });
    }

    /// Records a read. Pass `None` if the record's bytes are not a valid [`Value`].
    pub fn read(&mut self, partition: u32, offset: i64, value: Option<Value>) {
        self.steps.push(Step::Read { partition, offset, value });
    }

    /// Records read so far.
    pub fn read_count(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step, Step::Read { .. })).count()
    }
}

/// The recorded operations of all clients in a run.
///
/// Partitions are numbered in the order given to [`History::new`]. Before [`History::check`], and
/// after all senders have finished, a reader must read every partition from beginning to end: an
/// acknowledged value that was never read is an anomaly.
///
/// ```
/// use synod_client::history::{Guarantee, History};
/// let mut history = History::new(["orders-0", "orders-1"]);
/// let mut sender = history.sender(Guarantee::Exact);
/// let never_settled = sender.invoke(1);
/// history.add_sender(sender);
/// // It may or may not have been written.
/// assert!(history.check().is_clean());
/// ```
#[derive(Debug)]
pub struct History {
    partitions: Vec<String>,
    sender_count: u32,
    reader_count: u32,
    senders: Vec<Sender>,
    readers: Vec<Reader>,
}

impl History {
    /// Creates an empty history for these partitions.
    pub fn new<N: Into<String>>(partitions: impl IntoIterator<Item = N>) -> Self {
        Self {
            partitions: partitions.into_iter().map(Into::into).collect(),
            sender_count: 0,
            reader_count: 0,
            senders: Vec::new(),
            readers: Vec::new(),
        }
    }

    /// Creates a recorder for a producer. Return it with [`History::add_sender`].
    pub fn sender(&mut self, guarantee: Guarantee) -> Sender {
        let id = self.sender_count;
        self.sender_count += 1;
        Sender { id, guarantee, sends: Vec::new() }
    }

    /// Creates a recorder for a consumer. Return it with [`History::add_reader`].
    pub fn reader(&mut self) -> Reader {
        let id = self.reader_count;
        self.reader_count += 1;
        Reader { id, steps: Vec::new() }
    }

    /// Adds a producer's recorded operations.
    pub fn add_sender(&mut self, sender: Sender) {
        self.senders.push(sender);
    }

    /// Adds a consumer's recorded operations.
    pub fn add_reader(&mut self, reader: Reader) {
        self.readers.push(reader);
    }

    /// Checks the history for anomalies, in O(n log n) time for n operations.
    ///
    /// # Panics
    /// If a sender or reader was not added back, or refers to an unknown partition.
    pub fn check(mut self) -> Report {
        self.senders.sort_by_key(|sender| sender.id);
        let ids = |senders: &[Sender]| senders.iter().map(|s| s.id).collect::<Vec<_>>();
        let all: Vec<u32> = (0..self.sender_count).collect();
        assert_eq!(ids(&self.senders), all, "every sender's notes, once");
        assert_eq!(self.readers.len(), self.reader_count as usize, "every reader's notes, once");
        check::check(&self)
    }
}
