//! A sorted table that is cheap to copy, and takes little more memory than its rows.

use std::cmp::Ordering;
use std::sync::Arc;

/// A change copies one chunk, and the list of chunks, if a copy of the table shares them.
const CHUNK_LENGTH: usize = 256;

/// Callers give the order: `order(row)` compares a row with the key that they look for.
#[derive(Clone, Debug)]
pub(crate) struct Table<T>(Arc<Vec<Arc<Vec<T>>>>);

impl<T> Default for Table<T> {
    fn default() -> Table<T> {
        Table(Arc::default())
    }
}

impl<T: Clone> Table<T> {
    /// The rows that are not before the key.
    pub(crate) fn from<F>(&self, order: F) -> impl Iterator<Item = &T> + use<'_, T, F>
    where
        F: Fn(&T) -> Ordering,
    {
        let (chunk, index) = self.position(&order);
        let first = self.0.get(chunk).map_or(&[][..], |rows| &rows[index..]);
        first.iter().chain(self.0.iter().skip(chunk + 1).flat_map(|rows| rows.iter()))
    }

    /// The rows that match the key, which may be the first part of theirs.
    pub(crate) fn matching<F>(&self, order: F) -> impl Iterator<Item = &T> + use<'_, T, F>
    where
        F: Fn(&T) -> Ordering + Copy,
    {
        self.from(order).take_while(move |row| order(row).is_eq())
    }

    pub(crate) fn last(&self) -> Option<&T> {
        self.0.last()?.last()
    }

    /// Inserts, replaces or removes the row with a key. Returns the row that had it.
    pub(crate) fn set(&mut self, order: impl Fn(&T) -> Ordering, row: Option<T>) -> Option<T> {
        let (chunk, index) = self.position(&order);
        let chunks = Arc::make_mut(&mut self.0);
        let Some(rows) = chunks.get_mut(chunk).map(Arc::make_mut) else {
            chunks.extend(row.map(|row| Arc::new(vec![row])));
            return None;
        };
        let old = rows.get(index).is_some_and(|old| order(old).is_eq()).then(|| rows.remove(index));
        if let Some(row) = row {
            if rows.len() == rows.capacity() {
                rows.reserve_exact(CHUNK_LENGTH / 16);
            }
            rows.insert(index, row);
        }
        if rows.is_empty() {
            chunks.remove(chunk);
        } else if rows.len() > CHUNK_LENGTH {
            let upper = rows.split_off(CHUNK_LENGTH / 2);
            rows.shrink_to_fit();
            chunks.insert(chunk + 1, Arc::new(upper));
        }
        old
    }

    /// Where the first row is that is not before the key, or else the end of the last chunk.
    fn position(&self, order: &impl Fn(&T) -> Ordering) -> (usize, usize) {
        let is_before = |row: &T| order(row).is_lt();
        let chunk = self.0.partition_point(|rows| rows.last().is_some_and(is_before));
        let chunk = chunk.min(self.0.len().saturating_sub(1));
        (chunk, self.0.get(chunk).map_or(0, |rows| rows.partition_point(is_before)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn table_agrees_with_a_set_and_leaves_its_copies_unchanged() {
        let mut table = Table::default();
        let mut model = BTreeSet::new();
        let mut copies = Vec::new();
        for step in 0..20_000u32 {
            let key = step.wrapping_mul(2_654_435_761) % 3001;
            let is_kept = step % 3 != 0 && step < 12_000;
            let had = if is_kept { !model.insert(key) } else { model.remove(&key) };
            assert_eq!(table.set(|row: &u32| row.cmp(&key), is_kept.then_some(key)).is_some(), had);
            assert!(table.from(|row| row.cmp(&key)).take(3).eq(model.range(key..).take(3)));
            assert_eq!(table.last(), model.last());
            if step % 1000 == 0 {
                copies.push((table.clone(), model.clone()));
            }
        }
        for (table, model) in copies {
            assert!(table.from(|_| Ordering::Equal).eq(&model));
        }
    }
}
