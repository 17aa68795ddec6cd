//! The requests about partition states as calls between brokers.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use synod_cluster::metadata::TopicId;
use synod_log::key::PartitionKey;
use synod_replica::calls::{Call, Calls};

use super::pages::WritePages;
use super::permits::{Grant, TakePermits};
use super::readers::GroupsSnapshot;
use super::record::PartitionState;
use super::request::{
    PeekState, ReadState, StateChange, StateError, StateRead, StateRequest, States, WriteState,
};
use crate::groups::error::GroupError;
use crate::groups::request::{GroupRequest, Reply};

impl Call for ReadState {
    const KIND: i16 = -10;
    type Response = Result<StateRead, StateError>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, GroupRequest::State(StateRequest::Read(self, reply)));
    }
}

impl Call for WriteState {
    const KIND: i16 = -11;
    type Response = Result<(), StateError>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, GroupRequest::State(StateRequest::Write(self.into(), reply)));
    }
}

impl Call for WritePages {
    const KIND: i16 = -42;
    type Response = Result<(), StateError>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, GroupRequest::State(StateRequest::Write(self, reply)));
    }
}

impl Call for TakePermits {
    const KIND: i16 = -73;
    type Response = Result<Grant, StateError>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, GroupRequest::State(StateRequest::Permits(self, reply)));
    }
}

impl Call for PeekState {
    const KIND: i16 = -12;
    type Response = Result<Option<PartitionState>, StateError>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, GroupRequest::State(StateRequest::Peek(self, reply)));
    }
}

/// Asks a share group's coordinator for the ids of the topics in which the group has state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadTopics(pub String);

impl Call for ReadTopics {
    const KIND: i16 = -30;
    type Response = Option<BTreeSet<[u8; 16]>>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        let reply = reply.map(|states: Result<States, GroupError>| {
            Some(states.ok()?.keys().map(|key| key.topic).collect())
        });
        calls.serve(key, GroupRequest::State(StateRequest::Describe(self.0.into(), reply)));
    }
}

/// Asks a coordinator who uses a group id.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadUse(pub String);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupUse {
    /// There is no such group, or it is a share group without members.
    Unused,
    ByWorkers,
    /// It is not a share group.
    ByConsumers,
}

impl Call for ReadUse {
    const KIND: i16 = -44;
    type Response = Option<GroupUse>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(
            key,
            GroupRequest::State(StateRequest::Use(self.0.into(), reply.map(Result::ok))),
        );
    }
}

/// Deletes the share group of a deleted queue, but for its states of some topics. A group with
/// members stays as it is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DropStates {
    pub group: String,
    pub kept: Vec<TopicId>,
}

impl Call for DropStates {
    const KIND: i16 = -45;
    type Response = Option<()>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        let reply = reply.map(|result: Result<States, GroupError>| {
            matches!(result, Ok(_) | Err(GroupError::GroupNotFound | GroupError::NotEmpty))
                .then_some(())
        });
        let change = StateRequest::Change(self.group.into(), StateChange::Keep(self.kept), reply);
        calls.serve(key, GroupRequest::State(change));
    }
}

/// Asks a coordinator whether it has any committed offset, or the state of any queue or schedule.
/// It needs cluster version 10.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct HasOffsets;

impl Call for HasOffsets {
    const KIND: i16 = -71;
    type Response = Option<bool>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        let reply = reply.map(|snapshot: Result<GroupsSnapshot, GroupError>| {
            Some(snapshot.ok()?.state.groups().any(|(_, facts)| {
                !facts.offsets.is_empty()
                    || !facts.pending.is_empty()
                    || !facts.partitions.is_empty()
            }))
        });
        calls.serve(key, GroupRequest::State(StateRequest::Snapshot(reply)));
    }
}

/// Asks a coordinator when a group has last committed an offset, in Unix milliseconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadLastCommit(pub String);

impl Call for ReadLastCommit {
    const KIND: i16 = -75;
    type Response = Option<Option<i64>>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        let reply = reply.map(move |snapshot: Result<GroupsSnapshot, GroupError>| {
            let state = snapshot.ok()?.state;
            let offsets = state.group(&self.0).into_iter().flat_map(|facts| facts.offsets.iter());
            Some(offsets.map(|(_, offset)| offset.commit_ms).max())
        });
        calls.serve(key, GroupRequest::State(StateRequest::Snapshot(reply)));
    }
}

/// Asks a user partition for the offsets from its log start to its high watermark. The response is
/// `None` until its leader is ready, because the high watermark may be too low before.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ReadOffsets;

impl Call for ReadOffsets {
    const KIND: i16 = -13;
    const TIMEOUT_MS: u64 = 1000;
    type Response = Option<Range<u64>>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        let view = calls.view(key).filter(|view| view.leading_round().is_some());
        reply.send(view.map(|view| view.start()..view.high_watermark()));
    }
}
