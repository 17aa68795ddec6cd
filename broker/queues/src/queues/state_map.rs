//! The records that are in one state.

use std::ops::{Deref, Range};

use super::range_map::RangeMap;

/// A [`RangeMap`] that notes its changes, so that only their pages are stored again.
#[derive(Debug)]
pub(super) struct StateMap<V> {
    ranges: RangeMap<V>,
    pub(super) changes: Changes,
}

#[derive(Debug, Default)]
pub(super) struct Changes {
    /// Later offsets are in no page, so their changes are not noted.
    pub(super) paged_end: u64,
    pub(super) offsets: Vec<Range<u64>>,
}

impl Changes {
    pub(super) fn note(&mut self, offsets: &Range<u64>) {
        let end = offsets.end.min(self.paged_end);
        match self.offsets.last_mut() {
            _ if offsets.start >= end => {}
            Some(last) if last.end == offsets.start => last.end = end,
            _ => self.offsets.push(offsets.start..end),
        }
    }
}

impl<V> Default for StateMap<V> {
    fn default() -> Self {
        StateMap { ranges: RangeMap::default(), changes: Changes::default() }
    }
}

impl<V> Deref for StateMap<V> {
    type Target = RangeMap<V>;

    fn deref(&self) -> &RangeMap<V> {
        &self.ranges
    }
}

impl<V: Clone + PartialEq> StateMap<V> {
    pub(super) fn insert(&mut self, offsets: Range<u64>, value: V) {
        self.changes.note(&offsets);
        self.ranges.insert(offsets, value);
    }

    pub(super) fn pop(&mut self, offsets: Range<u64>) -> Option<(Range<u64>, V)> {
        self.ranges.pop(offsets).inspect(|(part, _)| self.changes.note(part))
    }

    pub(super) fn remove(&mut self, offsets: &Range<u64>) {
        while self.pop(offsets.clone()).is_some_and(|(part, _)| part.end < offsets.end) {}
    }

    pub(super) fn extract(
        &mut self,
        offsets: Range<u64>,
        matches: impl Fn(&V) -> bool,
    ) -> Vec<(Range<u64>, V)> {
        let found = self.ranges.extract(offsets, matches);
        found.iter().for_each(|(part, _)| self.changes.note(part));
        found
    }
}
