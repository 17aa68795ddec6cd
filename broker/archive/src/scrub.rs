//! Checks in the background that this cluster's backups still exist, and reads the scheduled ones.
//! Backups share their objects, so without this one lost object could spoil them all unnoticed.

use synod_cluster::metadata::archive::{Backup, Catalog};
use synod_wire::backup::BackupInfo;

use crate::catalog::vanished_backup;
use crate::context::{Archive, millis, unless};
use crate::fault::{Fault, Result};

const DAY_MS: u128 = 86_400_000;

/// The delay after a failure of the store, in periods.
const RETRY_PERIODS: u64 = 60;

pub(crate) async fn run(archive: &Archive) {
    let is_active = || archive.controller_round().is_some();
    loop {
        archive.sleep(archive.limits.period_ms).await;
        if is_active() {
            let work =
                futures_util::future::join(look_for_vanished(archive), read_scheduled(archive));
            unless(archive.until(|| !is_active()), Box::pin(work)).await;
        }
    }
}

/// Looks after each backup, and as often as the cleanup runs.
async fn look_for_vanished(archive: &Archive) {
    let newest = || archive.image().catalog().backups.last().map(|backup| backup.info.id);
    let interval_ms = millis(archive.config.object_store.cleanup_interval);
    loop {
        let known = newest();
        let due_ms = archive.now().mono_ms.saturating_add(interval_ms);
        if known.is_some()
            && let Err(reason) = report_vanished(archive).await
        {
            tracing::warn!(%reason, "cannot check that the backups still exist; retrying later");
        }
        archive.sleep(archive.limits.period_ms).await;
        archive.until(|| newest() != known || archive.now().mono_ms >= due_ms).await;
    }
}

async fn report_vanished(archive: &Archive) -> Result {
    let mut suspects = archive.vanished_backups().await?;
    suspects.retain(|info| !archive.image().catalog().state.corrupt_backups.contains(&info.id));
    if suspects.is_empty() {
        return Ok(());
    }
    // A deletion removes the entry a moment before the metadata.
    archive.sleep(archive.timeout_ms()).await;
    for info in archive.vanished_backups().await?.iter().filter(|info| suspects.contains(info)) {
        archive.record_verified(info, false).await?;
        tracing::error!("{}", vanished_backup(info));
    }
    Ok(())
}

async fn read_scheduled(archive: &Archive) {
    let size_per_day = archive.config.backup.verify_size_per_day.0;
    let mut last = last_verified(archive.image().catalog());
    loop {
        archive.sleep(archive.limits.period_ms).await;
        let is_candidate = |info: &BackupInfo| info.scheduled && !archive.is_unfinished(info);
        let newest = archive
            .image()
            .catalog()
            .backups
            .iter()
            .rfind(|backup| is_candidate(&backup.info))
            .cloned();
        let Some(backup) =
            newest.filter(|backup| is_due(&backup.info, last.as_ref(), size_per_day))
        else {
            continue;
        };
        match read(archive, &backup).await {
            Ok(()) => last = Some(backup.info.clone()),
            Err(fault) => back_off(archive, &backup, &fault).await,
        }
    }
}

fn last_verified(catalog: &Catalog) -> Option<BackupInfo> {
    let id = catalog.state.intact_backup.max(catalog.state.corrupt_backups.last().copied())?;
    Some(catalog.backup(id)?.info.clone())
}

/// Whether the time since the last verified backup allows the download of this one.
fn is_due(backup: &BackupInfo, last: Option<&BackupInfo>, size_per_day: u64) -> bool {
    let Some(last) = last else { return size_per_day > 0 };
    let passed_ms = u128::from(backup.time_ms.abs_diff(last.time_ms));
    backup.id > last.id && passed_ms * u128::from(size_per_day) > u128::from(backup.bytes) * DAY_MS
}

/// Ends at the first problem, or when the backup is deleted.
async fn read(archive: &Archive, backup: &Backup) -> Result {
    let name = &backup.info.name;
    let mut next = Some((0, 0));
    while let Some(from) = next {
        let result = archive.verify(backup, from).await;
        match result {
            _ if archive.image().catalog().backup(backup.info.id).is_none() => return Ok(()),
            Ok(part) if part.problems.is_empty() => next = part.next,
            Ok(part) => {
                archive.record_verified(&backup.info, false).await?;
                tracing::error!(
                    backup = name,
                    reason = part.problems[0],
                    "a scheduled backup is corrupt; repairing the tiered topics, and uploading all \
                     others again with the next backup"
                );
                return Ok(());
            }
            Err(fault) => back_off(archive, backup, &fault).await,
        }
    }
    tracing::info!(backup = name, "verified a scheduled backup");
    archive.record_verified(&backup.info, true).await
}

async fn back_off(archive: &Archive, backup: &Backup, reason: &Fault) {
    tracing::warn!(backup = backup.info.name, %reason, "cannot verify a scheduled backup; retrying");
    archive.sleep(RETRY_PERIODS * archive.limits.period_ms).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hourly_backups_are_verified_within_the_daily_size() {
        for (size_per_day, expected) in [(0, 0), (1, 1), (101, 2), (201, 4), (u64::MAX, 48)] {
            let mut verified: Vec<BackupInfo> = Vec::new();
            for id in (0..48).flat_map(|hour| [hour, hour]) {
                let time_ms = id as i64 * 3_600_000;
                let backup = BackupInfo { id, time_ms, bytes: 100, ..BackupInfo::default() };
                verified.extend(is_due(&backup, verified.last(), size_per_day).then_some(backup));
            }
            assert_eq!(verified.len(), expected, "{size_per_day} bytes a day");
        }
    }
}
