//! What needs attention although the cluster may be healthy. What the user may not see is omitted.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use maud::html;
use synod_client::admin::Admin;
use synod_client::cli::reports::Queue;
use synod_client::cli::{CommandLine, PendingLetters};
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::wire::backup::{ArchiveStatus, JobState};
use tokio::time::sleep;

use super::activity::{Activities, Activity};
use crate::pages::groups;
use crate::pages::queues::DEAD_LETTER_TOPIC;
use crate::pages::view::{View, now_ms, signed};
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::format::{bytes, counted, duration};
use crate::ui::{self, Page, Tone};

/// The age from which an unconsumed record or a waiting job is reported.
const LATE_MS: i64 = 60_000;

/// Without a schedule, a backup is old after twice this time.
const BACKUP_INTERVAL_MS: i64 = 86_400_000;

/// Time for examining consumer groups.
const GROUPS_TIME: Duration = Duration::from_secs(2);

/// Most findings of each kind.
const SHOWN: usize = 5;

struct Finding {
    kind: &'static str,
    subject: String,
    link: String,
    text: String,
}

impl Finding {
    fn new(kind: &'static str, page: &str, id: impl ToString, text: String) -> Self {
        let id = id.to_string();
        Self { kind, subject: format!("{page} {id}"), link: link(page, &[("id", &id)]), text }
    }
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let admin = request.background_admin().await?;
    let disks = disks(&admin).await;
    let status = View::<ArchiveStatus>::load(&request, CommandLine::new("backup status"));
    let (status, queues, lags) = tokio::join!(status, queues(&request, &admin), lags(&admin));
    let backup = status.ok().and_then(|it| backup_problem(&it.report, now_ms()));
    let backup = Vec::from_iter(backup.map(|it| Finding::new("Backup", "backups", "", it)));
    let all = [disks, backup, queues, lags];
    let list = html! {
        ul .findings {
            @for findings in &all {
                @for it in findings.iter().take(SHOWN) {
                    li {
                        (ui::badge(Tone::Warning, it.kind))
                        p .sentence { a href=(it.link) { (ui::text(it.subject.trim_end())) } ": " (it.text) }
                    }
                }
                @if findings.len() > SHOWN { li .muted { "and " (findings.len() - SHOWN) " more" } }
            }
        }
    };
    let card = all.iter().any(|it| !it.is_empty()).then(|| ui::card("Needs attention", list));
    Ok(Page::new("./", "Overview", html! { #attention .region { (card.unwrap_or_default()) } })
        .into())
}

async fn disks(admin: &Admin) -> Vec<Finding> {
    let brokers = admin.registered_brokers().await.unwrap_or_default();
    let activities = Activities::request(admin.cluster(), &brokers).await.0.into_iter();
    activities
        .filter_map(|(id, it)| Some(Finding::new("Disk", "broker", id, disk_problem(it)?)))
        .collect()
}

fn disk_problem(activity: Activity) -> Option<String> {
    let space = activity.disk_free_bytes.zip(activity.disk_bytes).filter(|it| it.0 < it.1 / 10);
    let describe = |(free, all)| format!("only {} of {} are free", bytes(free), bytes(all));
    activity.disk_fault.or(space.map(describe))
}

fn backup_problem(status: &ArchiveStatus, now_ms: i64) -> Option<String> {
    if let Some(job) = status.jobs.first().filter(|it| it.state == JobState::Failed) {
        return Some(format!("the {} has failed", job.title));
    }
    let interval = status.interval_ms.and_then(signed).filter(|it| *it > 0);
    let Some(last) = &status.last_backup else {
        return interval.map(|_| "no scheduled backup is complete yet".into());
    };
    let age = now_ms - last.time_ms;
    (age / 2 > interval.unwrap_or(BACKUP_INTERVAL_MS))
        .then(|| format!("the newest is {} old", duration(age)))
}

async fn queues(request: &Request, admin: &Admin) -> Vec<Finding> {
    let (view, mut findings) =
        (View::<Vec<Queue>>::load(request, CommandLine::new("queue list")).await, Vec::new());
    for Queue { group, counts, members, .. } in view.iter().flat_map(|it| &*it.report) {
        let is_late = counts.oldest_seconds.is_none_or(|it| it * 1000.0 >= LATE_MS as f64);
        // Workers that use HTTP are not members.
        if let Some(waiting @ 1..) = counts.waiting
            && is_late
            && members.is_empty()
            && counts.in_flight < Some(1)
        {
            let text = format!("{} waiting, and no worker", counted(waiting, "job"));
            findings.push(Finding::new("No worker", "queue", group, text));
        }
        if counts.dead > Some(0) && has_dead_letters(admin, group).await == Some(true) {
            let finding = Finding::new(
                "Dead letters",
                "queue",
                group,
                "failed jobs wait to be retried or discarded".into(),
            );
            findings.push(Finding { link: link("dead-letters", &[("id", group)]), ..finding });
        }
    }
    findings
}

async fn has_dead_letters(admin: &Admin, queue: &str) -> Option<bool> {
    let mut configs = admin.group_configs(queue).await.ok()?.into_iter();
    let topic =
        configs.find(|it| it.name == DEAD_LETTER_TOPIC)?.value.filter(|it| !it.is_empty())?;
    let pending = PendingLetters::load(admin, queue, &topic).await.ok()?;
    let keys = Vec::from_iter(pending.keys().map(|it| TopicPartition::new(&*topic, *it)));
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
        let (records, ms) = groups::totals(&admin.group_lag(&group.id, [].into(), 1).await.ok()?);
        Some((ms.filter(|it| *it >= LATE_MS)?, records?, &group.id))
    });
    let mut totals: Vec<_> =
        totals.buffer_unordered(8).take_until(sleep(GROUPS_TIME)).collect().await;
    totals.sort_by(|a, b| b.cmp(a));
    let skipped = Some(all.len() - totals.len()).filter(|it| *it > 0);
    let skipped = skipped
        .map(|it| Finding::new("Lag", "groups", "", format!("{it} were not examined in time")));
    let late = totals.into_iter().flatten().map(|(ms, records, id)| {
        Finding::new(
            "Lag",
            "group",
            id,
            format!("{} and {} behind", counted(records, "record"), duration(ms)),
        )
    });
    skipped.into_iter().chain(late).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};
    use synod_client::wire::backup::BackupInfo;

    use super::*;

    #[test]
    fn filling_and_stalled_disks_are_reported() {
        let problem = |free, fault: Option<&str>| {
            let activity =
                json!({"disk_bytes": 1000, "disk_free_bytes": free, "disk_fault": fault});
            disk_problem(from_value(activity).expect("valid"))
        };
        assert_eq!(problem(100, None), None);
        assert_eq!(problem(99, None).as_deref(), Some("only 99 B of 1000 B are free"));
        assert_eq!(problem(500, Some("stalled")).as_deref(), Some("stalled"));
    }

    #[test]
    fn backup_is_old_after_two_intervals() {
        let mut status = ArchiveStatus::default();
        assert_eq!(backup_problem(&status, 0), None);
        status.interval_ms = Some(60_000);
        assert!(backup_problem(&status, 0).is_some());
        status.last_backup = Some(BackupInfo::default());
        assert_eq!(backup_problem(&status, 120_000), None);
        assert_eq!(backup_problem(&status, 180_000).as_deref(), Some("the newest is 3 min old"));
    }
}
