//! ElectLeaders: moves leadership, usually to the preferred replicas.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_cluster::controller::request::{ElectLeaders, ElectionOutcome};
use synod_cluster::metadata::{AdminError, BrokerId, MetadataImage, TopicId};
use synod_log::key::PartitionKey;
use synod_wire::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use synod_wire::{ErrorCode, RequestHeader, Str};
use tokio::time::{Instant, sleep};

use crate::api::error_codes::of_admin_error;
use crate::api::timeout::within;
use crate::context::Context;
use crate::limits::{ISR_REPORT_INTERVAL, isr_report_factor};

/// The election types of the request. Neither loses records here.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// ISR reports that an election waits for. A new leader epoch begins with an empty ISR, and tools
/// request an election right after they have reordered the replicas.
const AWAITED_REPORTS: u32 = 3;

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
    let in_sync = match preferred {
        true => Some(in_sync_preferred(context, asked.as_deref(), request.timeout_ms).await),
        false => None,
    };
    let ask = ElectLeaders { preferred, partitions: asked.clone(), in_sync };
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

/// The preferred replicas that are in the ISR and do not lead. Waits briefly for those that are not
/// in it, for at most half of the request's timeout.
async fn in_sync_preferred(
    context: &Context,
    asked: Option<&[(String, i32)]>,
    timeout_ms: i32,
) -> BTreeSet<(TopicId, u32, BrokerId)> {
    let interval = ISR_REPORT_INTERVAL * isr_report_factor(context.image().brokers().len());
    let timeout = Duration::from_millis(timeout_ms.try_into().unwrap_or_default());
    let deadline = Instant::now() + (interval * AWAITED_REPORTS).min(timeout / 2);
    let keys = keys_of(&context.image(), asked);
    loop {
        let image = context.image();
        let mut in_sync = BTreeSet::new();
        let mut is_complete = true;
        for key in &keys {
            let topic = TopicId::of(*key);
            let Some(partition) = image.partition(topic, key.partition) else { continue };
            let preferred = image.preferred_leader(topic, partition);
            if preferred == partition.leader || !image.is_live(preferred) {
                continue;
            }
            let isr = context.broker().isr_reports().in_sync(&image, *key, partition);
            if isr.contains(&preferred) {
                in_sync.insert((topic, key.partition, preferred));
            } else {
                is_complete = false;
            }
        }
        let pause = interval / 4;
        if is_complete || Instant::now() + pause >= deadline {
            return in_sync;
        }
        sleep(pause).await;
    }
}

/// The requested partitions of existing topics; without a list, all partitions.
fn keys_of(image: &MetadataImage, asked: Option<&[(String, i32)]>) -> Vec<PartitionKey> {
    let key_of = |(name, index): &(String, i32)| {
        Some(image.topic_id(name)?.partition(u32::try_from(*index).ok()?))
    };
    match asked {
        Some(asked) => asked.iter().filter_map(key_of).collect(),
        None => image.partitions().map(|(key, _)| key).collect(),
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
