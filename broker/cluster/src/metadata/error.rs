//! Errors of administrative requests to the controller, independent of the wire protocol.
//!
//! Kafka's error codes are chosen from [`AdminErrorKind`] in one place at the wire edge.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::state_log::NotDone;

/// A refusal with its kind, which decides the wire's error code, and a sentence for the user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct AdminError {
    /// What sort of refusal it is.
    pub kind: AdminErrorKind,
    /// One sentence that says what is wrong and, where possible, what to do.
    pub message: String,
}

impl AdminError {
    /// What a data directory is told that the cluster has given up.
    #[must_use]
    pub fn released(broker: impl fmt::Display) -> Self {
        let message = format!(
            "broker {broker} was removed or replaced, so this data directory can never be used \
             again; to rejoin, start with an empty one"
        );
        Self::new(AdminErrorKind::StaleIncarnation, message)
    }

    /// Joins a kind and its sentence.
    #[must_use]
    pub fn new(kind: AdminErrorKind, message: impl fmt::Display) -> Self {
        Self { kind, message: message.to_string() }
    }
}

impl From<NotDone> for AdminError {
    fn from(reason: NotDone) -> AdminError {
        let kind = match reason {
            NotDone::NotLeading => AdminErrorKind::NotController,
            NotDone::Busy | NotDone::Refused => AdminErrorKind::Busy,
            NotDone::TooLarge => AdminErrorKind::LimitExceeded,
            NotDone::Unknown => AdminErrorKind::OutcomeUnknown,
            NotDone::DiskFull => AdminErrorKind::DiskFull,
        };
        AdminError::new(kind, reason)
    }
}

impl From<std::io::Error> for AdminError {
    /// The operating system's random source failed: nothing was done.
    fn from(error: std::io::Error) -> Self {
        Self::new(AdminErrorKind::Busy, error)
    }
}

/// The sorts of refusals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdminErrorKind {
    /// The topic's name breaks a rule, or collides with another name.
    InvalidTopicName,
    /// A topic of that name exists.
    TopicExists,
    /// No topic has that name.
    UnknownTopic,
    /// No topic has that id.
    UnknownTopicId,
    /// The number of partitions cannot be.
    InvalidPartitionCount,
    /// The number of replicas cannot be.
    InvalidReplicationFactor,
    /// The given replica lists cannot be.
    InvalidReplicaAssignment,
    /// A setting is unknown, or its value is not allowed.
    InvalidConfig,
    /// The request contradicts itself or asks for something that does not exist.
    InvalidRequest,
    /// The request is beyond a limit.
    LimitExceeded,
    /// Deleting topics is switched off.
    TopicDeletionDisabled,
    /// No such broker.
    UnknownBroker,
    /// A user has no password for that mechanism.
    UnknownCredential,
    /// The preferred leader cannot lead now.
    PreferredLeaderNotAvailable,
    /// No replica can lead now.
    EligibleLeadersNotAvailable,
    /// The partition has the leader that was asked for.
    ElectionNotNeeded,
    /// The partition's replicas are not being changed.
    NoReassignment,
    /// The cluster cannot have that version.
    InvalidVersion,
    /// The broker votes already.
    DuplicateVoter,
    /// It does not vote.
    NoVoter,
    /// The request came from an incarnation of a broker that has been replaced.
    StaleIncarnation,
    /// This broker does not lead the metadata group; nothing was done.
    NotController,
    /// The request was proposed, and whether it was decided is not known.
    OutcomeUnknown,
    /// Too many requests wait; nothing was done.
    Busy,
    /// The controller has no space to write it down; nothing was done.
    DiskFull,
}
