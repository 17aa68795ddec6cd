//! Assigns the data objects that a search has found to the offsets of a log.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use synod_cluster::metadata::archive::Extent;

use crate::format::names::Upload;

#[derive(Clone, Debug)]
pub(super) struct Found {
    pub(super) extent: Extent,
    pub(super) upload: Upload,
    /// The first offsets of the aborted transactions that it lists.
    pub(super) aborted_starts: Vec<u64>,
}

impl Found {
    /// A backup uploads open transactions, and a later upload repeats them with their outcomes.
    fn rank(&self, end: u64) -> impl Ord + use<> {
        let aborted_count = self.aborted_starts.iter().filter(|start| **start < end).count();
        (self.upload.version, self.upload.round, aborted_count)
    }
}

/// Offsets that the same objects have.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) offsets: Range<u64>,
    /// The best first.
    pub(super) extents: Vec<Extent>,
}

/// Divides offsets into consecutive parts. All objects must lie within them.
pub(super) fn cover(all: Range<u64>, found: &[Found]) -> Vec<Part> {
    let bounds = found.iter().flat_map(|object| [object.extent.start, object.extent.end]);
    let bounds = BTreeSet::from_iter(bounds.chain([all.start, all.end]));
    let mut later = Vec::from_iter(found);
    later.sort_by_key(|object| Reverse(object.extent.start));
    let mut current: Vec<&Found> = Vec::new();
    let mut parts = Vec::new();
    for (&start, &end) in bounds.iter().zip(bounds.iter().skip(1)) {
        while let Some(next) = later.pop_if(|object| object.extent.start <= start) {
            current.push(next);
        }
        current.retain(|object| object.extent.end > start);
        current.sort_by_key(|object| Reverse(object.rank(end)));
        let extents = current.iter().map(|object| Extent { start, end, ..object.extent.clone() });
        parts.push(Part { offsets: start..end, extents: extents.collect() });
    }
    parts
}
