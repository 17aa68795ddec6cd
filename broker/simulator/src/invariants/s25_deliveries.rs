//! S25: committed records are what third-party producers were told, once and in order.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_log::batch::{Batch, Marker};
use synod_log::key::PartitionKey;
use synod_node::transactions::Outcome;

use crate::violation::{Checked, Violation, demand};

pub(crate) const NAME: &str = "S25 deliveries to third-party producers";

/// These producers have ids from here on.
pub(crate) const FIRST_PRODUCER_ID: i64 = 1 << 50;

/// The number of batches that none of these producers wrote.
pub(crate) const FOREIGN_BATCH: u64 = 0;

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
    pub(crate) fn check_end(&self, partitions: &[(PartitionKey, Bytes)]) -> Checked {
        let mut visible = BTreeSet::new();
        for (key, bytes) in partitions {
            for (producer, numbers) in read_committed(*key, bytes.clone())? {
                let disorder = numbers.windows(2).find(|pair| pair[0] >= pair[1]);
                demand(NAME, disorder.is_none(), || {
                    format!("{key}: producer {producer} has duplicates or disorder: {disorder:?}")
                })?;
                visible.extend(numbers);
            }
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
