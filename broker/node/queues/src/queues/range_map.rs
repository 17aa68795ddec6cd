//! A map from offsets to values that stores consecutive offsets with equal values as one range.

use std::ops::Range;

/// A gap buffer: a change costs its distance from the previous one. Fetches and acknowledgements
/// change their offsets in ascending order, for which this is several times faster than a tree.
#[derive(Debug)]
pub(super) struct RangeMap<V> {
    /// The ranges before the latest change, ascending.
    before: Vec<(Range<u64>, V)>,
    /// The other ranges, descending.
    after: Vec<(Range<u64>, V)>,
    offset_count: u64,
}

impl<V> Default for RangeMap<V> {
    fn default() -> Self {
        RangeMap { before: Vec::new(), after: Vec::new(), offset_count: 0 }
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
        self.before.len() + self.after.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Range<u64>, &V)> {
        self.within(0..u64::MAX)
    }

    /// The parts of ranges that lie within `offsets`, ascending.
    pub(super) fn within(&self, offsets: Range<u64>) -> impl Iterator<Item = (Range<u64>, &V)> {
        let is_later = |(range, _): &(Range<u64>, V)| range.end > offsets.start;
        let (mut before, mut after) = (&self.before[..0], &self.after[..]);
        if self.before.last().is_some_and(is_later) {
            before = &self.before[self.before.partition_point(|it| !is_later(it))..];
        } else if !after.last().is_some_and(is_later) {
            after = &after[..after.partition_point(is_later)];
        }
        before.iter().chain(after.iter().rev()).map_while(move |(range, value)| {
            let part = offsets.start.max(range.start)..offsets.end.min(range.end);
            (!part.is_empty()).then_some((part, value))
        })
    }

    /// The first range at or after `from`.
    pub(super) fn next(&self, from: u64) -> Option<(Range<u64>, &V)> {
        self.within(from..u64::MAX).next()
    }

    pub(super) fn get(&self, offset: u64) -> Option<&V> {
        self.within(offset..offset.saturating_add(1)).next().map(|(_, value)| value)
    }

    /// Sets the value of these offsets.
    pub(super) fn insert(&mut self, offsets: Range<u64>, value: V) {
        if offsets.is_empty() {
            return;
        }
        self.seek(offsets.start);
        self.remove(&offsets);
        self.offset_count += offsets.end - offsets.start;
        let Range { mut start, mut end } = offsets;
        if let Some((previous, _)) = self.before.pop_if(|it| it.0.end == start && it.1 == value) {
            start = previous.start;
        }
        if let Some((next, _)) = self.after.pop_if(|it| it.0.start == end && it.1 == value) {
            end = next.end;
        }
        self.before.push((start..end, value));
    }

    /// Moves the gap, so that `after` has the ranges that end after this offset.
    fn seek(&mut self, offset: u64) {
        while let Some(entry) = self.before.pop_if(|(range, _)| range.end > offset) {
            self.after.push(entry);
        }
        while let Some(entry) = self.after.pop_if(|(range, _)| range.end <= offset) {
            self.before.push(entry);
        }
    }

    /// Removes and returns the first part of a range that lies within `offsets`.
    pub(super) fn pop(&mut self, offsets: Range<u64>) -> Option<(Range<u64>, V)> {
        let (part, _) = self.within(offsets).next()?;
        self.seek(part.start);
        let (range, value) = self.after.pop()?;
        if range.start < part.start {
            self.before.push((range.start..part.start, value.clone()));
        }
        if part.end < range.end {
            self.after.push((part.end..range.end, value.clone()));
        }
        self.offset_count -= part.end - part.start;
        let count = self.range_count();
        if self.before.capacity() + self.after.capacity() > 256 + 8 * count {
            self.before.shrink_to(count);
            self.after.shrink_to(count);
        }
        Some((part, value))
    }

    pub(super) fn remove(&mut self, offsets: &Range<u64>) {
        while self.pop(offsets.clone()).is_some_and(|(part, _)| part.end < offsets.end) {}
    }

    /// Removes and returns the ranges whose value matches.
    pub(super) fn extract(&mut self, matches: impl Fn(&V) -> bool) -> Vec<(Range<u64>, V)> {
        let found = self.iter().filter(|(_, value)| matches(value));
        let found: Vec<_> = found.map(|(offsets, value)| (offsets, value.clone())).collect();
        found.iter().for_each(|(offsets, _)| self.remove(offsets));
        found
    }
}

#[cfg(test)]
mod tests {
    use synod_log::random::Random;

    use super::*;

    #[test]
    fn random_changes_match_an_array_and_equal_neighbours_merge() {
        let mut random = Random::new(1);
        let (mut map, mut model) = (RangeMap::default(), [None; 48]);
        for _ in 0..5000 {
            let start = random.below(40);
            let offsets = start..start + random.below(8);
            let value = Some(random.below(3)).filter(|it| *it > 0);
            match value {
                Some(value) => map.insert(offsets.clone(), value),
                None => map.remove(&offsets),
            }
            model[offsets.start as usize..offsets.end as usize].fill(value);
            let mut held = [None; 48];
            map.iter().for_each(|(range, it)| range.for_each(|at| held[at as usize] = Some(*it)));
            assert_eq!(held, model);
            assert_eq!(map.offset_count(), model.iter().flatten().count() as u64);
            let runs = model.chunk_by(|a, b| a == b).filter(|run| run[0].is_some());
            assert_eq!(map.range_count(), runs.count());
        }
    }
}
