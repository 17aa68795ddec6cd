//! S29: a queue whose workers have no session, checked against what they send and receive.
//!
//! Unlike S26, every check holds across failovers and reassignments.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use synod_cluster::state_log::Now;
use synod_queues::queues::Receipt;
use synod_wire::jobs::{Outcome, ReceiptError};

use super::s26_queues::Log;
use crate::agenda::{MS, Micros};
use crate::checks::violation::{Checked, demand};

const DELIVERED: &str = "S29 a message is delivered until it is deleted, and never afterwards";
const HIDDEN: &str = "S29 a message stays hidden until its deadline, and its count never falls";
const ORDER: &str = "S29 a group stays in order, and a deduplication id is appended once";
const RECEIPTS: &str = "S29 a stale or forged receipt is rejected";

/// When a request was sent, and when its response was seen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span(pub(crate) Micros, pub(crate) Micros);

#[derive(Debug, Default)]
struct Message {
    /// By their counts.
    deliveries: BTreeMap<u16, Delivery>,
    /// A deletion was sent, so it may be gone.
    may_be_deleted: bool,
    deleted_at: Option<Micros>,
}

#[derive(Debug)]
struct Delivery {
    receive_id: u64,
    seen_at: Micros,
    hidden_until: Micros,
}

#[derive(Debug, Default)]
pub(crate) struct Messages {
    messages: BTreeMap<u64, Message>,
    /// For each key, the highest offset that was delivered, and when that was seen.
    latest: BTreeMap<Bytes, (u64, Micros)>,
    /// The confirmed offset of each deduplication id.
    sent: BTreeMap<Bytes, u64>,
    /// A broker's time has been wrong, so a new leader may end locks early.
    had_wrong_clock: bool,
    /// It has been wrong by minutes, so a new leader may take deduplication ids for expired.
    had_distant_clock: bool,
}

impl Messages {
    pub(crate) fn note_clock(&mut self, now: Now, true_ms: i64) {
        self.had_wrong_clock |= !(now.earliest_ms()..=now.wall_ms).contains(&true_ms);
        self.had_distant_clock |= now.wall_ms.abs_diff(true_ms) > 120_000;
    }

    pub(crate) fn sent(&mut self, id: Bytes, offset: u64) -> Checked {
        let first = *self.sent.entry(id.clone()).or_insert(offset);
        demand(ORDER, first == offset || self.had_distant_clock, || {
            format!("{id:?} is at {first} and at {offset}")
        })
    }

    /// `key` is given if the queue is ordered.
    pub(crate) fn delivered(
        &mut self,
        Span(sent_at, seen_at): Span,
        (receive_id, lock): (u64, Micros),
        receipt: Receipt,
        key: Option<Bytes>,
    ) -> Checked {
        let Receipt { offset, delivery_count: count, .. } = receipt;
        let message = self.messages.entry(offset).or_default();
        let text =
            || format!("from {sent_at} to {seen_at}, {receive_id} gets {receipt:?}: {message:?}");
        demand(DELIVERED, message.deleted_at.is_none_or(|it| it >= sent_at), text)?;
        let is_valid = |(other_count, other): (&u16, &Delivery)| match other_count.cmp(&count) {
            Ordering::Less => self.had_wrong_clock || seen_at + 2 * MS >= other.hidden_until,
            Ordering::Equal => other.receive_id == receive_id,
            Ordering::Greater => other.seen_at >= sent_at,
        };
        demand(HIDDEN, message.deliveries.iter().all(is_valid), text)?;
        if let Some(key) = key {
            let latest = self.latest.entry(key).or_insert((offset, seen_at));
            demand(ORDER, latest.0 <= offset || latest.1 >= sent_at, text)?;
            *latest = (offset, seen_at).max(*latest);
        }
        message
            .deliveries
            .insert(count, Delivery { receive_id, seen_at, hidden_until: sent_at + lock });
        Ok(())
    }

    /// A worker sends an outcome with a real receipt.
    pub(crate) fn settling(&mut self, receipt: Receipt, outcome: &Outcome) {
        let message = self.messages.entry(receipt.offset).or_default();
        message.may_be_deleted |= *outcome == Outcome::Accept;
        message.deliveries.entry(receipt.delivery_count).and_modify(|it| it.hidden_until = 0);
    }

    pub(crate) fn settled(
        &mut self,
        Span(sent_at, seen_at): Span,
        receipt: Receipt,
        outcome: &Outcome,
        result: Result<(), ReceiptError>,
    ) -> Checked {
        let message = self.messages.entry(receipt.offset).or_default();
        let mut later = message.deliveries.range(receipt.delivery_count + 1..);
        let is_stale = later.any(|(_, it)| it.seen_at < sent_at);
        // The other outcomes also succeed for a message that is gone.
        let is_extension = matches!(outcome, Outcome::Extend { .. });
        let is_wrong =
            (is_stale && is_extension && result.is_ok()) || result == Err(ReceiptError::Invalid);
        demand(RECEIPTS, !is_wrong, || {
            format!("{outcome:?} of {receipt:?}: {result:?}; {message:?}")
        })?;
        match (outcome, message.deliveries.get_mut(&receipt.delivery_count)) {
            _ if result.is_err() => {}
            (Outcome::Accept, _) => drop(message.deleted_at.get_or_insert(seen_at)),
            (Outcome::Extend { lock_ms: Some(ms) }, Some(it)) => {
                it.hidden_until = sent_at + ms * MS
            }
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn forged(result: Result<(), ReceiptError>) -> Checked {
        demand(RECEIPTS, result == Err(ReceiptError::Invalid), || {
            format!("a forgery gets {result:?}")
        })
    }

    /// The end of the messages whose sending is confirmed.
    pub(crate) fn end(&self) -> u64 {
        self.sent.values().max().map_or(0, |last| last + 1)
    }

    /// A purge or a cancellation is sent, or is confirmed at a time.
    pub(crate) fn remove(&mut self, offsets: Range<u64>, confirmed_at: Option<Micros>) {
        for offset in offsets {
            let message = self.messages.entry(offset).or_default();
            (message.may_be_deleted, message.deleted_at) =
                (true, message.deleted_at.or(confirmed_at));
        }
    }

    pub(crate) fn check_finished(&self, log: &Log) -> Checked {
        let left =
            log.records.keys().find(|it| self.messages.get(it).is_none_or(|it| !it.may_be_deleted));
        demand(DELIVERED, left.is_none(), || format!("{left:?} is left"))
    }

    /// A message's value is its deduplication id.
    pub(crate) fn check_end(&self, log: &Log) -> Checked {
        let ids = BTreeSet::from_iter(log.records.values().map(|it| &it.value));
        let are_unique = ids.len() == log.records.len();
        demand(ORDER, are_unique || self.had_distant_clock, || "the log has an id twice".into())?;
        let is_stored =
            |id, offset| log.records.get(offset).is_some_and(|it| it.value.as_ref() == Some(id));
        let lost = self.sent.iter().find(|(id, offset)| !is_stored(*id, *offset));
        demand(DELIVERED, lost.is_none(), || format!("{lost:?} is not in the log"))
    }
}
