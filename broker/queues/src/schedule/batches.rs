//! Turning due records into batches for the target.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_log::LogView;
use synod_replica::attached::Context;
use synod_wire::batch::{BatchBuilder, Compression, ProducerStamp};

use super::progress::{Delivery, Position};
use super::reader::{ReadError, Reader};

/// A step ends when its batches have this size, or when it has decoded this much of the log.
const STEP_SIZE: usize = 4 << 20;
const STEP_DECODED_SIZE: usize = 16 << 20;

/// Records whose reads from the disk overlap.
const PREFETCH_COUNT: usize = 32;

/// Most bytes that a record takes in a batch besides its key, value and headers.
const RECORD_OVERHEAD: usize = 12;

/// Where batches come from, and what they are stamped with.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) log: LogView,
    pub(super) high_watermark: u64,
    pub(super) producer_id: i64,
    /// The timestamp of the delivered records.
    pub(super) time_ms: i64,
}

/// The target topic during one step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    pub(super) topic: [u8; 16],
    pub(super) partition_count: u32,
    /// The partition for records without a key.
    pub(super) keyless_partition: u32,
    /// Only a batch of a single record may be larger.
    pub(super) max_batch_size: usize,
}

/// The deliveries of one step.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// How many of the offered records they contain, or skip because they have been deleted.
    pub(super) count: usize,
    pub(super) deliveries: Vec<(Delivery, Bytes)>,
}

impl Source {
    pub(super) fn new(context: &Context<'_>, producer_id: i64) -> Source {
        let (log, high_watermark) = (context.view.log().clone(), context.view.high_watermark());
        Source { log, high_watermark, producer_id, time_ms: context.now.wall_ms }
    }

    /// Makes the deliveries of step `number` from the first records of `offered`, at least one.
    pub(super) fn plan(
        &self,
        reader: &mut Reader,
        offered: &[Position],
        target: Target,
        number: u64,
    ) -> Result<Plan, ReadError> {
        let mut batches: BTreeMap<u32, (Vec<Position>, BatchBuilder)> = BTreeMap::new();
        let (mut plan, mut size) = (Plan::default(), 0);
        reader.decoded_size = 0;
        for (place, &position) in offered.iter().enumerate() {
            if size >= STEP_SIZE || reader.decoded_size >= STEP_DECODED_SIZE {
                break;
            }
            if place % PREFETCH_COUNT == 0 {
                let end = offered.len().min(place + PREFETCH_COUNT);
                reader.prefetch(&self.log, &offered[place..end]);
            }
            if let Some(payload) = reader.take(&self.log, position, self.high_watermark)? {
                let partition = payload.partition(target.partition_count);
                let (records, builder) =
                    batches.entry(partition.unwrap_or(target.keyless_partition)).or_default();
                let growth = payload.content.len() + RECORD_OVERHEAD;
                if !builder.is_empty() && builder.size() + growth > target.max_batch_size {
                    break;
                }
                builder.append_encoded(self.time_ms, &payload.content)?;
                records.push(position);
                size += growth;
            }
            plan.count += 1;
        }
        for (partition, (records, builder)) in batches {
            let delivery = Delivery { number, topic: target.topic, partition, records };
            plan.deliveries.push((delivery, self.build(builder, number)?));
        }
        Ok(plan)
    }

    /// The batch of a delivery that an earlier leader has stored; `None` if all its records have
    /// been deleted.
    pub(super) fn rebuild(&self, delivery: &Delivery) -> Result<Option<Bytes>, ReadError> {
        let (mut reader, mut builder) = (Reader::default(), BatchBuilder::new());
        reader.capacity = STEP_SIZE;
        for &position in &delivery.records {
            if let Some(payload) = reader.take(&self.log, position, self.high_watermark)? {
                builder.append_encoded(self.time_ms, &payload.content)?;
            }
        }
        (!builder.is_empty()).then(|| self.build(builder, delivery.number)).transpose()
    }

    fn build(&self, builder: BatchBuilder, number: u64) -> Result<Bytes, ReadError> {
        let stamp = ProducerStamp {
            producer_id: self.producer_id,
            producer_epoch: (number >> 30) as i16,
            base_sequence: (number % (1 << 30)) as i32,
        };
        // Such a record may have fit into its own topic only because it was compressed.
        let codec = if builder.size() > 1 << 20 { Compression::Lz4 } else { Compression::None };
        Ok(builder.build(codec, stamp)?)
    }
}
