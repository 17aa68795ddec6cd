//! Starts and cancels reassignments of given partitions, and waits for them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use synod_client::Error;
use synod_client::admin::{Admin, ClusterOperation};
use synod_client::cluster::TopicPartition;
use synod_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use synod_wire::{ErrorCode, Str};
use tokio::time::timeout;

use super::copying::Meter;
use crate::inspection::deadline::Deadline;
use crate::terminal::output::{Failure, complain};

/// Longest wait for one broker's metadata.
const RESPONSE_TIME: Duration = Duration::from_secs(2);

/// The new replicas of each partition; `None` if its reassignment is cancelled.
pub(crate) type Targets = BTreeMap<TopicPartition, Option<Vec<i32>>>;

/// Has the controller start the reassignments. Repeating one has no effect, so the request is
/// retried through a failover.
pub(crate) async fn start(admin: &Admin, targets: &Targets) -> Result<(), Error> {
    let partitions: Vec<_> = targets.keys().cloned().collect();
    let is_repeatable = |error: &Error| error.code() != Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let attempt = || async {
        let results = admin.reassign_each(&partitions, |it| targets[it].clone()).await;
        match results.and_then(|results| results.into_values().collect::<Result<(), _>>()) {
            Err(error) if is_repeatable(&error) => Err(error),
            result => Ok(result),
        }
    };
    admin.cluster().retry(attempt).await?
}

/// Cancels the reassignments of those partitions that have one, and returns these partitions. It is
/// an error if none has one.
pub(crate) async fn cancel(admin: &Admin, targets: &Targets) -> Result<Targets, Error> {
    let partitions: Vec<_> = targets.keys().cloned().collect();
    let mut results = admin.reassign_each(&partitions, |_| None).await?;
    if results.values().any(Result::is_ok) {
        let idle = Some(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS);
        results.retain(|_, result| !result.as_ref().is_err_and(|error| error.code() == idle));
    }
    results.into_iter().map(|(partition, result)| result.map(|()| (partition, None))).collect()
}

/// Waits until the reassignments have ended and the brokers report the new replicas as in sync.
pub(crate) async fn wait(
    admin: &Admin,
    targets: &Targets,
    limit: Duration,
    is_shown: bool,
) -> Result<(), Failure> {
    let (deadline, mut meter) = (Deadline::new(limit), Meter::new(is_shown));
    // Metadata follows the end of a reassignment with a delay.
    let new_grace = || Deadline::new(admin.cluster().config().operation_timeout);
    let mut grace = new_grace();
    loop {
        let pending = match admin.reassignments().await {
            Ok(all) => Some(all.iter().filter(|it| targets.contains_key(&it.partition)).count()),
            // A new controller continues the reassignments.
            Err(error) if error.is_retriable() && !deadline.is_over() => None,
            Err(error) => return Err(error.into()),
        };
        if pending == Some(0) {
            match reported(admin, targets).await {
                Reported::InSync => return Ok(()),
                _ if !grace.is_over() && !deadline.is_over() => {}
                Reported::Lagging(partition) => {
                    drop(meter);
                    complain(&format!("warning: not all replicas of {partition} are in sync yet"));
                    return Ok(());
                }
                Reported::Elsewhere(partition) if grace.is_over() => {
                    return Err(Failure::failed(format!(
                        "the reassignment of {partition} was cancelled or replaced by another"
                    )));
                }
                Reported::Elsewhere(_) => {}
            }
        } else {
            grace = new_grace();
        }
        if let Some(count @ 1..) = pending {
            show_progress(admin, targets, count, &mut meter).await;
        }
        if deadline.is_over() {
            let message = "the reassignment is still in progress: see synod cluster reassignments";
            return Err(Failure::failed(message));
        }
        deadline.pause().await;
    }
}

/// Apache Kafka reports neither bytes nor the reasons why a reassignment is stuck.
async fn show_progress(admin: &Admin, targets: &Targets, pending: usize, meter: &mut Meter) {
    let mut outlook = admin.operate(&ClusterOperation::Look, true).await.unwrap_or_default();
    // The totals include the reassignments beyond those that are listed.
    if outlook.move_count != pending {
        let moves = &mut outlook.moves;
        moves.retain(|it| targets.contains_key(&TopicPartition::new(&*it.topic, it.partition)));
        outlook.bytes = moves.iter().map(|it| it.bytes).sum();
        outlook.stuck_count = moves.iter().filter(|it| it.stuck.is_some()).count();
        outlook.move_count = pending;
    }
    meter.show(admin, &mut outlook).await;
}

/// How the brokers' metadata compares with the targets.
enum Reported {
    InSync,
    /// A live replica of this partition is not in the ISR.
    Lagging(TopicPartition),
    /// This partition has other replicas.
    Elsewhere(TopicPartition),
}

/// The metadata of these topics from each broker that responds, by its id.
pub(crate) async fn metadata_of_each_broker(
    admin: &Admin,
    topics: BTreeSet<&str>,
) -> BTreeMap<i32, MetadataResponse> {
    let topic = |name| MetadataRequestTopic { name: Some(Str::from(name)), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(topics.into_iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    let send = async |id| admin.cluster().broker(id).await?.send(&request).await;
    let metadata = admin.cluster().metadata();
    let requests = metadata
        .brokers()
        .map(async |it| Some((it.id, timeout(RESPONSE_TIME, send(it.id)).await.ok()?.ok()?)));
    join_all(requests).await.into_iter().flatten().collect()
}

/// Checks every broker, because the user's next command may reach any of them.
async fn reported(admin: &Admin, targets: &Targets) -> Reported {
    let names = targets.keys().map(|it| &*it.topic).collect();
    let responses = metadata_of_each_broker(admin, names).await.into_values();
    let mut worst = Reported::InSync;
    for topic in responses.flat_map(|it| it.topics) {
        let name = topic.name.as_deref().unwrap_or_default();
        for it in &topic.partitions {
            let partition = TopicPartition::new(name, it.partition_index);
            let Some(Some(target)) = targets.get(&partition) else { continue };
            let lags = |id| !it.isr_nodes.contains(id) && !it.offline_replicas.contains(id);
            if BTreeSet::from_iter(&it.replica_nodes) != BTreeSet::from_iter(target) {
                return Reported::Elsewhere(partition);
            } else if target.iter().any(lags) {
                worst = Reported::Lagging(partition);
            }
        }
    }
    worst
}
