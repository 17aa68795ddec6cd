//! A map from offsets to values that stores consecutive offsets with equal values as one range.

use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Debug)]
pub(super) struct RangeMap<V> {
    /// The start and the value of each range, by its end. Ranges usually shrink at their start,
    /// which then changes no key.
    ranges: BTreeMap<u64, (u64, V)>,
    offset_count: u64,
}

impl<V> Default for RangeMap<V> {
    fn default() -> Self {
        RangeMap { ranges: BTreeMap::new(), offset_count: 0 }
    }
}

impl<V: Clone + PartialEq> RangeMap<V> {
    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(super) fn offset_count(&self) -> u64 {
        self.offset_count
    }

    pub(super) fn range_count(&self) -> usize {
        self.ranges.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Range<u64>, &V)> {
        self.within(0..u64::MAX)
    }

    /// The parts of ranges that lie within `offsets`, ascending.
    pub(super) fn within(&self, offsets: Range<u64>) -> impl Iterator<Item = (Range<u64>, &V)> {
        self.ranges.range(offsets.start.saturating_add(1)..).map_while(move |(end, (start, it))| {
            let part = offsets.start.max(*start)..offsets.end.min(*end);
            (!part.is_empty()).then_some((part, it))
        })
    }

    /// The first range at or after `from`.
    pub(super) fn next(&self, from: u64) -> Option<(Range<u64>, &V)> {
        self.within(from..u64::MAX).next()
    }

    /// Sets the value of these offsets.
    pub(super) fn insert(&mut self, offsets: Range<u64>, value: V) {
        if offsets.is_empty() {
            return;
        }
        let Range { mut start, end } = offsets;
        while self.pop(start..end).is_some() {}
        self.offset_count += end - start;
        if self.ranges.get(&start).is_some_and(|(_, before)| *before == value)
            && let Some((earlier, _)) = self.ranges.remove(&start)
        {
            start = earlier;
        }
        match self.ranges.range_mut(end..).next() {
            Some((_, (next, after))) if *next == end && *after == value => *next = start,
            _ => drop(self.ranges.insert(end, (start, value))),
        }
    }

    /// Removes and returns the first part of a range that lies within `offsets`.
    pub(super) fn pop(&mut self, offsets: Range<u64>) -> Option<(Range<u64>, V)> {
        let (&end, (start, value)) = self.ranges.range_mut(offsets.start + 1..).next()?;
        let part = offsets.start.max(*start)..offsets.end.min(end);
        if part.is_empty() {
            return None;
        }
        let (before, value) = (std::mem::replace(start, part.end), value.clone());
        if part.end == end {
            self.ranges.remove(&end);
        }
        if before < part.start {
            self.ranges.insert(part.start, (before, value.clone()));
        }
        self.offset_count -= part.end - part.start;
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
