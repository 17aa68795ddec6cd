//! Divides a large state into pages by offset, so that a write holds only the pages that changed.
//!
//! ```text
//! offsets   0 ....... 120 ....... 480 ............ 900 ....... 912
//!           | page     | page      | page           | tail       |
//!                                                   ^ Pages::end ^ Records::end
//! ```
//!
//! Every write holds the tail. A state that has always been small has no pages.

use std::collections::BTreeSet;
use std::ops::Range;

use super::range_map::RangeMap;
use super::records::Records;

/// The estimated bytes of a full page. The tail may have half as many.
pub const PAGE_SIZE: usize = 512;

/// The estimated bytes of a range of available records, and of any other range.
const PLAIN_SIZE: usize = 2;
const TIMED_SIZE: usize = 8;

#[derive(Debug)]
pub(super) struct Pages {
    /// A page reaches up to the start of the next one.
    starts: BTreeSet<u64>,
    /// Where the tail begins.
    pub(super) end: u64,
    /// The offsets whose stored pages may differ from these, because no write has confirmed them.
    unconfirmed: Vec<Range<u64>>,
}

/// What a write must store besides the tail.
#[derive(Debug, Default)]
pub(super) struct Rewrite {
    /// The stored pages that begin within these offsets are obsolete.
    pub(super) replaced: Vec<Range<u64>>,
    pub(super) pages: Vec<Range<u64>>,
}

/// The first write replaces any stored pages.
impl Default for Pages {
    fn default() -> Self {
        Pages { starts: BTreeSet::new(), end: 0, unconfirmed: Vec::from_iter(Some(0..u64::MAX)) }
    }
}

impl Pages {
    pub(super) fn stored(starts: BTreeSet<u64>, end: u64) -> Pages {
        Pages { starts, end, unconfirmed: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    /// The last write has succeeded.
    pub(super) fn handle_written(&mut self) {
        self.unconfirmed = Vec::new();
    }

    /// Extends offsets to whole pages.
    fn around(&self, offsets: Range<u64>) -> Range<u64> {
        let start = self.starts.range(..=offsets.start).next_back().unwrap_or(&offsets.start);
        let end = self.starts.range(offsets.end..).next().unwrap_or(&self.end);
        *start..offsets.end.max(*end)
    }
}

impl Records {
    pub(super) fn set_pages(&mut self, pages: Pages) {
        self.changes().into_iter().for_each(|it| it.paged_end = pages.end);
        self.pages = pages;
    }

    /// Divides the pages that have changed, and a tail that is too large, into new pages.
    pub(super) fn repage(&mut self, page_size: usize) -> Rewrite {
        let mut pages = std::mem::take(&mut self.pages);
        let mut changed = std::mem::take(&mut pages.unconfirmed);
        self.changes().into_iter().for_each(|it| changed.extend(std::mem::take(&mut it.offsets)));
        if self.exceeds(pages.end..u64::MAX, page_size / 2) {
            changed.push(pages.end..self.end);
            pages.starts.insert(pages.end);
            pages.end = self.end;
        }
        let mut replaced = RangeMap::default();
        for offsets in changed {
            if replaced.next(offsets.start).is_some_and(|(known, ())| contains(&known, &offsets)) {
                continue;
            }
            let mut whole = pages.around(offsets);
            // A small page joins its predecessor.
            if self.exceeds(whole.clone(), 0) && !self.exceeds(whole.clone(), page_size / 4) {
                whole = pages.around(whole.start.saturating_sub(1)..whole.end);
            }
            replaced.insert(whole, ());
        }
        let mut rewrite = Rewrite::default();
        for (offsets, ()) in replaced.iter() {
            while let Some(&start) = pages.starts.range(offsets.clone()).next() {
                pages.starts.remove(&start);
            }
            self.divide(offsets.start..offsets.end.min(pages.end), page_size, &mut rewrite.pages);
            rewrite.replaced.push(offsets);
        }
        pages.starts.extend(rewrite.pages.iter().map(|page| page.start));
        pages.unconfirmed.clone_from(&rewrite.replaced);
        self.set_pages(pages);
        rewrite
    }

    /// Adds no page if all these offsets are finished.
    fn divide(&self, offsets: Range<u64>, page_size: usize, pages: &mut Vec<Range<u64>>) {
        let mut ranges = Vec::from_iter(self.sizes(offsets.clone()));
        ranges.sort_unstable();
        let mut start = offsets.start;
        let mut size = 0;
        for (offset, range_size) in ranges {
            if size >= page_size && offset > start {
                pages.push(start..offset);
                start = offset;
                size = 0;
            }
            size += range_size;
        }
        pages.extend((size > 0).then_some(start..offsets.end));
    }

    fn exceeds(&self, offsets: Range<u64>, limit: usize) -> bool {
        let mut total = 0;
        self.sizes(offsets).any(|(_, size)| {
            total += size;
            total > limit
        })
    }

    /// The first offset and the estimated size of each range and error, in no order.
    fn sizes(&self, offsets: Range<u64>) -> impl Iterator<Item = (u64, usize)> {
        let plain = self.available.within(offsets.clone()).map(|(it, _)| (it.start, PLAIN_SIZE));
        let acquired = self.acquired.within(offsets.clone()).map(|(it, _)| it.start);
        let retrying = self.retrying.within(offsets.clone()).map(|(it, _)| it.start);
        let archiving = self.archiving.within(offsets.clone()).map(|(it, _)| it.start);
        let errors =
            self.errors.range(offsets.start..).take_while(move |(it, _)| **it < offsets.end);
        let errors = errors.map(|(offset, error)| (*offset, error.len()));
        plain
            .chain(errors)
            .chain(acquired.chain(retrying).chain(archiving).map(|start| (start, TIMED_SIZE)))
    }
}

fn contains(outer: &Range<u64>, inner: &Range<u64>) -> bool {
    outer.start <= inner.start && inner.end <= outer.end
}
