//! Requests about partition states, and their responses.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_cluster::metadata::TopicId;
use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;
use synod_wire::Str;

use super::record::{PartitionState, StoredState};
use super::{CopyState, Grant, GroupUse, GroupsSnapshot, TakePermits, WritePages};
use crate::groups::error::GroupError;

/// The states of one group. Cheap to clone.
pub type States = rpds::RedBlackTreeMapSync<PartitionKey, Arc<StoredState>>;

/// A request with the place for its response.
#[derive(Debug)]
pub enum StateRequest {
    Read(ReadState, Reply<Result<StateRead, StateError>>),
    Write(WritePages, Reply<Result<(), StateError>>),
    Permits(TakePermits, Reply<Result<Grant, StateError>>),
    Peek(PeekState, Reply<Result<Option<PartitionState>, StateError>>),
    Copy(CopyState, Reply<Result<bool, StateError>>),
    /// Asks for all states of a group.
    Describe(Str, Reply<Result<States, GroupError>>),
    Use(Str, Reply<Result<GroupUse, GroupError>>),
    Snapshot(Reply<Result<GroupsSnapshot, GroupError>>),
    /// Changes states of a share group without members, and responds with those it had before.
    Change(Str, StateChange, Reply<Result<States, GroupError>>),
}

impl StateRequest {
    pub(in crate::groups) fn refuse(self, error: GroupError) {
        match self {
            Self::Read(_, reply) => reply.send(Err(error.into())),
            Self::Write(_, reply) => reply.send(Err(error.into())),
            Self::Permits(_, reply) => reply.send(Err(error.into())),
            Self::Copy(_, reply) => reply.send(Err(error.into())),
            Self::Peek(_, reply) => reply.send(Err(error.into())),
            Self::Use(_, reply) => reply.send(Err(error)),
            Self::Snapshot(reply) => reply.send(Err(error)),
            Self::Describe(_, reply) | Self::Change(_, _, reply) => reply.send(Err(error)),
        }
    }
}

/// Names a state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StateKey {
    #[serde(with = "text")]
    pub group: Str,
    pub topic: TopicId,
    pub partition: u32,
}

impl StateKey {
    pub(super) fn partition_key(&self) -> PartitionKey {
        self.topic.partition(self.partition)
    }
}

/// Reads a state as the partition's leader, and fences earlier leaders. Only the first read of a
/// round writes a record.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadState {
    pub key: StateKey,
    pub round: u32,
}

/// The response to [`ReadState`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateRead {
    /// The epoch for writes. Epochs differ, but have no order.
    pub epoch: u64,
    /// Writes need higher sequence numbers than this.
    pub sequence: u64,
    /// `None`: nothing has been written yet.
    pub state: Option<PartitionState>,
}

/// Replaces a state. It succeeds without effect if a write with a sequence number at least as high
/// came first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WriteState {
    pub key: StateKey,
    pub round: u32,
    pub epoch: u64,
    pub sequence: u64,
    pub state: PartitionState,
}

/// Reads a decided state, which may be out of date, and changes nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PeekState {
    pub key: StateKey,
}

/// An administrator's change.
#[derive(Clone, Debug)]
pub enum StateChange {
    /// Starts these partitions again at these offsets. It creates the group if there is none.
    Reset(Vec<(PartitionKey, u64)>),
    /// Deletes the states of all partitions of these topics.
    Delete(Vec<TopicId>),
    /// Deletes the states of all other topics, and the group itself if it has none of these.
    Keep(Vec<TopicId>),
}

/// Why a state was not read or written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum StateError {
    #[error("a newer leader of the partition has read the state")]
    Fenced,
    #[error("the state was reset or deleted")]
    StaleEpoch,
    #[error("the group is not a share group")]
    WrongGroupType,
    #[error("the state is too large")]
    TooLarge,
    #[error("memory limit for groups reached (memory.offsets)")]
    Full,
    /// A write may have been carried out.
    #[error("the group coordinator is not available")]
    Unavailable,
}

impl From<GroupError> for StateError {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::TooManyGroups => Self::Full,
            _ => Self::Unavailable,
        }
    }
}

mod text {
    use serde::{Deserialize, Deserializer, Serializer};
    use synod_wire::Str;

    pub(super) fn serialize<S: Serializer>(text: &Str, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(text)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Str, D::Error> {
        String::deserialize(from).map(Str::from)
    }
}
