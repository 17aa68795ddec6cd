//! Checks whether a member may commit offsets.

use std::collections::BTreeSet;

use synod_cluster::planted::{PlantedBug, is_planted};

use super::state::{ModernGroup, Partition, with_epochs};
use crate::groups::error::GroupError;
use crate::groups::request::Commit;

impl ModernGroup {
    /// Checks that a commit comes from a current member. An older epoch is accepted for partitions
    /// that the member has had since then, because an epoch may grow while a commit is in flight.
    pub(in crate::groups) fn check_commit(&self, commit: &Commit) -> Result<(), GroupError> {
        let (claim, is_transaction) = (&commit.claim, commit.producer_id.is_some());
        let is_anonymous = is_transaction && claim.member.is_empty() && claim.instance.is_none();
        if claim.generation < 0 && (self.members.is_empty() || is_anonymous)
            || is_planted(PlantedBug::DeadGenerationCommits)
        {
            return Ok(());
        }
        let is_classic = self.member(&claim.member, None)?.classic.is_some();
        if !is_classic && !is_transaction && !commit.has_member_epoch {
            return Err(GroupError::CommitVersionTooOld);
        }
        let current = self.current(&claim.member);
        if claim.generation == current.epoch {
            return Ok(());
        }
        let held = with_epochs(&current.assigned).chain(with_epochs(&current.revoking));
        let held: BTreeSet<Partition> =
            held.filter(|(_, since)| *since <= claim.generation).map(|(it, _)| it).collect();
        let is_older = !is_classic && claim.generation < current.epoch;
        let mut partitions = commit.offsets.iter().map(|(at, it)| (it.topic_id, at.partition));
        match is_older && partitions.all(|partition| held.contains(&partition)) {
            true => Ok(()),
            false if is_classic || is_transaction => Err(GroupError::IllegalGeneration),
            false => Err(GroupError::StaleEpoch),
        }
    }
}
