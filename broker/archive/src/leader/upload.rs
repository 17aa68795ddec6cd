//! One step of uploading, for tiering or for a backup: data objects, a manifest, and the decision.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use synod_log::{Batch, LogView};
use synod_node::metadata::archive::{Archived, Extent};
use synod_node::metadata::named;
use synod_node::partition::Position;
use synod_node::planted::{PlantedBug, is_planted};

use super::Leader;
use super::plan::{Facts, reconcile};
use crate::context::millis;
use crate::fault::{Fault, Result, unavailable};
use crate::format::names::Upload;
use crate::format::{SavedPartition, encode_data, headers};
use crate::manifest::Editor;
use crate::peers::Progress;

/// A step starts no further object after this many periods, so a failover repeats little.
const STEP_PERIODS: u64 = 2;

impl Leader {
    /// The end of the decided compaction, and the end of the tombstones that it removes.
    fn compaction(&self) -> (u64, u64) {
        let image = self.archive.image();
        let partition = image.partition(self.topic(), self.view.key().partition);
        partition
            .and_then(|it| it.compaction.as_ref())
            .map_or((0, 0), |it| (it.end, it.removed_end))
    }

    pub(super) fn reconciled(&self, known: &Archived) -> Archived {
        let (log, config) = (self.view.log(), self.view.config());
        let facts = Facts {
            tiering: config.tiering,
            generation: self.archive.image().catalog().state.generation,
            local: log.start()..log.end(),
            stable_end: self.view.last_stable_offset(),
            kept_end: log.end_as_of(known.round),
            removed_end: self.compaction().1,
            max_size: config
                .compact
                .then(|| 2 * log.size() + self.archive.limits.object_size as u64),
        };
        reconcile(known, &facts)
    }

    /// Uploads the log up to its position in a backup's cut.
    pub(crate) async fn save(&self, position: Position) -> Result<Progress> {
        let (start, end) = (position.start, position.end);
        let progress = || {
            let known = self.reconciled(&self.archived());
            let cause = if known.root.as_ref().map_or(known.start, |it| it.start) > start {
                "deleted"
            } else if self.compaction().0 > end {
                "compacted"
            } else if self.view.reader().end_as_of(position.round) < end {
                "lost"
            } else if known.end() < end {
                return Ok(Progress::At(known.end()));
            } else {
                return Ok(Progress::Done(SavedPartition {
                    position: position.clone(),
                    tiered_end: if known.is_tiered {
                        known.stable_end.min(position.stable_end)
                    } else {
                        0
                    },
                    origin: known.origin.unwrap_or(self.topic()),
                    root: known.root.and_then(|it| it.within(&(start..end))),
                }));
            };
            Err(Fault::Outdated(format!("records were {cause} before their upload")))
        };
        self.drive(progress, |leader| leader.upload(start, end)).await
    }

    /// Uploads records before `end`, and drops the objects before `start` and beyond retention.
    pub(super) async fn upload(self, start: u64, end: u64) -> Result {
        let (known, removed_end) = (self.archived(), self.compaction().1);
        let mut next = self.reconciled(&known);
        if known.is_tiered && next.local_start <= known.local_start {
            self.skip_to(known.local_start.max(known.start)).await?;
            next = self.reconciled(&known);
        }
        if (next.is_tiered, next.local_start) != (known.is_tiered, known.local_start) {
            return self.commit(next).await;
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
                result => uploaded = result?,
            }
        }
        if self.compaction().1 != removed_end {
            return Err(unavailable("the log was compacted during the upload"));
        }
        if next != known {
            self.commit(next).await?;
        }
        uploaded
    }

    /// The inner error is that of an object. `next` then has the objects before it.
    async fn edit(&self, next: &mut Archived, start: u64, end: u64) -> Result<Result> {
        let upload = Upload { topic: self.topic(), round: self.round, version: next.version + 1 };
        let prefix =
            upload.prefix(&self.archive.cluster_id(), next.origin, self.view.key().partition);
        let mut manifest = Editor::open(&self.archive, &prefix, next.root.clone()).await?;
        let (from, stable_end) = (next.end(), self.view.last_stable_offset());
        let stable_end =
            if is_planted(PlantedBug::UnstableRecordsTiered) { end } else { stable_end };
        let is_stable = next.stable_end == from && from < stable_end;
        let end = if is_stable { end.min(stable_end) } else { end };
        let (extents, uploaded) = self.put_data(&prefix, from, end, next.is_tiered).await;
        let end = extents.last().map_or(from, |it| it.end);
        for extent in extents {
            manifest.push(extent).await?;
        }
        if is_stable {
            next.stable_end = end;
        }
        let expired_end = manifest.expire(self.retention(next, start, end)).await?;
        (next.start, next.root) = (next.start.max(expired_end), manifest.finish().await?);
        Ok(uploaded)
    }

    /// Whether an extent has expired, given the size of the later ones up to `end`.
    fn retention(
        &self,
        next: &Archived,
        start: u64,
        end: u64,
    ) -> impl Fn(&Extent, u64) -> bool + use<> {
        let (config, now_ms) = (self.view.config(), self.archive.now().expiry_ms());
        let applies = next.is_tiered && !self.archive.image().catalog().is_backing_up();
        let start = if applies { next.start } else { start };
        let floor = if applies && config.delete {
            self.view.retention_floor().min(next.stable_end)
        } else {
            0
        };
        let oldest_ms =
            config.retention.map_or(i64::MIN, |it| now_ms.saturating_sub_unsigned(millis(it)));
        let max_size = config
            .retention_size
            .unwrap_or(u64::MAX)
            .saturating_sub(self.view.log().size_from(end));
        move |it, later_size| {
            it.end <= start
                || (it.end <= floor && (it.max_timestamp < oldest_ms || later_size >= max_size))
        }
    }

    async fn put_data(
        &self,
        prefix: &str,
        from: u64,
        end: u64,
        is_tiered: bool,
    ) -> (Vec<Extent>, Result) {
        let (archive, limits) = (&*self.archive, self.archive.limits);
        let deadline_ms = archive.now().mono_ms + STEP_PERIODS * limits.period_ms;
        let reads = stream::try_unfold(from, async |at| {
            if at >= end || (at > from && (!self.leads() || archive.now().mono_ms > deadline_ms)) {
                return Ok(None);
            }
            let permit = archive.transfer().await?;
            let (extent, parts) = self.next_object(at, end, is_tiered).await?;
            let next = extent.end;
            Ok(Some(((extent, parts, permit), next)))
        });
        let puts = reads.map_ok(async |(extent, parts, _permit)| {
            let max_timestamp =
                Some(extent.max_timestamp).filter(|it| *it >= 0).unwrap_or(archive.now().wall_ms);
            Ok(Extent { object: archive.put(prefix, parts).await?, max_timestamp, ..extent })
        });
        let (mut puts, mut extents) =
            (puts.try_buffered(limits.transfer_count).boxed_local(), Vec::new());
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
        let (archive, log) = (&*self.archive, self.view.log().clone());
        let (budget, size) = (archive.calls.device_budget(), archive.limits.object_size);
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
        let (partition, end) = (named(self.view.key()), end.min(start + Batch::GAP_LENGTH));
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
    let headers = slice.batches.iter().flat_map(|it| headers(it));
    let max_timestamp = headers.fold(-1, |latest, (_, it)| it.max_timestamp().max(latest));
    let extent = Extent {
        start,
        end: slice.next_offset,
        size: slice.size() as u64,
        max_timestamp,
        ..Extent::default()
    };
    Ok((extent, encode_data(&aborted, slice.batches)))
}
