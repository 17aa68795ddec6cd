//! Estimates of the memory that the groups' replicated state uses.

use std::ops::{Add, Sub};

use bytes::Bytes;
use synod_wire::Str;

use super::modern::ModernGroup;
use super::partition_state::StoredState;
use super::record::{CommittedOffset, StoredGroup, TopicPartition};

/// Bytes besides strings: of a group in the replayed state, and of one of its offsets.
const GROUP_SIZE: u64 = 1024;

const OFFSET_SIZE: u64 = 256;

/// Likewise of a partition state, and the least that its data counts as. A state of ordinary size
/// never grows, so acknowledgements go on when the budget is used up.
const STATE_SIZE: u64 = 320;

const STATE_DATA_SIZE: usize = 256;

/// Likewise of a page of a state.
const PAGE_SIZE: u64 = 256;

/// Likewise of a member.
pub(super) const MEMBER_SIZE: u64 = 512;

/// Bytes of replayed state, by budget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) offsets: u64,
    pub(super) members: u64,
    pub(super) open_transactions: u64,
}

impl Size {
    pub(super) const ZERO: Size = Size { offsets: 0, members: 0, open_transactions: 0 };

    /// A group without offsets or members.
    pub(super) fn of_group(id: &Str) -> Size {
        Size { offsets: GROUP_SIZE + len(id), ..Size::ZERO }
    }

    pub(super) fn of_offset(partition: &TopicPartition, offset: &CommittedOffset) -> Size {
        Size { offsets: OFFSET_SIZE + len(&partition.topic) + len(&offset.metadata), ..Size::ZERO }
    }

    pub(super) fn of_pending(partition: &TopicPartition, offset: &CommittedOffset) -> Size {
        Size { open_transactions: Size::of_offset(partition, offset).offsets, ..Size::ZERO }
    }

    pub(super) fn of_state(stored: &StoredState) -> Size {
        let data = stored.state.as_ref().map_or(0, |it| it.data.len()).max(STATE_DATA_SIZE);
        Size { offsets: STATE_SIZE + data as u64, ..Size::ZERO }
    }

    pub(super) fn of_page(page: &Bytes) -> Size {
        Size { offsets: PAGE_SIZE + page.len() as u64, ..Size::ZERO }
    }

    pub(super) fn of_modern(group: &ModernGroup) -> Size {
        Size { members: group.size, ..Size::ZERO }
    }

    pub(super) fn of_stored(stored: &StoredGroup) -> Size {
        let names = [&stored.protocol_type, &stored.protocol, &stored.leader];
        let members = stored.members.iter().map(|it| {
            let names = [&it.id, &it.client_id, &it.client_host].into_iter().chain(&it.instance);
            // The live member has a copy of the assignment.
            let blobs = it.metadata.len() + 2 * it.assignment.len();
            MEMBER_SIZE + names.map(len).sum::<u64>() + blobs as u64
        });
        let offsets = OFFSET_SIZE + names.into_iter().flatten().map(len).sum::<u64>();
        Size { offsets, members: members.sum(), ..Size::ZERO }
    }
}

impl Add for Size {
    type Output = Size;

    fn add(self, other: Size) -> Size {
        Size {
            offsets: self.offsets + other.offsets,
            members: self.members + other.members,
            open_transactions: self.open_transactions + other.open_transactions,
        }
    }
}

/// Saturates at zero.
impl Sub for Size {
    type Output = Size;

    fn sub(self, other: Size) -> Size {
        Size {
            offsets: self.offsets.saturating_sub(other.offsets),
            members: self.members.saturating_sub(other.members),
            open_transactions: self.open_transactions.saturating_sub(other.open_transactions),
        }
    }
}

pub(super) fn len(text: &Str) -> u64 {
    text.as_bytes().len() as u64
}
