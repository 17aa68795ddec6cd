//! The Kafka APIs, one file each. This file decodes a request and dispatches it to its handler.

#[cfg(test)]
mod admin_tests;
mod api_versions;
mod cluster;
pub(crate) mod configs;
mod deletion_log;
mod error_codes;
mod faults;
pub(crate) mod groups;
pub(crate) mod listing;
mod named;
mod once;
pub(crate) mod operations;
pub(crate) mod queues;
#[cfg(test)]
mod reading_tests;
pub(crate) mod records;
pub(crate) mod registry;
mod response_body;
mod security;
mod timeout;
pub(crate) mod topics;
pub(crate) mod transactions;

use std::ops::RangeInclusive;
use std::pin::pin;
use std::time::Instant;

use bytes::Bytes;
use cluster::{
    alter_partition_reassignments, alter_replica_log_dirs, describe_cluster, describe_log_dirs,
    describe_quorum, elect_leaders, list_partition_reassignments, operate_cluster,
};
use configs::{alter_configs, describe_configs, list_config_resources};
use futures_util::future::{FutureExt, LocalBoxFuture, lazy};
use groups::{
    delete_groups, describe_groups, find_coordinator, group_describe, group_heartbeat, heartbeat,
    join_group, leave_group, list_groups, offset_commit, offset_delete, offset_fetch,
    share_offsets, sync_group,
};
use records::{delete_records, fetch, list_offsets, offset_for_leader_epoch, produce, share};
use security::{acls, quotas, sasl, users};
use synod_wire::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse};
use synod_wire::messages::create_topics::{CreateTopicsRequest, CreateTopicsResponse};
use synod_wire::security::{Operation, ResourceType};
use synod_wire::{
    ApiKey, DecodeError, EncodeError, ErrorCode, Frame, LENGTH_SIZE, Message, Reader, Request,
    RequestHeader, messages,
};
use topics::{
    create_partitions, create_topics, delete_topics, describe_topic_partitions, metadata,
};
use transactions::{
    add_offsets_to_txn, add_partitions_to_txn, describe_producers, describe_transactions, end_txn,
    init_producer_id, list_transactions, txn_offset_commit, write_txn_markers,
};

use self::named::Named;
use self::response_body::ResponseBody;
use crate::context::{Context, Rights};
use crate::net::InboundFrame;
use crate::redirects;

/// A response, or none for `acks=0`.
#[derive(Debug)]
pub(crate) enum Answer {
    /// A response to send.
    Frame(Frame),
    /// Nothing is sent (`acks=0`).
    Nothing,
}

/// A request error that closes the connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    #[error("malformed request: {0}")]
    Malformed(#[from] DecodeError),
    #[error("malformed {api}, version {version}: {error}")]
    MalformedBody { api: &'static str, version: i16, error: DecodeError },
    #[error("{0} is not supported")]
    UnknownApi(ApiKey),
    #[error(
        "{api} version {version} is not supported, only {} to {}",
        .served.start(),
        .served.end()
    )]
    UnknownVersion { api: ApiKey, version: i16, served: RangeInclusive<i16> },
    #[error(
        "a request names {count} partitions, more than limits.partitions_per_request = {limit}"
    )]
    TooManyPartitions { count: usize, limit: usize },
    #[error("cannot encode the response: {0}")]
    Encode(#[from] EncodeError),
    #[error("an acks=0 produce failed; closing the connection")]
    UnanswerableRefusal,
    #[error("the broker is stopping")]
    Stopping,
    #[error("the client must try another broker")]
    Redirected,
    #[error("a test has asked to drop the response")]
    ResponseDropped,
}

/// A response that is not ready yet.
pub(crate) type Pending = LocalBoxFuture<'static, Result<Answer, ApiError>>;

/// A request whose header has been decoded.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) context: Context,
    pub(crate) header: RequestHeader,
}

impl Call {
    /// Decodes the body, and rejects it if it exceeds `limits.partitions_per_request`. Trailing
    /// bytes are ignored, as in Kafka, because librdkafka sends some.
    fn body<R: Request + Named>(&self, mut reader: Reader) -> Result<R, ApiError> {
        let version = self.header.api_version;
        let request = R::decode(&mut reader, version);
        let request =
            request.map_err(|error| ApiError::MalformedBody { api: R::NAME, version, error })?;
        let (count, limit) =
            (request.partition_count(), self.context.config().limits.partitions_per_request);
        if count > limit {
            return Err(ApiError::TooManyPartitions { count, limit });
        }
        Ok(request)
    }

    /// Sets the throttle time of `response`, counts its error codes and encodes it.
    fn answer<R: Request>(
        &self,
        mut response: impl ResponseBody<R::Response>,
    ) -> Result<Answer, ApiError> {
        if let Some(until) = self.context.muted_until() {
            let wait = until.into_std().saturating_duration_since(Instant::now());
            response.raise_throttle(wait.as_micros().div_ceil(1000).try_into().unwrap_or(i32::MAX));
        }
        let RequestHeader { api_key, correlation_id, api_version, .. } = self.header;
        let metrics = self.context.broker().metrics();
        response.each_error_code(&mut |error| metrics.error(api_key, error.code()));
        let frame = response.into_frame(correlation_id, api_version)?;
        Ok(Answer::Frame(match self.context.take_denial().filter(|_| self.context.is_synod()) {
            Some(text) => synod_wire::denial::add(frame, ApiKey(api_key), api_version, &text)?,
            None => frame,
        }))
    }
}

/// Starts to handle a request. The steps that must follow request order are complete when this
/// returns; the returned future does the rest.
///
/// # Errors
/// The caller must close the connection after any error.
pub(crate) async fn start(context: &Context, frame: InboundFrame) -> Result<Pending, ApiError> {
    let started = Instant::now();
    let InboundFrame { body, share } = frame;
    let size = LENGTH_SIZE + body.len();
    context.entry().note_request(started, size);
    let (header, reader) = read_header(body)?;
    context.note_client(header.client_id.as_deref());
    redirects::classify(context.entry(), header.key(), header.api_version, &reader);
    if context.is_redirected()
        && context.broker().redirects().ends_connection(header.key(), context.entry())
    {
        return Err(ApiError::Redirected);
    }
    let key = header.api_key;
    let context = context.of_request(&header, rights(header.key()));
    let call = Call { context: context.clone(), header };
    let mut pending = if key == produce::KEY {
        context.timed(pin!(produce::start(call, reader, share))).await?
    } else if key == ApiKey::OPERATE_CLUSTER.0 && size > operations::SHORT_SIZE {
        let pending = context.timed(lazy(|_| dispatch(call, reader))).await?;
        pending.inspect(move |_| drop(share)).boxed_local()
    } else {
        let pending = context.timed(lazy(|_| dispatch(call, reader))).await?;
        // Release the memory budget: the decoded request keeps only names.
        drop(share);
        pending
    };
    if context.is_metered() {
        let context = context.clone();
        pending = async move { context.timed(pending).await }.boxed_local();
    }
    Ok(faults::drop_response(&context, pending)
        .inspect(move |_| context.broker().metrics().request(key, started.elapsed()))
        .boxed_local())
}

pub(crate) fn read_header(body: Bytes) -> Result<(RequestHeader, Reader), ApiError> {
    let mut reader = Reader::new(body);
    let header = RequestHeader::decode(&mut reader)?;
    Ok((header, reader))
}

/// Declares each API's versions, required permissions ([`Rights`]) and handler. This is the only
/// list of the supported APIs, apart from Produce.
macro_rules! apis {
    ($(
        $module:ident::$request:ident, $versions:expr, [$($operation:ident $kind:ident),*]
            => $handler:path;
    )*) => {
        fn rights(key: ApiKey) -> Rights {
            match key {
                ApiKey::PRODUCE => produce::RIGHTS,
                $(messages::$module::$request::KEY => {
                    &[$((Operation::$operation, ResourceType::$kind)),*]
                })*
                _ => &[],
            }
        }

        /// Keys and version ranges of the APIs that [`dispatch`] serves.
        fn served() -> impl Iterator<Item = (i16, RangeInclusive<i16>)> {
            [$((<messages::$module::$request as Message>::KEY.0, $versions)),*].into_iter()
        }

        /// Decodes a request and starts its handler.
        fn dispatch(call: Call, reader: Reader) -> Result<Pending, ApiError> {
            $(if call.header.api_key == <messages::$module::$request as Message>::KEY.0 {
                if !$versions.contains(&call.header.api_version) {
                    return refuse_version(&call, $versions);
                }
                let request = call.body::<messages::$module::$request>(reader)?;
                return Ok(async move {
                    let response = $handler(&call.context, &call.header, request).await;
                    call.answer::<messages::$module::$request>(response)
                }
                .boxed_local());
            })*
            Err(ApiError::UnknownApi(ApiKey(call.header.api_key)))
        }
    };
}

apis! {
    fetch::FetchRequest, 4..=18, [Read Topic, ClusterAction Cluster] => fetch::handle;
    share_fetch::ShareFetchRequest, 1..=2, [Read Group, Read Topic] => share::fetch;
    share_acknowledge::ShareAcknowledgeRequest, 1..=2, [Read Group, Read Topic]
        => share::acknowledge;
    list_offsets::ListOffsetsRequest, 1..=11, [Describe Topic] => list_offsets::handle;
    metadata::MetadataRequest, 0..=13, [Describe Topic, Describe Cluster] => metadata::handle;
    offset_commit::OffsetCommitRequest, 2..=10, [Read Group, Read Topic] => offset_commit::handle;
    heartbeat::HeartbeatRequest, 0..=4, [Read Group] => heartbeat::handle;
    api_versions::ApiVersionsRequest, 0..=4, [] => api_versions::handle;
    init_producer_id::InitProducerIdRequest, 0..=5,
        [Write TransactionalId, IdempotentWrite Cluster, Write Topic] => init_producer_id::handle;
    add_partitions_to_txn::AddPartitionsToTxnRequest, 0..=5,
        [Write TransactionalId, Write Topic, ClusterAction Cluster]
        => add_partitions_to_txn::handle;
    add_offsets_to_txn::AddOffsetsToTxnRequest, 0..=4, [Write TransactionalId, Read Group]
        => add_offsets_to_txn::handle;
    end_txn::EndTxnRequest, 0..=5, [Write TransactionalId] => end_txn::handle;
    txn_offset_commit::TxnOffsetCommitRequest, 0..=5,
        [Write TransactionalId, Read Group, Read Topic] => txn_offset_commit::handle;
    consumer_group_heartbeat::ConsumerGroupHeartbeatRequest, 0..=1, [Read Group, Describe Topic]
        => group_heartbeat::consumer;
    share_group_heartbeat::ShareGroupHeartbeatRequest, 1..=1, [Read Group, Describe Topic]
        => group_heartbeat::share;
    offset_fetch::OffsetFetchRequest, 1..=10, [Describe Group, Describe Topic]
        => offset_fetch::handle;
    find_coordinator::FindCoordinatorRequest, 0..=6, [Describe Group, Describe TransactionalId]
        => find_coordinator::handle;
    join_group::JoinGroupRequest, 0..=9, [Read Group] => join_group::handle;
    leave_group::LeaveGroupRequest, 0..=5, [Read Group] => leave_group::handle;
    sync_group::SyncGroupRequest, 0..=5, [Read Group] => sync_group::handle;
    describe_groups::DescribeGroupsRequest, 0..=6, [Describe Group] => describe_groups::handle;
    list_groups::ListGroupsRequest, 0..=5, [Describe Cluster, Describe Group]
        => list_groups::handle;
    delete_groups::DeleteGroupsRequest, 0..=2, [Delete Group] => delete_groups::handle;
    offset_delete::OffsetDeleteRequest, 0..=0, [Delete Group, Read Topic] => offset_delete::handle;
    create_topics::CreateTopicsRequest, 2..=7, [Create Cluster, Create Topic]
        => create_topics_and_wait;
    delete_topics::DeleteTopicsRequest, 1..=6, [Delete Cluster, Delete Topic]
        => delete_topics::handle;
    delete_records::DeleteRecordsRequest, 0..=2, [Delete Topic] => delete_records::handle;
    offset_for_leader_epoch::OffsetForLeaderEpochRequest, 2..=4,
        [ClusterAction Cluster, Describe Topic] => offset_for_leader_epoch::handle;
    describe_configs::DescribeConfigsRequest, 1..=4,
        [DescribeConfigs Topic, DescribeConfigs Group, DescribeConfigs Cluster]
        => describe_configs::handle;
    alter_configs::AlterConfigsRequest, 0..=2,
        [AlterConfigs Topic, AlterConfigs Group, AlterConfigs Cluster] => alter_configs::handle;
    describe_log_dirs::DescribeLogDirsRequest, 1..=5, [Describe Cluster]
        => describe_log_dirs::handle;
    create_partitions::CreatePartitionsRequest, 0..=3, [Alter Topic] => create_partitions_and_wait;
    elect_leaders::ElectLeadersRequest, 0..=2, [Alter Cluster] => elect_leaders::handle;
    alter_replica_log_dirs::AlterReplicaLogDirsRequest, 1..=2, [Alter Cluster]
        => alter_replica_log_dirs::handle;
    alter_partition_reassignments::AlterPartitionReassignmentsRequest, 0..=1, [Alter Cluster]
        => alter_partition_reassignments::handle;
    incremental_alter_configs::IncrementalAlterConfigsRequest, 0..=1,
        [AlterConfigs Topic, AlterConfigs Group, AlterConfigs Cluster]
        => alter_configs::handle_incremental;
    list_partition_reassignments::ListPartitionReassignmentsRequest, 0..=0, [Describe Cluster]
        => list_partition_reassignments::handle;
    describe_cluster::DescribeClusterRequest, 0..=2, [Describe Cluster] => describe_cluster::handle;
    describe_acls::DescribeAclsRequest, 1..=3, [Describe Cluster] => acls::describe;
    create_acls::CreateAclsRequest, 1..=3, [Alter Cluster] => acls::create;
    delete_acls::DeleteAclsRequest, 1..=3, [Alter Cluster] => acls::delete;
    describe_client_quotas::DescribeClientQuotasRequest, 0..=1, [DescribeConfigs Cluster]
        => quotas::describe;
    describe_quorum::DescribeQuorumRequest, 0..=2, [Describe Cluster] => describe_quorum::handle;
    describe_producers::DescribeProducersRequest, 0..=0, [Read Topic] => describe_producers::handle;
    write_txn_markers::WriteTxnMarkersRequest, 1..=2, [ClusterAction Cluster]
        => write_txn_markers::handle;
    describe_transactions::DescribeTransactionsRequest, 0..=0,
        [Describe TransactionalId, Describe Topic] => describe_transactions::handle;
    list_transactions::ListTransactionsRequest, 0..=2, [Describe TransactionalId]
        => list_transactions::handle;
    consumer_group_describe::ConsumerGroupDescribeRequest, 0..=1, [Describe Group, Describe Topic]
        => group_describe::consumer;
    share_group_describe::ShareGroupDescribeRequest, 1..=1, [Describe Group, Describe Topic]
        => group_describe::share;
    describe_share_group_offsets::DescribeShareGroupOffsetsRequest, 0..=1,
        [Describe Group, Describe Topic] => share_offsets::describe;
    alter_share_group_offsets::AlterShareGroupOffsetsRequest, 0..=0, [Read Group, Read Topic]
        => share_offsets::alter;
    delete_share_group_offsets::DeleteShareGroupOffsetsRequest, 0..=0, [Delete Group, Read Topic]
        => share_offsets::delete;
    list_config_resources::ListConfigResourcesRequest, 0..=1, [DescribeConfigs Cluster]
        => list_config_resources::handle;
    alter_client_quotas::AlterClientQuotasRequest, 0..=1, [AlterConfigs Cluster] => quotas::alter;
    describe_user_scram_credentials::DescribeUserScramCredentialsRequest, 0..=0, [Describe Cluster]
        => users::describe;
    alter_user_scram_credentials::AlterUserScramCredentialsRequest, 0..=0, [Alter Cluster]
        => users::alter;
    describe_topic_partitions::DescribeTopicPartitionsRequest, 0..=0, [Describe Topic]
        => describe_topic_partitions::handle;
    update_features::UpdateFeaturesRequest, 0..=2, [Alter Cluster]
        => operate_cluster::update_features;
    unregister_broker::UnregisterBrokerRequest, 0..=0, [Alter Cluster]
        => operate_cluster::unregister;
    add_raft_voter::AddRaftVoterRequest, 0..=1, [Alter Cluster] => operate_cluster::add_voter;
    remove_raft_voter::RemoveRaftVoterRequest, 0..=0, [Alter Cluster]
        => operate_cluster::remove_voter;
    operate_cluster::OperateClusterRequest, 0..=1, [Alter Cluster] => operations::handle;
    sasl_handshake::SaslHandshakeRequest, 0..=1, [] => sasl::handshake;
    sasl_authenticate::SaslAuthenticateRequest, 0..=2, [] => sasl::authenticate;
}

async fn create_topics_and_wait(
    context: &Context,
    header: &RequestHeader,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let response = create_topics::handle(context, header, request).await;
    context.carried_out().await;
    response
}

async fn create_partitions_and_wait(
    context: &Context,
    header: &RequestHeader,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let response = create_partitions::handle(context, header, request).await;
    context.carried_out().await;
    response
}

/// Rejects an unsupported version. Only ApiVersions gets a response, because clients send it before
/// they know the supported versions.
fn refuse_version(call: &Call, served: RangeInclusive<i16>) -> Result<Pending, ApiError> {
    let RequestHeader { api_key, api_version: version, correlation_id, .. } = call.header;
    if api_key != api_versions::KEY {
        return Err(ApiError::UnknownVersion { api: ApiKey(api_key), version, served });
    }
    let metrics = call.context.broker().metrics();
    metrics.error(api_key, ErrorCode::UNSUPPORTED_VERSION.code());
    let frame = api_versions::refuse_version(correlation_id)?;
    Ok(std::future::ready(Ok(Answer::Frame(frame))).boxed_local())
}
