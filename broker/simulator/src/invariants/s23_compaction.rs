//! S23: compaction neither loses a value nor restores an old one. Reading the committed records of
//! a compacted log gives the same final value for each key as the full history. The record at an
//! offset never changes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_log::batch::{Batch, Marker};
use synod_log::transactions::AbortedTransaction;
use synod_wire::batch::Batches;

use crate::checks::violation::{Checked, Violation, demand};
use synod_cluster::state_log::EncodedRecord;

pub(crate) const NAME: &str = "S23 compaction keeps the last values";

/// What stands at an offset.
#[derive(Debug, PartialEq, Eq)]
enum Entry {
    /// Whoever wrote it if it is part of a transaction, its key, and its value if it has one.
    Record(Option<i64>, Bytes, Option<Bytes>),
    /// The end of a producer's transaction, and whether that is committed.
    Marker(i64, bool),
}

impl Entry {
    /// Whether compaction may have made the other of this one: what is committed becomes plain.
    fn is_kept_as(&self, other: &Entry) -> bool {
        match (self, other) {
            (Entry::Record(_, key, value), Entry::Record(_, other_key, other_value)) => {
                (key, value) == (other_key, other_value)
            }
            _ => self == other,
        }
    }
}

/// All that was decided in the compacted log.
#[derive(Debug, Default)]
pub(crate) struct Compacted {
    entries: BTreeMap<u64, Entry>,
    end: u64,
    /// Something was compacted before anybody looked at it.
    has_missed: bool,
}

/// What somebody knows who reads from the beginning.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Values(BTreeMap<Bytes, Bytes>);

/// What batches that lie back to back have at their offsets.
fn entries(batches: Bytes) -> Result<Vec<(u64, Entry)>, Violation> {
    let wrong = |error| Violation::new(NAME, format!("a read gave no records: {error}"));
    let mut all = Vec::new();
    for batch in Batches::new(batches) {
        let batch = batch.map_err(wrong)?;
        let header = batch.header();
        if header.is_control() {
            let parsed = Batch::parse(batch.bytes().clone()).ok();
            let marker = parsed.and_then(|(it, _)| Marker::parse(it.header(), it.body()));
            let marker = marker.map(|it| Entry::Marker(it.producer_id, it.is_commit));
            all.extend(marker.map(|marker| (header.base_offset.cast_unsigned(), marker)));
            continue;
        }
        let producer = header.is_transactional().then_some(header.producer_id);
        for record in batch.records(1 << 20).map_err(wrong)? {
            let record = record.map_err(wrong)?;
            let entry = Entry::Record(producer, record.key.unwrap_or_default(), record.value);
            all.push((record.offset.cast_unsigned(), entry));
        }
    }
    Ok(all)
}

impl Values {
    fn take(&mut self, key: &Bytes, value: Option<&Bytes>) {
        match value {
            Some(value) => drop(self.0.insert(key.clone(), value.clone())),
            None => drop(self.0.remove(key)),
        }
    }

    /// Takes what a read from an offset gave, as clients do: they are told which transactions were
    /// aborted, and leave those out.
    pub(crate) fn read(
        &mut self,
        from: u64,
        batches: impl IntoIterator<Item = Bytes>,
        mut aborted: Vec<AbortedTransaction>,
    ) -> Checked {
        let mut left_out = BTreeSet::new();
        for batches in batches {
            for (offset, entry) in entries(batches)? {
                let begun = aborted.extract_if(.., |it| it.first_offset <= offset);
                left_out.extend(begun.map(|it| it.producer_id));
                match entry {
                    Entry::Marker(producer, _) => drop(left_out.remove(&producer)),
                    Entry::Record(Some(producer), ..) if left_out.contains(&producer) => {}
                    Entry::Record(_, key, value) if offset >= from => {
                        self.take(&key, value.as_ref());
                    }
                    Entry::Record(..) => {}
                }
            }
        }
        Ok(())
    }
}

impl Compacted {
    /// Key and value of each record that was ever decided, unless some were missed.
    pub(crate) fn all_values(&self) -> Option<impl Iterator<Item = (&Bytes, &Bytes)>> {
        (!self.has_missed).then_some(self.entries.values().filter_map(|entry| match entry {
            Entry::Record(_, key, value) => Some((key, value.as_ref()?)),
            Entry::Marker(..) => None,
        }))
    }

    /// A replica reports batches up to `end` as decided.
    pub(crate) fn decided(
        &mut self,
        who: impl std::fmt::Display,
        batches: Bytes,
        end: u64,
    ) -> Checked {
        let (known_end, mut next) = (self.end, self.end);
        for (offset, entry) in entries(batches)? {
            if offset < known_end {
                let known = self.entries.get(&offset);
                let is_same = known.is_some_and(|known| known.is_kept_as(&entry));
                demand(NAME, is_same || self.has_missed, || {
                    format!("{who} has {entry:?} at {offset}, first was {known:?}")
                })?;
            } else {
                self.has_missed |= offset != next;
                next = offset + 1;
                self.entries.insert(offset, entry);
            }
        }
        self.has_missed |= next < end;
        self.end = end.max(known_end);
        Ok(())
    }

    /// The records before `end`, the newest first; `None` if not all of them were seen.
    pub(crate) fn records_before(&self, end: u64) -> Option<impl Iterator<Item = EncodedRecord>> {
        let records = self.entries.range(..end).rev().filter_map(|(_, entry)| match entry {
            Entry::Record(_, key, value) => {
                Some(EncodedRecord { key: Some(key.clone()), value: value.clone() })
            }
            Entry::Marker(..) => None,
        });
        (!self.has_missed && end <= self.end).then_some(records)
    }

    /// What all that was committed before `end` comes to. No transaction is open there.
    fn values(&self, end: u64) -> Values {
        let (mut open, mut aborted) = (BTreeMap::<i64, Vec<u64>>::new(), BTreeSet::new());
        for (offset, entry) in self.entries.range(..end) {
            match entry {
                Entry::Record(Some(id), ..) => open.entry(*id).or_default().push(*offset),
                Entry::Record(None, ..) => {}
                Entry::Marker(id, is_commit) => {
                    let ended = open.remove(id).unwrap_or_default();
                    aborted.extend(ended.into_iter().filter(|_| !is_commit));
                }
            }
        }
        let mut values = Values::default();
        for (offset, entry) in self.entries.range(..end) {
            if let Entry::Record(_, key, value) = entry
                && !aborted.contains(offset)
            {
                values.take(key, value.as_ref());
            }
        }
        values
    }
}

/// Somebody has read all of a log up to `end`.
pub(crate) fn check(
    known: &Compacted,
    who: impl std::fmt::Display,
    end: u64,
    values: &Values,
) -> Checked {
    if known.has_missed || end > known.end {
        return Ok(());
    }
    let expected = known.values(end);
    demand(NAME, *values == expected, || {
        format!("{who} comes to {values:?} before {end}, expected is {expected:?}")
    })
}
