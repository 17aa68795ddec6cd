//! An ordered map of bytes whose older entries lie in files: a log-structured merge tree.
//!
//! Changes go into a persistent map, so a clone is a snapshot and costs nothing. A checkpoint
//! freezes that map and, on another thread, merges it with the newest tables into one new table.
//! Each table is more than twice as large as the next newer one, so there are few.
//!
//! A read that fails finds nothing, and marks the tree and all its clones as corrupt. A caller that
//! uses the result of a read checks [`Tree::is_corrupt`] afterwards.

mod filter;
mod table;
#[cfg(test)]
mod tests;

use std::io;
use std::iter::{self, Peekable};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use bytes::Bytes;
use filter::Probe;
use rpds::RedBlackTreeMapSync as Map;
use smallvec::SmallVec;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::checkpoint::CheckpointDir;
use table::{Footer, SUFFIX, Table};

/// Most are short, and compared without a look elsewhere in memory.
pub(super) type Key = SmallVec<u8, 32>;

/// A key with its value, or without if it is removed.
pub(super) type Entry = (Key, Option<Bytes>);

/// Bytes that an entry takes in memory beside its key and value, more or less.
const NODE_SIZE: usize = 128;

/// A tree stays cold for this many checks after a cache miss.
const COLD_CHECKS: u8 = 5;

#[derive(Clone, Default)]
pub(super) struct Tree {
    active: Memtable,
    frozen: Option<Arc<Frozen>>,
    /// The newest first.
    tables: Arc<[Arc<Table>]>,
    is_corrupt: Arc<AtomicBool>,
    /// For how many more checks of the page cache the tree counts as cold.
    cold_checks: Arc<AtomicU8>,
}

#[derive(Clone, Default)]
struct Memtable {
    entries: Map<Key, Option<Bytes>>,
    /// Of all that was put in, also what was replaced since.
    size: u64,
}

/// What is to go into the next table.
struct Frozen {
    memtable: Memtable,
    number: u64,
    note: Bytes,
}

/// A frozen memtable, and the tables that hold it now.
pub(super) struct Flushed {
    frozen: Arc<Frozen>,
    tables: Arc<[Arc<Table>]>,
}

impl Tree {
    /// The tree as it was when it was last frozen and flushed, and the note of then.
    pub(super) fn open(dir: &CheckpointDir) -> io::Result<(Tree, Bytes)> {
        let mut names = dir.storage.list(&dir.path)?.into_iter().map(|entry| entry.name);
        let newest = names.rfind(|name| name.ends_with(SUFFIX)).ok_or(io::ErrorKind::NotFound)?;
        let mut tables = vec![Arc::new(Table::open(dir, &newest)?)];
        while let Some(below) = tables.last().map(|it| &it.footer.below).filter(|it| !it.is_empty())
        {
            tables.push(Arc::new(Table::open(dir, &String::from_utf8_lossy(below))?));
        }
        let note = tables[0].footer.note.clone();
        let tree = Tree { tables: tables.into(), ..Tree::default() };
        tree.check_cache();
        Ok((tree, note))
    }

    pub(super) fn is_corrupt(&self) -> bool {
        self.is_corrupt.load(Ordering::Acquire)
    }

    /// Whether a part of the store was recently found missing from the page cache.
    pub(super) fn is_cold(&self) -> bool {
        self.cold_checks.load(Ordering::Relaxed) > 0
    }

    pub(super) fn note_cache_miss(&self) {
        self.cold_checks.store(COLD_CHECKS, Ordering::Relaxed);
    }

    /// Checks whether the tables are in the page cache, and loads a little more of them if not.
    pub(super) fn check_cache(&self) {
        let left = self.cold_checks.load(Ordering::Relaxed).saturating_sub(1);
        let is_missing = self.tables.iter().any(|table| table.load_some());
        self.cold_checks.store(if is_missing { COLD_CHECKS } else { left }, Ordering::Relaxed);
    }

    /// Bytes that are in no table.
    pub(super) fn unsaved_size(&self) -> u64 {
        self.memtables().map(|it| it.size).sum()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.active.entries.get(key).map_or_else(|| self.older(key), Clone::clone)
    }

    fn older(&self, key: &[u8]) -> Option<Bytes> {
        if let Some(value) = self.frozen.as_ref().and_then(|it| it.memtable.entries.get(key)) {
            return value.clone();
        }
        let probe = Probe::of(key);
        let found = self.tables.iter().find_map(|table| table.get(key, probe).transpose())?;
        self.checked(found)?.1
    }

    pub(super) fn insert(&mut self, key: Key, value: Bytes) {
        self.active.size += (NODE_SIZE + key.len() + value.len()) as u64;
        self.active.entries.insert_mut(key, Some(value));
    }

    /// Removes a key that is there. One that came and went between two checkpoints leaves nothing.
    pub(super) fn remove(&mut self, key: Key) {
        self.active.size += (NODE_SIZE + key.len()) as u64;
        if self.active.entries.contains_key(&key) && self.older(&key).is_none() {
            self.active.entries.remove_mut(&key);
        } else {
            self.active.entries.insert_mut(key, None);
        }
    }

    /// The entries of a range in their order, with some that are removed: each step takes about as
    /// long.
    pub(super) fn scan(&self, Range { start, end }: Range<Key>) -> impl Iterator<Item = Entry> {
        let memory = self.memtables().map(|memtable| memtable.scan(start.clone()));
        let sources = memory.chain(self.tables.iter().map(|it| self.scan_table(it, start.clone())));
        merge(sources.collect()).take_while(move |(key, _)| *key < end)
    }

    fn memtables(&self) -> impl Iterator<Item = &Memtable> {
        iter::once(&self.active).chain(self.frozen.as_ref().map(|it| &it.memtable))
    }

    fn scan_table<'a>(&'a self, table: &'a Table, from: Key) -> Source<'a> {
        source(table.scan(from).map_while(|entry| self.checked(entry)))
    }

    fn checked(&self, read: io::Result<Entry>) -> Option<Entry> {
        read.inspect_err(|error| {
            if !self.is_corrupt.swap(true, Ordering::AcqRel) {
                tracing::warn!(
                    %error,
                    "cannot read the KV store's checkpoint; rebuilding it from the log"
                );
            }
        })
        .ok()
    }

    /// Sets the changes so far aside for [`Tree::flush`], unless others still are. Numbers ascend.
    pub(super) fn freeze(&mut self, number: u64, note: Bytes) {
        if self.frozen.is_none() {
            let memtable = std::mem::take(&mut self.active);
            self.frozen = Some(Arc::new(Frozen { memtable, number, note }));
        }
    }

    /// Writes what is frozen into a table, of each value what `kept` leaves. Blocks.
    pub(super) fn flush(
        &self,
        dir: &CheckpointDir,
        kept: impl Fn(&[u8], Bytes) -> Bytes,
    ) -> io::Result<Flushed> {
        let Some(frozen) = self.frozen.clone() else { unreachable!("it was frozen first") };
        if !dir.storage.exists(&dir.path)? {
            dir.storage.create_dir(&dir.path)?;
        }
        let (mut entry_count, mut below) = (frozen.memtable.entries.size() as u64, &*self.tables);
        let mut sources = vec![frozen.memtable.scan(Key::new())];
        // A merge that filled the disk would stop all logs, and be tried again and again.
        let mut remaining = dir.storage.free_size(&dir.path)? / 2;
        while let [table, rest @ ..] = below
            && table.footer.entry_count <= 2 * entry_count
            && table.size() <= remaining
        {
            (below, remaining) = (rest, remaining - table.size());
            entry_count += table.footer.entry_count;
            sources.push(self.scan_table(table, Key::new()));
        }
        let hides = !below.is_empty() && !is_planted(PlantedBug::RemovalsNotSaved);
        let entries = merge(sources).filter(|(_, value)| value.is_some() || hides);
        let entries = entries.map(|(key, value)| {
            let value = value.map(|value| kept(&key, value));
            Ok((key, value))
        });
        // What was made of failed reads, here or before, must not be found at the next start.
        let verdict =
            iter::from_fn(|| self.is_corrupt().then(|| Err(io::Error::other("corrupt table"))));
        let footer = Footer {
            number: frozen.number,
            entry_count,
            below: below.first().map(|it| it.name.clone().into()).unwrap_or_default(),
            note: frozen.note.clone(),
            ..Footer::default()
        };
        let table = Table::write(dir, footer, entries.chain(verdict));
        let table = table.inspect_err(|_| remove_others(dir, &self.tables))?;
        let tables: Arc<[_]> = iter::once(Arc::new(table)).chain(below.iter().cloned()).collect();
        remove_others(dir, &tables);
        Ok(Flushed { frozen, tables })
    }

    /// Reads from the new table from now on, if it is this tree's.
    pub(super) fn handle_flushed(&mut self, Flushed { frozen, tables }: Flushed) {
        if self.frozen.take_if(|own| Arc::ptr_eq(own, &frozen)).is_some() {
            self.tables = tables;
        }
    }

    /// The number that the newest table was frozen with.
    pub(super) fn saved_number(&self) -> Option<u64> {
        self.tables.first().map(|table| table.footer.number)
    }
}

impl Memtable {
    fn scan(&self, from: Key) -> Source<'_> {
        source(self.entries.range(from..).map(|(key, value)| (key.clone(), value.clone())))
    }
}

/// Ascending entries.
type Source<'a> = Peekable<Box<dyn Iterator<Item = Entry> + 'a>>;

fn source<'a>(entries: impl Iterator<Item = Entry> + 'a) -> Source<'a> {
    (Box::new(entries) as Box<dyn Iterator<Item = Entry>>).peekable()
}

/// Each key once, as the first source has it that has it.
fn merge(mut sources: Vec<Source<'_>>) -> impl Iterator<Item = Entry> {
    iter::from_fn(move || {
        let heads = sources.iter_mut().enumerate();
        let (_, first) = heads.filter_map(|(index, it)| Some((&it.peek()?.0, index))).min()?;
        let entry = sources[first].next()?;
        for older in &mut sources[first + 1..] {
            older.next_if(|(key, _)| *key == entry.0);
        }
        Some(entry)
    })
}

/// Removes tables that were merged, and what failures have left. What stays goes the next time.
fn remove_others(dir: &CheckpointDir, tables: &[Arc<Table>]) {
    for entry in dir.storage.list(&dir.path).unwrap_or_default() {
        if tables.iter().all(|table| table.name != entry.name) {
            let _ = dir.storage.remove_file(&dir.path.join(entry.name));
        }
    }
}
