//! The coordinator's handling of requests for partition states.

use super::request::{PeekState, StateError, StateRequest};
use super::{Grant, GroupUse, GroupsSnapshot, TakePermits, copied, is_reserved, rules};
use crate::groups::coordinator::Coordinator;
use crate::groups::error::GroupError;
use crate::groups::record::GroupRecord;
use crate::groups::request::Reply;
use crate::groups::state::GroupsState;

impl Coordinator {
    pub(crate) fn handle_state(&mut self, request: StateRequest) {
        match request {
            StateRequest::Read(read, reply) if self.groups.contains_key(&read.key.group) => {
                reply.send(Err(StateError::WrongGroupType));
            }
            StateRequest::Read(read, reply) => {
                let (group, epoch) = (read.key.group.clone(), self.new_state_epoch());
                let image = self.modern.image.clone();
                self.update(group, reply, move |state| rules::read(state, read, epoch, &image));
            }
            StateRequest::Write(write, reply) => {
                let group = write.write.key.group.clone();
                self.update(group, reply, move |state| rules::write(state, write));
            }
            StateRequest::Permits(request, reply) => self.grant_permits(request, reply),
            StateRequest::Copy(copy, reply) if self.groups.contains_key(&copy.key.group) => {
                reply.send(Err(StateError::WrongGroupType));
            }
            StateRequest::Copy(copy, reply) => {
                let (group, epoch) = (copy.key.group.clone(), self.new_state_epoch());
                let image = self.modern.image.clone();
                self.update(group, reply, move |state| copied::copy(state, copy, epoch, &image));
            }
            StateRequest::Peek(PeekState { key }, reply) => {
                // As for a snapshot: the records that this state has finished may be deleted next.
                self.shown.set(Some(self.overview()));
                let facts = self.state().group(&key.group);
                reply.send(Ok(facts.and_then(|it| it.whole_state(key.partition_key()))));
            }
            StateRequest::Describe(group, reply) => {
                let facts = self.state().group(&group);
                let states = facts.map(|facts| facts.states_with_added(&self.modern.image));
                self.context.answer(reply, states.unwrap_or_default());
            }
            StateRequest::Use(group, reply) => {
                let found = match self.state().group(&group) {
                    _ if self.groups.contains_key(&group) => GroupUse::ByConsumers,
                    Some(facts) if !rules::is_share(facts) => GroupUse::ByConsumers,
                    Some(facts) if facts.has_members() => GroupUse::ByWorkers,
                    _ => GroupUse::Unused,
                };
                self.context.answer(reply, found);
            }
            StateRequest::Snapshot(reply) => {
                // Finished records are deleted next. In an older overview they look expired.
                self.shown.set(Some(self.overview()));
                let classic = self
                    .groups
                    .iter()
                    .filter_map(|(id, it)| Some((id.clone(), it.subscribed.clone()?)));
                let snapshot = GroupsSnapshot {
                    state: self.state().clone(),
                    subscriptions: classic.collect(),
                };
                self.context.answer(reply, snapshot);
            }
            StateRequest::Change(group, _, reply) if self.groups.contains_key(&group) => {
                reply.send(Err(GroupError::GroupNotFound));
            }
            StateRequest::Change(group, change, reply) => {
                let (id, stamp) = (group.clone(), (self.new_state_epoch(), self.context.stamp_ms));
                let image = self.modern.image.clone();
                self.update(group, reply, move |it| rules::change(it, &id, change, stamp, &image));
            }
        }
    }

    fn grant_permits(&mut self, request: TakePermits, reply: Reply<Result<Grant, StateError>>) {
        let image = self.modern.image.clone();
        let free_count = match request.free_count(self.state(), &image) {
            Ok(count) => count,
            Err(error) => return reply.send(Err(error)),
        };
        let grant = self.throttles.grant(&request, free_count, self.context.now.mono_ms);
        if grant.count == 0 || request.limits.in_flight.is_none() {
            return reply.send(Ok(grant));
        }
        let group = request.key.group.clone();
        self.update(group, reply, move |state| request.reserve(grant, state, &image));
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
