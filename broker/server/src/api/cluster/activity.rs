//! This broker's counters and recent events, for the console's overview.
//!
//! The request is the operation `"activity"` of OperateCluster. Counters are totals since startup.

use bytes::Bytes;
use serde_json::json;
use synod_groups::groups::{Cause, CompletedRebalance};
use synod_wire::ApiKey;
use synod_wire::security::ResourceType;

use crate::api::operations::{Request, Response};
use crate::api::rights;
use crate::context::Context;
use crate::metrics::DiskSpace;
use crate::timeline::{Event, Kind};

pub(crate) async fn handle(request: Request<'_>) -> Response {
    Ok(report(request.context))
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
