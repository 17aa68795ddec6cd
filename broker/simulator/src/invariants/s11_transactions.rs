//! S11: transactions are atomic, despite coordinator changes and delayed requests.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_log::batch::{Batch, Marker};
use synod_log::key::PartitionKey;

use super::s23_compaction::Compacted;
use super::s25_deliveries::FIRST_PRODUCER_ID;
use crate::checks::violation::{Checked, Violation, demand};
use crate::workloads::transactions::Told;
use synod_groups::transactions::{Ended, Outcome, Phase, Producer, TransactionRecord};

const NAME: &str = "S11 transactions are whole";

/// What the partitions say of one transaction.
#[derive(Debug, Default)]
struct Seen {
    /// Whether it counts, by partition.
    outcomes: BTreeMap<u32, bool>,
    batch_count: u32,
}

/// A coordinator whose log is decided up to `end` sends markers: the last thing decided of their
/// transactional id is their outcome.
pub(crate) fn check_markers(log: &Compacted, end: u64, ended: &Ended) -> Checked {
    let Some(mut records) = log.records_before(end) else { return Ok(()) };
    let phase = records.find_map(|record| match TransactionRecord::decode(&record) {
        Ok(TransactionRecord::Known { id, transaction }) if id == ended.id => {
            Some(transaction.phase)
        }
        _ => None,
    });
    demand(NAME, phase == Some(Phase::Prepared(ended.outcome)), || {
        format!("decided is {phase:?}, and markers are sent: {ended:?}")
    })
}

/// No two producers begin with the same id and epoch, or the later one could not fence the earlier.
pub(crate) fn check_epochs(begun: &[Producer]) -> Checked {
    let mut seen = BTreeSet::new();
    let reused = begun.iter().find(|who| !seen.insert(**who));
    demand(NAME, reused.is_none(), || format!("two producers began as {reused:?}"))
}

/// At the end, over all partitions that are written in transactions, each from its first batch on.
pub(crate) fn check_end(
    partitions: &[(PartitionKey, Bytes)],
    told: &[Told],
    to_commit: &BTreeMap<u64, u32>,
) -> Checked {
    let mut all: BTreeMap<u64, Seen> = BTreeMap::new();
    for (key, bytes) in partitions {
        let mut open: BTreeMap<i64, u64> = BTreeMap::new();
        let mut rest = bytes.clone();
        while !rest.is_empty() {
            let (batch, after) = Batch::parse(rest)
                .map_err(|error| Violation::new(NAME, format!("{key}: {error}")))?;
            rest = after;
            let (header, offset) = (batch.header(), batch.base_offset());
            let id = header.producer_id().unwrap_or(-1);
            if id >= FIRST_PRODUCER_ID {
                continue;
            }
            if let Some(marker) = Marker::parse(header, batch.body()) {
                if let Some(number) = open.remove(&id) {
                    let outcomes = &mut all.entry(number).or_default().outcomes;
                    let before = outcomes.insert(key.partition, marker.is_commit);
                    demand(NAME, before.is_none_or(|it| it == marker.is_commit), || {
                        format!("{key}: transaction {number} has two outcomes, at {offset}")
                    })?;
                }
                continue;
            }
            let number = header.base_timestamp().unsigned_abs();
            let seen = all.entry(number).or_default();
            seen.batch_count += 1;
            // A late AddPartitionsToTxn of an old client opens another one in the same epoch, and a
            // batch that was given up may come into it. The client's next epoch aborts that, too.
            demand(NAME, seen.outcomes.get(&key.partition) != Some(&true), || {
                format!("{key}: transaction {number} goes on at {offset}, behind its marker")
            })?;
            let before = open.insert(id, number).unwrap_or(number);
            demand(NAME, before == number, || {
                format!("{key}: transaction {number} begins at {offset}, {before} has no marker")
            })?;
        }
        demand(NAME, open.is_empty(), || format!("{key}: {open:?} never end"))?;
    }
    for (number, seen) in &all {
        let mut outcomes = seen.outcomes.values();
        let first = outcomes.next();
        demand(NAME, outcomes.all(|it| Some(it) == first), || {
            format!("transaction {number} is torn: {seen:?}")
        })?;
        let is_due = first != Some(&true) || to_commit.get(number) == Some(&seen.batch_count);
        demand(NAME, is_due, || format!("transaction {number} was committed too early: {seen:?}"))?;
    }
    for Told { number, outcome, acked } in told {
        let Some(seen) = all.get(number) else {
            demand(NAME, *acked == 0, || format!("transaction {number} is lost"))?;
            continue;
        };
        let committed = *outcome == Outcome::Commit;
        demand(NAME, seen.outcomes.values().all(|it| *it == committed), || {
            format!("transaction {number} was told to be {outcome:?}: {seen:?}")
        })?;
        demand(NAME, seen.batch_count >= *acked, || {
            format!("transaction {number} lacks batches of {acked}: {seen:?}")
        })?;
    }
    Ok(())
}
