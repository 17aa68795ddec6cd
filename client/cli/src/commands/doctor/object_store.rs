//! Findings about backups, and the test that all brokers can use the object store.

use jiff::Timestamp;
use synod_client::admin::Admin;
use synod_wire::backup::{ArchiveStatus, BackupCommand, JobState};

use super::cluster_finding;
use super::finding::{Finding, Status, judge};
use crate::commands::backup::send;
use crate::terminal::amounts::duration;
use crate::terminal::output::Failure;

/// Without a schedule, a backup is old after twice this time.
const BACKUP_INTERVAL_MS: u64 = 86_400_000;

/// The findings that the console shows too. They cost no request to the store.
pub(super) async fn backups(admin: &Admin) -> Vec<Finding> {
    let request = admin.backup_command(BackupCommand::ArchiveStatus);
    judge("backup", "cluster", request, |json| match serde_json::from_str(&json) {
        Ok(status) => of_status(&status, Timestamp::now().as_millisecond()),
        Err(error) => vec![cluster_finding("backup", Status::Unknown, error.to_string())],
    })
    .await
}

fn of_status(status: &ArchiveStatus, now_ms: i64) -> Vec<Finding> {
    let paused = status.paused_retention.as_ref().map(|_| {
        "retention is paused by a restore or repair, so the disks fill up; see `synod backup \
         resume-retention --dry-run`"
            .into()
    });
    let warnings = [job_problem(status), old_backup(status, now_ms), paused].into_iter().flatten();
    let problems =
        status.problems.iter().map(|it| cluster_finding("backup", Status::Problem, it.clone()));
    problems.chain(warnings.map(|it| cluster_finding("backup", Status::Warning, it))).collect()
}

fn job_problem(status: &ArchiveStatus) -> Option<String> {
    let job = status.jobs.iter().find(|job| !job.is_cancelled())?;
    let state = match job.state {
        JobState::Failed => "has failed",
        JobState::Running if job.problem.is_some() => "is retrying",
        _ => return None,
    };
    Some(format!(
        "the {} {state}: {}",
        job.title,
        job.problem.as_deref().unwrap_or("no cause is known")
    ))
}

fn old_backup(status: &ArchiveStatus, now_ms: i64) -> Option<String> {
    let interval_ms = status.interval_ms.filter(|it| *it > 0);
    let Some(last) = &status.last_backup else {
        return interval_ms.map(|_| "no scheduled backup is complete yet".into());
    };
    let age_ms = u64::try_from(now_ms.saturating_sub(last.time_ms)).ok()?;
    (age_ms / 2 > interval_ms.unwrap_or(BACKUP_INTERVAL_MS))
        .then(|| format!("the newest backup is {} old", duration(age_ms)))
}

/// Finds nothing in a cluster without a store.
pub(super) async fn examine(admin: &Admin) -> Vec<Finding> {
    let Ok(ArchiveStatus { url: Some(url), access, .. }) =
        send(admin, BackupCommand::ArchiveStatus).await
    else {
        return Vec::new();
    };
    let problems = match send(admin, BackupCommand::CheckObjectStore).await {
        Ok(problems) => problems,
        Err(Failure::Failed(reason)) => vec![reason],
        Err(_) => vec!["the check has failed".into()],
    };
    let actions = match &*access {
        "read-only" => "list",
        "no-delete" => "write, list and read",
        _ => "write, list, read and delete",
    };
    let ok = problems
        .is_empty()
        .then(|| (Status::Ok, format!("all running brokers can {actions} in {url}")));
    let all = problems.into_iter().map(|it| (Status::Problem, it)).chain(ok);
    all.map(|(status, detail)| cluster_finding("object-store", status, detail)).collect()
}

#[test]
fn backup_is_old_after_two_intervals() {
    let mut status = ArchiveStatus::default();
    assert_eq!(old_backup(&status, 0), None);
    status.interval_ms = Some(60_000);
    assert!(old_backup(&status, 0).is_some());
    status.last_backup = Some(Default::default());
    assert_eq!(old_backup(&status, 120_000), None);
    assert!(old_backup(&status, 180_000).is_some_and(|it| it.contains(&duration(180_000))));
}
