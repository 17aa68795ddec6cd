//! S27: a scheduled record is delivered exactly once, intact, by its key and never early, unless it
//! was aborted, replaced, cancelled or deleted.
//!
//! Times are the simulator's true time. A target that is deleted and created again may get a record
//! once more.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_log::batch::{Batch as LogBatch, Marker};
use synod_log::key::PartitionKey;
use synod_wire::batch::{Batches, Record};
use synod_wire::partition_for_key;
use synod_wire::schedule::SCHEDULE_ID;

use crate::checks::violation::{Checked, Violation, demand};

pub(crate) const NAME: &str = "S27 scheduled delivery";

/// Headers by which writers give each record a number, and state its earliest time.
pub(crate) const NUMBER: &str = "number";
pub(crate) const EARLIEST: &str = "earliest";

pub(crate) const TARGET_PARTITIONS: u32 = 3;

#[derive(Debug)]
struct Scheduled {
    record: Record,
    decided_ms: i64,
    /// The producer of its transaction while that is open.
    open: Option<i64>,
    is_aborted: bool,
    /// The topics that have it.
    targets: BTreeSet<[u8; 16]>,
}

#[derive(Debug, Default)]
pub(crate) struct Schedules {
    /// In the order of the log.
    records: Vec<Scheduled>,
    /// Places in `records`, by number.
    places: BTreeMap<i64, usize>,
    ends: BTreeMap<PartitionKey, i64>,
    /// The most by which a clock was ahead, and behind, when a broker started. Such an error
    /// cannot be detected.
    clock_errors_ms: (i64, i64),
    /// The highest offset that DeleteRecords has named.
    deletable_end: u64,
    /// The log's start in each response to DeleteRecords, and its time.
    deletions: Vec<(u64, i64)>,
}

fn header<'a>(record: &'a Record, name: &str) -> Option<&'a Bytes> {
    record.headers.iter().find(|it| it.0 == name)?.1.as_ref()
}

fn number(record: &Record, name: &str) -> i64 {
    let text = header(record, name).and_then(|value| std::str::from_utf8(value).ok());
    text.and_then(|text| text.parse().ok()).unwrap_or(-1)
}

fn malformed(error: impl std::fmt::Display) -> Violation {
    Violation::new(NAME, format!("malformed batch: {error}"))
}

impl Scheduled {
    fn is_cancellation(&self) -> bool {
        self.record.value.is_none() && header(&self.record, SCHEDULE_ID).is_some()
    }
}

impl Schedules {
    pub(crate) fn note_clock_error(&mut self, error_ms: i64) {
        let (ahead, behind) = self.clock_errors_ms;
        self.clock_errors_ms = (ahead.max(error_ms), behind.max(-error_ms));
    }

    pub(crate) fn allow_deletion(&mut self, end: u64) {
        self.deletable_end = self.deletable_end.max(end);
    }

    pub(crate) fn deleted(&mut self, end: u64, now_ms: i64) {
        self.deletions.push((end, now_ms));
    }

    pub(crate) fn delivered_count(&self) -> usize {
        self.records.iter().filter(|it| !it.targets.is_empty()).count()
    }

    fn earliest_ms(&self, record: &Record) -> i64 {
        number(record, EARLIEST) - self.clock_errors_ms.0 - self.clock_errors_ms.1
    }

    /// A replica of the scheduled topic or of a target has decided these batches.
    pub(crate) fn decided(
        &mut self,
        (key, is_source): (PartitionKey, bool),
        batches: Bytes,
        now_ms: i64,
    ) -> Checked {
        for batch in Batches::new(batches) {
            let batch = batch.map_err(malformed)?;
            let (header, end) = (batch.header(), self.ends.entry(key).or_default());
            if header.end_offset() <= *end {
                continue;
            }
            *end = header.end_offset();
            if header.is_control() {
                let (marker, _) = LogBatch::parse(batch.bytes().clone()).map_err(malformed)?;
                let marker = Marker::parse(marker.header(), marker.body());
                for it in self.records.iter_mut().filter(|it| it.open == Some(header.producer_id)) {
                    (it.open, it.is_aborted) = (None, marker.is_some_and(|it| !it.is_commit));
                }
                continue;
            }
            for record in batch.records(1 << 20).map_err(malformed)? {
                let record = record.map_err(malformed)?;
                if !is_source {
                    self.delivered(key, &record, now_ms)?;
                    continue;
                }
                self.places.insert(number(&record, NUMBER), self.records.len());
                let open = header.is_transactional().then_some(header.producer_id);
                let (decided_ms, targets) = (now_ms, BTreeSet::new());
                self.records.push(Scheduled {
                    record,
                    decided_ms,
                    open,
                    is_aborted: false,
                    targets,
                });
            }
        }
        Ok(())
    }

    fn delivered(&mut self, key: PartitionKey, record: &Record, now_ms: i64) -> Checked {
        let fail = |fault: &str| Err(Violation::new(NAME, format!("{record:?} in {key} {fault}")));
        let earliest_ms = self.earliest_ms(record);
        let Some(&place) = self.places.get(&number(record, NUMBER)) else {
            return fail("was never scheduled");
        };
        let scheduled = &mut self.records[place];
        let Record { key: record_key, value, headers, .. } = &scheduled.record;
        let offset = scheduled.record.offset.cast_unsigned();
        let partition = record_key.as_ref().map(|it| partition_for_key(it, TARGET_PARTITIONS));
        if (record_key, value, headers) != (&record.key, &record.value, &record.headers) {
            fail("has changed")
        } else if partition.is_some_and(|it| it != key.partition) {
            fail("is in the wrong partition")
        } else if now_ms < earliest_ms {
            fail(&format!("is early at {now_ms}"))
        } else if self.deletions.iter().any(|(end, at_ms)| offset < *end && *at_ms < earliest_ms) {
            fail("was deleted before it was due")
        } else if scheduled.open.is_some() || scheduled.is_aborted {
            fail("is not committed")
        } else if scheduled.is_cancellation() {
            fail("is a cancellation")
        } else if !scheduled.targets.insert(key.topic) {
            fail("is a duplicate")
        } else {
            Ok(())
        }
    }

    /// Each committed record with the next one of its schedule id.
    fn successions(&self) -> impl Iterator<Item = (&Scheduled, Option<&Scheduled>)> {
        let mut next = BTreeMap::new();
        let committed = self.records.iter().rev().filter(|it| !it.is_aborted);
        committed
            .map(move |it| (it, header(&it.record, SCHEDULE_ID).and_then(|id| next.insert(id, it))))
    }

    /// Every record that was not replaced, cancelled or deleted has been delivered.
    pub(crate) fn check_delivered(&self) -> Checked {
        self.successions().try_for_each(|(it, next)| {
            let is_done = next.is_some() || it.is_cancellation() || !it.targets.is_empty();
            let is_deletable = it.record.offset.cast_unsigned() < self.deletable_end;
            demand(NAME, is_done || is_deletable, || format!("{:?} is lost", it.record))
        })
    }

    /// At the end: no record was delivered whose successor was decided before it was due.
    pub(crate) fn check_cancelled(&self) -> Checked {
        self.successions().try_for_each(|(it, next)| {
            let timely = next.filter(|next| next.decided_ms < self.earliest_ms(&it.record));
            demand(NAME, timely.is_none() || it.targets.is_empty(), || {
                format!("{:?} was delivered in spite of {timely:?}", it.record)
            })
        })
    }
}
