//! The steps of a partition reassignment.
//!
//! Each step is a decided record, and each set of voters has its own rounds. The leader reports to
//! the controller when a step is complete. A new leader or controller continues from there.
//!
//! 1. *Copying*: the adding replicas copy the log, and have no vote. Cancelling is still
//!    free.
//! 2. *Joint*: both the new and the old replicas vote. Every batch decided in this step is on
//!    majorities of both.
//! 3. *Leaving*: the new replicas vote alone. Those that left keep their data until a leader of
//!    the new ones serves.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::image::{Applied, ensure, partition_image};
use super::{BrokerId, MetadataRecord, PartitionImage};
use crate::planted::{PlantedBug, is_planted};

/// What is still to be done until a partition has the replicas that it shall have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaChange {
    /// Those of these that are no replicas yet copy the log.
    Copying(Vec<BrokerId>),
    /// These were the replicas before, and still vote.
    Joint(Vec<BrokerId>),
    /// These were replicas, and still have their data.
    Leaving(Vec<BrokerId>),
}

impl PartitionImage {
    /// The replicas that there shall be in the end.
    #[must_use]
    pub fn target(&self) -> &[BrokerId] {
        match self.change.as_deref() {
            Some(ReplicaChange::Copying(target)) => target,
            _ => &self.replicas,
        }
    }

    /// The replicas that can decide without the adding replicas.
    #[must_use]
    pub fn established(&self) -> &[BrokerId] {
        match self.change.as_deref() {
            Some(ReplicaChange::Joint(before)) => before,
            _ => &self.replicas,
        }
    }

    /// The replicas that it has as operators count them: an absent one is still one.
    #[must_use]
    pub fn origin(&self) -> Vec<BrokerId> {
        self.established().iter().copied().chain(self.absent).collect()
    }

    /// Which brokers come and which go, as operators count them; `None` if none does.
    #[must_use]
    pub fn reassignment(&self) -> Option<(Vec<BrokerId>, Vec<BrokerId>)> {
        let origin = self.change.as_ref().map(|_| self.origin())?;
        let (come, go) = (without(self.target(), &origin), without(&origin, self.target()));
        (!come.is_empty() || !go.is_empty()).then_some((come, go))
    }

    /// All brokers that have the partition's data, or are to have it: the replicas come first.
    pub fn hosts(&self) -> impl Iterator<Item = BrokerId> + '_ {
        let others: &[BrokerId] = match self.change.as_deref() {
            None => &[],
            Some(
                ReplicaChange::Copying(others)
                | ReplicaChange::Joint(others)
                | ReplicaChange::Leaving(others),
            ) => others,
        };
        let absent = self.absent.filter(|it| !others.contains(it) && !self.replicas.contains(it));
        let others = others.iter().filter(|broker| !self.replicas.contains(broker));
        self.replicas.iter().chain(others).copied().chain(absent)
    }

    /// Whether a broker is one of the [hosts](Self::hosts).
    #[must_use]
    pub fn is_hosted_by(&self, broker: BrokerId) -> bool {
        self.hosts().any(|host| host == broker)
    }

    /// Whether this broker has the only complete copy. An adding replica that still copies has
    /// none.
    #[must_use]
    pub fn is_only_on(&self, broker: BrokerId) -> bool {
        *self.replicas == [broker] && self.established() == [broker] && self.absent.is_none()
    }

    /// The replicas that are on their way in.
    #[must_use]
    pub fn adding(&self) -> Vec<BrokerId> {
        match self.change.as_deref() {
            Some(ReplicaChange::Copying(target)) => without(target, &self.replicas),
            Some(ReplicaChange::Joint(before)) => without(&self.replicas, before),
            Some(ReplicaChange::Leaving(_)) | None => Vec::new(),
        }
    }
}

impl PartitionImage {
    /// Applies what the record at `offset` says about this partition.
    pub(super) fn apply_record(&mut self, record: &MetadataRecord, offset: u64) -> Applied {
        let (leader, round, replicas, change) = match record {
            MetadataRecord::LeaderAssigned { leader, round, replicas, .. } => {
                (leader, round, replicas, None)
            }
            MetadataRecord::ReplicasChanged { leader, round, replicas, change, .. } => {
                (leader, round, replicas, Some(Arc::new(change.clone())))
            }
            MetadataRecord::ReplicasSettled { .. } => {
                let leaves = matches!(self.change.as_deref(), Some(ReplicaChange::Leaving(_)));
                ensure(leaves, "the reassignment has not reached its last step")?;
                self.change = None;
                return Ok(());
            }
            _ => return self.apply_compaction(record),
        };
        let mut next = partition_image(replicas, *leader, *round, offset)?;
        let repeats = u32::from(is_planted(PlantedBug::RoundAssignedTwice));
        ensure(self.round < next.round + repeats, "the leader epoch must increase")?;
        if self.replicas == next.replicas {
            // As a rule only the leader changes: all images share one list.
            next.replicas = Arc::clone(&self.replicas);
        }
        next.compaction = self.compaction.take();
        next.mirror = self.mirror.take();
        next.archived = self.archived.take();
        next.absent = match record {
            MetadataRecord::ReplicasChanged { absent, .. } => *absent,
            _ => self.absent,
        };
        let is_step = change.is_some();
        next.change = change.or_else(|| self.change.take());
        if is_step {
            next.note_adding_replicas();
        }
        *self = next;
        Ok(())
    }
}

/// Those that are not among `others`.
pub(crate) fn without(all: &[BrokerId], others: &[BrokerId]) -> Vec<BrokerId> {
    all.iter().filter(|broker| !others.contains(broker)).copied().collect()
}
