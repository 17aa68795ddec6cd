//! Checks the `read_committed` view of the log against the model.

use std::collections::{BTreeMap, BTreeSet};

use synod_log::LastMarker;
use synod_log::batch::{BatchHeader, HEADER_SIZE, Marker};

use super::Run;

impl Run {
    /// Checks that a `read_committed` consumer, starting at any offset, sees no open transaction
    /// and skips exactly the aborted ones.
    pub(super) fn check_transactions(&mut self) {
        let (start, end) = (self.model.start, self.model.end);
        // For each transactional batch, whether it was committed; `None` while that is open.
        let mut outcomes: BTreeMap<u64, Option<bool>> = BTreeMap::new();
        let mut open: BTreeMap<i64, Vec<u64>> = BTreeMap::new();
        for (base, batch) in &self.model.batches {
            let header = BatchHeader::parse(batch).expect("a batch");
            let Some(id) = header.producer_id().filter(|_| header.is_transactional()) else {
                continue;
            };
            match Marker::parse(&header, &batch[HEADER_SIZE..]) {
                Some(marker) => {
                    let ended = open.remove(&id).unwrap_or_default().into_iter();
                    outcomes.extend(ended.map(|base| (base, Some(marker.is_commit))));
                }
                None => {
                    open.entry(id).or_default().push(*base);
                    outcomes.insert(*base, None);
                }
            }
        }
        let mut last = BTreeMap::new();
        for (base, batch) in self.model.batches.range(start..) {
            let header = BatchHeader::parse(batch).expect("a batch");
            if let Some(marker) = Marker::parse(&header, &batch[HEADER_SIZE..]) {
                last.insert(marker.producer_id, (marker.number, base + 1));
            }
        }
        for (id, (number, end)) in last {
            let known = self.log().transactions().last_marker(id);
            assert_eq!(known, Some(LastMarker { number, end }), "of producer {id}");
        }
        let stable_end = self.log().stable_end(end);
        let first_open = outcomes.range(start..).find(|(_, outcome)| outcome.is_none());
        assert!(
            first_open.is_none_or(|(base, _)| stable_end <= *base),
            "open transaction is visible"
        );
        assert!(!open.is_empty() || stable_end == end, "nothing is open");
        let from = start + self.random.below(end - start + 1);
        let Some(from) = self.model.batches.range(from..).next().map(|(base, _)| *base) else {
            return;
        };
        let view = self.log().view();
        let mut aborted = view.aborted_transactions(from, stable_end);
        let mut passed_over = BTreeSet::new();
        for (base, batch) in self.model.batches.range(from..stable_end.max(from)) {
            let header = BatchHeader::parse(batch).expect("a batch");
            let begun = aborted.extract_if(.., |it| it.first_offset <= header.last_offset());
            passed_over.extend(begun.map(|it| it.producer_id));
            let id = header.producer_id().unwrap_or(-1);
            match Marker::parse(&header, &batch[HEADER_SIZE..]) {
                Some(marker) if !marker.is_commit => drop(passed_over.remove(&id)),
                Some(_) => {}
                None => {
                    let hidden = header.is_transactional() && passed_over.contains(&id);
                    let outcome = outcomes.get(base).copied().flatten();
                    assert_eq!(hidden, outcome == Some(false), "batch at {base}, read from {from}");
                }
            }
        }
    }
}
