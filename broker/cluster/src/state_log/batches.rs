//! Converts between the records of a replicated state and record batches.

use bytes::Bytes;
use synod_log::batch::Batch;
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

use super::{EncodedRecord, Proposal, StateError};

/// Largest decompressed size of a batch; they are never compressed.
pub const BATCH_SIZE_LIMIT: usize = 64 << 20;

/// One batch of records, as the log stores it; `timestamp` decides nothing.
pub fn encode(proposal: &Proposal, timestamp: i64) -> Result<Batch, StateError> {
    let mut builder =
        BatchBuilder::with_capacity(proposal.records.iter().map(EncodedRecord::size).sum());
    for record in proposal.records.iter() {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        builder.append(&NewRecord { timestamp, key, value, ..NewRecord::default() })?;
    }
    let bytes = builder.build(Compression::None, ProducerStamp::NONE)?;
    let (batch, rest): (Batch, Bytes) = Batch::parse(bytes)?;
    assert!(rest.is_empty(), "one batch was built");
    Ok(batch)
}

/// Records that stand one behind the other. There may be none before the first gap, which may have
/// grown to both sides since its neighbours were read.
#[derive(Debug)]
pub struct Run {
    /// Offset of the first.
    pub base: u64,
    /// The records.
    pub records: Vec<EncodedRecord>,
    /// Where the next run begins: compaction left nothing before that.
    pub next: u64,
}

/// All that a batch says.
pub fn runs(batch: &synod_wire::batch::Batch) -> Result<Vec<Run>, StateError> {
    let (base, end) = (batch.header().base_offset, batch.header().end_offset());
    let (base, end) = (u64::try_from(base)?, u64::try_from(end)?);
    let mut runs = vec![Run { base, records: Vec::new(), next: base }];
    for record in batch.records(BATCH_SIZE_LIMIT)? {
        let record = record?;
        let offset = u64::try_from(record.offset)?;
        if let Some(last) = runs.last_mut()
            && last.next != offset
        {
            last.next = offset;
            runs.push(Run { base: offset, records: Vec::new(), next: offset });
        }
        if let Some(run) = runs.last_mut() {
            run.records.push(EncodedRecord { key: record.key, value: record.value });
            run.next += 1;
        }
    }
    if let Some(last) = runs.last_mut() {
        last.next = end;
    }
    Ok(runs)
}

/// A batch's base offset and records, of a log that is never compacted.
pub fn decode(batch: &synod_wire::batch::Batch) -> Result<(u64, Vec<EncodedRecord>), StateError> {
    let base = u64::try_from(batch.header().base_offset)?;
    Ok((base, runs(batch)?.into_iter().flat_map(|run| run.records).collect()))
}
