//! This broker's counters and recent events, for the console's overview.
//!
//! The request is the operation `"activity"` of OperateCluster. Counters are totals since startup.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use synod_groups::groups::partition_state::ReadLastCommit;
use synod_groups::groups::{Cause, CompletedRebalance};
use synod_wire::security::ResourceType;
use synod_wire::{ApiKey, ErrorCode};

use crate::api::operations::{Request, Response};
use crate::api::queues::leader;
use crate::api::rights;
use crate::context::Context;
use crate::metrics::DiskSpace;
use crate::timeline::{Event, Kind};

pub(crate) async fn handle(request: Request<'_>) -> Response {
    Ok(report(request.context))
}

#[derive(Deserialize)]
struct GroupRequest {
    group_activity: String,
}

/// Only the group's coordinator knows its rebalances.
pub(crate) async fn of_group(request: Request<'_>) -> Response {
    let (context, GroupRequest { group_activity: group }) = (request.context, request.parse()?);
    let permitted = context.with_rights(rights(ApiKey::DESCRIBE_GROUPS));
    permitted.check(ResourceType::Group, &group).map_err(|code| (code, None))?;
    let broker = context.broker();
    let mut last_commit_ms = None;
    if let Some(coordinator) = broker.calls().group_coordinator(&group) {
        let found = leader::call(broker, coordinator, ReadLastCommit(group.clone())).await;
        last_commit_ms =
            found.ok().flatten().ok_or((ErrorCode::COORDINATOR_NOT_AVAILABLE, None))?;
    }
    let recent = broker.group_counters().recent().into_iter().filter(|it| it.group == group);
    let rebalances = Vec::from_iter(recent.map(rebalance));
    Ok(json!({"last_commit_ms": last_commit_ms, "rebalances": rebalances}).to_string().into())
}

fn report(context: &Context) -> Bytes {
    let (broker, metrics) = (context.broker(), context.broker().metrics());
    let (mut replicas, mut leaders, mut stored) = (0, 0, 0);
    for (_, hosted) in context.partitions().all().iter() {
        for (_, view) in hosted.iter() {
            replicas += 1;
            leaders += usize::from(view.leading_round().is_some());
            stored += view.log().size();
        }
    }
    let topics = metrics.topics().all();
    let topics = || topics.values();
    let groups = context.with_rights(rights(ApiKey::DESCRIBE_GROUPS));
    let rebalances = broker.group_counters().recent().into_iter();
    let rebalances = rebalances.filter(|it| groups.may(ResourceType::Group, &it.group));
    let mut events = broker.timeline().events();
    let is_visible = |partition: &String| {
        partition.rsplit_once('-').is_some_and(|(topic, _)| context.may_describe(topic))
    };
    events.iter_mut().for_each(|event| event.names.retain(is_visible));
    events.extend(rebalances.map(rebalance));
    let disk = DiskSpace::of(&context.config().data_dir);
    let report = json!({
        "produced_records": topics().map(|it| it.received_records.value()).sum::<u64>(),
        "produced_bytes": topics().map(|it| it.received_size.value()).sum::<u64>(),
        "fetched_records": topics().map(|it| it.sent_records.value()).sum::<u64>(),
        "fetched_bytes": topics().map(|it| it.sent_size.value()).sum::<u64>(),
        "produce_latency": metrics.latency(ApiKey::PRODUCE.0).buckets(),
        "connections": metrics.connections.open.value(),
        "replicas": replicas,
        "leaders": leaders,
        "stored_bytes": stored,
        "disk_bytes": disk.map(|it| it.total_size),
        "disk_free_bytes": disk.map(|it| it.free_size),
        "disk_fault": broker.stall(),
        "events": events,
    });
    report.to_string().into()
}

fn rebalance(CompletedRebalance { group, cause, paused_ms, time_ms }: CompletedRebalance) -> Event {
    let cause = match cause {
        Cause::Joined => "a member joined",
        Cause::Left => "a member left",
        Cause::SessionTimedOut => "a member's session timed out",
        Cause::SyncTimedOut => "a member did not take up its assignment in time",
        Cause::Changed => "a subscription or a topic changed",
        Cause::Replaced => "a static member was replaced",
        Cause::NotStored => "the assignment could not be stored",
        Cause::TooLarge => "the group has too many members",
    };
    Event {
        id: format!("group {time_ms} {group}"),
        time_ms,
        kind: Kind::GroupRebalance,
        title: "Group rebalance".into(),
        cause: cause.into(),
        pause_ms: paused_ms,
        names: vec![group],
        ..Event::default()
    }
}
