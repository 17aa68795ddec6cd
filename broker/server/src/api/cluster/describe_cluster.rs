//! DescribeCluster: the brokers, for tools.

use serde::Serialize;
use synod_cluster::metadata::MetadataImage;
use synod_cluster::metadata::image::BrokerImage;
use synod_cluster::metadata::record::Listener;
use synod_wire::messages::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};
use synod_wire::security::Operation::Describe;
use synod_wire::security::ResourceType::Cluster;
use synod_wire::{ErrorCode, RequestHeader, Str};

use crate::api::security::operations;
use crate::api::topics::metadata::{controller_id, listed};
use crate::context::Context;

/// The endpoint types of the request: ordinary listeners, and those of dedicated controllers.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) async fn handle(
    context: &Context,
    _header: &RequestHeader,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let image = &*context.image();
    let refusal = match request.endpoint_type {
        BROKERS => None,
        CONTROLLERS => Some((
            ErrorCode::MISMATCHED_ENDPOINT_TYPE,
            "This endpoint is of type BROKER; there are none of type CONTROLLER".to_owned(),
        )),
        other => Some((
            ErrorCode::UNSUPPORTED_ENDPOINT_TYPE,
            format!("Unsupported endpoint type {other}"),
        )),
    };
    if let Some((error_code, message)) = refusal {
        return DescribeClusterResponse {
            error_code,
            error_message: Some(message.into()),
            controller_id: -1,
            ..DescribeClusterResponse::default()
        };
    }
    let shown = |broker: &BrokerImage, is_fenced| {
        let (host, port) = context.address_of(broker)?;
        let rack = broker.rack.as_deref().map(Str::from);
        Some(DescribeClusterBroker { broker_id: broker.id.as_wire(), host, port, rack, is_fenced })
    };
    let brokers = match request.include_fenced_brokers {
        // Kafka's word for a broker that its controller does not hear.
        true => image.brokers().filter_map(|broker| shown(broker, broker.lost)).collect(),
        false => listed(image).filter_map(|broker| shown(broker, false)).collect(),
    };
    let mut response = DescribeClusterResponse {
        cluster_id: image.cluster_id().map(|id| Str::from(&**id)).unwrap_or_default(),
        controller_id: controller_id(context, image),
        brokers,
        ..DescribeClusterResponse::default()
    };
    if request.synod && context.may_cluster() {
        response.synod = registered(context, image);
    } else if request.synod {
        // Pages ask for this again and again, and do without it. So it is not audited as a denial.
        response.error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        response.error_message = Some(context.lacks(Describe, Cluster, None).into());
    }
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = operations::of_cluster(context);
    }
    response
}

/// All that is known of a broker, for Synod's own tools.
#[derive(Serialize)]
struct Registered<'a> {
    id: u32,
    /// Where clients reach it.
    kafka: String,
    peer: Option<String>,
    http: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kv: Option<String>,
    rack: Option<&'a str>,
    /// How many times its data directory has been started.
    start: u64,
    incarnation: String,
    /// The controller hears nothing from it; without a majority, this broker.
    lost: bool,
    /// … and it was refused because its data directory is an older copy.
    older_copy: bool,
    drained: bool,
    maintenance: bool,
}

/// All registered brokers as JSON, those included that are lost. Of those that are gone no record
/// can say so for want of a majority.
fn registered(context: &Context, image: &MetadataImage) -> bytes::Bytes {
    let gone = context.broker().majority_lost().map_or_else(Vec::new, |lost| lost.gone);
    let brokers = image.brokers().map(|broker| {
        let other = |listener| {
            let endpoint = broker.endpoint(listener)?;
            Some(format!("{}:{}", endpoint.host.as_deref()?, endpoint.port))
        };
        let lost = broker.lost || gone.contains(&broker.id.as_wire());
        Registered {
            id: broker.id.number(),
            kafka: context
                .address_of(broker)
                .map(|(host, port)| format!("{host}:{port}"))
                .unwrap_or_default(),
            peer: other(Listener::Peer),
            http: other(Listener::Http),
            kv: context.kv_url_of(broker),
            rack: broker.rack.as_deref(),
            start: broker.start,
            incarnation: broker.incarnation.to_string(),
            lost,
            older_copy: lost && context.broker().is_older_copy(broker.id),
            drained: image.is_drained(broker.id),
            maintenance: image.is_in_maintenance(broker.id),
        }
    });
    let brokers: Vec<Registered<'_>> = brokers.collect();
    serde_json::to_string(&brokers).unwrap_or_default().into()
}
