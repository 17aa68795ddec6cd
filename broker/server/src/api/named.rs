//! Counts the partitions in a request, to enforce `limits.partitions_per_request`.
//!
//! Every supported request type must be listed here, so a new API cannot bypass the limit.

use synod_wire::messages::*;

/// Names partitions, or none.
pub(super) trait Named {
    fn partition_count(&self) -> usize;
}

macro_rules! named {
    ($($request:path => |$it:ident| $counts:expr;)*) => {$(
        impl Named for $request {
            fn partition_count(&self) -> usize {
                let $it = self;
                $counts.sum()
            }
        }
    )*};
}

macro_rules! nameless {
    ($($request:path;)*) => {$(
        impl Named for $request {
            fn partition_count(&self) -> usize {
                0
            }
        }
    )*};
}

named! {
    produce::ProduceRequest => |it| it.topic_data.iter().map(|topic| topic.partition_data.len());
    fetch::FetchRequest => |it| {
        let forgotten = it.forgotten_topics_data.iter().map(|topic| topic.partitions.len());
        it.topics.iter().map(|topic| topic.partitions.len()).chain(forgotten)
    };
    share_fetch::ShareFetchRequest => |it| {
        let forgotten = it.forgotten_topics_data.iter().map(|topic| topic.partitions.len());
        it.topics.iter().map(|topic| topic.partitions.len()).chain(forgotten)
    };
    share_acknowledge::ShareAcknowledgeRequest
        => |it| it.topics.iter().map(|topic| topic.partitions.len());
    list_offsets::ListOffsetsRequest => |it| it.topics.iter().map(|topic| topic.partitions.len());
    offset_commit::OffsetCommitRequest
        => |it| it.topics.iter().map(|topic| topic.partitions.len());
    offset_fetch::OffsetFetchRequest => |it| {
        let topics = it.groups.iter().flat_map(|group| group.topics.iter().flatten());
        let of_groups = topics.map(|topic| topic.partition_indexes.len());
        let topics = it.topics.iter().flatten();
        topics.map(|topic| topic.partition_indexes.len()).chain(of_groups)
    };
    offset_delete::OffsetDeleteRequest
        => |it| it.topics.iter().map(|topic| topic.partitions.len());
    describe_share_group_offsets::DescribeShareGroupOffsetsRequest => |it| {
        let topics = it.groups.iter().flat_map(|group| group.topics.iter().flatten());
        topics.map(|topic| topic.partitions.len())
    };
    alter_share_group_offsets::AlterShareGroupOffsetsRequest
        => |it| it.topics.iter().map(|topic| topic.partitions.len());
    delete_records::DeleteRecordsRequest
        => |it| it.topics.iter().map(|topic| topic.partitions.len());
    offset_for_leader_epoch::OffsetForLeaderEpochRequest
        => |it| it.topics.iter().map(|topic| topic.partitions.len());
    describe_log_dirs::DescribeLogDirsRequest
        => |it| it.topics.iter().flatten().map(|topic| topic.partitions.len());
    elect_leaders::ElectLeadersRequest
        => |it| it.topic_partitions.iter().flatten().map(|topic| topic.partitions.len());
    alter_replica_log_dirs::AlterReplicaLogDirsRequest => |it| {
        let topics = it.dirs.iter().flat_map(|dir| &dir.topics);
        topics.map(|topic| topic.partitions.len())
    };
    alter_partition_reassignments::AlterPartitionReassignmentsRequest
        => |it| it.topics.iter().map(|topic| topic.partitions.len());
    list_partition_reassignments::ListPartitionReassignmentsRequest
        => |it| it.topics.iter().flatten().map(|topic| topic.partition_indexes.len());
    describe_producers::DescribeProducersRequest
        => |it| it.topics.iter().map(|topic| topic.partition_indexes.len());
    describe_quorum::DescribeQuorumRequest
        => |it| it.topics.iter().map(|topic| topic.partitions.len());
    add_partitions_to_txn::AddPartitionsToTxnRequest => |it| {
        let batched = it.transactions.iter().flat_map(|transaction| &transaction.topics);
        it.v3_and_below_topics.iter().chain(batched).map(|topic| topic.partitions.len())
    };
    txn_offset_commit::TxnOffsetCommitRequest
        => |it| it.topics.iter().map(|topic| topic.partitions.len());
    write_txn_markers::WriteTxnMarkersRequest => |it| {
        let topics = it.markers.iter().flat_map(|marker| &marker.topics);
        topics.map(|topic| topic.partition_indexes.len())
    };
    consumer_group_heartbeat::ConsumerGroupHeartbeatRequest
        => |it| it.topic_partitions.iter().flatten().map(|topic| topic.partitions.len());
}

// Of these, the controller bounds those that make partitions.
nameless! {
    describe_topic_partitions::DescribeTopicPartitionsRequest;
    update_features::UpdateFeaturesRequest;
    unregister_broker::UnregisterBrokerRequest;
    add_raft_voter::AddRaftVoterRequest;
    remove_raft_voter::RemoveRaftVoterRequest;
    operate_cluster::OperateClusterRequest;
    alter_client_quotas::AlterClientQuotasRequest;
    describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
    alter_user_scram_credentials::AlterUserScramCredentialsRequest;
    sasl_handshake::SaslHandshakeRequest;
    sasl_authenticate::SaslAuthenticateRequest;
    create_topics::CreateTopicsRequest;
    create_partitions::CreatePartitionsRequest;
    delete_topics::DeleteTopicsRequest;
    metadata::MetadataRequest;
    find_coordinator::FindCoordinatorRequest;
    join_group::JoinGroupRequest;
    consumer_group_describe::ConsumerGroupDescribeRequest;
    share_group_heartbeat::ShareGroupHeartbeatRequest;
    share_group_describe::ShareGroupDescribeRequest;
    heartbeat::HeartbeatRequest;
    leave_group::LeaveGroupRequest;
    sync_group::SyncGroupRequest;
    describe_groups::DescribeGroupsRequest;
    list_groups::ListGroupsRequest;
    delete_share_group_offsets::DeleteShareGroupOffsetsRequest;
    delete_groups::DeleteGroupsRequest;
    api_versions::ApiVersionsRequest;
    init_producer_id::InitProducerIdRequest;
    describe_configs::DescribeConfigsRequest;
    alter_configs::AlterConfigsRequest;
    incremental_alter_configs::IncrementalAlterConfigsRequest;
    describe_cluster::DescribeClusterRequest;
    describe_acls::DescribeAclsRequest;
    create_acls::CreateAclsRequest;
    delete_acls::DeleteAclsRequest;
    describe_client_quotas::DescribeClientQuotasRequest;
    list_transactions::ListTransactionsRequest;
    add_offsets_to_txn::AddOffsetsToTxnRequest;
    end_txn::EndTxnRequest;
    describe_transactions::DescribeTransactionsRequest;
    list_config_resources::ListConfigResourcesRequest;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_count_includes_every_list_in_the_request() {
        let topic = |count| fetch::FetchTopic {
            partitions: vec![fetch::FetchPartition::default(); count],
            ..fetch::FetchTopic::default()
        };
        let forgotten =
            fetch::ForgottenTopic { partitions: vec![0; 4], ..fetch::ForgottenTopic::default() };
        let request = fetch::FetchRequest {
            topics: vec![topic(2), topic(0), topic(1)],
            forgotten_topics_data: vec![forgotten],
            ..fetch::FetchRequest::default()
        };
        assert_eq!(request.partition_count(), 7);
        assert_eq!(describe_log_dirs::DescribeLogDirsRequest::default().partition_count(), 0);
        assert_eq!(metadata::MetadataRequest::default().partition_count(), 0);
    }
}
