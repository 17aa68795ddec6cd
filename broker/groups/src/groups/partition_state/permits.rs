//! Permits: how a share group's limits hold over partitions that have different leaders.
//!
//! In a group with limits, a leader needs one permit for each record that it delivers.
//!
//! * **Records in flight.** A permit is added to the partition's stored count before it is granted,
//!   and the leader's own writes never raise that count. So the stored counts cover every lock,
//!   also after a failover on either side.
//! * **Rate and fairness.** These are in the coordinator's memory: see [`super::throttle`].

use serde::{Deserialize, Serialize};
use synod_cluster::kafka_config::DeliveryLimits;
use synod_cluster::metadata::{MetadataImage, TopicId};

use super::record::{StateRecord, StoredState};
use super::request::{StateError, StateKey};
use super::rules::{Outcome, stored};
use crate::groups::state::GroupsState;

/// Asks for permits as the partition's leader. It needs cluster version 10.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TakePermits {
    pub key: StateKey,
    pub round: u32,
    pub epoch: u64,
    /// The sequence number of the leader's last write, which may still be in flight. Permits are
    /// reserved only on top of exactly that write, so that no late write drops them.
    pub sequence: u64,
    /// The records in flight according to that write.
    pub held_count: u64,
    pub limits: DeliveryLimits,
    pub demand: Demand,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Demand {
    pub wanted: u64,
    /// Permits of the last grant that delivered nothing. They do not count against the rate.
    pub unused: u64,
}

/// The response to [`TakePermits`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub count: u64,
    /// If the count is 0, the leader asks again after this time.
    pub retry_ms: u64,
}

impl TakePermits {
    /// How many more records the group may have in flight, once the leader's last write is stored.
    pub(super) fn free_count(
        &self,
        state: &GroupsState,
        image: &MetadataImage,
    ) -> Result<u64, StateError> {
        let own = self.own_state(state)?;
        let Some(limit) = self.limits.in_flight else { return Ok(u64::MAX) };
        let partitions = state.group(&self.key.group).into_iter().flat_map(|it| &it.partitions);
        // A deleted topic keeps its states for a restore, but no leader ends their locks.
        let live = partitions.filter(|(key, _)| image.deleted_topic(TopicId::of(**key)).is_none());
        let states = live.filter_map(|(_, stored)| stored.state.as_ref());
        let stored_count: u64 = states.map(|it| it.counts.in_flight).sum();
        let older = own.state.as_ref().filter(|_| own.sequence < self.sequence);
        let freed_count = older.map_or(0, |it| it.counts.in_flight.saturating_sub(self.held_count));
        Ok(limit.saturating_sub(stored_count.saturating_sub(freed_count)))
    }

    /// Counts the permits as in flight, or as many of them as still fit.
    pub(super) fn reserve(
        &self,
        grant: Grant,
        state: &GroupsState,
        image: &MetadataImage,
    ) -> Outcome<Grant, StateError> {
        let count = grant.count.min(self.free_count(state, image)?);
        let mut next = self.own_state(state)?.clone();
        if next.sequence != self.sequence {
            return Err(StateError::StaleEpoch);
        }
        next.state.as_mut().ok_or(StateError::StaleEpoch)?.counts.in_flight += count;
        let record = StateRecord::of(&self.key.group, self.key.partition_key(), Some(next));
        Ok((Vec::from_iter((count > 0).then_some(record)), Grant { count, ..grant }))
    }

    fn own_state<'a>(&self, state: &'a GroupsState) -> Result<&'a StoredState, StateError> {
        let is_current = |known: &&StoredState| {
            (known.round, known.epoch) == (self.round, self.epoch)
                && known.sequence <= self.sequence
        };
        stored(state, &self.key).filter(is_current).ok_or(StateError::StaleEpoch)
    }
}
