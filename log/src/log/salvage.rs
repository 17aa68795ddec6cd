//! Salvage: discards corrupt batches that no other replica has, and keeps all the others.

use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use crate::batch::Batch;
use crate::epochs::EpochHistory;
use crate::log::Log;
use crate::log_error::{LogError, LogResult};
use crate::segment::Segment;
use crate::storage::{remove_if_there, temporary_path};
use crate::walk::{Frame, Walker};

/// A range of a log's offsets, as a scan of every byte finds it.
#[derive(Debug)]
pub enum Salvaged {
    /// A batch with a valid checksum. That does not cover its leader epoch.
    Intact(Batch),
    /// Acknowledged offsets whose batches are corrupt or missing.
    Lost(Range<u64>),
}

impl Log {
    /// Reads every byte of the log in offset order, continuing after corruption and a faulty tail.
    ///
    /// # Errors
    /// A file cannot be opened.
    pub fn salvage(&self, mut visit: impl FnMut(Salvaged)) -> LogResult<()> {
        let missing_head = self.corrupt.iter().filter(|range| range.end <= self.start());
        missing_head.for_each(|range| visit(Salvaged::Lost(range.clone())));
        self.segment_ends().into_iter().try_for_each(|(segment, end)| {
            scan(&segment, end, |found| {
                visit(found);
                Ok(())
            })
        })
    }

    /// Rewrites each corrupt segment with [gaps](Batch::gap) for what [`Log::salvage`] reports as
    /// lost. All other records keep their offsets. After a crash it can be run again.
    ///
    /// # Errors
    /// The device failed, or has no space for a copy of one segment.
    pub fn replace_lost_with_gaps(self) -> LogResult<()> {
        let stored = self.epochs_file.load()?.filter(|it| it.intact);
        let epochs = stored.map_or_else(|| self.epochs.clone(), |it| it.history);
        for (segment, end) in self.segment_ends() {
            let mut is_intact = true;
            scan(&segment, end, |found| {
                is_intact &=
                    matches!(found, Salvaged::Intact(it) if epochs.check(it.header()).is_ok());
                Ok(())
            })?;
            if !is_intact {
                self.rewrite(&segment, end, &epochs)?;
            }
        }
        self.start_file.raise(self.start())?;
        // The next startup rebuilds the history from the batches.
        remove_if_there(&*self.storage, self.epochs_file.path())
            .map_err(LogError::io(&self.dir))?;
        self.storage.sync_dir(&self.dir).map_err(LogError::io(&self.dir))
    }

    /// Each segment, and the offset at which it should end.
    fn segment_ends(&self) -> Vec<(Arc<Segment>, u64)> {
        let segments = self.shared.segments();
        let last_end = self.faulty.as_ref().map_or(self.end(), |faulty| faulty.end);
        let ends = segments.iter().skip(1).map(|next| next.base()).chain([last_end]);
        segments.iter().cloned().zip(ends).collect()
    }

    fn rewrite(&self, segment: &Segment, end: u64, epochs: &EpochHistory) -> LogResult<()> {
        let (storage, io) = (&*self.storage, || LogError::io(segment.path()));
        let temporary = temporary_path(segment.path()).map_err(io())?;
        let file = storage.create_file(&temporary).map_err(io())?;
        let mut position = 0;
        scan(segment, end, |found| {
            let batches = match found {
                Salvaged::Intact(batch) => vec![batch],
                Salvaged::Lost(offsets) => gaps(offsets, epochs),
            };
            for mut batch in batches {
                let base = batch.base_offset();
                batch.stamp(base, epochs.epoch_at(base).unwrap_or(0));
                file.write_at(&[IoSlice::new(&batch.to_bytes())], position).map_err(io())?;
                position += batch.size() as u64;
            }
            Ok(())
        })?;
        file.sync().map_err(io())?;
        // The footer describes the old file, so it must be gone first.
        segment.index.remove().map_err(io())?;
        storage.sync_dir(&self.dir).map_err(io())?;
        storage.rename(&temporary, segment.path()).map_err(io())
    }
}

/// Gaps that cover `offsets`, none of them across the start of a leader epoch.
fn gaps(mut offsets: Range<u64>, epochs: &EpochHistory) -> Vec<Batch> {
    let mut gaps = Vec::new();
    while !offsets.is_empty() {
        let next_epoch = epochs.entries().iter().map(|it| it.start).find(|it| *it > offsets.start);
        let end = offsets.end.min(next_epoch.unwrap_or(u64::MAX));
        let end = end.min(offsets.start + Batch::GAP_LENGTH);
        gaps.push(Batch::gap(&(offsets.start..end), 0));
        offsets.start = end;
    }
    gaps
}

/// Reports every offset from the segment's base to `end` as intact or lost.
fn scan(
    segment: &Segment,
    end: u64,
    mut visit: impl FnMut(Salvaged) -> LogResult<()>,
) -> LogResult<()> {
    let file = segment.file().map_err(LogError::io(segment.path()))?;
    let mut next = segment.base();
    let mut walker = Walker::new(&*file, 0, next, file.size());
    while next < end {
        let batch = match walker.peek().map_err(LogError::io(segment.path()))? {
            Frame::Batch(header) if header.end_offset() <= end && walker.check(&header).is_ok() => {
                let mut bytes = vec![0; header.size()];
                let read = file.read_at(&mut bytes, walker.position()).ok();
                read.and_then(|()| Batch::parse(bytes.into()).ok())
            }
            _ => None,
        };
        let Some((batch, _)) = batch else {
            // At least one offset is lost here.
            walker.seek(walker.position(), next + 1);
            if walker.find_intact() {
                continue;
            }
            return visit(Salvaged::Lost(next..end));
        };
        if next < batch.base_offset() {
            visit(Salvaged::Lost(next..batch.base_offset()))?;
        }
        next = batch.end_offset();
        walker.advance(batch.header());
        visit(Salvaged::Intact(batch))?;
    }
    Ok(())
}
