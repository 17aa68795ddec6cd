//! Anomalies (violated guarantees) and the report of a history check.

use std::collections::BTreeMap;
use std::fmt;

use super::Value;

/// Anomalies of each kind that a report describes; the others are only counted.
const DESCRIBED_COUNT: usize = 10;

/// The kinds of [`Anomaly`].
///
/// ```
/// use synod_client::history::AnomalyKind;
/// assert_eq!(AnomalyKind::Lost.name(), "lost writes");
/// assert_eq!(AnomalyKind::ALL.len(), 9);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnomalyKind {
    /// Two different values were seen at the same offset.
    InconsistentOffset,
    /// An acknowledged value was never read, although a later one was.
    Lost,
    /// An acknowledged value was never read, and neither was any later one.
    Unseen,
    /// A value of an idempotent producer was seen at two offsets.
    Duplicate,
    /// A value was read although its write was definitely rejected.
    RefusedRead,
    /// A value was read from a partition to which it was never sent.
    Foreign,
    /// A reader skipped a record.
    Skip,
    /// A reader received a record below its position, without a seek.
    StepBack,
    /// The values of one sender are not stored in send order.
    Reordered,
}

impl AnomalyKind {
    /// All anomaly kinds.
    pub const ALL: [Self; 9] = [
        Self::InconsistentOffset,
        Self::Lost,
        Self::Unseen,
        Self::Duplicate,
        Self::RefusedRead,
        Self::Foreign,
        Self::Skip,
        Self::StepBack,
        Self::Reordered,
    ];

    /// Its name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::InconsistentOffset => "inconsistent offsets",
            Self::Lost => "lost writes",
            Self::Unseen => "unseen writes",
            Self::Duplicate => "duplicates",
            Self::RefusedRead => "reads of refused writes",
            Self::Foreign => "reads of values never sent",
            Self::Skip => "skips",
            Self::StepBack => "steps back",
            Self::Reordered => "reordered sends",
        }
    }
}

/// A violated guarantee, with a description of the evidence.
///
/// ```
/// use synod_client::history::{AnomalyKind, Guarantee, History, Outcome};
///
/// let mut history = History::new(["orders-0"]);
/// let mut sender = history.sender(Guarantee::Exact);
/// let value = sender.invoke(0);
/// sender.settle(value, Outcome::Written { offset: Some(0) });
/// history.add_sender(sender);
/// // The value is acknowledged but never read.
/// for anomaly in history.check().anomalies() {
///     println!("{}: {}", anomaly.kind.name(), anomaly.evidence);
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Anomaly {
    /// The kind of violation.
    pub kind: AnomalyKind,
    /// The partition, offsets and values involved.
    pub evidence: String,
}

/// The result of checking a history.
///
/// ```
/// use synod_client::history::{AnomalyKind, Guarantee, History, Outcome};
///
/// let mut history = History::new(["orders-0"]);
/// let mut sender = history.sender(Guarantee::Exact);
/// let value = sender.invoke(0);
/// sender.settle(value, Outcome::Written { offset: Some(0) });
/// history.add_sender(sender);
/// // The value is acknowledged but never read.
/// let report = history.check();
/// assert!(!report.is_clean());
/// assert_eq!(report.count(AnomalyKind::Unseen), 1, "{report}");
/// ```
#[derive(Debug, Clone, Default)]
pub struct Report {
    counts: BTreeMap<AnomalyKind, u64>,
    described: Vec<Anomaly>,
    /// Values that were sent.
    pub invoked: u64,
    /// Sent values that were acknowledged.
    pub written: u64,
    /// Sent values that were definitely rejected.
    pub refused: u64,
    /// Sent values with an unknown outcome, whether or not they were read later.
    pub unknown: u64,
    /// Values with an unknown outcome that were read.
    pub unknown_read: u64,
    /// Records read, by all readers together.
    pub read: u64,
    /// Duplicates from at-least-once senders. They are not anomalies.
    pub repeated: u64,
}

impl Report {
    pub(super) fn add(&mut self, kind: AnomalyKind, evidence: impl FnOnce() -> String) {
        let count = self.counts.entry(kind).or_default();
        *count += 1;
        if *count <= DESCRIBED_COUNT as u64 {
            self.described.push(Anomaly { kind, evidence: evidence() });
        }
    }

    pub(super) fn place(partition: &str, offset: i64, value: Option<Value>) -> String {
        match value {
            Some(value) => format!("{partition} offset {offset}: {value}"),
            None => format!("{partition} offset {offset}: bytes that are no value"),
        }
    }

    /// Whether no anomaly was found.
    pub fn is_clean(&self) -> bool {
        self.counts.is_empty()
    }

    /// The number of anomalies of this kind.
    pub fn count(&self, kind: AnomalyKind) -> u64 {
        self.counts.get(&kind).copied().unwrap_or(0)
    }

    /// The first ten anomalies of each kind.
    pub fn anomalies(&self) -> &[Anomaly] {
        &self.described
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} sent: {} written, {} refused, {} unknown ({} of them read); {} reads",
            self.invoked, self.written, self.refused, self.unknown, self.unknown_read, self.read
        )?;
        if self.repeated > 0 {
            write!(f, "; {} repeated by plain producers", self.repeated)?;
        }
        if self.is_clean() {
            return write!(f, "; no anomaly");
        }
        for (kind, count) in &self.counts {
            write!(f, "\n{count} {}:", kind.name())?;
            for anomaly in self.described.iter().filter(|anomaly| anomaly.kind == *kind) {
                write!(f, "\n  {}", anomaly.evidence)?;
            }
        }
        Ok(())
    }
}
