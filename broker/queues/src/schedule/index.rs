//! The pending records of a partition, in 8 bytes for each.
//!
//! Records are kept in chunks of consecutive offsets, and the chunks are ordered by their earliest
//! record. So the index finds a record by its offset as well as the next that is due.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use synod_cluster::planted::{PlantedBug, is_planted};

use super::ids::{IdHash, Ids};
use super::progress::{Cursor, Position};

/// Offsets in one chunk.
const CHUNK_SPAN: u64 = 256;

/// Memory of a chunk besides its entries.
const CHUNK_SIZE: usize = 128;

/// Ids that one call of [`Index::sweep`] checks, about.
const SWEEP_COUNT: usize = 2048;

/// A record of the log, as far as the index needs it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scanned {
    pub(super) position: Position,
    pub(super) id: Option<IdHash>,
    /// It has an id and a null value.
    pub(super) cancels: bool,
    /// The earlier record that its id names by its position.
    pub(super) replaces: Option<Position>,
}

/// From the highest bits: the due time, the offset within the chunk, and whether there is an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry(u64);

impl Entry {
    fn new(Position { due_ms, offset }: Position, has_id: bool) -> Entry {
        Entry((due_ms * CHUNK_SPAN + offset % CHUNK_SPAN) * 2 + u64::from(has_id))
    }

    fn position(self, chunk: u64) -> Position {
        let bits = self.0 / 2;
        Position { due_ms: bits / CHUNK_SPAN, offset: chunk * CHUNK_SPAN + bits % CHUNK_SPAN }
    }

    fn has_id(self) -> bool {
        self.0 % 2 == 1
    }
}

#[derive(Debug)]
struct Chunk {
    /// Ordered by offset; never empty.
    entries: Vec<Entry>,
    earliest: Entry,
}

#[derive(Debug, Default)]
pub(super) struct Index {
    chunks: BTreeMap<u64, Chunk>,
    /// The earliest record of each chunk.
    heads: BTreeSet<Position>,
    /// Also has ids of delivered records, until they are swept.
    ids: Ids,
    /// The latest stored cursor that this replica knows. No entry is covered by it.
    cursor: Cursor,
    end: u64,
    count: usize,
    id_count: usize,
    capacity: usize,
}

impl Index {
    /// The first offset that is not indexed.
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn size(&self) -> usize {
        self.capacity * size_of::<Entry>() + self.chunks.len() * CHUNK_SIZE + self.ids.size()
    }

    pub(super) fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// The lowest offset that is pending or not indexed.
    pub(super) fn start(&self) -> u64 {
        let first = self.chunks.first_key_value();
        first.map_or(self.end, |(number, chunk)| chunk.entries[0].position(*number).offset)
    }

    pub(super) fn next_due_ms(&self) -> Option<u64> {
        self.heads.first().map(|head| head.due_ms)
    }

    /// The pending record with this id.
    pub(super) fn with_id(&self, id: IdHash) -> Option<Position> {
        self.at(self.ids.get(id)?)
    }

    /// The pending record with this offset.
    pub(super) fn at(&self, offset: u64) -> Option<Position> {
        pending_at(&self.chunks, offset)
    }

    /// Takes in the records of the log up to `end`.
    pub(super) fn extend(&mut self, records: &[Scanned], end: u64) {
        let from = self.end;
        for &Scanned { position, id, cancels, replaces } in records {
            if position.offset < from {
                continue;
            }
            let is_pending = !cancels && !self.cursor.covers(position);
            let old = id.and_then(|id| self.ids.replace(id, is_pending.then_some(position.offset)));
            if let Some(old) = old.filter(|_| !is_planted(PlantedBug::ReplacedRecordKept)) {
                self.retain(old / CHUNK_SPAN, |position| position.offset != old);
            }
            if let Some(old) = replaces {
                self.retain(old.offset / CHUNK_SPAN, |position| position != old);
            }
            if is_pending {
                self.push(position, id.is_some());
            }
        }
        self.end = from.max(end);
    }

    /// Drops the records that a stored cursor covers.
    pub(super) fn advance(&mut self, cursor: &Cursor) {
        self.trim(cursor.start);
        for bound in &cursor.bounds {
            let heads = self.heads.range(..=bound.last).map(|head| head.offset / CHUNK_SPAN);
            let chunks: Vec<u64> = heads.filter(|it| it * CHUNK_SPAN < bound.end).collect();
            for number in chunks {
                self.retain(number, |it| it > bound.last || it.offset >= bound.end);
            }
        }
        self.cursor.clone_from(cursor);
    }

    /// Drops the records before an offset.
    pub(super) fn trim(&mut self, start: u64) {
        self.end = self.end.max(start);
        while self.start() < start {
            self.retain(self.start() / CHUNK_SPAN, |position| position.offset >= start);
        }
    }

    /// The records that are due at `time_ms`, in order, and whether each has a schedule id.
    pub(super) fn due(&self, time_ms: u64) -> impl Iterator<Item = (Position, bool)> {
        let mut heads = self.heads.iter().take_while(move |it| it.due_ms <= time_ms).peekable();
        let mut merged: BinaryHeap<Reverse<(Position, bool)>> = BinaryHeap::new();
        std::iter::from_fn(move || {
            let is_next = |head: &&Position| merged.peek().is_none_or(|top| **head < top.0.0);
            if let Some(head) = heads.next_if(is_next) {
                let number = head.offset / CHUNK_SPAN;
                let entries = self.chunks[&number].entries.iter();
                let entries = entries.map(|entry| (entry.position(number), entry.has_id()));
                merged.extend(entries.filter(|it| it.0.due_ms <= time_ms).map(Reverse));
            }
            merged.pop().map(|Reverse(record)| record)
        })
    }

    /// Frees some ids of records that are no longer pending. Returns whether more should be freed.
    pub(super) fn sweep(&mut self) -> bool {
        let Index { chunks, ids, id_count, .. } = self;
        if *id_count == 0 {
            *ids = Ids::default();
        }
        let mut checked = 0;
        while ids.count() > *id_count + *id_count / 16 {
            if checked >= SWEEP_COUNT {
                return true;
            }
            checked += ids.sweep(|offset| pending_at(chunks, offset).is_some());
        }
        false
    }

    fn push(&mut self, position: Position, has_id: bool) {
        let (number, entry) = (position.offset / CHUNK_SPAN, Entry::new(position, has_id));
        let new = || Chunk { entries: Vec::new(), earliest: entry };
        let chunk = self.chunks.entry(number).or_insert_with(new);
        if entry <= chunk.earliest {
            self.heads.remove(&chunk.earliest.position(number));
            self.heads.insert(position);
            chunk.earliest = entry;
        }
        self.capacity -= chunk.entries.capacity();
        chunk.entries.push(entry);
        self.capacity += chunk.entries.capacity();
        self.count += 1;
        self.id_count += usize::from(has_id);
    }

    fn retain(&mut self, number: u64, keep: impl Fn(Position) -> bool) {
        let Some(Chunk { entries, earliest }) = self.chunks.get_mut(&number) else { return };
        self.heads.remove(&earliest.position(number));
        self.capacity -= entries.capacity();
        for entry in entries.extract_if(.., |entry| !keep(entry.position(number))) {
            self.count -= 1;
            self.id_count -= usize::from(entry.has_id());
        }
        let Some(first) = entries.iter().min() else {
            self.chunks.remove(&number);
            return;
        };
        *earliest = *first;
        self.heads.insert(earliest.position(number));
        if entries.len() < entries.capacity() * 3 / 4 {
            entries.shrink_to_fit();
        }
        self.capacity += entries.capacity();
    }
}

fn pending_at(chunks: &BTreeMap<u64, Chunk>, offset: u64) -> Option<Position> {
    let number = offset / CHUNK_SPAN;
    let entries = &chunks.get(&number)?.entries;
    let found = entries.binary_search_by_key(&offset, |entry| entry.position(number).offset);
    Some(entries[found.ok()?].position(number))
}
