//! Begins a backup after each `backup.interval`, and deletes those beyond `backup.retention`.

use synod_cluster::config::StoreAccess;
use synod_cluster::controller::archive::ArchiveRequest;
use synod_cluster::metadata::archive::{Catalog, Task};
use synod_wire::backup::BackupInfo;

use crate::context::{Archive, millis};
use crate::fault::{Fault, Result, unavailable};

/// The longest time between two checks, and the first delay after a failed backup, in periods.
const CHECK_PERIODS: u64 = 60;

#[derive(Default)]
pub(super) struct Schedule {
    next_ms: u64,
    /// The backup that was begun last, until its result is known.
    begun: Option<String>,
    failure_count: u32,
    /// What was logged last.
    problem: Option<String>,
}

impl Schedule {
    /// Called on the controller's broker while no job runs.
    pub(super) async fn check(&mut self, archive: &Archive) {
        let interval_ms = millis(archive.config.backup.interval);
        let period_ms = archive.limits.period_ms;
        let now_ms = archive.now().mono_ms;
        let image = archive.image();
        if let Some(name) = self.begun.take() {
            let is_made = image.catalog().backups.iter().any(|backup| backup.info.name == name);
            self.failure_count = if is_made { 0 } else { self.failure_count + 1 };
            let delay_ms = backoff_ms(self.failure_count, period_ms).min(interval_ms);
            self.next_ms = self.next_ms.max(now_ms + delay_ms);
        }
        let is_enabled = interval_ms > 0 && archive.access != StoreAccess::ReadOnly;
        // A new cluster has nothing to save, and may be about to be restored.
        if !is_enabled || now_ms < self.next_ms || image.topic_count() == 0 {
            return;
        }
        if archive.is_cleanup_waiting.get() {
            return;
        }
        self.next_ms =
            now_ms + (interval_ms / CHECK_PERIODS).clamp(period_ms, CHECK_PERIODS * period_ms);
        let expired = expire(archive).await;
        let begun = self.begin_if_due(archive, interval_ms).await;
        let problem = begun.and(expired).err().map(|fault| fault.to_string());
        if let Some(reason) = problem.as_ref().filter(|_| problem != self.problem) {
            tracing::warn!(reason, "cannot begin or delete a scheduled backup; retrying");
        }
        self.problem = problem;
    }

    async fn begin_if_due(&mut self, archive: &Archive, interval_ms: u64) -> Result {
        let image = archive.image();
        let now_ms = archive.now().wall_ms;
        let last = image.catalog().backups.iter().rfind(|backup| backup.info.scheduled);
        // A backup that a wrong clock has dated in the future must not stop the schedule.
        if last.is_some_and(|last| last.info.time_ms.abs_diff(now_ms) < interval_ms) {
            return Ok(());
        }
        let time = jiff::Timestamp::from_millisecond(now_ms).map_err(unavailable)?;
        let name = time.strftime("auto-%Y%m%d-%H%M%S").to_string();
        let task = Task::Backup { name: name.clone(), is_full: false, is_scheduled: true };
        archive.decide(ArchiveRequest::Begin(Box::new(task))).await?;
        self.begun = Some(name);
        archive.expect(|| archive.image().catalog().state.job.is_some()).await
    }
}

/// Doubles with each failure, up to about an hour.
fn backoff_ms(failure_count: u32, period_ms: u64) -> u64 {
    failure_count
        .checked_sub(1)
        .map_or(0, |doublings| (CHECK_PERIODS * period_ms) << doublings.min(6))
}

async fn expire(archive: &Archive) -> Result {
    let config = &archive.config.backup;
    let image = archive.image();
    let retention_ms = millis(image.backup_retention(config.retention));
    let oldest_ms = archive.now().expiry_ms().saturating_sub_unsigned(retention_ms);
    let is_verifying = config.verify_size_per_day.0 > 0;
    let mut result = Ok(());
    for info in expired(image.catalog(), oldest_ms, is_verifying) {
        if archive.access == StoreAccess::NoDelete {
            // It stays in the store, and no longer counts towards the limit of backups.
            archive.forget_backup(info).await?;
            continue;
        }
        match archive.delete_backup(info, false).await {
            Ok(()) => tracing::info!(backup = info.name, "deleted a backup after backup.retention"),
            in_use @ Err(Fault::Rejected(_)) => result = in_use,
            failed => return failed,
        }
    }
    result
}

/// Three scheduled backups stay however old they are: the newest, the newest complete one, and the
/// newest that a verification has found intact.
fn expired(catalog: &Catalog, oldest_ms: i64, is_verifying: bool) -> Vec<&BackupInfo> {
    let scheduled =
        || catalog.backups.iter().map(|backup| &backup.info).filter(|info| info.scheduled);
    let kept = [
        scheduled().next_back().map(|info| info.id),
        catalog.complete_backups().rfind(|info| info.scheduled).map(|info| info.id),
        catalog.state.intact_backup.filter(|_| is_verifying),
    ];
    scheduled().filter(|info| info.time_ms < oldest_ms && !kept.contains(&Some(info.id))).collect()
}

#[cfg(test)]
mod tests {
    use synod_cluster::metadata::archive::Backup;

    use super::*;

    /// One letter for each backup: complete, partial, corrupt, intact or manual.
    fn catalog(letters: &str) -> Catalog {
        let mut catalog = Catalog::default();
        for (id, letter) in (0..).zip(letters.chars()) {
            let lacks = (letter == 'p').then(String::new);
            let info = BackupInfo {
                id,
                time_ms: id as i64,
                scheduled: letter != 'm',
                lacks,
                ..Default::default()
            };
            catalog.backups.push(Backup { info, ..Backup::default() }.into());
            catalog.state.corrupt_backups.extend((letter == 'd').then_some(id));
            if letter == 'i' {
                catalog.state.intact_backup = Some(id);
            }
        }
        catalog
    }

    #[test]
    fn worse_backups_never_displace_the_last_good_one() {
        for (letters, oldest_ms, is_verifying, expected) in [
            ("cccc", 2, true, &[0, 1][..]),
            ("ccc", 9, true, &[0, 1]),
            ("mccm", 9, true, &[1]),
            ("ccpp", 9, true, &[0, 2]),
            ("cdd", 9, true, &[1]),
            ("cicc", 9, true, &[0, 2]),
            ("cicc", 9, false, &[0, 1, 2]),
        ] {
            let catalog = catalog(letters);
            let ids = expired(&catalog, oldest_ms, is_verifying).into_iter().map(|info| info.id);
            assert_eq!(Vec::from_iter(ids), expected, "{letters}");
        }
    }

    #[test]
    fn delay_after_failures_doubles_up_to_a_limit() {
        assert_eq!(
            [0, 1, 2, 7, u32::MAX].map(|count| backoff_ms(count, 1)),
            [0, 60, 120, 3840, 3840]
        );
    }
}
