//! Begins a backup or a restore, and follows it.

use synod_wire::backup::{ArchiveStatus, BackupCommand as Command, JobState, JobStatus};

use super::show::amount;
use super::{POLL_INTERVAL, send, send_again};
use crate::access::admin_args::AdminArgs;
use crate::terminal::amounts::bytes;
use crate::terminal::output::{Failure, all_well, complain, print, shown};
use crate::terminal::plan::{self, Exact};
use crate::terminal::progress::Progress;

pub(super) async fn begin(args: &AdminArgs, command: Command, waits: bool) -> Result<(), Failure> {
    let admin = args.admin().await?;
    let mut job: JobStatus = send(&admin, command).await?;
    let mut progress = Progress::new("bytes", None);
    let mut last_problem = None;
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
    job.notes
        .iter()
        .filter(|_| job.state != JobState::Failed || job.partial)
        .for_each(|note| complain(note));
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

pub(super) async fn cancel(args: &AdminArgs) -> Result<(), Failure> {
    let admin = args.admin().await?;
    let make = async |_: Option<&_>| {
        let ArchiveStatus { jobs, .. } = send(&admin, Command::ArchiveStatus).await?;
        let job = jobs.into_iter().find(|job| job.state == JobState::Running);
        let job = job.ok_or_else(|| Failure::failed("no backup or restore is running"))?;
        let consequence = format!("The {} ends without a result.", job.title);
        Ok(Exact { facts: job.id, consequence, conflict: "that job has ended" })
    };
    if plan::is_shown(true) {
        plan::agree(true, make).await?;
    }
    let job: JobStatus = send(&admin, Command::CancelArchiveJob).await?;
    args.show(&job, |job| print(&format!("cancelled the {}\n", job.title)))
}
