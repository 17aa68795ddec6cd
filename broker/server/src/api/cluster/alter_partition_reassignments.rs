//! AlterPartitionReassignments: changes the replicas of partitions. The response is sent once the
//! reassignment is decided; the data is copied afterwards.

use synod_cluster::controller::request::{ChangeReplicas, NewReplicas};
use synod_wire::RequestHeader;
use synod_wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};

use crate::api::error_codes::of_admin_error;
use crate::api::timeout::within;
use crate::context::Context;

pub(crate) async fn handle(
    context: &Context,
    _header: &RequestHeader,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let error_code = context.check_cluster().err().unwrap_or_default();
    let mut response = AlterPartitionReassignmentsResponse {
        error_code,
        allow_replication_factor_change: request.allow_replication_factor_change,
        ..AlterPartitionReassignmentsResponse::default()
    };
    let (mut partitions, mut places) = (Vec::new(), Vec::new());
    for topic in request.topics {
        let at = response.responses.len();
        let mut answers = Vec::with_capacity(topic.partitions.len());
        for one in topic.partitions {
            places.push((at, answers.len()));
            answers.push(ReassignablePartitionResponse {
                partition_index: one.partition_index,
                error_code,
                ..ReassignablePartitionResponse::default()
            });
            let (topic, partition) = (topic.name.to_string(), one.partition_index);
            partitions.push(NewReplicas { topic, partition, replicas: one.replicas });
        }
        response
            .responses
            .push(ReassignableTopicResponse { name: topic.name, partitions: answers });
    }
    if error_code.is_error() {
        return response;
    }
    let may_change_count = request.allow_replication_factor_change;
    let ask = ChangeReplicas { partitions, may_change_count };
    match within(request.timeout_ms, context.controller().change_replicas(ask)).await {
        Ok(outcomes) => {
            for ((topic, partition), outcome) in places.into_iter().zip(outcomes) {
                if let Err(error) = outcome {
                    let answer = &mut response.responses[topic].partitions[partition];
                    answer.error_code = of_admin_error(&error);
                    answer.error_message = Some(error.message.into());
                }
            }
        }
        Err(error) => {
            response.error_code = of_admin_error(&error);
            response.error_message = Some(error.message.into());
            response.responses.clear();
        }
    }
    response
}
