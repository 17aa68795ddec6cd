//! The batches that a share partition has read and still needs. Cold reads and large batches are
//! handled on another thread.

use std::collections::BTreeMap;

use synod_log::{LogError, LogView};
use synod_wire::batch::Batches;

use super::batch::LogBatch;
use super::context::{Command, Event, Step};
use crate::limits::DECOMPRESSED_SIZE;

/// Bytes that are read ahead on the shard, and on another thread.
const READ_SIZE: usize = 128 << 10;
const LOAD_SIZE: usize = 1 << 20;

/// Largest batch that is parsed on the shard, after decompression.
const PARSE_SIZE: usize = 1 << 20;

/// Most heap memory of one cache between two steps.
const MAX_SIZE: usize = 32 << 20;

/// Why a batch is not available in this step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stall {
    /// Another step follows.
    Pending,
    Unreadable,
}

/// How a batch is needed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Need {
    pub(super) is_parsed: bool,
    /// The batches after it are needed next.
    pub(super) is_sequential: bool,
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    /// By end offset.
    batches: BTreeMap<u64, LogBatch>,
    size: usize,
    is_loading: bool,
    has_failed: bool,
}

impl Cache {
    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// The batch with this offset, which lies between the log's start and the high watermark.
    pub(super) fn get(
        &mut self,
        offset: u64,
        need: Need,
        step: &mut Step<'_>,
    ) -> Result<&LogBatch, Stall> {
        let is_ready = |it: &LogBatch| it.is_parsed() || !(need.is_parsed || it.has_holes());
        let cached = self.find(offset).map(is_ready);
        if cached != Some(true) && !step.has_effort() {
            return Err(Stall::Pending);
        }
        if cached.is_none() {
            let size = if need.is_sequential && step.may_cache() { READ_SIZE } else { 0 };
            if !step.log.is_resident(offset, size.max(1)) {
                return Err(self.load(offset, need, step));
            }
            let batches = read(step.log, offset, size, step.high_watermark);
            for batch in batches.ok_or(Stall::Unreadable)? {
                step.spend(batch.bytes().len() + 1024);
                self.insert(batch);
            }
        }
        if cached != Some(true)
            && let Some((_, batch)) = self.batches.range_mut(offset + 1..).next()
            && !is_ready(batch)
        {
            if batch.bytes().len() <= PARSE_SIZE && !self.is_loading {
                self.size -= batch.heap_size();
                step.spend(batch.parse(PARSE_SIZE));
                self.size += batch.heap_size();
            }
            if !batch.is_parsed() {
                return Err(self.load(offset, Need { is_parsed: true, ..need }, step));
            }
        }
        self.find(offset).ok_or(Stall::Unreadable)
    }

    fn find(&self, offset: u64) -> Option<&LogBatch> {
        let (_, batch) = self.batches.range(offset + 1..).next()?;
        batch.offsets().contains(&offset).then_some(batch)
    }

    fn load(&mut self, offset: u64, need: Need, step: &mut Step<'_>) -> Stall {
        if std::mem::take(&mut self.has_failed) {
            return Stall::Unreadable;
        }
        if !std::mem::replace(&mut self.is_loading, true) {
            let (log, end) = (step.log.clone(), step.high_watermark);
            let size = if need.is_sequential && step.may_cache() { LOAD_SIZE } else { 0 };
            step.commands.push(Command::Spawn(Box::new(move || {
                log.load(offset, size.max(1));
                let mut batches = read(&log, offset, size, end);
                let mut parsed_size = 0;
                for batch in batches.iter_mut().flatten() {
                    if need.is_parsed && parsed_size < 4 * LOAD_SIZE {
                        parsed_size += batch.parse(DECOMPRESSED_SIZE);
                    }
                }
                if let Some(last) = batches.iter().flatten().last() {
                    log.prefetch(last.offsets().end, 2 * size);
                }
                Event::Loaded(batches)
            })));
        }
        Stall::Pending
    }

    pub(super) fn handle_loaded(&mut self, batches: Option<Vec<LogBatch>>) {
        (self.is_loading, self.has_failed) = (false, batches.is_none());
        batches.into_iter().flatten().for_each(|batch| self.insert(batch));
    }

    fn insert(&mut self, batch: LogBatch) {
        let offsets = batch.offsets();
        if batch.is_parsed() || self.find(offsets.start).is_none_or(|it| it.offsets() != offsets) {
            // After compaction, one gap can cover several batches that were read before.
            while let Some((&end, _)) = self.batches.range(offsets.start + 1..=offsets.end).next() {
                self.remove(end);
            }
            self.size += batch.heap_size();
            self.batches.insert(offsets.end, batch);
        }
    }

    /// Drops the batch with this end offset.
    pub(super) fn remove(&mut self, end: u64) {
        self.size -= self.batches.remove(&end).map_or(0, |it| it.heap_size());
    }

    /// Drops the batches that are needed last, while the cache is too large.
    pub(super) fn trim(&mut self, may_cache: bool) {
        while self.size > if may_cache { MAX_SIZE } else { 0 }
            && let Some((&end, _)) = self.batches.last_key_value()
        {
            self.remove(end);
        }
    }
}

fn read(log: &LogView, offset: u64, size: usize, end: u64) -> Option<Vec<LogBatch>> {
    match log.read(offset, size, true, end) {
        Ok(slice) => {
            let batches = slice.batches.into_iter().flat_map(Batches::new);
            Some(batches.map_while(Result::ok).map(LogBatch::new).collect())
        }
        // Retention has removed it meanwhile.
        Err(LogError::OutOfRange { .. }) => Some(Vec::new()),
        // The log reports corruption to its replica, which has it repaired.
        Err(_) => None,
    }
}
