//! The commands that lead to deletions: of backups, of unused objects and of expired records.

use jiff::Timestamp;
use serde_json::json;
use synod_wire::backup::{ArchiveStatus, BackupCommand as Command, CleanupReport, CleanupRequest};

use super::args::{AdoptArgs, CleanupArgs, DeleteArgs, ResumeArgs, TakeOverArgs};
use super::{send, send_again};
use crate::inspection::retention::Preview;
use crate::terminal::amounts::counted;
use crate::terminal::each::{Outcome, for_each};
use crate::terminal::output::{Failure, all_well, complain, print, print_table};
use crate::terminal::progress::Progress;
use crate::terminal::prompt::{confirm, confirm_on_terminal};

pub(super) async fn delete(
    DeleteArgs { names, force, yes, admin: args }: DeleteArgs,
) -> Result<(), Failure> {
    let admin = &args.admin().await?;
    let mut consequence =
        format!("This deletes {} for good: {}.", counted(names.len(), "backup"), names.join(", "));
    if let Ok(ArchiveStatus { last_backup: Some(last), .. }) =
        send(admin, Command::ArchiveStatus).await
        && (names.contains(&last.name)
            || names.contains(&format!("{}@{}", last.name, last.cluster_id)))
    {
        consequence += &format!(" {} is the newest complete backup of this cluster.", last.name);
    }
    confirm_on_terminal(yes, &consequence)?;
    for_each(args.json, "backup", &names, |backup| async move {
        admin.backup_command(Command::DeleteBackup { backup, force }).await?;
        Ok(Outcome::Deleted)
    })
    .await
}

pub(super) async fn adopt(AdoptArgs { cluster, yes, admin }: AdoptArgs) -> Result<(), Failure> {
    confirm(yes, &format!("If cluster {cluster} still exists, it may lose its tiered records."))?;
    admin.admin().await?.backup_command(Command::AdoptCluster(cluster.clone())).await?;
    admin.show(&json!({ "adopted": cluster }), |_| print(&format!("adopted cluster {cluster}\n")))
}

pub(super) async fn take_over(TakeOverArgs { yes, admin }: TakeOverArgs) -> Result<(), Failure> {
    confirm(
        yes,
        "All other copies of this cluster will stop uploading, and lose the tiered records that \
         this one does not need.",
    )?;
    admin.admin().await?.backup_command(Command::TakeOverObjectStore).await?;
    admin.show(&json!({ "taken_over": true }), |_| print("took over the object store\n"))
}

pub(super) async fn cleanup(
    CleanupArgs { dry_run, full, admin: args }: CleanupArgs,
) -> Result<(), Failure> {
    let admin = args.admin().await?;
    let request = CleanupRequest { id: Timestamp::now().as_nanosecond() as u64, dry_run, full };
    let mut progress = Progress::new("objects", None);
    let report: CleanupReport = loop {
        // The broker waits a second before it responds without a report.
        match send_again(&admin, Command::CleanObjectStore(request)).await? {
            Some(report) => break report,
            None => progress.draw(|| "searching for unused objects".into()),
        }
    };
    progress.clear();
    args.show(&report, |it| print_cleanup(it, dry_run))?;
    all_well(report.problems)
}

fn print_cleanup(
    CleanupReport { directories, .. }: &CleanupReport,
    dry_run: bool,
) -> Result<(), Failure> {
    if !directories.is_empty() {
        let rows = directories
            .iter()
            .map(|it| [it.name.clone(), it.deleted.to_string(), it.waiting.to_string()]);
        print_table(
            ["DIRECTORY", if dry_run { "DUE" } else { "DELETED" }, "WAITING"],
            &Vec::from_iter(rows),
        )?;
    }
    print(&format!(
        "{} {}; {} unused, but within object_store.cleanup_grace_period\n",
        if dry_run { "would delete" } else { "deleted" },
        counted(directories.iter().map(|it| it.deleted).sum::<u64>(), "object"),
        directories.iter().map(|it| it.waiting).sum::<u64>(),
    ))
}

pub(super) async fn resume_retention(
    ResumeArgs { dry_run, yes, admin: args }: ResumeArgs,
) -> Result<(), Failure> {
    let admin = args.admin().await?;
    let status: ArchiveStatus = send(&admin, Command::ArchiveStatus).await?;
    let Some(warnings) = status.paused_retention else {
        let report = json!({ "paused": false, "expiring": {}, "warnings": [] });
        return args.show(&report, |_| print("retention is not paused\n"));
    };
    warnings.iter().for_each(|it| complain(&format!("warning: {it}")));
    let preview = Preview::of_current_limits(&admin).await;
    if !dry_run {
        confirm_on_terminal(yes, "Retention deletes the records that have expired, for good.")?;
        admin.backup_command(Command::ResumeRetention).await?;
    }
    let report = json!({ "paused": dry_run, "expiring": preview, "warnings": warnings });
    args.show(&report, |_| {
        print(if dry_run { "would resume retention\n" } else { "resumed retention\n" })
    })
}
