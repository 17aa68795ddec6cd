//! Prints the list of backups and the status.

use jiff::Timestamp;
use synod_wire::backup::{ArchiveStatus, BackupInfo, JobStatus};

use crate::terminal::amounts::{bytes, duration};
use crate::terminal::output::{Failure, complain, print, print_table, shown};

pub(super) fn amount(done: u64, total: u64) -> String {
    format!("{} of {}", bytes(Some(done)), bytes(Some(total)))
}

fn time(ms: i64) -> String {
    shown(Timestamp::from_millisecond(ms).ok().filter(|_| ms > 0).map(|it| format!("{it:.0}")))
}

fn state(backup: &BackupInfo) -> String {
    match (&backup.problem, &backup.lacks) {
        (Some(_), _) => "corrupt".into(),
        (None, Some(lacks)) => format!("partial: lacks records of {lacks}"),
        (None, None) => "complete".into(),
    }
}

pub(super) fn print_list(backups: &[BackupInfo]) -> Result<(), Failure> {
    backups.iter().filter_map(|it| it.problem.as_deref()).for_each(complain);
    let row = |it: &BackupInfo| {
        [
            it.name.clone(),
            time(it.time_ms),
            it.topics.to_string(),
            bytes(Some(it.bytes)),
            it.cluster_id.clone(),
            state(it),
        ]
    };
    print_table(
        ["NAME", "TIME", "TOPICS", "SIZE", "CLUSTER", "STATE"],
        &Vec::from_iter(backups.iter().map(row)),
    )
}

pub(super) fn print_status(status: &ArchiveStatus) -> Result<(), Failure> {
    let last = status.last_backup.as_ref().map(|it| format!("{} at {}", it.name, time(it.time_ms)));
    print(&format!(
        "object store  {}\nschedule      {}\nlast backup   {}\n",
        status.url.as_deref().unwrap_or("none; set object_store.url"),
        status
            .interval_ms
            .map_or("none; set backup.interval".into(), |it| format!("every {}", duration(it))),
        last.as_deref().unwrap_or("none"),
    ))?;
    if status.paused_retention.is_some() {
        print(
            "retention     paused by a restore or repair; see `synod backup resume-retention`\n",
        )?;
    }
    status.problems.iter().for_each(|it| complain(it));
    if !status.jobs.is_empty() {
        let row = |it: &JobStatus| {
            let state = if it.partial {
                "partial".into()
            } else if it.is_cancelled() {
                "cancelled".into()
            } else {
                format!("{:?}", it.state).to_lowercase()
            };
            let detail = it.problem.clone().unwrap_or_else(|| it.notes.join("; "));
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
