//! The memory of groups: estimates of its size, and checks against the broker's budgets.
//!
//! Committed offsets stay for days, while members and the offsets of open transactions come and go.
//! They have separate budgets, so that too many old groups do not stop a rebalance.

use synod_cluster::text::shown;
use synod_replica::memory::{Budgets, Charge};
use synod_wire::Str;

use super::classic::group::Group;
use super::classic::member::Member;
use super::error::GroupError;
use super::partition_state::{PageRecord, StateRecord};
use super::record::GroupRecord;
use super::request::{Join, Protocol};
use super::size::{MEMBER_SIZE, Size, len};
use super::state::GroupsState;

/// Bytes besides strings: of a group that is in use, and of one of a member's protocols.
const LIVE_GROUP_SIZE: u64 = 4096;
const PROTOCOL_SIZE: u64 = 192;

/// A member id that was handed out and has not joined yet; it may hold a long client id.
const PENDING_SIZE: u64 = 1536;

fn protocols_size(protocols: &[Protocol]) -> u64 {
    protocols.iter().map(|it| PROTOCOL_SIZE + len(&it.name) + it.metadata.len() as u64).sum()
}

impl Member {
    /// Its id is left out, since a static member changes it in place; the client id is part of it.
    pub(super) fn size(&self) -> u64 {
        let names = 2 * len(&self.client_id) + self.instance.as_ref().map_or(0, len);
        MEMBER_SIZE + names + protocols_size(&self.protocols)
    }
}

impl Group {
    /// Bytes of what only the coordinator knows of it.
    pub(super) fn live_size(&self) -> u64 {
        let names = len(&self.id) + self.protocol_type.as_ref().map_or(0, len);
        LIVE_GROUP_SIZE + names + self.members_size + PENDING_SIZE * self.pending.len() as u64
    }
}

/// What one coordinator uses of the broker's budgets.
#[derive(Debug)]
pub(super) struct GroupMemory {
    offsets: Charge,
    members: Charge,
    open_transactions: Charge,
    live: Charge,
}

impl GroupMemory {
    pub(super) fn new(budgets: &Budgets) -> GroupMemory {
        GroupMemory {
            offsets: Charge::new(&budgets.offsets),
            members: Charge::new(&budgets.members),
            open_transactions: Charge::new(&budgets.open_transactions),
            live: Charge::new(&budgets.members),
        }
    }

    /// Charges for the replayed state.
    pub(super) fn charge(&self, size: Size) {
        self.offsets.set(size.offsets);
        self.members.set(size.members);
        self.open_transactions.set(size.open_transactions);
    }

    /// Charges for a group that is in use, or no longer is.
    pub(super) fn charge_live(&self, group: &mut Group) {
        let size = if group.is_at_rest() { 0 } else { group.live_size() };
        let before = std::mem::replace(&mut group.charged_size, size);
        self.live.set(self.live.size() + size - before);
    }

    /// Frees the charge of a classic group that is being converted.
    pub(super) fn release_live(&self, group: &Group) {
        self.live.set(self.live.size() - group.charged_size);
    }

    /// Checks that there is memory for a consumer group or a share group to have this size.
    pub(super) fn admit_modern(
        &self,
        state: &GroupsState,
        group: &Str,
        size: u64,
    ) -> Result<(), GroupError> {
        self.charge(state.size());
        let (owner, budget) = (shown(group), self.members.budget());
        let fits = match state.group(group).map(|facts| facts.size.members) {
            Some(held) => budget.admits(&owner, held, size.saturating_sub(held)),
            None if self.offsets.budget().admits_new(&owner, Size::of_group(group).offsets) => {
                budget.admits_new(&owner, size)
            }
            None => return Err(GroupError::TooManyGroups),
        };
        fits.then_some(()).ok_or(GroupError::Busy)
    }

    /// Checks that there is memory for a member, and for its group if that is new.
    pub(super) fn admit_join(
        &self,
        state: &GroupsState,
        live: Option<&Group>,
        join: &Join,
    ) -> Result<(), GroupError> {
        let (owner, budget) = (shown(&join.group), self.live.budget());
        let size = Member::new(Str::EMPTY, join).size();
        let Some(group) = live else {
            let is_new = state.group(&join.group).is_none();
            let stored_size = Size::of_group(&join.group).offsets;
            if is_new && !self.offsets.budget().admits_new(&owner, stored_size) {
                return Err(GroupError::TooManyGroups);
            }
            let size = LIVE_GROUP_SIZE + size;
            let fits = if is_new {
                budget.admits_new(&owner, size)
            } else {
                budget.admits(&owner, 0, size)
            };
            return fits.then_some(()).ok_or(GroupError::Busy);
        };
        let replaced = join.instance.as_ref().and_then(|instance| group.statics.get(instance));
        let before = group.members.get(replaced.unwrap_or(&join.member)).map_or(0, Member::size);
        let fits = budget.admits(&owner, group.charged_size, size.saturating_sub(before));
        fits.then_some(()).ok_or(GroupError::Busy)
    }

    /// Checks that there is memory for records of one group, and charges for them. `state` has all
    /// earlier records applied. A group that `is_live` was admitted when its first member joined.
    pub(super) fn admit_records(
        &self,
        state: &GroupsState,
        (group, is_live): (&Str, bool),
        records: &[GroupRecord],
    ) -> Result<(), GroupError> {
        let facts = state.group(group);
        let (mut growth, mut deferred) = (Size::ZERO, 0);
        let mut freed = Size::ZERO;
        let offset_growth = |partition, offset| {
            let before = facts.and_then(|it| it.offsets.get(partition));
            Size::of_offset(partition, offset)
                - before.map_or(Size::ZERO, |it| Size::of_offset(partition, it))
        };
        for record in records {
            match record {
                GroupRecord::Committed { partition, offset, .. } => {
                    growth = growth + offset_growth(partition, offset);
                }
                // The end of the transaction cannot be rejected, so its growth is checked now.
                GroupRecord::Pending { partition, offset: Some(offset), .. } => {
                    growth = growth + Size::of_pending(partition, offset);
                    deferred += offset_growth(partition, offset).offsets;
                }
                GroupRecord::Group { stored, .. } => {
                    let before = facts.and_then(|it| it.stored.as_deref());
                    let size = Size::of_stored(stored) - before.map_or(Size::ZERO, Size::of_stored);
                    // A rebalance does not wait for the budget of offsets.
                    growth.members += size.members;
                }
                GroupRecord::State(StateRecord { partition, stored: Some(stored), .. }) => {
                    let before = facts.and_then(|it| it.partitions.get(partition));
                    let before = before.map_or(Size::ZERO, |it| Size::of_state(it));
                    growth = growth + (Size::of_state(stored) - before);
                }
                GroupRecord::Page(PageRecord { partition, offset, data, .. }) => {
                    let before = facts.and_then(|it| it.pages.get(&(*partition, *offset)));
                    freed = freed + before.map_or(Size::ZERO, |page| Size::of_page(page));
                    growth = growth + data.as_deref().map_or(Size::ZERO, Size::of_page);
                }
                _ => {}
            }
        }
        growth = growth - freed;
        self.charge(state.size());
        let (owner, held) = (shown(group), facts.map_or(Size::ZERO, |it| it.size));
        let offsets = growth.offsets + deferred;
        if facts.is_none() && !is_live && !records.is_empty() {
            growth = growth + Size::of_group(group);
            if !self.offsets.budget().admits_new(&owner, growth.offsets + deferred) {
                return Err(GroupError::TooManyGroups);
            }
        }
        let checks = [
            (&self.offsets, held.offsets, offsets),
            (&self.members, held.members, growth.members),
            (&self.open_transactions, held.open_transactions, growth.open_transactions),
        ];
        if !checks.iter().all(|(charge, held, more)| charge.budget().admits(&owner, *held, *more)) {
            return Err(GroupError::Busy);
        }
        self.charge(state.size() + growth);
        Ok(())
    }
}
