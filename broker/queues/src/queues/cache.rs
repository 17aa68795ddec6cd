//! The batches that a share partition has read and still needs. Cold reads and large batches are
//! handled on another thread.

use std::collections::VecDeque;
use std::task::Poll;

use synod_cluster::limits::DECOMPRESSED_SIZE;
use synod_log::{LogError, LogView};
use synod_replica::partition::{RemoteSlice, Seek};
use synod_wire::batch::Batches;

use super::batch::LogBatch;
use super::context::{Command, Event, Step};

/// Bytes that are read ahead on the shard, and on another thread.
const READ_SIZE: usize = 128 << 10;
const LOAD_SIZE: usize = 1 << 20;

/// Largest batch that is parsed on the shard, after decompression.
const PARSE_SIZE: usize = 1 << 20;

/// Most heap memory of one cache between two steps.
const MAX_SIZE: usize = 32 << 20;

/// How often a download is checked.
pub(super) const REMOTE_POLL_MS: u64 = 10;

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
    /// With their end offsets, ascending.
    batches: VecDeque<(u64, Box<LogBatch>)>,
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
        let is_remote = step.log.is_remote(offset);
        // The log forgets its aborted transactions with its segments.
        if is_remote
            && let Some(index) = self.find(offset)
            && !self.batches[index].1.is_remote()
        {
            self.remove(self.batches[index].0);
        }
        let cached = self.find(offset);
        if let Some(index) = cached.filter(|index| is_ready(&self.batches[*index].1)) {
            return Ok(&self.batches[index].1);
        }
        if !step.has_effort() {
            return Err(Stall::Pending);
        }
        if cached.is_none() {
            let size = if need.is_sequential && step.may_cache() { READ_SIZE } else { 0 };
            if is_remote || !step.log.local().is_resident(offset, size.max(1)) {
                return Err(self.load(offset, need, step));
            }
            let batches = read(step.log.local(), offset, size, step.high_watermark);
            for batch in batches.ok_or(Stall::Unreadable)? {
                step.spend(batch.bytes().len() + 1024);
                self.insert(batch);
            }
        }
        let index = self.find(offset).ok_or(Stall::Unreadable)?;
        let batch = &mut self.batches[index].1;
        if !is_ready(batch) {
            if batch.bytes().len() <= PARSE_SIZE && !self.is_loading {
                self.size -= batch.heap_size();
                step.spend(batch.parse(PARSE_SIZE));
                self.size += batch.heap_size();
            }
            if !batch.is_parsed() {
                return Err(self.load(offset, Need { is_parsed: true, ..need }, step));
            }
        }
        Ok(&self.batches[index].1)
    }

    /// The index of the first batch that ends after this offset.
    fn position(&self, offset: u64) -> usize {
        self.batches.partition_point(|(end, _)| *end <= offset)
    }

    fn find(&self, offset: u64) -> Option<usize> {
        let index = self.position(offset);
        self.batches.get(index)?.1.offsets().contains(&offset).then_some(index)
    }

    fn load(&mut self, offset: u64, need: Need, step: &mut Step<'_>) -> Stall {
        if std::mem::take(&mut self.has_failed) {
            return Stall::Unreadable;
        }
        if !self.is_loading {
            let (log, end) = (step.log.local().clone(), step.high_watermark);
            let size = if need.is_sequential && step.may_cache() { LOAD_SIZE } else { 0 };
            let seek = step.log.is_remote(offset).then(|| Seek::offset(offset, size));
            let remote = match seek.map(|it| step.log.poll_remote(it)) {
                None => None,
                Some(Poll::Ready(Ok(Some(remote)))) => Some(remote),
                Some(Poll::Ready(Err(_))) => return Stall::Unreadable,
                Some(_) => {
                    step.wake_at(step.now.mono_ms + REMOTE_POLL_MS);
                    return Stall::Pending;
                }
            };
            self.is_loading = true;
            step.commands.push(Command::Spawn(Box::new(move || {
                let mut batches = remote.map(split_remote).or_else(|| {
                    log.load(offset, size.max(1));
                    read(&log, offset, size, end)
                });
                let mut parsed_size = 0;
                for batch in batches.iter_mut().flatten() {
                    if need.is_parsed && parsed_size < 4 * LOAD_SIZE {
                        parsed_size += batch.parse(DECOMPRESSED_SIZE);
                    }
                }
                if let Some(last) = batches.iter().flatten().last().filter(|it| !it.is_remote()) {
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
        let index = self.position(offsets.start);
        if batch.is_parsed() || self.batches.get(index).is_none_or(|it| it.1.offsets() != offsets) {
            // After compaction, one gap can cover several batches that were read before.
            while let Some(&(end, _)) = self.batches.get(index).filter(|it| it.0 <= offsets.end) {
                self.remove(end);
            }
            self.size += batch.heap_size();
            self.batches.insert(index, (offsets.end, Box::new(batch)));
        }
    }

    /// Drops the batch with this end offset.
    pub(super) fn remove(&mut self, end: u64) {
        if let Ok(index) = self.batches.binary_search_by_key(&end, |it| it.0) {
            self.size -= self.batches.remove(index).map_or(0, |it| it.1.heap_size());
        }
    }

    /// Drops the batches that are needed last, while the cache is too large.
    pub(super) fn trim(&mut self, may_cache: bool) {
        while self.size > if may_cache { MAX_SIZE } else { 0 }
            && let Some((_, batch)) = self.batches.pop_back()
        {
            self.size -= batch.heap_size();
        }
        self.batches.shrink_to(64 + 4 * self.batches.len());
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

fn split_remote(RemoteSlice { slice, aborted }: RemoteSlice) -> Vec<LogBatch> {
    let batches = slice.batches.into_iter().flat_map(Batches::new).map_while(Result::ok);
    batches.map(|it| LogBatch::from_remote(it, &aborted)).collect()
}
