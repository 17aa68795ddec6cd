//! One step of uploading, for tiering or for a backup: data objects, a manifest, and the decision.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use synod_cluster::metadata::archive::{Archived, Extent};
use synod_cluster::metadata::{DEFAULTS_LEVEL, named};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::{Batch, LogView};

use super::Leader;
use super::plan::{Facts, reconcile};
use crate::context::Oldest;
use crate::fault::{Fault, Result, unavailable};
use crate::format::names::Upload;
use crate::format::{encode_data, headers};
use crate::manifest::Editor;

/// A step starts no further object after this many periods, so a failover repeats little.
pub(super) const STEP_PERIODS: u64 = 2;

/// How far the decided compaction reaches.
pub(super) struct Compacted {
    pub(super) end: u64,
    /// The end of the tombstones that it removes.
    removed_end: u64,
}

impl Leader {
    pub(super) fn compacted(&self) -> Compacted {
        let image = self.archive.image();
        let partition = image.partition(self.topic(), self.view.key().partition);
        match partition.and_then(|partition| partition.compaction.as_ref()) {
            Some(decided) => Compacted { end: decided.end, removed_end: decided.removed_end },
            None => Compacted { end: 0, removed_end: 0 },
        }
    }

    pub(super) fn reconciled(&self, known: &Archived) -> Archived {
        let log = self.view.log();
        let config = self.view.config();
        let image = self.archive.image();
        let facts = Facts {
            tiering: config.tiering,
            generation: image.catalog().state.generation,
            repair_id: image.catalog().state.repair_id,
            local: log.start()..log.end(),
            stable_end: self.view.last_stable_offset(),
            kept_end: log.end_as_of(known.round),
            removed_end: self.compacted().removed_end,
            max_size: config
                .compact
                .then(|| 2 * log.size() + self.archive.limits.object_size as u64),
        };
        reconcile(known, &facts)
    }

    /// Uploads records before `end`, and drops the objects before `start` and beyond retention.
    pub(super) async fn upload(self, start: u64, end: u64) -> Result {
        let known = self.archived();
        let removed_end = self.compacted().removed_end;
        let mut next = self.reconciled(&known);
        if known.is_tiered && next.local_start <= known.local_start {
            self.skip_to(known.local_start.max(known.start)).await?;
            next = self.reconciled(&known);
        }
        if (next.is_tiered, next.local_start) != (known.is_tiered, known.local_start) {
            return self.commit(next).await;
        }
        if next.end() >= end && !next.repair.unchecked.is_empty() {
            return Box::pin(self.check_objects(next)).await;
        }
        let mut uploaded = Ok(());
        if next.root.is_some() || next.end() < end {
            self.wait(|| self.view.high_watermark() >= end).await?;
            self.archive.check_store().await?;
            next.removed_end = removed_end;
            match self.edit(&mut next, start, end).await {
                Err(Fault::Corrupt(reason)) if !next.is_tiered => {
                    let partition = named(self.view.key());
                    tracing::warn!(
                        %partition, reason,
                        "earlier backups are corrupt; uploading the partition again"
                    );
                    next.root = None;
                }
                Err(Fault::Corrupt(_)) => {
                    return Box::pin(self.repair_manifests(self.reconciled(&known))).await;
                }
                result => uploaded = result?,
            }
        }
        if self.compacted().removed_end != removed_end {
            return Err(unavailable("the log was compacted during the upload"));
        }
        if next != known {
            self.commit(next).await?;
        }
        uploaded
    }

    /// The inner error is that of an object. `next` then has the objects before it.
    async fn edit(&self, next: &mut Archived, start: u64, end: u64) -> Result<Result> {
        let prefix = self.prefix(next);
        let mut manifest = Editor::open(&self.archive, &prefix, next.root.clone()).await?;
        let from = next.end();
        let stable_end = self.view.last_stable_offset();
        let stable_end =
            if is_planted(PlantedBug::UnstableRecordsTiered) { end } else { stable_end };
        let is_stable = next.stable_end == from && from < stable_end;
        let end = if is_stable { end.min(stable_end) } else { end };
        let (extents, uploaded) = self.put_data(&prefix, from, end, next.is_tiered).await;
        let end = extents.last().map_or(from, |last| last.end);
        for extent in extents {
            manifest.push(extent).await?;
        }
        if is_stable {
            next.stable_end = end;
        }
        let retention = self.retention(next, start, end);
        let expired_end =
            manifest.expire(|extent, size| retention.has_expired(extent, size)).await?;
        let oldest = manifest.oldest();
        if next.is_tiered {
            self.view.metrics().expired_records.add(expired_end.saturating_sub(next.start));
        }
        next.start = next.start.max(expired_end);
        next.root = manifest.finish().await?;
        if let Some((root, (extent, later_size))) = next.root.clone().zip(oldest) {
            let oldest = Oldest { root, extent, later_size };
            self.archive.oldest.borrow_mut().insert(self.view.key(), oldest);
        }
        Ok(uploaded)
    }

    /// What the names of the objects for the version after this one begin with.
    pub(super) fn prefix(&self, last: &Archived) -> String {
        let upload = Upload {
            topic: self.topic(),
            round: self.round,
            version: last.version + 1,
            uploader: Some(self.uploader),
        };
        upload.prefix(&self.archive.cluster_id(), last.origin, self.view.key().partition)
    }

    pub(super) async fn put_data(
        &self,
        prefix: &str,
        from: u64,
        end: u64,
        is_tiered: bool,
    ) -> (Vec<Extent>, Result) {
        let archive = &*self.archive;
        let limits = self.archive.limits;
        let deadline_ms = archive.now().mono_ms + STEP_PERIODS * limits.period_ms;
        let reads = stream::try_unfold(from, async |at| {
            let must_yield = !self.leads() || archive.now().mono_ms > deadline_ms;
            if at >= end || (at > from && must_yield) {
                return Ok(None);
            }
            let permit = archive.transfer().await?;
            let (extent, parts) = self.next_object(at, end, is_tiered).await?;
            let next = extent.end;
            Ok(Some(((extent, parts, permit), next)))
        });
        let puts = reads.map_ok(async |(extent, parts, _permit)| {
            let max_timestamp = Some(extent.max_timestamp)
                .filter(|time_ms| *time_ms >= 0)
                .unwrap_or(archive.now().wall_ms);
            let is_dated = archive.image().has_level(DEFAULTS_LEVEL);
            let uploaded_ms = if is_dated { archive.now().wall_ms } else { 0 };
            let object = archive.put(prefix, parts).await?;
            Ok(Extent { object, max_timestamp, uploaded_ms, ..extent })
        });
        let mut puts = puts.try_buffered(limits.transfer_count).boxed_local();
        let mut extents = Vec::new();
        loop {
            match puts.try_next().await {
                Ok(Some(extent)) => extents.push(extent),
                result => return (extents, result.map(drop)),
            }
        }
    }

    /// The data object that continues the partition's objects at `start`.
    async fn next_object(
        &self,
        start: u64,
        end: u64,
        is_tiered: bool,
    ) -> Result<(Extent, Vec<Bytes>)> {
        let log = self.view.log().clone();
        let local_start = log.start();
        let mut from = start;
        if is_tiered && start < local_start && self.view.start() <= start && self.leads() {
            // The log may start inside a batch, and batches must not overlap.
            let log = log.clone();
            let first_batch = move || log.read(local_start, 0, true, log.end());
            let first = self.archive.blocking(first_batch).await?.map_err(unavailable)?;
            if start < first.first_offset {
                return Ok(self.hole(start, first.first_offset));
            }
            from = local_start;
        }
        self.load_cold(from).await?;
        let size = self.archive.limits.object_size;
        let (extent, parts) = self.archive.blocking(move || read(&log, from, size, end)).await??;
        Ok((Extent { start, ..extent }, parts))
    }

    /// While clients write, loads an object's records within the budget for background work. Recent
    /// records are cached, so tiering keeps up with its producers.
    async fn load_cold(&self, from: u64) -> Result {
        let archive = &*self.archive;
        let log = self.view.log().clone();
        let budget = archive.calls.device_budget();
        let size = archive.limits.object_size;
        if budget.is_busy(archive.now().mono_ms) && !log.is_resident(from, size) {
            let mut due_ms = archive.cold_read_due_ms.lock().await;
            archive.sleep(due_ms.saturating_sub(archive.now().mono_ms)).await;
            let began_ms = archive.now().mono_ms;
            archive.blocking(move || log.load_in_background(from, size)).await?;
            *due_ms = budget.charge_step(size as u64, began_ms, archive.now().mono_ms);
        }
        Ok(())
    }

    /// An empty batch for offsets that neither tier has. The two causes cannot be told apart, and
    /// after an unsafe recovery the older records must stay readable.
    fn hole(&self, start: u64, end: u64) -> (Extent, Vec<Bytes>) {
        let partition = named(self.view.key());
        let end = end.min(start + Batch::GAP_LENGTH);
        tracing::error!(
            %partition, start, end,
            "these offsets are neither on the disk nor in the manifest, and consumers will skip \
             them; either a deletion was interrupted just before tiering was enabled, or the \
             metadata was recovered unsafely"
        );
        let gap = Batch::gap(&(start..end), 0).to_bytes();
        (Extent { start, end, ..Extent::default() }, encode_data(&[], vec![gap]))
    }
}

/// Reads one data object from the disk.
fn read(log: &LogView, start: u64, size: usize, end: u64) -> Result<(Extent, Vec<Bytes>)> {
    log.prefetch(start, size);
    log.load(start, size);
    let slice = log.read(start, size, true, end).map_err(unavailable)?;
    let aborted = log.aborted_transactions(slice.first_offset, slice.next_offset);
    if slice.is_empty() || log.start() > start {
        return Err(unavailable("the log has changed during the upload"));
    }
    let headers = slice.batches.iter().flat_map(|batches| headers(batches));
    let max_timestamp = headers.fold(-1, |latest, (_, header)| header.max_timestamp().max(latest));
    let extent = Extent {
        start,
        end: slice.next_offset,
        size: slice.size() as u64,
        max_timestamp,
        ..Extent::default()
    };
    Ok((extent, encode_data(&aborted, slice.batches)))
}
