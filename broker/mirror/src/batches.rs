//! Converts data fetched from a source into batches that can be appended to the local log.

use bytes::Bytes;
use synod_cluster::limits::DECOMPRESSED_SIZE;
use synod_log::batch::{Batch, BatchError, BatchHeader, Marker};
use synod_wire::batch::{self as records, RecordIter};

use crate::Fault;

/// Most gaps in one hole. No real log has more than 2^41 offsets without a record.
const HOLE_GAP_COUNT: u64 = 1024;

/// The leader epoch of a batch that does not come from the source.
pub(crate) const NO_EPOCH: i32 = -1;

/// Checks the batches of a fetch response, whose last one may be incomplete. Markers get this
/// broker's encoding, and empty batches become gaps; all others stay as they are.
///
/// # Errors
/// The first batch is invalid. A later one only ends the list.
pub fn parse(mut bytes: Bytes, offset: u64) -> Result<Vec<Batch>, Fault> {
    let mut batches = Vec::new();
    while !bytes.is_empty() {
        let checked = match Batch::parse(std::mem::take(&mut bytes)) {
            Ok((batch, rest)) => {
                bytes = rest;
                check(batch)
            }
            Err(BatchError::Incomplete { .. }) => break,
            Err(BatchError::BadMagic(format @ (0 | 1))) => Err(format!(
                "it has message format {format}, and only format 2 can be copied; delete the \
                 source's records in the old format, or copy this topic with a consumer"
            )),
            Err(error) => Err(error.to_string()),
        };
        match checked {
            Ok(batch) => batches.push(batch),
            Err(reason) if batches.is_empty() => {
                let reason = format!("cannot copy the source's batch at offset {offset}: {reason}");
                return Err(Fault::lasting(reason));
            }
            Err(_) => break,
        }
    }
    Ok(batches)
}

fn check(batch: Batch) -> Result<Batch, String> {
    let header = *batch.header();
    batch.verify_crc().map_err(|error| error.to_string())?;
    if i64::try_from(header.end_offset()).is_err() {
        return Err("its offsets are out of range".into());
    }
    if header.record_count() == 0 {
        return Ok(Batch::gap(&(header.base_offset()..header.end_offset()), header.leader_epoch()));
    }
    let records =
        records::BatchHeader::from(&header).records(batch.body().clone(), DECOMPRESSED_SIZE);
    let mut records = records.map_err(|error| error.to_string())?;
    if header.is_control() {
        return marker(&header, records).ok_or_else(|| "it is an unknown control batch".into());
    }
    while let Some(record) = records.next_ref() {
        record.map_err(|error| error.to_string())?;
    }
    Ok(batch)
}

fn marker(header: &BatchHeader, mut records: RecordIter) -> Option<Batch> {
    let record = records.next_ref()?.ok().filter(|_| header.offset_count() == 1)?;
    let marker = Marker {
        producer_id: header.producer_id()?,
        producer_epoch: header.producer_epoch(),
        is_commit: match record.key?.get(2..4)? {
            [0, kind @ (0 | 1)] => *kind == 1,
            _ => return None,
        },
        coordinator_epoch: i32::from_be_bytes(*record.value?.get(2..)?.first_chunk()?),
        number: 0,
    };
    let mut batch = marker.batch(header.max_timestamp());
    batch.stamp(header.base_offset(), header.leader_epoch());
    Some(batch)
}

/// Abort markers for these producers, from `offset` on.
pub(crate) fn aborts(open: &[(i64, u64)], offset: u64, epoch: i32, time_ms: i64) -> Vec<Batch> {
    let batch = |(offset, &(producer_id, _))| {
        let (producer_epoch, coordinator_epoch, number) = Default::default();
        let marker =
            Marker { producer_id, producer_epoch, is_commit: false, coordinator_epoch, number };
        let mut batch = marker.batch(time_ms);
        batch.stamp(offset, epoch);
        batch
    };
    (offset..).zip(open).map(batch).collect()
}

/// Batches without holes between them.
#[derive(Debug, Default)]
pub(crate) struct Run {
    pub(crate) batches: Vec<Batch>,
    /// Whether offsets from the start of the copy on have no record.
    pub(crate) is_sparse: bool,
    end: u64,
}

impl Run {
    /// Continues a log that ends at `end` with what was fetched from `start`, or from `end` if that
    /// is greater. Transactions that are `open` before `start` would never get their markers.
    pub(crate) fn new(
        (end, start): (u64, u64),
        fetched: Vec<Batch>,
        open: impl FnOnce() -> Vec<(i64, u64)>,
    ) -> Result<Run, Fault> {
        let mut run = Run { end, ..Run::default() };
        if end < start {
            let space = fetched.first().map_or(start, Batch::base_offset).saturating_sub(end);
            let open = open();
            if open.len() as u64 > space {
                return Err(Fault::lasting(format!(
                    "the deleted offsets from {end} on are too few to abort the {} transactions that \
                     are open there; delete the topic here to copy it again",
                    open.len()
                )));
            }
            aborts(&open, end, NO_EPOCH, -1).into_iter().for_each(|batch| run.push(batch));
        }
        for batch in fetched {
            let (header, first) = (*batch.header(), run.end.max(start));
            if header.end_offset() <= first {
                continue;
            }
            let has_all = u64::from(header.record_count().unsigned_abs()) == header.offset_count();
            run.is_sparse |= header.base_offset() > first || !has_all;
            if header.is_gap() {
                run.fill(header.end_offset(), header.leader_epoch())?;
            } else if header.base_offset() < run.end {
                return Err(Fault::lasting(format!(
                    "the source has diverged: the copy ends at offset {}, inside one of its batches",
                    run.end
                )));
            } else {
                run.fill(header.base_offset(), header.leader_epoch())?;
                run.push(batch);
            }
        }
        run.fill(start, NO_EPOCH)?;
        Ok(run)
    }

    fn push(&mut self, batch: Batch) {
        self.end = batch.end_offset();
        self.batches.push(batch);
    }

    fn fill(&mut self, end: u64, epoch: i32) -> Result<(), Fault> {
        if end.saturating_sub(self.end) / Batch::GAP_LENGTH >= HOLE_GAP_COUNT {
            return Err(Fault::lasting(format!("the source's offsets jump to {end}, too far")));
        }
        while self.end < end {
            self.push(Batch::gap(&(self.end..end.min(self.end + Batch::GAP_LENGTH)), epoch));
        }
        Ok(())
    }

    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// The offsets at which the source's leader epoch changes, after a batch of epoch `last`.
    pub(crate) fn epochs(&self, mut last: Option<i32>) -> Vec<(u64, i32)> {
        let changes = self.batches.iter().map(|it| (it.base_offset(), it.leader_epoch()));
        changes.filter(|(_, epoch)| last.replace(*epoch) != Some(*epoch)).collect()
    }
}

#[cfg(test)]
mod tests;
