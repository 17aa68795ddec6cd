//! `share.ordering=key`: only the first unfinished record of each key may be delivered.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::ops::Range;

use super::range_map::RangeMap;
use super::records::Records;

/// Blocked records that are always allowed.
const SHORT_LOOK_AHEAD: u64 = 4096;

/// Most runs of blocked records. A run is consecutive offsets of one key, however many.
const MAX_RUNS: usize = 1 << 17;

/// While there are this many keys, and this many records are unblocked every [`BUSY_MS`], the
/// look-ahead stays short. No hot key is the cause then, and a longer one would only enlarge every
/// write of the state.
const BUSY_KEYS: usize = 64;
const BUSY_COUNT: u64 = 256;
const BUSY_MS: u64 = 250;

/// Keys are known by a 64-bit hash. Two keys with the same hash are ordered as if they were one.
#[derive(Debug, Default)]
pub(super) struct KeyOrder {
    /// The keys of all unfinished records before this offset are known.
    pub(super) end: u64,
    /// Records without an unfinished predecessor, and their keys.
    heads: RangeMap<Option<u64>>,
    /// For each key that has a head, the records after it. Never iterated.
    blocked: HashMap<u64, VecDeque<Range<u64>>>,
    /// Includes every head that is available.
    pub(super) ready: RangeMap<()>,
    blocked_count: u64,
    run_count: usize,
    unblocked_count: u64,
    busy_until_ms: u64,
}

impl KeyOrder {
    /// From when more records may be added; `u64::MAX` until some are finished.
    pub(super) fn look_ahead_ms(&self) -> u64 {
        match self.blocked_count {
            0..SHORT_LOOK_AHEAD => 0,
            _ if self.run_count >= MAX_RUNS => u64::MAX,
            _ if self.blocked.len() < BUSY_KEYS => 0,
            _ => self.busy_until_ms,
        }
    }

    /// Adds consecutive unfinished records by their keys.
    pub(super) fn push(&mut self, first: u64, keys: impl Iterator<Item = Option<u64>>) {
        let mut ready_from = first;
        self.end = first;
        for key in keys {
            let offset = self.end;
            self.end += 1;
            match key.map(|key| self.blocked.entry(key)) {
                Some(Entry::Occupied(mut runs)) => {
                    match runs.get_mut().back_mut() {
                        Some(run) if run.end == offset => run.end += 1,
                        _ => {
                            runs.get_mut().push_back(offset..offset + 1);
                            self.run_count += 1;
                        }
                    }
                    self.blocked_count += 1;
                    self.ready.insert(ready_from..offset, ());
                    ready_from = self.end;
                    continue;
                }
                Some(Entry::Vacant(entry)) => drop(entry.insert(VecDeque::new())),
                None => {}
            }
            self.heads.insert(offset..offset + 1, key);
        }
        self.ready.insert(ready_from..self.end, ());
    }

    /// The known records that wait for a head, ascending. Some may be finished.
    pub(super) fn successors(&self, head: u64) -> impl Iterator<Item = u64> {
        let runs = self.heads.get(head).and_then(|key| self.blocked.get(key.as_ref()?));
        runs.into_iter().flatten().flat_map(Range::clone)
    }

    pub(super) fn handle_returned(&mut self, offsets: Range<u64>) {
        self.heads.within(offsets).for_each(|(offsets, _)| self.ready.insert(offsets, ()));
    }

    /// Unblocks the successors of ended records. The write that locks a successor also stores
    /// that end, so no later leader goes back.
    pub(super) fn handle_ended(&mut self, ended: &[Range<u64>], records: &Records, now_ms: u64) {
        let mut successors = Vec::new();
        for offsets in ended {
            while let Some((_, key)) = self.heads.pop(offsets.clone()) {
                successors.extend(key.and_then(|key| Some((self.unblock(key, records)?, key))));
            }
        }
        successors.sort_unstable();
        for (offset, key) in successors {
            self.heads.insert(offset..offset + 1, Some(key));
            self.ready.insert(offset..offset + 1, ());
            self.unblocked_count += 1;
            if self.unblocked_count.is_multiple_of(BUSY_COUNT) {
                self.busy_until_ms = now_ms + BUSY_MS;
            }
        }
    }

    /// Takes the next record of a key. Retention may have finished blocked records.
    fn unblock(&mut self, key: u64, records: &Records) -> Option<u64> {
        let runs = self.blocked.get_mut(&key)?;
        while let Some(run) = runs.front_mut() {
            let open = records.next_open(run.start).map(|it| it.start).filter(|it| *it < run.end);
            let rest = open.map_or(run.end, |offset| offset + 1);
            self.blocked_count -= rest - run.start;
            run.start = rest;
            if rest == run.end {
                runs.pop_front();
                self.run_count -= 1;
                if runs.capacity() > 16 + 4 * runs.len() {
                    runs.shrink_to_fit();
                }
            }
            if open.is_some() {
                return open;
            }
        }
        self.blocked.remove(&key);
        if self.blocked.capacity() > 4096 + 8 * self.blocked.len() {
            self.blocked.shrink_to_fit();
        }
        None
    }

    /// An estimate of its memory.
    pub(super) fn size(&self) -> usize {
        192 * self.heads.range_count() + 32 * self.run_count
    }
}
