//! Maps internal errors to Kafka's error codes.

use synod_log::LogError;
use synod_wire::ErrorCode;

use crate::fetch_sessions::SessionError;
use synod_cluster::metadata::{AdminError, AdminErrorKind};
use synod_groups::groups::GroupError;
use synod_replica::partition::DeletionError;

/// The code of an administrative refusal.
pub(crate) fn of_admin_error(error: &AdminError) -> ErrorCode {
    match error.kind {
        AdminErrorKind::InvalidTopicName => ErrorCode::INVALID_TOPIC_EXCEPTION,
        AdminErrorKind::TopicExists => ErrorCode::TOPIC_ALREADY_EXISTS,
        AdminErrorKind::UnknownTopic => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        AdminErrorKind::UnknownTopicId => ErrorCode::UNKNOWN_TOPIC_ID,
        AdminErrorKind::InvalidPartitionCount => ErrorCode::INVALID_PARTITIONS,
        AdminErrorKind::InvalidReplicationFactor => ErrorCode::INVALID_REPLICATION_FACTOR,
        AdminErrorKind::InvalidReplicaAssignment => ErrorCode::INVALID_REPLICA_ASSIGNMENT,
        AdminErrorKind::InvalidConfig => ErrorCode::INVALID_CONFIG,
        AdminErrorKind::InvalidRequest => ErrorCode::INVALID_REQUEST,
        AdminErrorKind::LimitExceeded => ErrorCode::POLICY_VIOLATION,
        AdminErrorKind::TopicDeletionDisabled => ErrorCode::TOPIC_DELETION_DISABLED,
        AdminErrorKind::UnknownCredential => ErrorCode::RESOURCE_NOT_FOUND,
        AdminErrorKind::UnknownBroker => ErrorCode::BROKER_ID_NOT_REGISTERED,
        AdminErrorKind::PreferredLeaderNotAvailable => ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE,
        AdminErrorKind::EligibleLeadersNotAvailable => ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE,
        AdminErrorKind::ElectionNotNeeded => ErrorCode::ELECTION_NOT_NEEDED,
        AdminErrorKind::NoReassignment => ErrorCode::NO_REASSIGNMENT_IN_PROGRESS,
        AdminErrorKind::InvalidVersion => ErrorCode::INVALID_UPDATE_VERSION,
        AdminErrorKind::DuplicateVoter => ErrorCode::DUPLICATE_VOTER,
        AdminErrorKind::NoVoter => ErrorCode::VOTER_NOT_FOUND,
        AdminErrorKind::StaleIncarnation => ErrorCode::STALE_BROKER_EPOCH,
        AdminErrorKind::NotController => ErrorCode::NOT_CONTROLLER,
        AdminErrorKind::OutcomeUnknown => ErrorCode::REQUEST_TIMED_OUT,
        AdminErrorKind::Busy => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        AdminErrorKind::DiskFull => ErrorCode::KAFKA_STORAGE_ERROR,
    }
}

/// The code of a group coordinator's refusal.
pub(crate) fn of_group_error(error: GroupError) -> ErrorCode {
    match error {
        GroupError::NotCoordinator => ErrorCode::NOT_COORDINATOR,
        GroupError::Loading | GroupError::Busy => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        GroupError::NotAvailable => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        GroupError::TooManyGroups => ErrorCode::POLICY_VIOLATION,
        GroupError::InvalidGroup => ErrorCode::INVALID_GROUP_ID,
        GroupError::InvalidSessionTimeout => ErrorCode::INVALID_SESSION_TIMEOUT,
        GroupError::UnknownMember => ErrorCode::UNKNOWN_MEMBER_ID,
        GroupError::FencedInstance => ErrorCode::FENCED_INSTANCE_ID,
        GroupError::IllegalGeneration => ErrorCode::ILLEGAL_GENERATION,
        GroupError::InconsistentProtocol => ErrorCode::INCONSISTENT_GROUP_PROTOCOL,
        GroupError::RebalanceInProgress => ErrorCode::REBALANCE_IN_PROGRESS,
        GroupError::MemberIdRequired => ErrorCode::MEMBER_ID_REQUIRED,
        GroupError::GroupFull => ErrorCode::GROUP_MAX_SIZE_REACHED,
        GroupError::FencedEpoch => ErrorCode::FENCED_MEMBER_EPOCH,
        GroupError::StaleEpoch => ErrorCode::STALE_MEMBER_EPOCH,
        GroupError::UnreleasedInstance => ErrorCode::UNRELEASED_INSTANCE_ID,
        GroupError::CommitVersionTooOld => ErrorCode::UNSUPPORTED_VERSION,
        GroupError::GroupNotFound | GroupError::NotConvertible => ErrorCode::GROUP_ID_NOT_FOUND,
        GroupError::NotEmpty => ErrorCode::NON_EMPTY_GROUP,
        GroupError::Subscribed => ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC,
        GroupError::RemarkTooLarge => ErrorCode::OFFSET_METADATA_TOO_LARGE,
        // As Kafka answers what does not fit into its log.
        GroupError::TooLarge => ErrorCode::UNKNOWN_SERVER_ERROR,
        GroupError::CommitTooLarge => ErrorCode::INVALID_COMMIT_OFFSET_SIZE,
    }
}

/// The code for a log that cannot be read.
pub(crate) fn of_log_error(error: &LogError) -> ErrorCode {
    match error {
        LogError::OutOfRange { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
        // Not a retriable code: where no other broker can help, a consumer that is told decides
        // itself whether to step over the corruption.
        LogError::Corrupt { .. } => ErrorCode::CORRUPT_MESSAGE,
        _ => ErrorCode::KAFKA_STORAGE_ERROR,
    }
}

/// The code for records that were not deleted.
pub(crate) fn of_deletion_error(error: DeletionError) -> ErrorCode {
    match error {
        DeletionError::NotHosted | DeletionError::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        DeletionError::OutOfRange => ErrorCode::OFFSET_OUT_OF_RANGE,
    }
}

/// The code for a request that does not fit its fetch session.
pub(crate) fn of_session_error(error: SessionError) -> ErrorCode {
    match error {
        SessionError::NotFound => ErrorCode::FETCH_SESSION_ID_NOT_FOUND,
        SessionError::InvalidEpoch => ErrorCode::INVALID_FETCH_SESSION_EPOCH,
        SessionError::OtherKeys => ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_controller_disk_maps_to_kafka_storage_error() {
        let error = AdminError::new(AdminErrorKind::DiskFull, "no space");
        assert_eq!(of_admin_error(&error), ErrorCode::KAFKA_STORAGE_ERROR);
    }
}
