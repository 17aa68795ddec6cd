//! ElectLeaders: moves leadership, usually to the preferred replicas.

use synod_node::controller::request::{ElectLeaders, ElectionOutcome};
use synod_node::metadata::AdminError;
use synod_wire::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use synod_wire::{ErrorCode, RequestHeader, Str};

use crate::api::error_codes::of_admin_error;
use crate::api::timeout::within;
use crate::context::Context;

/// The election types of the request. Neither loses records here.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

pub(crate) async fn handle(
    context: &Context,
    _header: &RequestHeader,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    if let Err(error_code) = context.check_cluster() {
        return refused(request, error_code);
    }
    if !matches!(request.election_type, PREFERRED | UNCLEAN) {
        let error_code = ErrorCode::INVALID_REQUEST;
        return ElectLeadersResponse { error_code, ..ElectLeadersResponse::default() };
    }
    let asked = request.topic_partitions.map(|topics| {
        let of_topic = |topic: &Str, indexes: Vec<i32>| {
            let name = topic.to_string();
            indexes.into_iter().map(move |index| (name.clone(), index)).collect::<Vec<_>>()
        };
        topics.into_iter().flat_map(|it| of_topic(&it.topic, it.partitions)).collect::<Vec<_>>()
    });
    let preferred = request.election_type == PREFERRED;
    let ask = ElectLeaders { preferred, partitions: asked.clone() };
    match within(request.timeout_ms, context.controller().elect_leaders(ask)).await {
        Ok(outcomes) => answer(ErrorCode::NONE, outcomes),
        Err(error) => {
            let failed = |(topic, partition)| {
                let outcome = Err(error.clone());
                ElectionOutcome { topic, partition, outcome }
            };
            let outcomes = asked.into_iter().flatten().map(failed).collect();
            answer(of_admin_error(&error), outcomes)
        }
    }
}

/// Each partition is told, too: version 0 has no other place for an error.
fn refused(request: ElectLeadersRequest, error_code: ErrorCode) -> ElectLeadersResponse {
    let refused = |partition_id| PartitionResult { partition_id, error_code, error_message: None };
    let topics = request.topic_partitions.into_iter().flatten().map(|it| ReplicaElectionResult {
        topic: it.topic,
        partition_result: it.partitions.into_iter().map(refused).collect(),
    });
    let replica_election_results = topics.collect();
    ElectLeadersResponse { error_code, replica_election_results, ..Default::default() }
}

/// The outcomes by topic, in the order in which topics were named first.
fn answer(error_code: ErrorCode, outcomes: Vec<ElectionOutcome>) -> ElectLeadersResponse {
    let mut results: Vec<ReplicaElectionResult> = Vec::new();
    for ElectionOutcome { topic, partition, outcome } in outcomes {
        let result = result(partition, outcome);
        match results.last_mut().filter(|last| last.topic.as_str() == topic) {
            Some(last) => last.partition_result.push(result),
            None => {
                let (topic, partition_result) = (topic.into(), vec![result]);
                results.push(ReplicaElectionResult { topic, partition_result });
            }
        }
    }
    ElectLeadersResponse {
        error_code,
        replica_election_results: results,
        ..ElectLeadersResponse::default()
    }
}

fn result(partition_id: i32, outcome: Result<(), AdminError>) -> PartitionResult {
    let (error_code, error_message) = match outcome {
        Ok(()) => (ErrorCode::NONE, None),
        Err(error) => (of_admin_error(&error), Some(error.message.into())),
    };
    PartitionResult { partition_id, error_code, error_message }
}
