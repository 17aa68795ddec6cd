//! The messages, one module per API.
//!
//! Structs and fields have the names of Kafka's schemas. A struct is the union of its versions: a
//! field that a version lacks is skipped when encoding and has its default after decoding. The
//! modules declare fields up to the newest version of Kafka;
//! [`Message::VERSIONS`](crate::Message::VERSIONS) gives the versions that this crate supports.
//!
//! Fields called `synod` are Synod's extensions. They are tagged fields, which other
//! implementations skip, with a tag (21337) far above Kafka's sequential ones. A broker returns
//! them only on request.

use std::ops::RangeInclusive;

use crate::{ApiKey, Request};

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod add_raft_voter;
pub mod alter_client_quotas;
pub mod alter_configs;
pub mod alter_partition_reassignments;
pub mod alter_replica_log_dirs;
pub mod alter_share_group_offsets;
pub mod alter_user_scram_credentials;
pub mod api_versions;
pub mod consumer_group_describe;
pub mod consumer_group_heartbeat;
pub mod create_acls;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_acls;
pub mod delete_groups;
pub mod delete_records;
pub mod delete_share_group_offsets;
pub mod delete_topics;
pub mod describe_acls;
pub mod describe_client_quotas;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_groups;
pub mod describe_log_dirs;
pub mod describe_producers;
pub mod describe_quorum;
pub mod describe_share_group_offsets;
pub mod describe_topic_partitions;
pub mod describe_transactions;
pub mod describe_user_scram_credentials;
pub mod elect_leaders;
pub mod end_txn;
pub mod fetch;
pub mod find_coordinator;
pub mod heartbeat;
pub mod incremental_alter_configs;
pub mod init_producer_id;
pub mod join_group;
pub mod leave_group;
pub mod list_config_resources;
pub mod list_groups;
pub mod list_offsets;
pub mod list_partition_reassignments;
pub mod list_transactions;
pub mod metadata;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod offset_for_leader_epoch;
pub mod operate_cluster;
pub mod produce;
pub mod remove_raft_voter;
pub mod sasl_authenticate;
pub mod sasl_handshake;
pub mod share_acknowledge;
pub mod share_fetch;
pub mod share_group_describe;
pub mod share_group_heartbeat;
pub mod sync_group;
pub mod txn_offset_commit;
pub mod unregister_broker;
pub mod update_features;
pub mod write_txn_markers;

/// Calls `$callback! { $($argument)* module::Request, module::Request, … }` with every request
/// type of this crate, by ascending key: for tables and dispatch that must not forget one.
///
/// The paths begin below [`messages`](crate::messages).
#[macro_export]
macro_rules! for_each_request {
    ($callback:path) => {
        $callback! {
            produce::ProduceRequest,
            fetch::FetchRequest,
            list_offsets::ListOffsetsRequest,
            metadata::MetadataRequest,
            offset_commit::OffsetCommitRequest,
            offset_fetch::OffsetFetchRequest,
            find_coordinator::FindCoordinatorRequest,
            join_group::JoinGroupRequest,
            heartbeat::HeartbeatRequest,
            leave_group::LeaveGroupRequest,
            sync_group::SyncGroupRequest,
            describe_groups::DescribeGroupsRequest,
            list_groups::ListGroupsRequest,
            sasl_handshake::SaslHandshakeRequest,
            api_versions::ApiVersionsRequest,
            create_topics::CreateTopicsRequest,
            delete_topics::DeleteTopicsRequest,
            delete_records::DeleteRecordsRequest,
            init_producer_id::InitProducerIdRequest,
            offset_for_leader_epoch::OffsetForLeaderEpochRequest,
            add_partitions_to_txn::AddPartitionsToTxnRequest,
            add_offsets_to_txn::AddOffsetsToTxnRequest,
            end_txn::EndTxnRequest,
            write_txn_markers::WriteTxnMarkersRequest,
            txn_offset_commit::TxnOffsetCommitRequest,
            describe_acls::DescribeAclsRequest,
            create_acls::CreateAclsRequest,
            delete_acls::DeleteAclsRequest,
            describe_configs::DescribeConfigsRequest,
            alter_configs::AlterConfigsRequest,
            alter_replica_log_dirs::AlterReplicaLogDirsRequest,
            describe_log_dirs::DescribeLogDirsRequest,
            sasl_authenticate::SaslAuthenticateRequest,
            create_partitions::CreatePartitionsRequest,
            delete_groups::DeleteGroupsRequest,
            elect_leaders::ElectLeadersRequest,
            incremental_alter_configs::IncrementalAlterConfigsRequest,
            alter_partition_reassignments::AlterPartitionReassignmentsRequest,
            list_partition_reassignments::ListPartitionReassignmentsRequest,
            offset_delete::OffsetDeleteRequest,
            describe_client_quotas::DescribeClientQuotasRequest,
            alter_client_quotas::AlterClientQuotasRequest,
            describe_user_scram_credentials::DescribeUserScramCredentialsRequest,
            alter_user_scram_credentials::AlterUserScramCredentialsRequest,
            describe_quorum::DescribeQuorumRequest,
            update_features::UpdateFeaturesRequest,
            describe_cluster::DescribeClusterRequest,
            describe_producers::DescribeProducersRequest,
            unregister_broker::UnregisterBrokerRequest,
            describe_transactions::DescribeTransactionsRequest,
            list_transactions::ListTransactionsRequest,
            consumer_group_heartbeat::ConsumerGroupHeartbeatRequest,
            consumer_group_describe::ConsumerGroupDescribeRequest,
            list_config_resources::ListConfigResourcesRequest,
            describe_topic_partitions::DescribeTopicPartitionsRequest,
            share_group_heartbeat::ShareGroupHeartbeatRequest,
            share_group_describe::ShareGroupDescribeRequest,
            share_fetch::ShareFetchRequest,
            share_acknowledge::ShareAcknowledgeRequest,
            add_raft_voter::AddRaftVoterRequest,
            remove_raft_voter::RemoveRaftVoterRequest,
            describe_share_group_offsets::DescribeShareGroupOffsetsRequest,
            alter_share_group_offsets::AlterShareGroupOffsetsRequest,
            delete_share_group_offsets::DeleteShareGroupOffsetsRequest,
        }
    };
}

/// One API as this crate speaks it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Api {
    /// Its number.
    pub key: ApiKey,
    /// The versions this crate reads and writes.
    pub versions: RangeInclusive<i16>,
    /// The first flexible version, if there will ever be one.
    pub flexible: Option<i16>,
}

impl Api {
    const fn of<R: Request>() -> Self {
        Self { key: R::KEY, versions: R::VERSIONS, flexible: R::FLEXIBLE }
    }
}

macro_rules! api_table {
    ($($module:ident::$request:ident,)*) => {
        /// All APIs of this crate, by ascending key.
        pub static APIS: &[Api] = &[$(Api::of::<$module::$request>()),*];
    };
}

crate::for_each_request!(api_table);

/// The API with this key, if this crate has it.
pub fn api(key: ApiKey) -> Option<&'static Api> {
    APIS.binary_search_by_key(&key, |api| api.key).ok().map(|index| &APIS[index])
}
