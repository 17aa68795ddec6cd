//! Decides this copy's fencing token for the object store, and its conflicts with other copies.

use serde::{Deserialize, Serialize};

use crate::metadata::archive::{Conflict, Fence, FenceListing, FencingToken};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FenceChange {
    /// Replaces a token for which a listing has shown no greater one.
    Renew {
        checked: FencingToken,
        nonce: u64,
    },
    Observe(FenceListing),
    /// The operator declares this copy to be the one that continues.
    TakeOver {
        greatest: FencingToken,
        nonce: u64,
    },
}

pub(super) fn next(fence: Fence, change: FenceChange, round: Option<u32>) -> Fence {
    match change {
        FenceChange::Renew { checked, .. }
            if checked != fence.token || fence.conflict == Some(Conflict::Fenced) =>
        {
            fence
        }
        FenceChange::Renew { checked, nonce } => {
            let token = FencingToken { number: checked.number.saturating_add(1), nonce, ..checked };
            Fence { token, round, ..fence }
        }
        FenceChange::Observe(listing) => {
            Fence { conflict: fence.new_conflict(&listing).or(fence.conflict), ..fence }
        }
        FenceChange::TakeOver { greatest, nonce } => {
            let term = greatest.term.max(fence.token.term).saturating_add(1);
            Fence { token: FencingToken { term, number: 1, nonce }, round, conflict: None }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: FencingToken = FencingToken { term: 1, number: 5, nonce: 50 };
    const SOLE: Fence = Fence { token: OWN, round: Some(1), conflict: None };

    #[test]
    fn only_a_greater_token_fences_and_only_a_report_of_the_own_term_contests() {
        let contested = Fence { conflict: Some(Conflict::Contested), ..SOLE };
        let fenced = Fence { conflict: Some(Conflict::Fenced), ..SOLE };
        for (case, before, greatest, contested_term, expected) in [
            ("the own token", SOLE, OWN, None, SOLE),
            ("an empty listing", SOLE, FencingToken::default(), None, SOLE),
            ("an earlier token", SOLE, FencingToken { number: 4, nonce: 99, ..OWN }, None, SOLE),
            ("a later token", SOLE, FencingToken { number: 6, nonce: 0, ..OWN }, None, fenced),
            ("a lost race", SOLE, FencingToken { nonce: 51, ..OWN }, None, fenced),
            ("a takeover", contested, FencingToken { term: 2, number: 1, nonce: 0 }, None, fenced),
            ("a fenced copy", SOLE, OWN, Some(1), contested),
            ("one from before the takeover", SOLE, OWN, Some(0), SOLE),
            ("a listing without that report", contested, OWN, None, contested),
            ("a listing without that token", fenced, OWN, Some(1), fenced),
        ] {
            let change = FenceChange::Observe(FenceListing { greatest, contested_term });
            assert_eq!(next(before, change, Some(2)), expected, "{case}");
        }
    }

    #[test]
    fn token_is_renewed_once_for_each_check_and_only_a_takeover_ends_a_conflict() {
        let renew = FenceChange::Renew { checked: OWN, nonce: 7 };
        let renewed = next(SOLE, renew, Some(2));
        assert_eq!((renewed.token.number, renewed.round), (6, Some(2)));
        assert_eq!(next(renewed, renew, Some(3)), renewed);

        let fenced = Fence { conflict: Some(Conflict::Fenced), ..SOLE };
        assert_eq!(next(fenced, renew, Some(2)), fenced);
        let greatest = FencingToken { term: 3, number: 99, nonce: 99 };
        let owner = next(fenced, FenceChange::TakeOver { greatest, nonce: 0 }, Some(2));
        assert!(owner.token > greatest && owner.conflict.is_none());
    }
}
