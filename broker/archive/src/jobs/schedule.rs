//! Begins a backup after each `backup.interval`, and deletes those beyond `backup.retention`.

use synod_node::controller::archive::ArchiveRequest;
use synod_node::metadata::archive::Task;

use crate::context::{Archive, millis};
use crate::fault::{Result, unavailable};

/// The longest time between two checks, in periods.
const CHECK_PERIODS: u64 = 60;

#[derive(Default)]
pub(super) struct Schedule {
    next_ms: u64,
    /// What was logged last.
    problem: Option<String>,
}

impl Schedule {
    /// Called on the controller's broker while no job runs.
    pub(super) async fn check(&mut self, archive: &Archive) {
        let (interval_ms, now_ms) = (millis(archive.config.backup.interval), archive.now().mono_ms);
        // A new cluster has nothing to save, and may be about to be restored.
        if interval_ms == 0 || now_ms < self.next_ms || archive.image().topic_count() == 0 {
            return;
        }
        let period_ms = archive.limits.period_ms;
        self.next_ms =
            now_ms + (interval_ms / CHECK_PERIODS).clamp(period_ms, CHECK_PERIODS * period_ms);
        let problem = expire(archive)
            .await
            .and(begin_if_due(archive, interval_ms).await)
            .err()
            .map(|it| it.to_string());
        if let Some(reason) = problem.as_ref().filter(|_| problem != self.problem) {
            tracing::warn!(reason, "cannot begin or delete a scheduled backup; retrying");
        }
        self.problem = problem;
    }
}

async fn begin_if_due(archive: &Archive, interval_ms: u64) -> Result {
    let (image, now_ms) = (archive.image(), archive.now().wall_ms);
    let last = image.catalog().backups.iter().rfind(|it| it.info.scheduled);
    // A backup that a wrong clock has dated in the future must not stop the schedule.
    if last.is_some_and(|it| it.info.time_ms.abs_diff(now_ms) < interval_ms) {
        return Ok(());
    }
    let time = jiff::Timestamp::from_millisecond(now_ms).map_err(unavailable)?;
    let name = time.strftime("auto-%Y%m%d-%H%M%S").to_string();
    archive
        .decide(ArchiveRequest::Begin(Box::new(Task::Backup {
            name,
            is_full: false,
            is_scheduled: true,
        })))
        .await
}

/// The newest scheduled backup stays, however old it is.
async fn expire(archive: &Archive) -> Result {
    let oldest_ms =
        archive.now().expiry_ms().saturating_sub_unsigned(millis(archive.config.backup.retention));
    let (image, mut result) = (archive.image(), Ok(()));
    let older = image.catalog().backups.iter().filter(|it| it.info.scheduled).rev().skip(1);
    for backup in older.filter(|it| it.info.time_ms < oldest_ms) {
        match archive.delete_backup(&backup.info, false).await {
            Ok(()) => {
                tracing::info!(backup = backup.info.name, "deleted a backup after backup.retention")
            }
            in_use @ Err(crate::Fault::Rejected(_)) => result = in_use,
            failed => return failed,
        }
    }
    result
}
