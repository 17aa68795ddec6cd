//! What a cleanup records for later ones. An object is deleted only if all passes during a grace
//! period, and at least two, have found it unused.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::sharing::Seen;

/// FNV-1a. Stands for a name where millions of them must fit into memory.
pub(super) fn hash(bytes: impl AsRef<[u8]>) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.as_ref().iter().fold(0xcbf2_9ce4_8422_2325, step)
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ledger {
    pub(super) seen: Seen,
    /// The time that controllers have counted on their monotonic clocks. So neither a wrong wall
    /// clock nor a time in which the cluster was down shortens a grace period.
    pub(super) clock_ms: u64,
    /// By directory.
    pub(super) candidates: BTreeMap<String, Candidates>,
}

/// The hashes of the names of unused objects, by the time from which they were unused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Candidates(BTreeMap<u64, BTreeSet<u64>>);

/// The times of one pass, on the ledger's clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    /// When it began to find out what is needed, and when it had done so.
    pub(super) began_ms: u64,
    pub(super) informed_ms: u64,
    pub(super) grace_ms: u64,
}

impl Times {
    fn is_due(self, since_ms: u64) -> bool {
        since_ms.saturating_add(self.grace_ms) <= self.began_ms
    }
}

impl Candidates {
    pub(super) fn count(&self) -> usize {
        self.0.values().map(BTreeSet::len).sum()
    }

    pub(super) fn has_due(&self, times: Times) -> bool {
        self.0.keys().any(|since_ms| times.is_due(*since_ms))
    }

    /// Divides the objects that are unused now into those to delete, and the next candidates. At
    /// most `max_new_count` are added; a later pass finds the others again.
    pub(super) fn review(
        &self,
        unused: impl IntoIterator<Item = String>,
        times: Times,
        mut max_new_count: usize,
    ) -> (Vec<String>, Candidates) {
        let mut due = Vec::new();
        let mut waiting = Candidates::default();
        for name in unused {
            let id = hash(&name);
            match self.0.iter().find(|(_, ids)| ids.contains(&id)) {
                Some((since_ms, _)) if times.is_due(*since_ms) => due.push(name),
                Some((since_ms, _)) => waiting.add(*since_ms, id),
                None if max_new_count > 0 => {
                    max_new_count -= 1;
                    waiting.add(times.informed_ms, id);
                }
                None => {}
            }
        }
        (due, waiting)
    }

    /// Keeps an object that was due but could not be deleted. Its grace period is over.
    pub(super) fn keep_due(&mut self, name: &str) {
        self.add(0, hash(name));
    }

    fn add(&mut self, since_ms: u64, id: u64) {
        self.0.entry(since_ms).or_default().insert(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a pass for each word, 10 ms apart. Its letters are the unused objects.
    fn deleted(passes: &str, grace_ms: u64, max_new_count: usize) -> String {
        let mut candidates = Candidates::default();
        let mut all = Vec::new();
        for (began_ms, unused) in (0..).step_by(10).zip(passes.split(',')) {
            let times = Times { began_ms, informed_ms: began_ms + 1, grace_ms };
            let unused = unused.chars().map(String::from);
            let (due, waiting) = candidates.review(unused, times, max_new_count);
            assert!(due.is_empty() || candidates.has_due(times));
            candidates = waiting;
            all.push(due.concat());
        }
        all.join(",")
    }

    #[test]
    fn object_is_deleted_only_when_all_passes_of_its_grace_period_agree() {
        for (case, passes, grace_ms, expected) in [
            ("two passes even without a grace period", "a,a", 0, ",a"),
            ("the grace period", "a,a,a", 19, ",,a"),
            ("it begins when the first pass knew the roots", "a,a,a,a", 20, ",,,a"),
            ("one pass is wrong", ",a,,", 0, ",,,"),
            ("a use begins it again", "a,,a,a,a", 19, ",,,,a"),
            ("each has its own", "a,ab,ab,b", 19, ",,a,b"),
            ("an endless one", "a,a,a", u64::MAX, ",,"),
        ] {
            assert_eq!(deleted(passes, grace_ms, 9), expected, "{case}");
        }
    }

    #[test]
    fn objects_beyond_the_limit_wait_for_a_later_pass() {
        assert_eq!(deleted("abc,abc,c", 0, 2), ",ab,c");
    }

    #[test]
    fn stored_hashes_do_not_change() {
        assert_eq!(hash("a"), 0xaf63_dc4c_8601_ec8c);
    }
}
