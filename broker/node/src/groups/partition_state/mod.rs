//! The durable state of services that run on user partitions: share partitions and schedules.
//!
//! The coordinator of a group stores one value for each of the group's partitions, and does not
//! interpret its bytes. The partition's leader reads the value once and then overwrites it. Three
//! numbers keep a late write from undoing a newer one:
//!
//! * the *round* of the partition's leader: a read fences the writers of all earlier rounds;
//! * the *epoch*, which is new whenever the state is created or reset;
//! * the *sequence*, which orders the writes of one round.

mod calls;
mod record;
mod reminders;
mod request;
mod rules;

pub use calls::{ReadOffsets, ReadTopics};
pub use record::{PartitionState, StateCounts, StateRecord, StoredState};
pub use reminders::ResumeDeadLetters;
pub use request::{
    PeekState, ReadState, StateChange, StateError, StateKey, StateRead, StateRequest, States,
    WriteState,
};

pub(super) use reminders::Reminders;
pub(super) use rules::deletions;

use super::coordinator::Coordinator;
use super::error::GroupError;
use super::record::GroupRecord;
use super::request::Reply;
use super::state::GroupsState;

/// The group under which schedules store their progress. Clients can neither use nor see it.
pub const SCHEDULE_GROUP: &str = "\0schedule";

/// The most bytes of [`PartitionState::data`].
pub const MAX_STATE_SIZE: usize = 512 << 10;

/// Whether a group id is for the broker's own use.
#[must_use]
pub fn is_reserved(group: &str) -> bool {
    group == SCHEDULE_GROUP
}

impl Coordinator {
    pub(super) fn handle_state(&mut self, request: StateRequest) {
        match request {
            StateRequest::Read(read, reply) if self.groups.contains_key(&read.key.group) => {
                reply.send(Err(StateError::WrongGroupType));
            }
            StateRequest::Read(read, reply) => {
                let (group, epoch) = (read.key.group.clone(), self.new_state_epoch());
                self.update(group, reply, move |state| rules::read(state, read, epoch));
            }
            StateRequest::Write(write, reply) => {
                let group = write.key.group.clone();
                self.update(group, reply, move |state| rules::write(state, write));
            }
            StateRequest::Peek(PeekState { key }, reply) => {
                reply.send(Ok(rules::stored(self.state(), &key).and_then(|it| it.state.clone())));
            }
            StateRequest::Describe(group, reply) => {
                let states = self.state().group(&group).map(|facts| facts.partitions.clone());
                self.context.answer(reply, states.unwrap_or_default());
            }
            StateRequest::Change(group, _, reply) if self.groups.contains_key(&group) => {
                reply.send(Err(GroupError::GroupNotFound));
            }
            StateRequest::Change(group, change, reply) => {
                let (id, stamp) = (group.clone(), (self.new_state_epoch(), self.context.stamp_ms));
                self.update(group, reply, move |state| rules::change(state, &id, change, stamp));
            }
        }
    }

    /// An epoch that no coordinator of this log has used.
    fn new_state_epoch(&mut self) -> u64 {
        self.state_epoch = self.state_epoch.wrapping_add(1);
        self.state_epoch
    }

    /// Writes the records of `rule` if there is memory for them, and responds when they are
    /// decided.
    fn update<R: Send + 'static, E: From<GroupError> + Send + 'static>(
        &mut self,
        group: synod_wire::Str,
        reply: Reply<Result<R, E>>,
        rule: impl FnOnce(&GroupsState) -> Result<(Vec<GroupRecord>, R), E> + Send + 'static,
    ) {
        let memory = self.context.memory.clone();
        let handler = move |state: &GroupsState| {
            let admitted = rule(state).and_then(|(records, response)| {
                let admitted = memory.admit_records(state, (&group, is_reserved(&group)), &records);
                admitted.map_err(|_| GroupError::TooManyGroups)?;
                Ok((records, Ok(response)))
            });
            admitted.unwrap_or_else(|error| (Vec::new(), Err(error)))
        };
        self.context.log.submit(handler, move |outcome| {
            reply.send(outcome.unwrap_or_else(|reason| Err(GroupError::from(reason).into())));
        });
    }
}
