//! Finds the logs that have never held a batch while the metadata is still being replayed.
//!
//! Listing its directory is most of the work of opening such a log, and the replay leaves all but
//! one CPU idle. The results hold until the shard first opens or deletes a partition.

use std::collections::HashSet;

use synod_cluster::limits::MOST_OPENED;
use synod_log::key::PartitionKey;

#[derive(Debug, Default)]
pub(super) struct BlankSearch {
    unlisted: Vec<PartitionKey>,
    is_listing: bool,
    found: HashSet<PartitionKey>,
}

impl BlankSearch {
    pub(super) fn new(candidates: Vec<PartitionKey>) -> BlankSearch {
        BlankSearch { unlisted: candidates, ..BlankSearch::default() }
    }

    /// The directories to list next.
    pub(super) fn poll(&mut self) -> Option<Vec<PartitionKey>> {
        if self.is_listing || self.unlisted.is_empty() {
            return None;
        }
        self.is_listing = true;
        Some(self.unlisted.split_off(self.unlisted.len().saturating_sub(MOST_OPENED)))
    }

    pub(super) fn handle_listed(&mut self, blank: Vec<PartitionKey>) {
        if std::mem::take(&mut self.is_listing) {
            self.found.extend(blank);
        }
    }

    pub(super) fn has_found(&self, key: PartitionKey) -> bool {
        self.found.contains(&key)
    }

    /// Discards all results, including those of a listing that is in flight.
    pub(super) fn end(&mut self) {
        *self = BlankSearch::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_do_not_outlive_the_search() {
        let key = |partition| PartitionKey { topic: [1; 16], partition };
        let mut search = BlankSearch::new((0..=2 * MOST_OPENED as u32).map(key).collect());
        let first = search.poll().expect("directories to list");
        assert_eq!(search.poll(), None, "one listing at a time");
        search.handle_listed(first[..1].to_vec());
        assert!(search.has_found(first[0]) && !search.has_found(first[1]));

        let late = search.poll().expect("directories to list");
        search.end();
        search.handle_listed(late.clone());
        assert!(!search.has_found(first[0]) && !search.has_found(late[0]));
        assert_eq!(search.poll(), None);
    }
}
