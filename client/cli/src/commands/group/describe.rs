//! `synod group describe`

use std::cell::RefCell;
use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::json;
use synod_client::admin::{Admin, GroupDescription, GroupMember, PartitionLag};
use synod_client::cluster::TopicPartition;
use synod_wire::messages::operate_cluster::OperateClusterRequest;
use synod_wire::security::Escaped;

use super::args::DescribeArgs;
use crate::inspection::trend::LagHistory;
use crate::terminal::cells::time_text;
use crate::terminal::output::{Failure, print, print_table, shown};
use crate::terminal::watch;

/// The latest rebalances that are printed.
const SHOWN_REBALANCES: usize = 5;

/// What Synod's coordinators know besides.
#[derive(Default, Serialize, Deserialize)]
struct Activity {
    last_commit_ms: Option<i64>,
    /// The oldest first.
    rebalances: Vec<Rebalance>,
}

#[derive(Serialize, Deserialize)]
struct Rebalance {
    time_ms: i64,
    cause: String,
    pause_ms: Option<u64>,
}

#[derive(Serialize)]
struct Described {
    group: String,
    state: String,
    protocol: String,
    coordinator: i32,
    members: Vec<Member>,
    partitions: Vec<Place>,
    #[serde(flatten)]
    activity: Option<Activity>,
    /// It needs several samples, and so `--watch`.
    #[serde(skip_serializing_if = "Option::is_none")]
    trend: Option<String>,
}

#[derive(Serialize)]
struct Member {
    id: String,
    instance_id: Option<String>,
    client_id: String,
    host: String,
    partitions: usize,
}

/// Where the group stands in one partition.
#[derive(Serialize)]
struct Place {
    topic: String,
    partition: i32,
    committed_offset: Option<i64>,
    end_offset: Option<i64>,
    lag: Option<i64>,
    lag_seconds: Option<f64>,
    /// Records that were deleted before the group consumed them.
    deleted: i64,
    member: Option<String>,
    error: Option<String>,
}

pub(super) async fn run(args: DescribeArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let histories = RefCell::new(BTreeMap::<_, LagHistory>::new());
    let sample = async || {
        let mut described = Vec::new();
        for group in &args.groups {
            let description = existing(&admin, group).await?;
            let assigned = description.members.iter().flat_map(|member| &member.assignment);
            let lags = admin.group_lag(group, assigned.cloned().collect(), usize::MAX).await?;
            let activity = activity(&admin, &description).await;
            let lag = lags.values().map(|lag| lag.records).sum::<Option<i64>>();
            let trend = lag.filter(|_| args.watch).map(|lag| {
                let mut histories = histories.borrow_mut();
                let history = histories.entry(group).or_default();
                history.push(Timestamp::now().as_millisecond(), lag);
                history.to_string()
            });
            described.push(Described { activity, trend, ..combine(description, lags) });
        }
        Ok(described)
    };
    let plain = |described: &Vec<Described>| described.iter().try_for_each(print_described);
    match args.watch {
        true => watch::run(args.interval, args.admin.json, sample, plain).await,
        false => args.admin.show(&sample().await?, plain),
    }
}

/// A group that exists, or the failure to say so.
async fn existing(admin: &Admin, group: &str) -> Result<GroupDescription, Failure> {
    let description = admin.group(group).await?;
    match description.state.as_str() {
        "Dead" => Err(Failure::failed(format!("group {group}: there is no such group"))),
        _ => Ok(description),
    }
}

fn combine(group: GroupDescription, lags: BTreeMap<TopicPartition, PartitionLag>) -> Described {
    let owner = |partition: &TopicPartition| {
        group.members.iter().find(|member| member.assignment.contains(partition))
    };
    let place = |(partition, lag): (TopicPartition, PartitionLag)| Place {
        committed_offset: lag.committed,
        member: owner(&partition).map(|member| member.id.clone()),
        topic: partition.topic.to_string(),
        partition: partition.partition,
        end_offset: lag.end,
        lag: lag.records,
        lag_seconds: lag.seconds,
        deleted: lag.deleted,
        error: lag.error,
    };
    let partitions = lags.into_iter().map(place).collect();
    let member = |member: &GroupMember| Member {
        id: member.id.clone(),
        instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        host: member.host.clone(),
        partitions: member.assignment.len(),
    };
    Described {
        members: group.members.iter().map(member).collect(),
        partitions,
        group: group.id,
        state: group.state,
        protocol: group.protocol,
        coordinator: group.coordinator,
        activity: None,
        trend: None,
    }
}

/// `None` if the coordinator does not report it, as Apache Kafka's.
async fn activity(admin: &Admin, group: &GroupDescription) -> Option<Activity> {
    let operation = json!({"group_activity": group.id}).to_string().into();
    let request = OperateClusterRequest { operation, dry_run: true };
    let connection = admin.cluster().broker(group.coordinator).await.ok()?;
    serde_json::from_slice(&connection.send(&request).await.ok()?.outlook).ok()
}

fn print_activity(group: &Described) -> Result<(), Failure> {
    let none = Activity::default();
    let Activity { last_commit_ms, rebalances } = group.activity.as_ref().unwrap_or(&none);
    let commit = last_commit_ms.and_then(time_text).map(|time| format!("last commit at {time}"));
    let trend = group.trend.as_ref().map(|trend| format!("trend: {}", trend.to_lowercase()));
    let rebalances =
        rebalances.iter().rev().take(SHOWN_REBALANCES).map(|it| {
            format!("rebalance at {}: {}", shown(time_text(it.time_ms)), Escaped(&it.cause))
        });
    commit
        .into_iter()
        .chain(trend)
        .chain(rebalances)
        .try_for_each(|line| print(&format!("  {line}\n")))
}

fn print_described(group: &Described) -> Result<(), Failure> {
    let known: i64 = group.partitions.iter().filter_map(|place| place.lag).sum();
    let lag = match (group.partitions.iter().all(|place| place.lag.is_some()), known) {
        (true, _) => known.to_string(),
        (false, 0) => "unknown".into(),
        (false, _) => format!("at least {known}"),
    };
    print(&format!(
        "group {}  state {}  assignor {}  coordinator {}  members {}  lag {lag}\n",
        Escaped(&group.group),
        group.state,
        Escaped(Some(&group.protocol).filter(|name| !name.is_empty()).map_or("-", |name| name)),
        group.coordinator,
        group.members.len(),
    ))?;
    print_activity(group)?;
    let row = |place: &Place| {
        [
            place.topic.clone(),
            place.partition.to_string(),
            shown(place.committed_offset),
            shown(place.end_offset),
            shown(place.lag),
            shown(place.lag_seconds.map(|seconds| format!("{seconds:.1}"))),
            shown(place.error.as_ref().or(place.member.as_ref())),
        ]
    };
    let heading = ["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "LAG-SECONDS", "MEMBER"];
    print_table(heading, &group.partitions.iter().map(row).collect::<Vec<_>>())?;
    for Place { topic, partition, deleted, .. } in
        group.partitions.iter().filter(|it| it.deleted > 0)
    {
        print(&format!(
            "{}-{partition}: {deleted} records were deleted before the group consumed them\n",
            Escaped(topic)
        ))?;
    }
    if group.members.is_empty() {
        return Ok(());
    }
    let row = |member: &Member| {
        [
            member.id.clone(),
            shown(member.instance_id.as_ref()),
            member.client_id.clone(),
            member.host.clone(),
            member.partitions.to_string(),
        ]
    };
    let heading = ["MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS"];
    print_table(heading, &group.members.iter().map(row).collect::<Vec<_>>())
}
