//! The durable state of services that run on user partitions: share partitions and schedules.
//!
//! The coordinator of a group stores one value for each of the group's partitions, and does not
//! interpret its bytes. The partition's leader reads the value once and then overwrites it, or the
//! pages that follow a large one. Three numbers keep a late write from undoing a newer one:
//!
//! * the *round* of the partition's leader: a read fences the writers of all earlier rounds;
//! * the *epoch*, which is new whenever the state is created or reset;
//! * the *sequence*, which orders the writes of one round.

mod added;
mod calls;
mod copied;
mod pages;
mod permits;
mod readers;
mod record;
mod reminders;
mod request;
mod rules;
mod service;
mod throttle;

pub use calls::{
    DropStates, GroupUse, HasOffsets, ReadLastCommit, ReadOffsets, ReadTopics, ReadUse,
};
pub use copied::CopyState;
pub(super) use pages::Pages;
pub use pages::{PageRecord, WritePages};
pub use permits::{Demand, Grant, TakePermits};
pub use readers::{GroupsSnapshot, ReadPositions, Readers};
pub use record::{PartitionState, StateCounts, StateRecord, StoredState};
pub(super) use reminders::Reminders;
pub use reminders::ResumeDeadLetters;
pub use request::{
    PeekState, ReadState, StateChange, StateError, StateKey, StateRead, StateRequest, States,
    WriteState,
};
pub(super) use rules::deletions;
pub(super) use throttle::Throttles;

/// The group under which schedules store their progress. Clients can neither use nor see it.
pub const SCHEDULE_GROUP: &str = "\0schedule";

/// The most bytes of [`PartitionState::data`] in a write, and of one page.
pub const MAX_STATE_SIZE: usize = 2 << 20;

/// Whether a group id is for the broker's own use.
#[must_use]
pub fn is_reserved(group: &str) -> bool {
    group == SCHEDULE_GROUP
}
