//! A map from offsets to values that stores consecutive offsets with equal values as one range.

use std::collections::VecDeque;
use std::ops::Range;

/// Most ranges of a chunk. It bounds the bytes that one change moves.
const CHUNK_LENGTH: usize = 128;

type Entry<V> = (Range<u64>, V);

/// A sorted list in chunks, so the cost of a change hardly depends on the number of ranges.
#[derive(Debug)]
pub(super) struct RangeMap<V> {
    /// Ascending. Only a sole chunk may be empty.
    chunks: Vec<VecDeque<Entry<V>>>,
    range_count: usize,
    offset_count: u64,
}

/// The place of an entry, or the end of the last chunk.
#[derive(Clone, Copy)]
struct Place {
    chunk: usize,
    index: usize,
}

impl<V> Default for RangeMap<V> {
    fn default() -> Self {
        RangeMap { chunks: Vec::new(), range_count: 0, offset_count: 0 }
    }
}

impl<V: Clone + PartialEq> RangeMap<V> {
    pub(super) fn is_empty(&self) -> bool {
        self.offset_count == 0
    }

    pub(super) fn offset_count(&self) -> u64 {
        self.offset_count
    }

    pub(super) fn range_count(&self) -> usize {
        self.range_count
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Range<u64>, &V)> {
        self.within(0..u64::MAX)
    }

    /// The parts of ranges that lie within `offsets`, ascending.
    pub(super) fn within(&self, offsets: Range<u64>) -> impl Iterator<Item = (Range<u64>, &V)> {
        let mut place = self.find(offsets.start);
        std::iter::from_fn(move || {
            let (range, value) = self.entry(place)?;
            place = self.after(place);
            let part = offsets.start.max(range.start)..offsets.end.min(range.end);
            (!part.is_empty()).then_some((part, value))
        })
    }

    /// The first range at or after `from`.
    pub(super) fn next(&self, from: u64) -> Option<(Range<u64>, &V)> {
        let (range, value) = self.entry(self.find(from))?;
        Some((from.max(range.start)..range.end, value))
    }

    pub(super) fn get(&self, offset: u64) -> Option<&V> {
        self.next(offset).filter(|(range, _)| range.start == offset).map(|(_, value)| value)
    }

    /// Sets the value of these offsets.
    pub(super) fn insert(&mut self, offsets: Range<u64>, value: V) {
        if offsets.is_empty() {
            return;
        }
        let mut place = self.find(offsets.start);
        if self.entry(place).is_some_and(|(range, _)| range.start < offsets.end) {
            self.remove(&offsets);
            place = self.find(offsets.start);
        }
        self.offset_count += offsets.end - offsets.start;
        let equal = |place| self.entry(place).filter(|it| it.1 == value).map(|it| it.0.clone());
        let previous = self.before(place);
        let previous = previous.filter(|it| equal(*it).is_some_and(|it| it.end == offsets.start));
        match (previous, equal(place).filter(|next| next.start == offsets.end)) {
            (Some(previous), Some(next)) => {
                self.range_mut(previous).end = next.end;
                self.take(place);
            }
            (Some(previous), None) => self.range_mut(previous).end = offsets.end,
            (None, Some(_)) => self.range_mut(place).start = offsets.start,
            (None, None) => self.put(place, (offsets, value)),
        }
    }

    /// Removes and returns the first part of a range that lies within `offsets`.
    pub(super) fn pop(&mut self, offsets: Range<u64>) -> Option<(Range<u64>, V)> {
        let place = self.find(offsets.start);
        let (range, value) = self.entry(place)?;
        let part = offsets.start.max(range.start)..offsets.end.min(range.end);
        if part.is_empty() {
            return None;
        }
        let head = range.start..part.start;
        let tail = part.end..range.end;
        let value = value.clone();
        match (head.is_empty(), tail.is_empty()) {
            (true, true) => self.take(place),
            (true, false) => *self.range_mut(place) = tail,
            (false, true) => *self.range_mut(place) = head,
            (false, false) => {
                *self.range_mut(place) = tail;
                self.put(place, (head, value.clone()));
            }
        }
        self.offset_count -= part.end - part.start;
        Some((part, value))
    }

    pub(super) fn remove(&mut self, offsets: &Range<u64>) {
        while self.pop(offsets.clone()).is_some_and(|(part, _)| part.end < offsets.end) {}
    }

    /// Removes and returns the parts within `offsets` whose value matches.
    pub(super) fn extract(
        &mut self,
        offsets: Range<u64>,
        matches: impl Fn(&V) -> bool,
    ) -> Vec<Entry<V>> {
        let found = self.within(offsets).filter(|(_, value)| matches(value));
        let found: Vec<_> = found.map(|(offsets, value)| (offsets, value.clone())).collect();
        found.iter().for_each(|(offsets, _)| self.remove(offsets));
        found
    }

    /// The place of the first range that ends after this offset.
    fn find(&self, offset: u64) -> Place {
        let is_earlier = |(range, _): &Entry<V>| range.end <= offset;
        let all_but_last = &self.chunks[..self.chunks.len().saturating_sub(1)];
        let chunk = all_but_last.partition_point(|it| it.back().is_some_and(is_earlier));
        Place {
            chunk,
            index: self.chunks.get(chunk).map_or(0, |it| it.partition_point(is_earlier)),
        }
    }

    fn entry(&self, place: Place) -> Option<&Entry<V>> {
        self.chunks.get(place.chunk)?.get(place.index)
    }

    fn range_mut(&mut self, place: Place) -> &mut Range<u64> {
        &mut self.chunks[place.chunk][place.index].0
    }

    fn after(&self, Place { chunk, index }: Place) -> Place {
        match index + 1 < self.chunks[chunk].len() {
            true => Place { chunk, index: index + 1 },
            false => Place { chunk: chunk + 1, index: 0 },
        }
    }

    fn before(&self, Place { chunk, index }: Place) -> Option<Place> {
        if index > 0 {
            return Some(Place { chunk, index: index - 1 });
        }
        let chunk = chunk.checked_sub(1)?;
        Some(Place { chunk, index: self.chunks[chunk].len() - 1 })
    }

    fn put(&mut self, place: Place, entry: Entry<V>) {
        if self.chunks.is_empty() {
            self.chunks.push(VecDeque::new());
        }
        self.range_count += 1;
        let chunk = &mut self.chunks[place.chunk];
        chunk.insert(place.index, entry);
        if chunk.len() == CHUNK_LENGTH {
            let second_half = chunk.split_off(CHUNK_LENGTH / 2);
            chunk.shrink_to_fit();
            self.chunks.insert(place.chunk + 1, second_half);
        }
    }

    fn take(&mut self, place: Place) {
        let is_sole = self.chunks.len() == 1;
        self.range_count -= 1;
        let chunk = &mut self.chunks[place.chunk];
        chunk.remove(place.index);
        if chunk.is_empty() && !is_sole {
            self.chunks.remove(place.chunk);
        } else if chunk.capacity() > 16 + 4 * chunk.len() {
            chunk.shrink_to(2 * chunk.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_log::random::Random;

    use super::*;

    #[test]
    fn random_changes_match_an_array_and_equal_neighbours_merge() {
        let mut random = Random::new(1);
        let mut map = RangeMap::default();
        let mut model = [None; 2008];
        let mut most_chunks = 0;
        for round in 0..6000 {
            let start = random.below(2000);
            let offsets = start..start + random.below(8);
            // The last rounds only remove.
            let value = Some(random.below(3)).filter(|it| *it > 0 && round < 4000);
            match value {
                Some(value) => map.insert(offsets.clone(), value),
                None => map.remove(&offsets),
            }
            model[offsets.start as usize..offsets.end as usize].fill(value);
            let mut held = [None; 2008];
            map.iter().for_each(|(range, it)| range.for_each(|at| held[at as usize] = Some(*it)));
            assert_eq!(held, model);
            let probe = random.below(2008);
            assert_eq!(map.get(probe), model[probe as usize].as_ref());
            assert_eq!(map.offset_count(), model.iter().flatten().count() as u64);
            let runs = model.chunk_by(|a, b| a == b).filter(|run| run[0].is_some());
            assert_eq!(map.range_count(), runs.count());
            most_chunks = most_chunks.max(map.chunks.len());
        }
        assert!(most_chunks > 2, "{most_chunks}");
        map.remove(&(0..u64::MAX));
        assert_eq!([map.chunks.len(), map.range_count()], [1, 0]);
    }
}
