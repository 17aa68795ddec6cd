//! Group coordinator errors.

/// A refusal; which of Kafka's codes it is, the API layer knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum GroupError {
    /// Another broker coordinates the group.
    #[error("this broker is not the group's coordinator")]
    NotCoordinator,
    /// The coordinator's state is being read from its log.
    #[error("the coordinator is loading")]
    Loading,
    /// The coordinator's log takes no records.
    #[error("the coordinator is not available")]
    NotAvailable,
    /// Too many requests wait, or a bound on what is kept is reached.
    #[error("the coordinator is busy")]
    Busy,
    /// The group is new, and the memory for groups is used up.
    #[error("memory limit for groups reached (memory.offsets)")]
    TooManyGroups,
    /// The group's name is not one.
    #[error("invalid group id")]
    InvalidGroup,
    /// The session time-out is outside the configured range.
    #[error("invalid session timeout")]
    InvalidSessionTimeout,
    /// The group has no such member.
    #[error("unknown member")]
    UnknownMember,
    /// Another member has the static id by now.
    #[error("fenced by a newer member with the same group.instance.id")]
    FencedInstance,
    /// The group is in another generation.
    #[error("illegal generation")]
    IllegalGeneration,
    /// The member and the group have no protocol in common.
    #[error("the members have no protocol in common")]
    InconsistentProtocol,
    /// The group is rebalancing.
    #[error("a rebalance is in progress")]
    RebalanceInProgress,
    /// The member has to join again with the id that it was given.
    #[error("a member id is required; join again with it")]
    MemberIdRequired,
    /// The group has as many members as it may have.
    #[error("the group has reached its maximum size")]
    GroupFull,
    /// There is no such group.
    #[error("no such group")]
    GroupNotFound,
    /// The group has members.
    #[error("the group is not empty")]
    NotEmpty,
    /// The group's members subscribe to the topic.
    #[error("the group is subscribed to the topic")]
    Subscribed,
    /// The remark beside a committed offset is too long.
    #[error("offset metadata too large")]
    RemarkTooLarge,
    /// The group's description, or a member's, does not fit into a record.
    #[error("the request is too large to store in one record")]
    TooLarge,
    /// The offsets of one request do not fit into a batch.
    #[error("too many offsets in one request")]
    CommitTooLarge,
    /// A heartbeat has an epoch that is not the member's.
    #[error("the member epoch is fenced; give up all partitions and join again")]
    FencedEpoch,
    /// An offset commit or fetch has an epoch that is not the member's.
    #[error("the member epoch is stale; retry after the next heartbeat")]
    StaleEpoch,
    /// The static id belongs to a member that has not left.
    #[error("another member with the same group.instance.id has not left the group")]
    UnreleasedInstance,
    /// A member of a consumer group commits with a version that has no member epoch.
    #[error("members of a consumer group must use OffsetCommit version 9 or later")]
    CommitVersionTooOld,
    /// A classic group with members cannot become a consumer group.
    #[error(
        "the classic group cannot be converted while it has members: it is not a group of \
         consumers, it uses a custom assignor, or group.consumer.migration.policy forbids it"
    )]
    NotConvertible,
}
