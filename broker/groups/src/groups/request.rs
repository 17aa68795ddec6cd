//! Group coordinator request and response types, independent of the wire protocol.
//!
//! Bytes that may outlive their request must not share the request's buffer. Code that builds these
//! values from a frame must copy them.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
/// The callback for a response. The client may have disconnected.
pub use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Request, Unserved};
use synod_wire::Str;
use synod_wire::modern_groups::TopicPartitions;

use super::error::GroupError;
use super::modern::{GroupType, ModernGroup, Partition};
use super::partition_state::StateRequest;
use super::record::{CommittedOffset, TopicPartition};

/// A request with the place for its answer.
#[derive(Debug)]
pub enum GroupRequest {
    /// Joins a group, or joins it again.
    Join(Box<Join>, Reply<JoinAnswer>),
    /// Asks for an assignment; the leader brings all of them.
    Sync(Box<Sync>, Reply<Result<Synced, GroupError>>),
    /// A member's sign of life.
    Heartbeat(Claim, Reply<Result<(), GroupError>>),
    /// Joins a consumer group or a share group, stays in it or leaves it.
    ModernHeartbeat(Box<ModernHeartbeat>, Reply<Result<Reconciled, GroupError>>),
    /// Stores the topics of a regular expression that a heartbeat reported as stale.
    Resolve(Resolution, Reply<Result<(), GroupError>>),
    /// Returns a group of this type; [`GroupError::GroupNotFound`] if it has another.
    DescribeModern(Str, GroupType, Reply<Result<Arc<ModernGroup>, GroupError>>),
    /// Removes members.
    Leave(Leave, Reply<Result<Vec<Result<(), GroupError>>, GroupError>>),
    /// Commits offsets. One outcome for each, in their order.
    Commit(Commit, Reply<Result<Vec<Result<(), GroupError>>, GroupError>>),
    /// The transaction of a producer has ended. With that its offsets count or not.
    EndTransaction(EndTransaction, Reply<Result<(), GroupError>>),
    /// Asks for committed offsets.
    Fetch(Fetch, Reply<Result<Vec<Fetched>, GroupError>>),
    /// Describes groups; one answer for each, in their order.
    Describe(Vec<Str>, Reply<Result<Vec<Option<Described>>, GroupError>>),
    /// Lists groups.
    List(Reply<Result<Vec<Listed>, GroupError>>),
    /// Deletes groups; one outcome for each, in their order.
    Delete(Vec<Str>, Reply<Result<Vec<Result<(), GroupError>>, GroupError>>),
    /// Forgets committed offsets; one outcome for each, in their order.
    Forget(Forget, Reply<Result<Vec<Result<(), GroupError>>, GroupError>>),
    /// Reads or changes the stored states of partitions.
    State(StateRequest),
    /// Stores offsets that a mirror has read from its source.
    CopyOffsets(CopyOffsets, Reply<Result<CopyOutcome, GroupError>>),
}

impl GroupRequest {
    /// Answers with an error.
    pub fn refuse(self, error: GroupError) {
        match self {
            Self::Join(join, reply) => reply.send(JoinAnswer::refused(error, join.member)),
            Self::Sync(_, reply) => reply.send(Err(error)),
            Self::Heartbeat(_, reply) => reply.send(Err(error)),
            Self::ModernHeartbeat(_, reply) => reply.send(Err(error)),
            Self::Resolve(_, reply) => reply.send(Err(error)),
            Self::DescribeModern(.., reply) => reply.send(Err(error)),
            Self::Leave(_, reply) => reply.send(Err(error)),
            Self::Commit(_, reply) => reply.send(Err(error)),
            Self::EndTransaction(_, reply) => reply.send(Err(error)),
            Self::Fetch(_, reply) => reply.send(Err(error)),
            Self::Describe(_, reply) => reply.send(Err(error)),
            Self::List(reply) => reply.send(Err(error)),
            Self::Delete(_, reply) => reply.send(Err(error)),
            Self::Forget(_, reply) => reply.send(Err(error)),
            Self::State(request) => request.refuse(error),
            Self::CopyOffsets(_, reply) => reply.send(Err(error)),
        }
    }
}

impl Request for GroupRequest {
    fn refuse(self: Box<Self>, reason: Unserved) {
        (*self).refuse(reason.into());
    }
}

/// One protocol that a member knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Protocol {
    /// The name.
    pub name: Str,
    /// The member's metadata for it, opaque to the coordinator.
    pub metadata: Bytes,
}

/// A request to join.
#[derive(Clone, Debug, Default)]
pub struct Join {
    /// The group.
    pub group: Str,
    /// The member's id; empty when it has none yet.
    pub member: Str,
    /// Its static id, if it has one.
    pub instance: Option<Str>,
    /// The id that it gets if it needs one, drawn at random by whoever made the request.
    pub new_member: Str,
    /// Whether it can be told to come back with its new id.
    pub can_come_back: bool,
    /// Whether a leader can be told that no assignment is wanted.
    pub can_skip_assignment: bool,
    /// Its client id.
    pub client_id: Str,
    /// The host it connects from.
    pub client_host: Str,
    /// How long it may be silent.
    pub session_timeout_ms: i32,
    /// How long others wait for it to join again.
    pub rebalance_timeout_ms: i32,
    /// Type of the protocols.
    pub protocol_type: Str,
    /// The protocols, the one it likes best first.
    pub protocols: Vec<Protocol>,
}

/// The answer to [`Join`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinAnswer {
    /// What went wrong, if anything.
    pub error: Option<GroupError>,
    /// The member's id.
    pub member: Str,
    /// The generation that it is part of.
    pub joined: Option<Joined>,
}

/// A generation as told to one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Joined {
    /// Its number.
    pub generation: i32,
    /// Type of the protocols.
    pub protocol_type: Option<Str>,
    /// The protocol in use.
    pub protocol: Option<Str>,
    /// The leader's member id.
    pub leader: Str,
    /// Whether the leader must not compute assignments.
    pub skip_assignment: bool,
    /// All members; told to the leader only.
    pub members: Vec<JoinedMember>,
}

/// One member as told to the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinedMember {
    /// Its id.
    pub id: Str,
    /// Its static id, if it has one.
    pub instance: Option<Str>,
    /// Its metadata for the protocol in use.
    pub metadata: Bytes,
}

impl JoinAnswer {
    /// An answer that is an error.
    #[must_use]
    pub fn refused(error: GroupError, member: Str) -> Self {
        Self { error: Some(error), member, joined: None }
    }
}

/// Who a member says it is.
#[derive(Clone, Debug, Default)]
pub struct Claim {
    /// The group.
    pub group: Str,
    /// The member's id.
    pub member: Str,
    /// Its static id, if it has one.
    pub instance: Option<Str>,
    /// The generation that it believes in; negative: none.
    pub generation: i32,
}

/// A request for an assignment.
#[derive(Clone, Debug, Default)]
pub struct Sync {
    /// Who asks.
    pub claim: Claim,
    /// The type of the protocols that it believes in.
    pub protocol_type: Option<Str>,
    /// The protocol that it believes in.
    pub protocol: Option<Str>,
    /// Assignments by member id, from the leader.
    pub assignments: Vec<(Str, Bytes)>,
}

/// The answer to [`Sync`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Synced {
    /// Type of the protocols.
    pub protocol_type: Option<Str>,
    /// The protocol in use.
    pub protocol: Option<Str>,
    /// The member's assignment.
    pub assignment: Bytes,
}

/// A heartbeat of a consumer group or a share group. `None` means "as before".
#[derive(Clone, Debug, Default)]
pub struct ModernHeartbeat {
    /// The group.
    pub group: Str,
    /// The type that the group has or gets.
    pub group_type: GroupType,
    /// The member's id.
    pub member: Str,
    /// The member's epoch, or one of the constants.
    pub epoch: i32,
    /// Its client id.
    pub client_id: Str,
    /// The host it connects from.
    pub client_host: Str,
    /// Its static id.
    pub instance: Option<Str>,
    /// Its rack.
    pub rack: Option<Str>,
    /// How long it may take to revoke partitions.
    pub rebalance_timeout_ms: Option<i32>,
    /// The topics that it subscribes to.
    pub topics: Option<Vec<Str>>,
    /// A regular expression for more topics; empty: none.
    pub regex: Option<Str>,
    /// The assignor that it prefers.
    pub assignor: Option<Str>,
    /// The partitions that it owns.
    pub owned: Option<BTreeSet<Partition>>,
}

impl ModernHeartbeat {
    /// The epoch with which a member joins, or joins again after it was fenced.
    pub const JOIN: i32 = 0;
    /// The epoch with which a member leaves.
    pub const LEAVE: i32 = -1;
    /// The epoch with which a static member leaves and keeps its partitions.
    pub const LEAVE_STATIC: i32 = -2;
}

/// The response to [`ModernHeartbeat`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reconciled {
    /// The member's epoch.
    pub epoch: i32,
    /// The time until its next heartbeat.
    pub interval_ms: u64,
    /// The partitions that it may consume; `None`: as before.
    pub assignment: Option<Vec<TopicPartitions>>,
    /// Its regular expression, if the caller should send a [`Resolution`] of it. The coordinator
    /// does not match names itself: that can be slow, and depends on the client's ACLs.
    pub stale_regex: Option<Str>,
}

/// The topics that a regular expression matches.
#[derive(Clone, Debug, Default)]
pub struct Resolution {
    /// The group.
    pub group: Str,
    /// The regular expression.
    pub regex: Str,
    /// The names of the topics, sorted.
    pub topics: Vec<Str>,
    /// The end offset of the metadata image that has these topics.
    pub image_end: u64,
}

/// A request to remove members.
#[derive(Clone, Debug, Default)]
pub struct Leave {
    /// The group.
    pub group: Str,
    /// Member ids, empty for "whoever has the static id", and static ids.
    pub members: Vec<(Str, Option<Str>)>,
}

/// A request to commit offsets.
#[derive(Clone, Debug, Default)]
pub struct Commit {
    /// Who commits.
    pub claim: Claim,
    /// Whether the request's version has member epochs as well as generations.
    pub has_member_epoch: bool,
    /// How long the offsets hold, in ms; `None`: as configured.
    pub retention_ms: Option<i64>,
    /// The producer whose transaction the offsets are part of, if they are.
    pub producer_id: Option<i64>,
    /// The offsets. Their times are the coordinator's to fill in.
    pub offsets: Vec<(TopicPartition, CommittedOffset)>,
}

/// The end of a transaction.
#[derive(Clone, Copy, Debug)]
pub struct EndTransaction {
    /// Id of its producer.
    pub producer_id: i64,
    /// Whether it is committed.
    pub is_commit: bool,
    /// The marker's number, by which a late one of an earlier transaction is known.
    pub marker: u64,
}

/// A request for committed offsets.
#[derive(Clone, Debug, Default)]
pub struct Fetch {
    /// The group.
    pub group: Str,
    /// Of what; `None`: all there are.
    pub partitions: Option<Vec<TopicPartition>>,
    /// The id and epoch of the member of a consumer group that asks, if it is one.
    pub member: Option<(Str, i32)>,
}

/// One answer to [`Fetch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    /// Of what.
    pub partition: TopicPartition,
    /// The committed offset, if there is one.
    pub offset: Option<CommittedOffset>,
    /// An open transaction may commit another one.
    pub is_unstable: bool,
}

/// A request to forget committed offsets.
#[derive(Clone, Debug, Default)]
pub struct Forget {
    /// The group.
    pub group: Str,
    /// Of what.
    pub partitions: Vec<TopicPartition>,
}

/// What is listed of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listed {
    /// The group.
    pub group: Str,
    /// Type of its protocols; empty: none.
    pub protocol_type: Str,
    /// Its state, as a word.
    pub state: &'static str,
    /// Its protocol.
    pub group_type: GroupType,
}

/// What is told of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Described {
    /// Its state, as a word.
    pub state: &'static str,
    /// Type of its protocols; empty: none.
    pub protocol_type: Str,
    /// The protocol in use, while it is stable.
    pub protocol: Str,
    /// Its members.
    pub members: Vec<DescribedMember>,
}

/// What is told of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribedMember {
    /// Its id.
    pub id: Str,
    /// Its static id, if it has one.
    pub instance: Option<Str>,
    /// Its client id.
    pub client_id: Str,
    /// The host it connects from.
    pub client_host: Str,
    /// Its metadata for the protocol in use, while the group is stable.
    pub metadata: Bytes,
    /// Its assignment.
    pub assignment: Bytes,
}

/// A call to a group's coordinator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CopyOffsets {
    pub group: String,
    /// Positive, and greater for offsets that were read from the source later.
    pub number: u64,
    pub offsets: Vec<SourceOffset>,
}

/// An offset that is committed at the source, and what the mirror has of its partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceOffset {
    pub topic: String,
    pub topic_id: [u8; 16],
    pub partition: i32,
    pub offset: u64,
    pub leader_epoch: Option<i32>,
    pub metadata: String,
    /// The mirror's high watermark. A consumer with a greater offset would be reset.
    pub mirror_end: u64,
    /// For a reversed mirror: local commits up to here are from before the topic was promoted.
    pub shared_end: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyOutcome {
    Copied,
    /// The group has members here, or has committed here.
    InUse,
    Failed(String),
}
