//! CreatePartitions.

use std::collections::BTreeMap;

use synod_cluster::controller::request::{CreatePartitions, MorePartitions};
use synod_cluster::metadata::AdminError;
use synod_wire::messages::create_partitions::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsResponse,
    CreatePartitionsTopic, CreatePartitionsTopicResult,
};
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::mutations;
use super::mutations::sift;
use crate::api::error_codes::of_admin_error;
use crate::api::queues::ordering::check_growth;
use crate::api::timeout::within;
use crate::context::Context;

/// First version whose clients know `THROTTLING_QUOTA_EXCEEDED`.
const QUOTA_FROM: i16 = 3;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let (asked, duplicates) = once_each(request.topics);
    let judge = mutations::judge(context, header.api_version >= QUOTA_FROM);
    let (asked, denied) = sift(asked, |topic| judge(&topic.name));
    let (asked, unordered) = keeping_order(context, asked).await;
    let added = asked.iter().filter(|_| !request.validate_only).filter_map(|topic| {
        let had = context.image().topic(&topic.name)?.partitions.len();
        usize::try_from(topic.count).ok()?.checked_sub(had)
    });
    mutations::charge(context, added);
    let denied = denied.into_iter().map(|(topic, error_code)| CreatePartitionsTopicResult {
        name: topic.name,
        error_code,
        error_message: None,
    });
    let names: Vec<Str> = asked.iter().map(|topic| topic.name.clone()).collect();
    let topics = asked.into_iter().map(more_partitions).collect();
    let more = CreatePartitions { topics, validate_only: request.validate_only };
    let outcomes = within(request.timeout_ms, context.controller().create_partitions(more)).await;
    let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); names.len()]);
    let results = names.into_iter().zip(outcomes).map(|(name, outcome)| result(name, outcome));
    let duplicates = duplicates.into_iter().map(|name| CreatePartitionsTopicResult {
        name,
        error_code: ErrorCode::INVALID_REQUEST,
        error_message: Some(Str::from_static("Duplicate topic name.")),
    });
    CreatePartitionsResponse {
        results: results.chain(unordered).chain(duplicates).chain(denied).collect(),
        ..CreatePartitionsResponse::default()
    }
}

/// The topics whose queues stay ordered with more partitions, and the results of the others.
async fn keeping_order(
    context: &Context,
    topics: Vec<CreatePartitionsTopic>,
) -> (Vec<CreatePartitionsTopic>, Vec<CreatePartitionsTopicResult>) {
    let mut passed = Vec::new();
    let mut rejected = Vec::new();
    for topic in topics {
        match check_growth(context.broker(), &topic.name, topic.count).await {
            Ok(()) => passed.push(topic),
            failure => rejected.push(result(topic.name, failure)),
        }
    }
    (passed, rejected)
}

/// The topics that are named once, and the names that are not.
fn once_each(topics: Vec<CreatePartitionsTopic>) -> (Vec<CreatePartitionsTopic>, Vec<Str>) {
    let mut counts = BTreeMap::<Str, usize>::new();
    for topic in &topics {
        *counts.entry(topic.name.clone()).or_default() += 1;
    }
    let once = topics.into_iter().filter(|topic| counts.get(&topic.name) == Some(&1)).collect();
    let repeated = counts.iter().filter(|(_, count)| **count > 1);
    (once, repeated.map(|(name, _)| name.clone()).collect())
}

fn more_partitions(topic: CreatePartitionsTopic) -> MorePartitions {
    let sets = |sets: Vec<CreatePartitionsAssignment>| {
        sets.into_iter().map(|set| set.broker_ids).collect()
    };
    MorePartitions {
        name: topic.name.to_string(),
        count: topic.count,
        assignments: topic.assignments.map(sets),
    }
}

fn result(name: Str, outcome: Result<(), AdminError>) -> CreatePartitionsTopicResult {
    let error_code = outcome.as_ref().err().map_or(ErrorCode::NONE, of_admin_error);
    let error_message = outcome.err().map(|error| error.message.into());
    CreatePartitionsTopicResult { name, error_code, error_message }
}
