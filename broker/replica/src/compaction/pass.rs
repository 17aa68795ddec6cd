//! One compaction pass over a replica's log. It first maps the keys of the uncompacted records, and
//! then drops all records that they supersede.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_cluster::kafka_config::CompactionConfig;
use synod_cluster::limits::DECOMPRESSED_SIZE;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::batch::BatchHeader;
use synod_log::compaction::{Kept, Step};
use synod_log::{Compaction, Log, LogError, LogView};
use synod_wire::batch::{Batch, Batches, RecordRef, Retained};

use super::KeyOffsets;

/// The offsets that the controller decided for a partition's compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Goal {
    /// Before this offset only the last record of each key stays.
    pub end: u64,
    /// Before this offset, tombstones and transaction markers are also removed.
    pub removed_end: u64,
}

/// A pass in progress. Its steps run on any thread; between steps, the log's owner holds it.
#[derive(Debug)]
pub struct Pass {
    view: LogView,
    compaction: Compaction,
    goal: Goal,
    keys: KeyOffsets,
    /// The records before this offset have been mapped into `keys`.
    mapped_end: u64,
    is_mapped: bool,
    /// When it began.
    time_ms: i64,
    step_size: usize,
    /// The marker offset of each aborted transaction, by producer id and first offset.
    aborted: BTreeMap<(i64, u64), u64>,
    /// Base offsets of each producer's last batch and last marker. They are kept so that the
    /// producer's state can be rebuilt.
    last: BTreeSet<u64>,
}

/// The outcome of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PassStep {
    /// There is more to do.
    More,
    /// The pass is complete.
    Done,
    /// The log was truncated or restarted meanwhile: the pass ends without a result.
    Void,
}

impl Pass {
    /// Begins to compact a log; `None` if it has to wait. If the keys do not fit in memory,
    /// reaching the goal takes several passes.
    ///
    /// # Errors
    /// [`LogError::Io`] is a device failure. All other errors are harmless.
    pub fn begin(
        log: &mut Log,
        decided_end: u64,
        goal: Goal,
        config: &CompactionConfig,
        time_ms: i64,
    ) -> Result<Option<Pass>, LogError> {
        let from = log.compacted_end().max(log.start());
        // Remove a tombstone only if an earlier pass removed the records that it deletes.
        let removed_end = match is_planted(PlantedBug::TombstonesDroppedAtOnce) {
            true => goal.removed_end,
            false => goal.removed_end.min(log.compacted_end()),
        };
        let goal = Goal { removed_end, ..goal };
        let aborted = log.transactions().aborted().collect();
        let Some(compaction) = log.compact(goal.end, decided_end, goal.removed_end)? else {
            return Ok(None);
        };
        let last = log.producers().iter().filter_map(|(_, state)| state.batches().next_back());
        let last: BTreeSet<u64> = last.map(|batch| batch.base_offset).collect();
        let markers = log.transactions().last_markers().map(|marker| marker.end - 1).collect();
        Ok(Some(Pass {
            view: log.view(),
            compaction,
            goal,
            keys: KeyOffsets::new(from, goal.end.saturating_sub(from), config.memory_size),
            mapped_end: from,
            is_mapped: false,
            time_ms,
            step_size: config.step_size,
            aborted,
            last: &last | &markers,
        }))
    }

    /// Sets the approximate number of bytes that each following step processes.
    pub fn set_step_size(&mut self, size: usize) {
        self.step_size = size;
    }

    /// Runs one step, which takes a few milliseconds. Blocks.
    ///
    /// # Errors
    /// Any error ends the pass. [`LogError::Io`] is a device failure; all others are harmless.
    pub fn step(&mut self) -> Result<PassStep, LogError> {
        if !self.is_mapped {
            self.is_mapped = self.map_some()?;
            return Ok(PassStep::More);
        }
        let verdict = Verdict {
            keys: &self.keys,
            mapped_end: self.mapped_end,
            start: self.view.start(),
            removed_end: self.goal.removed_end,
            aborted: &self.aborted,
            last: &self.last,
        };
        let step =
            self.compaction.step(self.step_size, |header, batch| verdict.of(header, batch))?;
        Ok(match step {
            Step::More => PassStep::More,
            Step::Void => PassStep::Void,
            Step::Done => {
                self.compaction.finish(self.mapped_end, self.time_ms)?;
                PassStep::Done
            }
        })
    }

    /// Applies the result of the last step to the log.
    pub fn report(&mut self, log: &mut Log) {
        log.handle_compacted(&mut self.compaction);
    }

    /// Maps the keys of the next batches. Returns true once the goal is reached or the table is
    /// full.
    fn map_some(&mut self) -> Result<bool, LogError> {
        if self.mapped_end >= self.goal.end {
            return Ok(true);
        }
        let slice = self.view.read(self.mapped_end, self.step_size, true, self.goal.end)?;
        // Prefetch the next batches while these are processed.
        self.view.prefetch(slice.next_offset, 2 * self.step_size);
        for bytes in slice.batches {
            for batch in Batches::new(bytes) {
                let Ok(batch) = batch else { return Ok(true) };
                while !self.map(&batch) {
                    if self.mapped_end > self.first_mapped() {
                        return Ok(true);
                    }
                    // Grow the table: at least one batch must fit, or the pass makes no progress.
                    self.keys = KeyOffsets::new(self.mapped_end, u64::MAX, 2 * self.keys.size());
                }
                self.mapped_end = batch.header().end_offset().cast_unsigned();
            }
        }
        Ok(self.mapped_end >= self.goal.end)
    }

    fn first_mapped(&self) -> u64 {
        self.keys.base()
    }

    /// Maps the keys of a batch. Returns false if they do not all fit.
    fn map(&mut self, batch: &Batch) -> bool {
        let header = batch.header();
        let offset = header.base_offset.cast_unsigned();
        let is_aborted = header.is_transactional()
            && is_aborted(&self.aborted, header.producer_id, offset)
            && !is_planted(PlantedBug::AbortedOutdates);
        if header.is_control() || is_aborted {
            return true;
        }
        // A batch that cannot be decoded is kept, and supersedes no records.
        let Ok(mut records) = batch.records(DECOMPRESSED_SIZE) else { return true };
        while let Some(Ok(record)) = records.next_ref() {
            if let Some(key) = record.key
                && !self.keys.insert(key, record.offset.cast_unsigned())
            {
                return false;
            }
        }
        true
    }
}

/// The inputs for deciding which records a pass keeps.
struct Verdict<'a> {
    keys: &'a KeyOffsets,
    mapped_end: u64,
    start: u64,
    removed_end: u64,
    aborted: &'a BTreeMap<(i64, u64), u64>,
    last: &'a BTreeSet<u64>,
}

impl Verdict<'_> {
    fn of(&self, header: &BatchHeader, bytes: &Bytes) -> Kept {
        let offset = header.base_offset();
        let is_last = self.last.contains(&offset);
        if header.end_offset() > self.mapped_end {
            return Kept::All;
        }
        if header.is_gap() || (header.end_offset() <= self.start && !is_last) {
            return Kept::Nothing;
        }
        if header.is_control() {
            let stays = offset >= self.removed_end || is_last;
            return if stays { Kept::All } else { Kept::Nothing };
        }
        let Some(Ok(batch)) = Batches::new(bytes.clone()).next() else { return Kept::All };
        let producer_id = batch.header().producer_id;
        let left = match header.is_transactional() && is_aborted(self.aborted, producer_id, offset)
        {
            true => Ok(Retained::Nothing),
            false => batch.retain(DECOMPRESSED_SIZE, |record| self.keeps(record)),
        };
        match left {
            // An earlier pass kept it as its producer's last batch.
            Ok(Retained::All) if header.record_count() == 0 && !is_last => Kept::Nothing,
            Ok(Retained::All) => Kept::All,
            Ok(Retained::Some(left)) => Kept::Changed(left),
            Ok(Retained::Nothing) if is_last => Kept::Changed(batch.emptied()),
            Ok(Retained::Nothing) => Kept::Nothing,
            Err(error) => {
                tracing::warn!(
                    offset, %error,
                    "cannot decode the records of a batch; keeping it uncompacted"
                );
                Kept::All
            }
        }
    }

    fn keeps(&self, record: &RecordRef<'_>) -> bool {
        let (Some(key), offset) = (record.key, record.offset.cast_unsigned()) else { return false };
        let is_outdated = self.keys.last(key).is_some_and(|last| last > offset);
        let is_removed = record.value.is_none() && offset < self.removed_end;
        !is_outdated && !is_removed
    }
}

fn is_aborted(aborted: &BTreeMap<(i64, u64), u64>, producer_id: i64, offset: u64) -> bool {
    let begun = aborted.range((producer_id, 0)..=(producer_id, offset)).next_back();
    begun.is_some_and(|(_, marker)| offset < *marker)
}
