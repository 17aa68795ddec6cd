//! S25: the committed records match the results that third-party producers received, without
//! duplicates and in order.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, Bytes};
use synod_groups::transactions::Outcome;
use synod_log::batch::{Batch, Marker};
use synod_log::key::PartitionKey;

use super::s23_compaction::Compacted;
use crate::checks::violation::{Checked, Violation, demand};

pub(crate) const NAME: &str = "S25 deliveries to third-party producers";

/// These producers have ids from here on.
pub(crate) const FIRST_PRODUCER_ID: i64 = 1 << 50;

/// The number of batches that none of these producers wrote.
pub(crate) const FOREIGN_BATCH: u64 = 0;

/// The key of all their records.
pub(crate) const KEY: &[u8] = b"third party";

/// The value of a batch's first record. The other records have an empty value.
pub(crate) fn label(producer_id: i64, number: u64) -> Vec<u8> {
    [producer_id.to_be_bytes(), number.to_be_bytes()].concat()
}

#[derive(Debug, Default)]
struct Transaction {
    batches: Vec<u64>,
    is_commit_requested: bool,
    is_committed: bool,
}

/// What the producers wrote and were told. A batch's number is its timestamp.
#[derive(Debug, Default)]
pub(crate) struct Deliveries {
    batch_count: u64,
    /// Batches outside of transactions, and whether they were reported as delivered.
    idempotent: BTreeMap<u64, bool>,
    transactions: Vec<Transaction>,
}

impl Deliveries {
    pub(crate) fn begin_transaction(&mut self) -> usize {
        self.transactions.push(Transaction::default());
        self.transactions.len() - 1
    }

    pub(crate) fn begin_batch(&mut self, transaction: Option<usize>) -> u64 {
        self.batch_count += 1;
        match transaction {
            Some(number) => self.transactions[number].batches.push(self.batch_count),
            None => _ = self.idempotent.insert(self.batch_count, false),
        }
        self.batch_count
    }

    pub(crate) fn deliver(&mut self, batch: u64) {
        self.idempotent.entry(batch).and_modify(|is_delivered| *is_delivered = true);
    }

    pub(crate) fn request_commit(&mut self, transaction: usize) {
        self.transactions[transaction].is_commit_requested = true;
    }

    pub(crate) fn is_commit_requested(&self, transaction: usize) -> bool {
        self.transactions[transaction].is_commit_requested
    }

    pub(crate) fn end_transaction(&mut self, transaction: usize, outcome: Outcome) {
        self.transactions[transaction].is_committed = outcome == Outcome::Commit;
    }

    /// At the end, over all partitions of their topic.
    pub(crate) fn check_logs(&self, partitions: &[(PartitionKey, Bytes)]) -> Checked {
        let mut producers = BTreeMap::new();
        for (key, bytes) in partitions {
            producers.extend(read_committed(*key, bytes.clone())?);
        }
        self.check(producers)
    }

    /// At the end, over all records that were decided before compaction removed them.
    pub(crate) fn check_compacted(&self, log: Option<&Compacted>) -> Checked {
        let Some(records) = log.and_then(Compacted::all_values) else { return Ok(()) };
        let mut producers = BTreeMap::<_, Vec<u64>>::new();
        for (_, value) in records.filter(|(key, value)| **key == KEY && !value.is_empty()) {
            let mut label = &value[..];
            producers.entry(label.get_i64()).or_default().push(label.get_u64());
        }
        self.check(producers)
    }

    /// Takes the numbers of each producer's committed batches, in the order of the log.
    fn check(&self, producers: BTreeMap<i64, Vec<u64>>) -> Checked {
        let mut visible = BTreeSet::new();
        for (producer, numbers) in producers {
            let disorder = numbers.windows(2).find(|pair| pair[0] >= pair[1]);
            demand(NAME, disorder.is_none(), || {
                format!("producer {producer} has duplicates or disorder: {disorder:?}")
            })?;
            visible.extend(numbers);
        }
        let lost =
            self.idempotent.iter().find(|(it, delivered)| **delivered && !visible.contains(it));
        demand(NAME, lost.is_none(), || format!("a delivered batch is lost: {lost:?}"))?;
        self.transactions.iter().try_for_each(|it| {
            let seen: Vec<u64> =
                it.batches.iter().copied().filter(|it| visible.contains(it)).collect();
            let is_whole = seen == it.batches && it.is_commit_requested;
            demand(NAME, is_whole || seen.is_empty() && !it.is_committed, || {
                format!("readers see {seen:?} of {it:?}")
            })
        })
    }
}

/// The numbers of each producer's batches that count, in the order of the log.
fn read_committed(
    key: PartitionKey,
    mut rest: Bytes,
) -> Result<BTreeMap<i64, Vec<u64>>, Violation> {
    let (mut visible, mut open) = (BTreeMap::<_, Vec<u64>>::new(), BTreeMap::<_, Vec<u64>>::new());
    while !rest.is_empty() {
        let (batch, after) =
            Batch::parse(rest).map_err(|error| Violation::new(NAME, format!("{key}: {error}")))?;
        rest = after;
        let header = batch.header();
        let Some(id) = header.producer_id().filter(|id| *id >= FIRST_PRODUCER_ID) else { continue };
        let number = header.base_timestamp().unsigned_abs();
        match Marker::parse(header, batch.body()) {
            Some(marker) => {
                let ended = open.remove(&id).filter(|_| marker.is_commit);
                visible.entry(id).or_default().extend(ended.unwrap_or_default());
            }
            None if number == FOREIGN_BATCH => {}
            None if header.is_transactional() => open.entry(id).or_default().push(number),
            None => visible.entry(id).or_default().push(number),
        }
    }
    demand(NAME, open.is_empty(), || format!("{key}: transactions never end: {open:?}"))?;
    Ok(visible)
}
