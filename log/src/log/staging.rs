//! Writing a large batch in pieces, so that its append does not hold up the thread.
//!
//! The pieces are written at the position where the next append will put the batch. Readers and
//! recovery ignore them until the append writes the header.

use std::sync::Arc;

use bytes::Bytes;

use crate::batch::Batch;
use crate::log::Log;
use crate::log_error::LogResult;
use crate::planted::{PlantedBug, is_planted};
use crate::segment::Segment;
use crate::waiting;

/// The part of a batch that is already written after the log end.
#[derive(Debug)]
pub(crate) struct Staged {
    segment: Arc<Segment>,
    /// The batch's records. They are immutable, so pointer equality identifies the batch.
    body: Bytes,
    /// How many bytes of them are written.
    size: usize,
}

impl Staged {
    pub(crate) fn is_in(&self, segment: &Arc<Segment>) -> bool {
        Arc::ptr_eq(&self.segment, segment)
    }

    fn is_of(&self, batch: &Batch) -> bool {
        let (own, other) = (&self.body, batch.body());
        if is_planted(PlantedBug::StagedForAnother) {
            return self.size < other.len();
        }
        own.as_ptr() == other.as_ptr() && own.len() == other.len()
    }
}

impl Log {
    /// Writes the next `piece_size` bytes of a batch that is to be appended next. Returns false
    /// while more than one piece is left: [`Log::append`] would still be slow. Batches of one piece
    /// need no staging, and a staged batch that is never appended has no effect.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn stage(&mut self, batch: &Batch, piece_size: usize) -> LogResult<bool> {
        let staged_size = self.staged_size(batch);
        if batch.body().len() - staged_size <= piece_size {
            return Ok(true);
        }
        self.refuse_if_unwritable()?;
        let _exception = self.is_short().then(waiting::allow);
        if staged_size == 0 {
            self.unstage();
            self.sync_before_first_append()?;
            // Recovery expects the leader epoch file as soon as any segment is nonempty.
            self.reserve_epochs(std::slice::from_ref(batch))?;
            self.roll_before(batch)?;
        }
        let segment = self.active.clone();
        let path = segment.path();
        let (file, _) =
            segment.reserve(batch.size() as u64).map_err(|error| self.refused(error, path))?;
        let mut staged = self.staged.take().unwrap_or_else(|| Staged {
            segment: segment.clone(),
            body: batch.body().clone(),
            size: 0,
        });
        assert!(staged.is_in(&segment), "all pieces go to one segment");
        let piece = staged.size..staged.size + piece_size;
        assert!(piece.end < batch.body().len(), "the last piece is left to the append");
        let written = segment.write_ahead(&file, &batch.body()[piece.clone()], staged.size as u64);
        staged.size = piece.end;
        self.staged = Some(staged);
        if let Err(error) = written {
            self.unstage();
            return Err(self.refused(error, path));
        }
        segment.leave(&file).map_err(|error| self.poison(error, path))?;
        Ok(false)
    }

    /// How many bytes of the batch's records are written.
    pub(crate) fn staged_size(&self, batch: &Batch) -> usize {
        self.staged.as_ref().filter(|staged| staged.is_of(batch)).map_or(0, |staged| staged.size)
    }

    /// Discards the staged pieces, so that another batch can use the space.
    pub(crate) fn unstage(&mut self) {
        if let Some(staged) = self.staged.take() {
            staged.segment.forget_ahead();
        }
    }
}
