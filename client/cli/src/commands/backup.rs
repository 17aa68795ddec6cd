//! `synod backup …`

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use futures_util::future::LocalBoxFuture;
use jiff::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_client_core::Error;
use synod_client_core::admin::Admin;
use synod_wire::backup::{
    ArchiveStatus, BackupCommand as Command, BackupInfo, JobState, JobStatus, Verified,
};

use crate::access::admin_args::AdminArgs;
use crate::terminal::amounts::{bytes, counted, duration};
use crate::terminal::each::{Outcome, for_each};
use crate::terminal::output::{Failure, all_well, complain, conclude, print, print_table, shown};
use crate::terminal::progress::Progress;
use crate::terminal::prompt::confirm;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a command that follows a job tolerates an unreachable cluster.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// What to do with the backups in the object store.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum BackupCommand {
    /// Back up the whole cluster while it runs, uploading only what is new
    Create(CreateArgs),
    /// List the backups in the object store, including those of other clusters
    #[command(visible_alias = "ls")]
    List(AdminArgs),
    /// Show the running backup or restore, the latest ones, and the tiered topics
    Status(AdminArgs),
    /// Read all objects of a backup, and name those that are missing or corrupt
    Verify(VerifyArgs),
    /// Restore one topic into this cluster; `synod serve --restore` restores a whole cluster
    Restore(RestoreArgs),
    /// Cancel the running backup or restore
    Cancel(AdminArgs),
    /// Delete backups, and then the objects that nothing else needs
    Delete(DeleteArgs),
    /// Take over the backups and objects of a cluster that no longer exists
    Adopt(AdoptArgs),
}

/// Arguments of `backup create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Name of the new backup
    name: String,
    /// Wait until the backup is complete, and fail if it fails
    #[arg(long)]
    wait: bool,
    /// Upload everything again, except for tiered topics
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `backup verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// Name of the backup, or NAME@CLUSTER
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `backup restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Name of the backup, or NAME@CLUSTER
    name: String,
    /// Topic in the backup
    #[arg(long)]
    topic: String,
    /// Name of the restored topic, which must not exist [default: the same]
    #[arg(long = "as", value_name = "NEW")]
    new_name: Option<String>,
    /// Return once the restore has begun
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `backup delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Names of the backups, or NAME@CLUSTER
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Delete a backup even if a restored cluster reads its tiered topics from it
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `backup adopt`.
#[derive(Debug, Args)]
pub struct AdoptArgs {
    /// Id of the old cluster, as `backup list` shows it
    #[arg(allow_hyphen_values = true)]
    cluster: String,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl BackupCommand {
    /// As [`ClientCommand::run`](crate::ClientCommand::run).
    pub fn run(self) -> LocalBoxFuture<'static, ExitCode> {
        Box::pin(async move { conclude(run(self).await) })
    }
}

pub(crate) async fn run(command: BackupCommand) -> Result<(), Failure> {
    match command {
        BackupCommand::Create(CreateArgs { name, wait, full, admin }) => {
            begin(&admin, Command::CreateBackup { name, full }, wait).await
        }
        BackupCommand::Restore(RestoreArgs { name: backup, topic, new_name, no_wait, admin }) => {
            let name = new_name.unwrap_or_else(|| topic.clone());
            begin(&admin, Command::RestoreTopic { backup, topic, name }, !no_wait).await
        }
        BackupCommand::List(args) => {
            let backups: Vec<BackupInfo> = send(&args.admin().await?, Command::ListBackups).await?;
            args.report(backups, |it| print_list(it))
        }
        BackupCommand::Status(args) => {
            args.report(send(&args.admin().await?, Command::ArchiveStatus).await?, print_status)
        }
        BackupCommand::Verify(args) => verify(&args).await,
        BackupCommand::Cancel(args) => {
            let job: JobStatus = send(&args.admin().await?, Command::CancelArchiveJob).await?;
            args.show(&job, |it| print(&format!("cancelled the {}\n", it.title)))
        }
        BackupCommand::Delete(DeleteArgs { names, force, admin: args }) => {
            let admin = &args.admin().await?;
            for_each(args.json, "backup", &names, |backup| async move {
                admin.backup_command(Command::DeleteBackup { backup, force }).await?;
                Ok(Outcome::Deleted)
            })
            .await
        }
        BackupCommand::Adopt(AdoptArgs { cluster, yes, admin }) => {
            confirm(
                yes,
                &format!("If cluster {cluster} is still running, it will lose its tiered records."),
            )?;
            admin.admin().await?.backup_command(Command::AdoptCluster(cluster.clone())).await?;
            admin.show(&serde_json::json!({ "adopted": cluster }), |_| {
                print(&format!("adopted cluster {cluster}\n"))
            })
        }
    }
}

pub(crate) async fn send<T: DeserializeOwned>(
    admin: &Admin,
    command: Command,
) -> Result<T, Failure> {
    serde_json::from_str(&admin.backup_command(command).await?).map_err(Failure::failed)
}

/// Repeats a command that changes nothing while the controller fails over.
async fn send_again<T: DeserializeOwned>(admin: &Admin, command: Command) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match admin.backup_command(command.clone()).await {
            Err(error)
                if !matches!(error, Error::Broker { .. }) && began.elapsed() < OUTAGE_TIMEOUT =>
            {
                tokio::time::sleep(10 * POLL_INTERVAL).await
            }
            result => return serde_json::from_str(&result?).map_err(Failure::failed),
        }
    }
}

async fn begin(args: &AdminArgs, command: Command, waits: bool) -> Result<(), Failure> {
    let admin = args.admin().await?;
    let (mut job, mut progress, mut last_problem) =
        (send::<JobStatus>(&admin, command).await?, Progress::new("bytes", None), None);
    while waits && job.state == JobState::Running {
        if let Some(problem) = job.problem.as_ref().filter(|_| last_problem.is_none()) {
            progress.clear();
            complain(&format!("{problem}; retrying"));
        }
        last_problem.clone_from(&job.problem);
        progress.show_part(
            job.done_bytes,
            job.total_bytes,
            &amount(job.done_bytes, job.total_bytes),
        );
        tokio::time::sleep(POLL_INTERVAL).await;
        let ArchiveStatus { jobs, .. } = send_again(&admin, Command::ArchiveStatus).await?;
        if jobs.last().is_some_and(|it| it.id > job.id) {
            return Err(Failure::failed(format!(
                "the {} has ended, but its result is no longer known",
                job.title
            )));
        }
        job = jobs.into_iter().find(|it| it.id == job.id).unwrap_or(job);
    }
    progress.clear();
    job.notes.iter().filter(|_| job.state != JobState::Failed).for_each(|note| complain(note));
    args.show(&job, |JobStatus { title, state, total_bytes, .. }| match state {
        JobState::Running => {
            print(&format!("the {title} has begun; follow it with `synod backup status`\n"))
        }
        JobState::Succeeded => {
            print(&format!("the {title} is complete: {}\n", bytes(Some(*total_bytes))))
        }
        JobState::Failed => Ok(()),
    })?;
    all_well(
        (job.state == JobState::Failed)
            .then(|| format!("the {} has failed: {}", job.title, shown(job.problem))),
    )
}

#[derive(Default, Serialize)]
struct Verification {
    objects: u64,
    bytes: u64,
    problems: Vec<String>,
}

async fn verify(VerifyArgs { name, admin: args }: &VerifyArgs) -> Result<(), Failure> {
    let (admin, mut progress) = (args.admin().await?, Progress::new("bytes", None));
    let (mut all, mut next) = (Verification::default(), Some((0, 0)));
    while let Some(from) = next {
        let part: Verified =
            send_again(&admin, Command::VerifyBackup { backup: name.clone(), from }).await?;
        (all.objects, all.bytes, next) =
            (all.objects + part.objects, all.bytes + part.bytes, part.next);
        all.problems.extend(part.problems);
        progress.show_part(all.bytes, part.total_bytes, &amount(all.bytes, part.total_bytes));
    }
    progress.clear();
    args.show(&all, |it| match it.problems.is_empty() {
        true => print(&format!(
            "backup {name} is intact: {}, {}\n",
            counted(it.objects, "object"),
            bytes(Some(it.bytes))
        )),
        false => {
            print_table(["PROBLEM"], &Vec::from_iter(it.problems.iter().map(|it| [it.clone()])))
        }
    })?;
    all_well((!all.problems.is_empty()).then(|| {
        format!(
            "backup {name} has {}; later backups may share these objects, so make one with --full",
            counted(all.problems.len(), "problem")
        )
    }))
}

fn amount(done: u64, total: u64) -> String {
    format!("{} of {}", bytes(Some(done)), bytes(Some(total)))
}

fn time(ms: i64) -> String {
    shown(Timestamp::from_millisecond(ms).ok().filter(|_| ms > 0).map(|it| format!("{it:.0}")))
}

fn print_list(backups: &[BackupInfo]) -> Result<(), Failure> {
    backups.iter().filter_map(|it| it.problem.as_deref()).for_each(complain);
    let row = |it: &BackupInfo| {
        [
            it.name.clone(),
            time(it.time_ms),
            it.topics.to_string(),
            bytes(Some(it.bytes)),
            it.cluster_id.clone(),
        ]
    };
    print_table(
        ["NAME", "TIME", "TOPICS", "SIZE", "CLUSTER"],
        &Vec::from_iter(backups.iter().map(row)),
    )
}

fn print_status(status: &ArchiveStatus) -> Result<(), Failure> {
    let last = status.last_backup.as_ref().map(|it| format!("{} at {}", it.name, time(it.time_ms)));
    print(&format!(
        "object store  {}\nschedule      {}\nlast backup   {}\n",
        status.url.as_deref().unwrap_or("none; set object_store.url"),
        status
            .interval_ms
            .map_or("none; set backup.interval".into(), |it| format!("every {}", duration(it))),
        last.as_deref().unwrap_or("none"),
    ))?;
    if !status.jobs.is_empty() {
        let row = |it: &JobStatus| {
            let (state, detail) = (
                format!("{:?}", it.state).to_lowercase(),
                it.problem.clone().unwrap_or_else(|| it.notes.join("; ")),
            );
            [
                it.title.clone(),
                time(it.started_ms),
                state,
                amount(it.done_bytes, it.total_bytes),
                detail,
            ]
        };
        print("\n")?;
        print_table(
            ["JOB", "STARTED", "STATE", "PROGRESS", "DETAIL"],
            &Vec::from_iter(status.jobs.iter().map(row)),
        )?;
    }
    if !status.tiered.is_empty() {
        let rows = status.tiered.iter().map(|(name, size)| [name.clone(), bytes(Some(*size))]);
        print("\n")?;
        print_table(["TIERED TOPIC", "IN THE STORE"], &Vec::from_iter(rows))?;
    }
    Ok(())
}
