//! Tests of the APIs that consoles and mirroring tools call even if a feature is unused or off.

use synod_wire::ErrorCode;
use synod_wire::messages::create_acls::{AclCreation, CreateAclsRequest};
use synod_wire::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use synod_wire::messages::describe_acls::DescribeAclsRequest;
use synod_wire::messages::describe_client_quotas::DescribeClientQuotasRequest;
use synod_wire::messages::describe_quorum::{
    DescribeQuorumRequest, PartitionRequest, TopicRequest,
};
use synod_wire::messages::list_config_resources::ListConfigResourcesRequest;
use synod_wire::messages::list_transactions::ListTransactionsRequest;

use super::*;
use crate::api::cluster::describe_quorum;
use crate::api::configs::list_config_resources;
use crate::api::security::{acls, quotas};
use crate::api::transactions::list_transactions;

#[tokio::test(flavor = "current_thread")]
async fn acl_apis_return_security_disabled_without_an_authorizer() {
    with_broker(Config::default(), async |context| {
        let described = call(
            context,
            async |c, h, r| acls::describe(c, &h, r).await,
            3,
            DescribeAclsRequest::default(),
        )
        .await;
        assert_eq!(described.error_code, ErrorCode::SECURITY_DISABLED);
        let creations = vec![AclCreation::default(); 2];
        let request = CreateAclsRequest { creations };
        let created = call(context, async |c, h, r| acls::create(c, &h, r).await, 3, request).await;
        let codes: Vec<_> = created.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [ErrorCode::SECURITY_DISABLED; 2]);
        let request = DeleteAclsRequest { filters: vec![DeleteAclsFilter::default()] };
        let deleted = call(context, async |c, h, r| acls::delete(c, &h, r).await, 3, request).await;
        assert_eq!(deleted.filter_results[0].error_code, ErrorCode::SECURITY_DISABLED);
    })
    .await;
}

#[tokio::test(flavor = "current_thread")]
async fn quota_list_is_empty_and_unknown_transaction_states_are_reported() {
    with_broker(Config::default(), async |context| {
        let handler = async |c, h, r| quotas::describe(c, &h, r).await;
        let quotas = call(context, handler, 1, DescribeClientQuotasRequest::default()).await;
        assert_eq!((quotas.error_code, quotas.entries), (ErrorCode::NONE, Some(Vec::new())));
        let state_filters = vec![text("Ongoing"), text("Sleeping")];
        let request = ListTransactionsRequest { state_filters, ..Default::default() };
        let handler = async |c, h, r| list_transactions::handle(c, &h, r).await;
        let listed = call(context, handler, 2, request).await;
        assert_eq!(listed.unknown_state_filters, [text("Sleeping")]);
    })
    .await;
}

#[tokio::test(flavor = "current_thread")]
async fn describe_quorum_lists_voters_even_if_their_offsets_are_unknown() {
    let cluster = "1@a:1,2@b:2,3@c:3".parse().expect("three voters");
    with_broker(Config { cluster: Some(cluster), ..Config::default() }, async |context| {
        let partitions = vec![PartitionRequest { partition_index: 0 }];
        let topics = vec![TopicRequest { topic_name: text("__cluster_metadata"), partitions }];
        let request = DescribeQuorumRequest { topics };
        let handler = async |c, h, r| describe_quorum::handle(c, &h, r).await;
        let described = call(context, handler, 2, request).await;
        let group = &described.topics[0].partitions[0];
        let end = i64::try_from(context.image().end()).unwrap();
        assert_eq!((group.leader_id, group.leader_epoch, group.high_watermark), (1, 1, end));
        let voters: Vec<_> = group.current_voters.iter().collect();
        let ends: Vec<_> = voters.iter().map(|it| (it.replica_id, it.log_end_offset)).collect();
        assert_eq!(ends, [(1, end), (2, -1), (3, -1)], "nobody has heard of the others");
        assert!(voters[0].last_caught_up_timestamp > 0);
        assert_eq!(voters[1].last_caught_up_timestamp, -1);
    })
    .await;
}

#[tokio::test(flavor = "current_thread")]
async fn list_config_resources_returns_each_resource_once() {
    with_broker(Config::default(), async |context| {
        context.controller().auto_create_topic("t").await.unwrap();
        for (version, resource_types, expected) in [
            (0, vec![], Some(vec![])),
            (1, vec![], Some(vec![(2, "t"), (4, "1"), (8, "1")])),
            (1, vec![2, 2], Some(vec![(2, "t")])),
            (1, vec![16, 32], Some(vec![])),
            (1, vec![3], None),
        ] {
            let request = ListConfigResourcesRequest { resource_types };
            let handler = async |c, h, r| list_config_resources::handle(c, &h, r).await;
            let listed = call(context, handler, version, request).await;
            let code =
                if expected.is_some() { ErrorCode::NONE } else { ErrorCode::UNSUPPORTED_VERSION };
            assert_eq!(listed.error_code, code);
            let resources = listed.config_resources.iter();
            let found: Vec<_> =
                resources.map(|it| (it.resource_type, &*it.resource_name)).collect();
            assert_eq!(found, expected.unwrap_or_default());
        }
    })
    .await;
}
