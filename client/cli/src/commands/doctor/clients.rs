//! Warnings about consumers and workers that do not keep up. What the user may not see is omitted.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};
use synod_client::admin::Admin;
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
        if counts.dead > Some(0) && has_dead_letters(admin, group).await == Some(true) {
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
    let totals = stream::iter(&all).map(async |group| {
        let lags = admin.group_lag(&group.id, [].into(), 1).await.ok()?;
        let records = lags.values().filter_map(|it| it.records).reduce(i64::saturating_add)?;
        let seconds = lags.values().filter_map(|it| it.seconds).reduce(f64::max)?;
        (seconds >= LATE_SECONDS).then_some(((seconds * 1000.0) as u64, records, &group.id))
    });
    let mut totals: Vec<_> =
        totals.buffer_unordered(8).take_until(sleep(GROUPS_TIME)).collect().await;
    totals.sort_by(|a, b| b.cmp(a));
    let mut findings = Vec::new();
    if let skipped @ 1.. = all.len() - totals.len() {
        let detail = format!("{} could not be examined in time", counted(skipped, "group"));
        findings.push(Finding::new("lag", "cluster", Status::Unknown, detail));
    }
    for (ms, records, id) in totals.into_iter().flatten() {
        let detail = format!("{} and {} behind", counted(records, "record"), duration(ms));
        findings.push(Finding::new("lag", format!("group {id}"), Status::Warning, detail));
    }
    findings
}
