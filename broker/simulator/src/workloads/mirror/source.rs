//! A model of one partition of a mirror's source: a log with leader epochs, transactions, holes,
//! retention and unclean elections.

use synod_log::batch::{Batch, Marker};
use synod_log::random::Random;
use synod_mirror::{Fault, Located};
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

/// Above any round of a run, so that a copy of an epoch is noticed.
pub(crate) const FIRST_EPOCH: i32 = 100_000;

/// A batch's timestamp is this plus its place in [`SourceLog::written`].
pub(crate) const FIRST_TIMESTAMP: i64 = 1000;

/// Producer 0 is idempotent, like the local one with the same id. The others are transactional.
const PRODUCERS: usize = 3;

/// A batch that the source has or had.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) batch: Batch,
    /// The batch that it followed.
    pub(crate) parent: Option<usize>,
    pub(crate) is_compacted: bool,
    pub(crate) is_deleted: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SourceLog {
    pub(crate) written: Vec<Written>,
    /// The places of the present log's batches, with those that are compacted or deleted.
    log: Vec<usize>,
    pub(crate) start: u64,
    /// Each leader epoch with its first offset.
    epochs: Vec<(i32, u64)>,
    sequences: [i32; PRODUCERS],
}

/// One idempotent batch.
pub(crate) fn build(builder: BatchBuilder, stamp: (i64, i32), count: u64, timestamp: i64) -> Batch {
    let (mut builder, (producer_id, base_sequence)) = (builder, stamp);
    let record = NewRecord { timestamp, value: Some(b"value"), ..NewRecord::default() };
    (0..count).for_each(|_| assert!(builder.append(&record).is_ok(), "a small record fits"));
    let stamp = ProducerStamp { producer_id, producer_epoch: 0, base_sequence };
    let built = builder.build(Compression::None, stamp).ok().and_then(|it| Batch::parse(it).ok());
    built.unwrap_or_else(|| unreachable!("a small batch is built")).0
}

/// A marker as a mirror encodes it.
pub(crate) fn marker(producer_id: i64, is_commit: bool, timestamp: i64) -> Batch {
    Marker { producer_id, producer_epoch: 0, is_commit, coordinator_epoch: 0, number: 0 }
        .batch(timestamp)
}

impl SourceLog {
    pub(crate) fn new(start: u64) -> SourceLog {
        SourceLog { start, epochs: vec![(FIRST_EPOCH, start)], ..SourceLog::default() }
    }

    pub(crate) fn last(&self) -> Option<usize> {
        self.log.last().copied()
    }

    pub(crate) fn end(&self) -> u64 {
        self.last().map_or(self.start, |it| self.written[it].batch.end_offset())
    }

    pub(crate) fn epoch(&self) -> i32 {
        self.epochs.last().map_or(FIRST_EPOCH, |(epoch, _)| *epoch)
    }

    fn is_open(&self, producer: i64) -> bool {
        let mut headers = self.log.iter().map(|it| self.written[*it].batch.header());
        let last = headers.rfind(|it| it.producer_id() == Some(producer));
        last.is_some_and(|it| it.is_transactional() && !it.is_control())
    }

    /// Appends a batch of this producer, or ends its transaction.
    pub(crate) fn write(&mut self, producer: usize, random: &mut Random) {
        let (id, timestamp) = (producer as i64, FIRST_TIMESTAMP + self.written.len() as i64);
        if self.is_open(id) && random.chance(50) {
            return self.push(marker(id, random.chance(60), timestamp));
        }
        let (builder, count) = match producer {
            0 => (BatchBuilder::new(), 1),
            _ => (BatchBuilder::new().transactional(), random.range(1, 3)),
        };
        let batch = build(builder, (id, self.sequences[producer]), count, timestamp);
        self.sequences[producer] += count as i32;
        self.push(batch);
    }

    pub(crate) fn write_any(&mut self, random: &mut Random) {
        self.write(random.index(PRODUCERS), random);
    }

    pub(crate) fn end_transactions(&mut self, random: &mut Random) {
        for producer in 1..PRODUCERS {
            while self.is_open(producer as i64) {
                self.write(producer, random);
            }
        }
    }

    fn push(&mut self, mut batch: Batch) {
        batch.stamp(self.end(), self.epoch());
        self.written.push(Written {
            batch,
            parent: self.last(),
            is_compacted: false,
            is_deleted: false,
        });
        self.log.push(self.written.len() - 1);
    }

    /// Elects a leader that lacks the last `lost` batches. It has all that compaction or retention
    /// has seen.
    pub(crate) fn elect(&mut self, lost: u64) {
        let epoch = self.epoch() + 1;
        for _ in 0..lost {
            let is_cleaned =
                |it: &usize| self.written[*it].is_compacted || self.written[*it].is_deleted;
            if self.log.len() > 1 && !self.log.iter().rev().take(2).any(is_cleaned) {
                self.log.pop();
            }
        }
        let end = self.end();
        self.epochs.retain(|(_, start)| *start < end);
        self.epochs.push((epoch, end));
    }

    /// Removes some recent data batch. The last batch stays, as in Kafka's active segment.
    pub(crate) fn compact(&mut self, random: &mut Random) {
        if let Some(at) = self.log.len().checked_sub(2 + random.index(4)) {
            let written = &mut self.written[self.log[at]];
            written.is_compacted = !written.batch.header().is_control();
        }
    }

    /// Deletes the batches that end at or before `offset`.
    pub(crate) fn delete_before(&mut self, offset: u64) {
        for &at in &self.log {
            let written = &mut self.written[at];
            if written.batch.end_offset() <= offset {
                (written.is_deleted, self.start) =
                    (true, self.start.max(written.batch.end_offset()));
            }
        }
    }

    pub(crate) fn locate(&self, epoch: Option<i32>) -> Located {
        let ends = self.epochs.iter().skip(1).map(|(_, start)| *start).chain([self.end()]);
        let ends = self.epochs.iter().map(|(epoch, _)| *epoch).zip(ends);
        Located {
            leader_epoch: self.epoch(),
            start: self.start,
            high_watermark: self.end(),
            epoch_end: epoch.and_then(|epoch| ends.take_while(|it| it.0 <= epoch).last()),
        }
    }

    /// At most `count` batches.
    pub(crate) fn fetch(&self, epoch: i32, offset: u64, count: usize) -> Result<Vec<Batch>, Fault> {
        if epoch != self.epoch() || !(self.start..=self.end()).contains(&offset) {
            return Err(Fault::passing("fenced, or out of range"));
        }
        let present = self.log.iter().map(|it| &self.written[*it]).filter(|it| !it.is_compacted);
        let batches = present.map(|it| &it.batch).filter(|it| it.end_offset() > offset);
        Ok(batches.take(count).cloned().collect())
    }
}
