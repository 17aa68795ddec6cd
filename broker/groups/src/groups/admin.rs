//! Admin requests: listing, describing and deleting groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_cluster::metadata::TopicId;
use synod_log::key::PartitionKey;
use synod_wire::Str;

use super::classic::group::Phase;
use super::coordinator::Coordinator;
use super::error::GroupError;
use super::modern::{GroupType, ModernGroup};
use super::partition_state::is_reserved;
use super::request::{Described, Listed, Reply};
use super::retention::delete_records;
use super::state::GroupFacts;

impl Coordinator {
    pub(super) fn list(&self) -> Vec<Listed> {
        let mut all: BTreeMap<&Str, Listed> = BTreeMap::new();
        let is_hidden = |id, facts| is_reserved(id) || self.is_of_deleted_queue(id, facts);
        for (id, facts) in self.state().groups().filter(|(id, facts)| !is_hidden(id, facts)) {
            let (state, group_type) = (facts.resting_state().0, facts.group_type());
            let protocol_type = match group_type {
                GroupType::Classic => resting_type(facts),
                modern => Str::from_static(modern.name()),
            };
            all.insert(id, Listed { group: id.clone(), protocol_type, state, group_type });
        }
        for (id, group) in &self.groups {
            let protocol_type = group.protocol_type.clone().unwrap_or_default();
            let (state, group_type) = (group.phase.name(), GroupType::Classic);
            all.insert(id, Listed { group: id.clone(), protocol_type, state, group_type });
        }
        all.into_values().collect()
    }

    /// Such a group stays only for the case that the queue's topics are restored.
    fn is_of_deleted_queue(&self, id: &str, facts: &GroupFacts) -> bool {
        let image = &self.modern.image;
        let is_deleted = |key: &PartitionKey| image.deleted_topic(TopicId::of(*key)).is_some();
        image.deleted_queue(id).is_some()
            && !facts.has_members()
            && !facts.partitions.is_empty()
            && facts.partitions.keys().all(is_deleted)
    }

    pub(super) fn describe(&self, ids: &[Str]) -> Vec<Option<Described>> {
        let classic =
            |id: &Str| self.state().group(id).filter(|it| it.group_type() == GroupType::Classic);
        let describe = |id: &Str| match self.groups.get(id) {
            Some(group) => Some(group.describe()),
            None => classic(id).map(|facts| Described {
                state: Phase::Empty.name(),
                protocol_type: resting_type(facts),
                ..Described::default()
            }),
        };
        ids.iter().map(describe).collect()
    }

    pub(super) fn describe_modern(
        &self,
        id: &Str,
        group_type: GroupType,
    ) -> Result<Arc<ModernGroup>, GroupError> {
        let facts = self.state().group(id).filter(|_| !self.groups.contains_key(id));
        let facts = facts.filter(|facts| facts.group_type() == group_type);
        facts.map(|facts| facts.modern.clone().unwrap_or_default()).ok_or(GroupError::GroupNotFound)
    }

    /// Deletes groups that have no members, offsets and all.
    pub(super) fn delete(
        &mut self,
        ids: Vec<Str>,
        reply: Reply<Result<Vec<Result<(), GroupError>>, GroupError>>,
    ) {
        let mut wanted = Vec::with_capacity(ids.len());
        for id in ids {
            let outcome = match self.groups.get(&id).map(|group| group.phase) {
                None => None,
                Some(Phase::Empty) => {
                    self.drop_group(&id);
                    Some(Ok(()))
                }
                Some(_) => Some(Err(GroupError::NotEmpty)),
            };
            wanted.push((id, outcome));
        }
        self.context.submit(reply, move |state| {
            let mut records = Vec::new();
            let outcomes = wanted.into_iter().map(|(id, outcome)| {
                if let Some(Err(error)) = outcome {
                    return Err(error);
                }
                match state.group(&id) {
                    Some(facts) if outcome.is_none() && facts.has_members() => {
                        Err(GroupError::NotEmpty)
                    }
                    Some(facts) => {
                        delete_records(&id, facts, &mut records);
                        Ok(())
                    }
                    None => outcome.unwrap_or(Err(GroupError::GroupNotFound)),
                }
            });
            let outcomes = outcomes.collect();
            (records, outcomes)
        });
    }

    /// Lets go of a group that is to be deleted, and of the ids that it gave out.
    fn drop_group(&mut self, id: &Str) {
        let Some(group) = self.groups.get_mut(id) else { return };
        for member in std::mem::take(&mut group.pending) {
            self.context.stop_session(id, &member);
        }
        // One whose end is still on its way into the log is kept until it has arrived there.
        self.put_to_rest(id);
    }
}

impl GroupFacts {
    /// The state and the number of members, unless the coordinator has a classic group in memory.
    pub(super) fn resting_state(&self) -> (&'static str, usize) {
        let modern = self.modern.as_ref().map(|it| (it.state_name(), it.member_count()));
        modern.unwrap_or((Phase::Empty.name(), 0))
    }
}

fn resting_type(facts: &GroupFacts) -> Str {
    facts.stored.as_ref().and_then(|stored| stored.protocol_type.clone()).unwrap_or_default()
}
