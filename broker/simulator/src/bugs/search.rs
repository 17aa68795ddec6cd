//! The search for runs that detect planted bugs, which shows that the invariants can fail.

use std::fmt;
use std::ops::Range;

use crate::bugs::bug::Bug;
use crate::bugs::table::Detector;
use crate::checks::violation::{Checked, Violation};
use crate::options::Scale;
use crate::run::Run;

/// The reason why a search did not detect its bug.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SearchError {
    NotFound,
    /// The broker or the simulator has a real bug.
    FailsWithoutBug {
        case: String,
        violation: Violation,
    },
}

impl fmt::Display for SearchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SearchError::NotFound => f.write_str("NOT FOUND"),
            SearchError::FailsWithoutBug { case, violation } => {
                write!(f, "FAILED without the planted bug: {violation}\n  again: {case}")
            }
        }
    }
}

/// Runs the bug's detector, and returns a line that describes the detection.
pub(crate) fn search(bug: Bug, scale: Scale, seeds: Range<u64>) -> Result<String, SearchError> {
    let (case, violation) = match bug.detector() {
        Detector::Seeds(workload) => {
            let runs = seeds.map(|seed| Run::new(seed, scale, workload));
            let (run, violation) = find(bug, runs, Run::check_with)?;
            (format!("seed {:4}", run.seed), violation)
        }
        Detector::Scenario(scenario) => {
            let command = format!("synod-simulator --bug {}", bug.name());
            let (_, violation) = find(bug, [command], |_, bug| scenario(bug))?;
            ("scripted".into(), violation)
        }
        Detector::Test(name) => return Ok(format!("not simulated; planted by {name}")),
    };
    let text = violation.to_string();
    Ok(format!("{case}  {:.110}", text.lines().next().unwrap_or_default()))
}

/// Returns the first case that fails with the bug. That case must pass without it.
pub(crate) fn find<Case: fmt::Display>(
    bug: Bug,
    cases: impl IntoIterator<Item = Case>,
    check: impl Fn(&Case, Option<Bug>) -> Checked,
) -> Result<(Case, Violation), SearchError> {
    for case in cases {
        let Err(detected) = check(&case, Some(bug)) else { continue };
        return match check(&case, None) {
            Ok(()) => Ok((case, detected)),
            Err(violation) => {
                Err(SearchError::FailsWithoutBug { case: case.to_string(), violation })
            }
        };
    }
    Err(SearchError::NotFound)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUG: Bug = Bug::Core(synod_paxos::PlantedBug::AckBeforeSync);

    fn violation() -> Violation {
        Violation::new("invariant", "broken")
    }

    /// Seed 2 always fails, and seed 4 only with a bug.
    fn check(seed: &u64, bug: Option<Bug>) -> Checked {
        match (seed, bug) {
            (2, _) | (4, Some(_)) => Err(violation()),
            _ => Ok(()),
        }
    }

    #[test]
    fn search_fails_at_a_seed_that_also_fails_without_the_bug() {
        let error = SearchError::FailsWithoutBug { case: "2".into(), violation: violation() };
        assert_eq!(find(BUG, 0..9, check), Err(error));
    }

    #[test]
    fn search_succeeds_only_if_a_seed_fails_because_of_the_bug() {
        assert_eq!(find(BUG, 3..9, check), Ok((4, violation())));
        assert_eq!(find(BUG, 5..9, check), Err(SearchError::NotFound));
    }
}
