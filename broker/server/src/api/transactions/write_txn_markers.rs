//! WriteTxnMarkers (27): ends transactions in partitions that are led here.

use synod_groups::transactions::{reject_markers, write_markers};
use synod_wire::RequestHeader;
use synod_wire::messages::write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use synod_wire::security::{CLUSTER_NAME, Operation, ResourceType};

use crate::api::records::lookup::Lookup;
use crate::context::Context;
use crate::handles::response::answer;

pub(crate) async fn handle(
    context: &Context,
    _: &RequestHeader,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    // Administrators end hanging transactions this way.
    let is_administrator = context.may_also(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME);
    if !is_administrator && let Err(code) = context.check_cluster() {
        return reject_markers(&request, code);
    }
    // Waits for the partitions that this broker is about to lead.
    let lookup = Lookup::new(context);
    for topic in request.markers.iter().flat_map(|marker| &marker.topics) {
        for index in &topic.partition_indexes {
            let _ = lookup.led(&topic.name, *index, -1).await;
        }
    }
    let (reply, response) = answer();
    write_markers(context.broker().calls(), request, reply);
    response.await.unwrap_or_default()
}
