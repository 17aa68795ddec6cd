//! Uploads a partition up to its position in a backup's cut.

use std::ops::Range;

use synod_cluster::metadata::archive::{Archived, Extent};
use synod_cluster::metadata::named;
use synod_replica::partition::Position;

use super::Leader;
use crate::fault::{Fault, Result};
use crate::format::SavedPartition;
use crate::peers::Progress;

/// Which records of the cut must be saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    All,
    /// Those that deletions and compaction have left.
    Remaining,
}

impl Leader {
    pub(crate) async fn save(&self, cut: Position, scope: Scope) -> Result<Progress> {
        let progress = || {
            let progress = self.saved(&cut, scope)?;
            self.view.set_unsaved(self.reconciled(&self.archived()).end()..cut.end);
            Ok(if self.is_checked() { progress } else { Progress::At(cut.start) })
        };
        let Position { start, end, .. } = cut;
        let step = |leader: Leader| async move {
            match leader.is_checked() {
                true => leader.upload(start, end).await,
                false => Box::pin(leader.check_shared(start..end)).await,
            }
        };
        let progress = self.drive(progress, step).await;
        if let Ok(Progress::Done(_)) = progress {
            self.archive.checked_for.borrow_mut().remove(&self.view.key());
        }
        progress
    }

    fn job(&self) -> Option<u64> {
        self.archive.image().catalog().state.job.as_ref().map(|job| job.status.id)
    }

    fn is_checked(&self) -> bool {
        self.archive.checked_for.borrow().get(&self.view.key()) == Some(&self.job())
    }

    /// Makes sure that the backup shares no missing object with tiering or with earlier backups.
    async fn check_shared(self, offsets: Range<u64>) -> Result {
        let job = self.job();
        let known = self.archived();
        let next = self.reconciled(&known);
        let shared = next.root.and_then(|root| root.within(&offsets));
        let mut missing = self.archive.find_missing(shared).await?;
        // A repair has tried these, and they make the backup partial.
        let unreadable = known.unreadable().unwrap_or_default();
        missing.retain(|extent| extent.start < unreadable.start || unreadable.end < extent.end);
        if let Some(first) = missing.first() {
            // In a directory that is not mounted, all objects seem to be missing.
            self.archive.check_store().await?;
            tracing::error!(
                partition = %named(self.view.key()), object = first.object.name,
                count = missing.len(),
                "objects of earlier uploads are missing; uploading their records again. Check the \
                 store's lifecycle rules, and older backups with `synod backup verify`"
            );
            let known = Archived { generation: next.generation, ..known };
            self.commit(without(known, &missing)).await?;
            self.check_last_backup().await;
        }
        self.archive.checked_for.borrow_mut().insert(self.view.key(), job);
        Ok(())
    }

    /// Marks it as corrupt if it lacks objects of this partition, which raises the alert.
    pub(super) async fn check_last_backup(&self) {
        if let Err(reason) = self.mark_last_backup().await {
            tracing::warn!(%reason, "cannot check the last backup; run `synod backup verify`");
        }
    }

    async fn mark_last_backup(&self) -> Result {
        let archive = &self.archive;
        let image = archive.image();
        let is_unmarked = |id| !image.catalog().state.corrupt_backups.contains(&id);
        let last = image.catalog().backups.last();
        let Some(last) = last.filter(|backup| is_unmarked(backup.info.id)) else { return Ok(()) };
        let root = archive.contents(last).await?.partitions().find_map(|(topic, index, saved)| {
            saved.root.clone().filter(|_| topic.id.partition(index) == self.view.key())
        });
        if archive.find_missing(root).await?.is_empty() {
            return Ok(());
        }
        archive.record_verified(&last.info, false).await
    }

    fn saved(&self, cut: &Position, scope: Scope) -> Result<Progress> {
        let known = self.reconciled(&self.archived());
        let first = known.root.as_ref().map_or(known.start, |root| root.start);
        let start = first.max(cut.start).min(cut.end);
        let outdated =
            |cause| Err(Fault::Outdated(format!("records were {cause} before their upload")));
        if scope == Scope::All && start > cut.start {
            return outdated("deleted");
        }
        if scope == Scope::All && self.compacted().end > cut.end {
            return outdated("compacted");
        }
        if self.view.reader().end_as_of(cut.round) < cut.end {
            return outdated("lost");
        }
        if known.end() < cut.end {
            return Ok(Progress::At(known.end()));
        }
        if !known.repair.unchecked.is_empty() {
            return Ok(Progress::At(known.repair.unchecked.start));
        }
        Ok(Progress::Done(SavedPartition {
            position: Position { start, stable_end: cut.stable_end.max(start), ..cut.clone() },
            tiered_end: if known.is_tiered { known.stable_end.min(cut.stable_end) } else { 0 },
            origin: known.origin.unwrap_or(self.topic()),
            root: known.root.and_then(|root| root.within(&(start..cut.end))),
        }))
    }
}

/// A tiered partition repairs the missing objects, and any other is uploaded again.
fn without(mut archived: Archived, missing: &[Extent]) -> Archived {
    if !archived.is_tiered {
        return Archived { root: None, ..archived };
    }
    let all = missing.iter().map(|extent| extent.start..extent.end);
    let all = all.chain([archived.repair.unchecked]).filter(|offsets| !offsets.is_empty());
    let joined = all.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end));
    archived.repair.unchecked = joined.unwrap_or_default();
    archived
}
