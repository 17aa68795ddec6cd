//! The batches at the end of a segment that are not written to its file yet.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use crate::batch::Batch;
use crate::pieces::pieces;

/// Consecutive whole batches, held by reference without a copy.
#[derive(Debug, Default)]
pub(super) struct Buffer {
    /// Slices of WAL frames, each with its position in the segment.
    durable: VecDeque<(u64, Bytes)>,
    /// The batches after `durable`: slices of requests that are not in the WAL yet.
    recent: VecDeque<Batch>,
    recent_range: Range<u64>,
}

impl Buffer {
    /// Where the batches belong in the segment.
    pub(super) fn range(&self) -> Range<u64> {
        self.durable.front().map_or(self.recent_range.start, |it| it.0)..self.recent_range.end
    }

    pub(super) fn push(&mut self, batches: &[Batch], position: u64) {
        if self.range().is_empty() {
            self.recent_range = position..position;
        }
        assert_eq!(self.recent_range.end, position, "batches are appended in order");
        self.recent_range.end += batches.iter().map(|it| it.size() as u64).sum::<u64>();
        self.recent.extend(batches.iter().cloned());
    }

    /// Replaces the recent batches up to position `end` with `copy`, their bytes in a WAL frame.
    /// Returns false if earlier batches were neither replaced nor written.
    pub(super) fn replace(&mut self, copy: Bytes, end: u64) -> bool {
        let start = self.recent_range.start;
        if start + (copy.len() as u64) < end {
            return self.recent.is_empty();
        }
        let size = self.drop_recent_before(end);
        if size > 0 {
            self.durable.push_back((start, copy.slice(copy.len() - size..)));
        }
        true
    }

    /// Drops the written bytes before `end`, which is a batch boundary.
    pub(super) fn drop_before(&mut self, end: u64) {
        self.drop_recent_before(end);
        while self.durable.front().is_some_and(|it| it.0 < end)
            && let Some((position, bytes)) = self.durable.pop_front()
        {
            if end < position + bytes.len() as u64 {
                self.durable.push_front((end, bytes.slice((end - position) as usize..)));
            }
        }
        if self.range().is_empty() {
            *self = Buffer::default();
        }
    }

    /// Drops the recent batches before `end`, and returns their size.
    fn drop_recent_before(&mut self, end: u64) -> usize {
        let start = self.recent_range.start;
        while self.recent_range.start < end
            && let Some(batch) = self.recent.pop_front()
        {
            self.recent_range.start += batch.size() as u64;
        }
        (self.recent_range.start - start) as usize
    }

    /// The buffered part of `range`, with its start position.
    pub(super) fn parts(&self, range: &Range<u64>) -> Option<(u64, Vec<Bytes>)> {
        let held = self.range();
        let range = range.start.max(held.start)..range.end.min(held.end);
        if range.is_empty() {
            return None;
        }
        let first = self.durable.partition_point(|it| it.0 + it.1.len() as u64 <= range.start);
        let mut position = self.durable.get(first).map_or(self.recent_range.start, |it| it.0);
        let durable = self.durable.range(first..).map(|it| it.1.clone());
        let recent = (range.end > self.recent_range.start).then(|| pieces(self.recent.iter()));
        let mut parts = Vec::new();
        for part in durable.chain(recent.into_iter().flatten()) {
            let inside = |at: u64| at.saturating_sub(position).min(part.len() as u64) as usize;
            parts.push(part.slice(inside(range.start)..inside(range.end)));
            position += part.len() as u64;
            if position >= range.end {
                break;
            }
        }
        Some((range.start, parts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::HEADER_SIZE;
    use crate::random::Random;

    /// Write completions and WAL copies arrive late, as they do from other threads.
    #[test]
    fn buffer_contains_exactly_the_unwritten_bytes() {
        for seed in 0..200 {
            let (mut random, mut buffer) = (Random::new(seed), Buffer::default());
            let (mut file, mut written, mut writing, mut copied) = (Vec::new(), 0, 0, 0);
            for offset in 0..60 {
                let batch = Batch::gap(&(offset..offset + 1), 0);
                buffer.push(std::slice::from_ref(&batch), file.len() as u64);
                file.extend(batch.to_bytes());
                let end = file.len();
                if random.chance(40) {
                    let to = end.min(copied + HEADER_SIZE * random.index(6));
                    let copy = Bytes::copy_from_slice(&file[copied..to]);
                    assert!(buffer.replace(copy, to as u64), "seed {seed}");
                    copied = to;
                }
                if random.chance(15) {
                    buffer.drop_before(writing as u64);
                    (written, writing) = (writing, end);
                }
                let (from, size) = (random.index(end), random.index(end) + 1);
                let expected = from.max(written)..end.min(from + size);
                let expected = file.get(expected).filter(|it| !it.is_empty());
                let found = buffer.parts(&(from as u64..(from + size) as u64));
                assert_eq!(
                    found.map(|(start, parts)| (start as usize, parts.concat())),
                    expected.map(|bytes| (from.max(written), bytes.to_vec())),
                    "seed {seed}"
                );
            }
        }
    }
}
