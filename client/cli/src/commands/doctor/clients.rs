//! Warnings about consumers and workers that do not keep up. What the user may not see is omitted.

use std::cmp::Reverse;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};
use synod_client::admin::{Admin, PartitionLag};
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use tokio::time::sleep;

use super::finding::{Finding, Status, judge};
use crate::CommandLine;
use crate::commands::queue::pending::PendingLetters;
use crate::reports::Queue;
use crate::terminal::amounts::{counted, duration};

/// The age from which an unconsumed record or a waiting job is reported.
const LATE_SECONDS: f64 = 60.0;

/// Time for examining consumer groups.
const GROUPS_TIME: Duration = Duration::from_secs(2);

/// The findings about queues and consumer groups. They take longer than those about the cluster.
pub fn client_findings(admin: &Admin) -> LocalBoxFuture<'_, Vec<Finding>> {
    Box::pin(async move {
        let (mut all, lags) = tokio::join!(
            judge("queue", "cluster", async { Ok(queues(admin).await) }, |it| it),
            judge("lag", "cluster", async { Ok(lags(admin).await) }, |it| it),
        );
        all.extend(lags);
        all
    })
}

async fn queues(admin: &Admin) -> Vec<Finding> {
    // While a broker is down, the command fails with a partial result.
    let output = CommandLine::new("queue list").run(admin).await.unwrap_or_else(|it| it.output);
    let mut findings = Vec::new();
    for queue in &*output.report::<Vec<Queue>>().unwrap_or_default() {
        let Queue { group, counts, workers, .. } = queue;
        let subject = format!("queue {group}");
        let is_late = counts.oldest_seconds.is_none_or(|it| it >= LATE_SECONDS);
        let has_worker = !workers.is_empty() || counts.in_flight > Some(0);
        if queue.paused {
            let waiting =
                counts.waiting.map(|count| format!(", and {} waiting", counted(count, "job")));
            let detail = format!("paused{}", waiting.unwrap_or_default());
            findings.push(Finding::new("queue", &subject, Status::Warning, detail));
        } else if let Some(waiting @ 1..) = counts.waiting.filter(|_| is_late && !has_worker) {
            let detail = format!("{} waiting, and no worker", counted(waiting, "job"));
            findings.push(Finding::new("queue", &subject, Status::Warning, detail));
        }
        if counts.dead != Some(0) && has_dead_letters(admin, group).await == Some(true) {
            let detail = "failed jobs wait to be retried or discarded";
            findings.push(Finding::new("dead-letters", &subject, Status::Warning, detail));
        }
    }
    findings
}

async fn has_dead_letters(admin: &Admin, queue: &str) -> Option<bool> {
    for topic in PendingLetters::topics(admin, queue).await.ok()? {
        if has_dead_letters_in(admin, queue, &topic).await == Some(true) {
            return Some(true);
        }
    }
    Some(false)
}

async fn has_dead_letters_in(admin: &Admin, queue: &str, topic: &str) -> Option<bool> {
    let pending = PendingLetters::load(admin, queue, topic).await.ok()?;
    let keys = Vec::from_iter(pending.keys().map(|it| TopicPartition::new(topic, *it)));
    let starts =
        admin.cluster().list_offsets(keys, OffsetSpec::Beginning, Isolation::ReadCommitted).await;
    Some(
        pending
            .values()
            .zip(starts.into_values())
            .any(|(it, start)| it.has_any(start.ok().flatten().map_or(0, |it| it.offset))),
    )
}

async fn lags(admin: &Admin) -> Vec<Finding> {
    let mut all = admin.reachable_groups().await.groups;
    all.retain(|it| it.protocol_type != "share" && !it.id.ends_with(".redrive"));
    all.sort_by_key(|it| it.state == "Empty");
    let examined = stream::iter(&all).map(async |group| {
        let lags = admin.group_lag(&group.id, [].into(), 1).await.unwrap_or_default();
        (&group.id, Vec::from_iter(lags.into_values()))
    });
    let mut examined: Vec<_> =
        examined.buffer_unordered(8).take_until(sleep(GROUPS_TIME)).collect().await;
    examined.sort_by_key(|(id, lags)| Reverse((longest_ms(lags), *id)));
    let mut findings = Vec::new();
    if let skipped @ 1.. = all.len() - examined.len() {
        let detail = format!("{} could not be examined in time", counted(skipped, "group"));
        findings.push(Finding::new("lag", "cluster", Status::Unknown, detail));
    }
    findings.extend(examined.iter().flat_map(|(id, lags)| judge_group(id, lags)));
    findings
}

fn longest_ms(lags: &[PartitionLag]) -> u64 {
    lags.iter().filter_map(|lag| Some((lag.seconds? * 1000.0) as u64)).max().unwrap_or(0)
}

fn judge_group(id: &str, lags: &[PartitionLag]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut add = |status, detail: String| {
        findings.push(Finding::new("lag", format!("group {id}"), status, detail));
    };
    let ms = longest_ms(lags);
    if ms as f64 >= 1000.0 * LATE_SECONDS {
        let records = lags.iter().filter_map(|lag| lag.records).fold(0, i64::saturating_add);
        add(Status::Warning, format!("{} and {} behind", counted(records, "record"), duration(ms)));
    }
    if let deleted @ 1.. = lags.iter().map(|lag| lag.deleted).fold(0, i64::saturating_add) {
        add(Status::Warning, format!("lost {} to deletion", counted(deleted, "unread record")));
    }
    let is_uncommitted = |lag: &&PartitionLag| lag.end.is_some() && lag.records.is_none();
    if let count @ 1.. = lags.iter().filter(is_uncommitted).count() {
        let partitions = counted(count, "partition");
        add(
            Status::Unknown,
            format!("has committed nothing in {partitions}, so its lag is unknown"),
        );
    }
    findings
}
