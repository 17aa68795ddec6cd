//! One pass: it publishes the claims, finds what is needed, sweeps, and stores the ledger.

use synod_cluster::config::StoreAccess;
use synod_cluster::controller::archive::ArchiveRequest;
use synod_cluster::metadata::archive::{CleanupState, ObjectRef};
use synod_wire::backup::{CleanupReport, CleanupRequest};

use super::ledger::{Ledger, Times};
use super::needs::Needs;
use super::sweep::{Shortcuts, Sweep};
use crate::context::{Archive, millis};
use crate::fault::{Fault, Result, split_corrupt};
use crate::format::{self, names};

/// The cleanup in one round of the controller.
#[derive(Clone)]
pub(super) struct Cleaner<'a> {
    archive: &'a Archive,
    round: u32,
    ledger: Ledger,
    /// The marker of the store from which the ledger was read.
    loaded_from: Option<ObjectRef>,
    /// Up to when the ledger's clock has counted.
    counted_ms: u64,
    shortcuts: Shortcuts,
    /// When the shortcuts were last dropped.
    rescanned_ms: u64,
}

/// A lost ledger only begins all grace periods again.
pub(super) async fn read_ledger(archive: &Archive) -> Result<Ledger> {
    let Some(object) = archive.image().catalog().state.cleanup.ledger.clone() else {
        return Ok(Ledger::default());
    };
    Ok(split_corrupt(archive.read_decoded(&object).await)?.unwrap_or_default())
}

impl<'a> Cleaner<'a> {
    pub(super) fn new(archive: &'a Archive, round: u32) -> Self {
        let now_ms = archive.now().mono_ms;
        Cleaner {
            archive,
            round,
            ledger: Ledger::default(),
            loaded_from: None,
            counted_ms: now_ms,
            shortcuts: Shortcuts::default(),
            rescanned_ms: now_ms,
        }
    }

    /// Is rejected while a job runs, because its roots are not in the metadata.
    pub(super) async fn pass(&mut self, request: CleanupRequest) -> Result<CleanupReport> {
        let archive = self.archive;
        archive.check_store().await?;
        let marker = archive.image().catalog().state.marker.clone();
        if self.loaded_from != marker {
            self.ledger = read_ledger(archive).await?;
            self.loaded_from = marker;
        }
        // A listing may have lacked an object, and a failed upload may arrive late.
        let now_ms = archive.now().mono_ms;
        if request.full || now_ms - self.rescanned_ms >= archive.limits.rescan_ms {
            self.shortcuts = Shortcuts::default();
            self.rescanned_ms = now_ms;
        }
        if request.dry_run {
            return self.clone().sweep(true).await;
        }
        let report = self.sweep(false).await;
        self.store_ledger().await.and(report)
    }

    fn read_clock(&mut self) -> u64 {
        let now_ms = self.archive.now().mono_ms;
        self.ledger.clock_ms += now_ms - self.counted_ms;
        self.counted_ms = now_ms;
        self.ledger.clock_ms
    }

    async fn sweep(&mut self, is_dry_run: bool) -> Result<CleanupReport> {
        let archive = self.archive;
        let began_ms = self.read_clock();
        let seen = &mut self.ledger.seen;
        let clusters = archive.survey(seen).await?;
        if !is_dry_run {
            archive.refresh_claims(&clusters).await?;
            if archive.access != StoreAccess::Full {
                return Ok(CleanupReport::default());
            }
        }
        if let Err(conflict) = archive.require_sole_copy() {
            return Ok(CleanupReport {
                problems: vec![conflict.to_string()],
                ..Default::default()
            });
        }
        let backups = archive.read_entries(&seen.backups, archive.own_backups()).await?;
        seen.backups = backups.iter().map(|backup| names::entry_file(&backup.info)).collect();
        let image = archive.image();
        if let Some(job) = &image.catalog().state.job {
            let title = &job.status.title;
            return Err(Fault::Rejected(format!(
                "the {title} is running; wait until it has ended"
            )));
        }
        archive.is_cleanup_waiting.set(false);
        let needs = Needs::read(archive, &image, &clusters, &backups).await?;
        let grace_ms = millis(archive.config.object_store.cleanup_grace_period);
        let sweep = Sweep {
            archive,
            image: &image,
            needs: &needs,
            times: Times { began_ms, informed_ms: self.read_clock(), grace_ms },
            is_dry_run,
            candidates: &mut self.ledger.candidates,
            shortcuts: &mut self.shortcuts,
            report: CleanupReport::default(),
            waiting_count: 0,
        };
        sweep.run(&clusters).await
    }

    /// Makes no request if the ledger has not changed.
    async fn store_ledger(&mut self) -> Result {
        let archive = self.archive;
        if self.ledger.candidates.is_empty() {
            self.ledger.clock_ms = 0;
        }
        let bytes = format::encode(&self.ledger);
        let stored = archive.image().catalog().state.cleanup.ledger.clone();
        let is_stored = stored.is_some_and(|object| object.crc32 == crc32fast::hash(&bytes));
        if is_stored || archive.access != StoreAccess::Full {
            return Ok(());
        }
        let directory = names::directory(&archive.cluster_id(), "cleanup");
        let older = archive.list(&directory).await?;
        let ledger = archive.put(&format!("{directory}/"), vec![bytes]).await?;
        self.record(|state| state.ledger = Some(ledger)).await?;
        for file in older {
            archive.delete(&format!("{directory}/{file}")).await?;
        }
        Ok(())
    }

    /// Changes the cleanup's state in the metadata.
    pub(super) async fn record(&self, change: impl FnOnce(&mut CleanupState)) -> Result {
        let current = || self.archive.image().catalog().state.cleanup.clone();
        let mut state = current();
        change(&mut state);
        if state != current() {
            let request = ArchiveRequest::SetCleanup { round: self.round, state: state.clone() };
            self.archive.decide(request).await?;
        }
        self.archive.expect(|| state == current()).await
    }
}
