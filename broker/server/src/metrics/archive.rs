//! Backups and tiered storage, on a broker that has an object store.

use synod_archive::Stats;
use synod_wire::backup::{ArchiveStatus, JobState};

use super::encode::Encoder;
use super::encode::Kind::{Counter, Gauge};

pub(super) fn archive(out: &mut Encoder, (stats, status): &(Stats, ArchiveStatus)) {
    let mut write = |name, kind, help, value: f64| {
        out.family(name, kind, help);
        out.sample("", value);
    };
    let help = "Bytes that this broker has written to the object store.";
    write("synod_object_store_uploaded_bytes_total", Counter, help, stats.uploaded_size as f64);
    let help = "Bytes that this broker has read from the object store.";
    write("synod_object_store_downloaded_bytes_total", Counter, help, stats.downloaded_size as f64);
    let help = "Requests to the object store that failed, or returned a corrupt object.";
    write("synod_object_store_errors_total", Counter, help, stats.error_count as f64);
    let help = "Memory of the objects that are cached for consumers.";
    write("synod_tiered_cache_bytes", Gauge, help, stats.cache_size as f64);
    let help =
        "Estimated size of the records that the tiered partitions led here have not uploaded.";
    write("synod_tiered_upload_lag_bytes", Gauge, help, stats.lag_size as f64);
    let help =
        "Longest time for which records of a tiered partition led here have awaited their upload.";
    write("synod_tiered_upload_lag_seconds", Gauge, help, stats.lag_ms as f64 / 1000.0);
    let help = "Size of all tiered topics of the cluster in the object store.";
    write(
        "synod_tiered_bytes",
        Gauge,
        help,
        status.tiered.iter().map(|it| it.1).sum::<u64>() as f64,
    );
    let help = "Unix time of the cut of the cluster's newest complete backup; 0 if it has none.";
    let time_ms = status.last_backup.as_ref().map_or(0, |it| it.time_ms);
    write("synod_backup_last_timestamp_seconds", Gauge, help, time_ms as f64 / 1000.0);
    let help = "The setting backup.interval; 0 without a schedule.";
    write(
        "synod_backup_interval_seconds",
        Gauge,
        help,
        status.interval_ms.unwrap_or(0) as f64 / 1000.0,
    );
    let help = "1 if the latest backup or restore that has ended failed.";
    let ended = status
        .jobs
        .iter()
        .filter(|it| !it.is_cancelled())
        .map(|it| it.state)
        .find(|it| *it != JobState::Running);
    write("synod_backup_failed", Gauge, help, u8::from(ended == Some(JobState::Failed)).into());
    let help = "1 while the running backup or restore is stuck, and retries.";
    let running = status.jobs.iter().find(|it| it.state == JobState::Running);
    let is_retrying = running.is_some_and(|it| it.problem.is_some());
    write("synod_backup_retrying", Gauge, help, u8::from(is_retrying).into());
    let help =
        "Corrupt backups, unreadable tiered topics, a blocked cleanup, and a cloned cluster.";
    write("synod_object_store_problems", Gauge, help, status.problems.len() as f64);
    let help = "1 while retention is paused after a restore.";
    let is_paused = status.paused_retention.is_some();
    write("synod_retention_paused", Gauge, help, u8::from(is_paused).into());
}
