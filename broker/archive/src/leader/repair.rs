//! Replaces the corrupt objects of a tiered partition: from the local log where that still has the
//! records, and otherwise a manifest from its data objects.

use futures_util::StreamExt;
use synod_cluster::metadata::archive::{Archived, Extent};
use synod_cluster::metadata::named;

use super::Leader;
use super::upload::STEP_PERIODS;
use crate::fault::{Result, corrupt, split_corrupt};
use crate::format::names::Upload;
use crate::manifest::{Editor, Replacement};
use crate::rebuild::{Sources, is_lost};

/// The part of the root that is not deleted.
fn live_root(archived: &Archived) -> Option<Extent> {
    archived.root.clone()?.within(&(archived.start..u64::MAX))
}

impl Leader {
    /// One step of a [`Repair`](synod_cluster::metadata::archive::Repair).
    pub(super) async fn check_objects(&self, mut next: Archived) -> Result {
        let archive = &*self.archive;
        archive.check_store().await?;
        let deadline_ms = archive.now().mono_ms + STEP_PERIODS * archive.limits.period_ms;
        let unchecked = std::mem::take(&mut next.repair.unchecked);
        let mut downloads =
            archive.download(live_root(&next).and_then(|root| root.within(&unchecked)));
        let mut suspects = Vec::new();
        while let Some((extent, data)) = downloads.next().await {
            let rest = extent.end..unchecked.end;
            suspects.extend(split_corrupt(data)?.is_err().then_some(extent));
            if archive.now().mono_ms >= deadline_ms {
                next.repair.unchecked = rest;
                break;
            }
        }
        drop(downloads);
        let replacements = self.replacements(&next, suspects).await?;
        self.commit_replaced(next, &replacements).await
    }

    /// Runs by itself when an upload cannot read a manifest.
    pub(super) async fn repair_manifests(&self, mut next: Archived) -> Result {
        next.root = live_root(&next);
        let mut unvisited = Vec::from_iter(next.root.clone().filter(|root| root.level > 0));
        let mut suspects = Vec::new();
        while let Some(manifest) = unvisited.pop() {
            match split_corrupt(self.archive.children(&manifest).await)? {
                Ok(children) => {
                    unvisited.extend(children.into_iter().filter(|child| child.level > 0).rev())
                }
                Err(_) => suspects.push(manifest),
            }
        }
        let replacements = self.replacements(&next, suspects).await?;
        // The whole directory may be absent only for a while.
        if let Some(empty) =
            replacements.iter().find(|replacement| replacement.new.iter().all(is_lost))
        {
            let cause = "and all its data objects are missing or corrupt; put them back, or skip \
                         their records with `synod topic trim`";
            return Err(corrupt(&empty.old.object.name, cause));
        }
        self.commit_replaced(next, &replacements).await
    }

    async fn replacements(
        &self,
        next: &Archived,
        suspects: Vec<Extent>,
    ) -> Result<Vec<Replacement>> {
        let mut replacements = Vec::new();
        for old in suspects {
            // The download may have been corrupt, and not the object.
            let Err(reason) = split_corrupt(self.read_again(&old).await)? else { continue };
            tracing::warn!(
                partition = %named(self.view.key()), reason, start = old.start, end = old.end,
                "a tiered object is corrupt; repairing it"
            );
            replacements.push(Replacement { new: self.recover(next, &old).await?, old });
        }
        Ok(replacements)
    }

    async fn read_again(&self, extent: &Extent) -> Result {
        let _permit = self.archive.transfer().await?;
        match extent.level {
            0 => self.archive.read_data(extent).await.map(drop),
            _ => self.archive.read_manifest(extent).await.map(drop),
        }
    }

    /// Extents for the offsets of a corrupt object. It keeps those that nothing else has, so that
    /// the operator can still put it back.
    async fn recover(&self, next: &Archived, old: &Extent) -> Result<Vec<Extent>> {
        let mut from = self.view.reader().local_start().clamp(old.start, old.end);
        let mut extents = match old.clone().within(&(0..from)) {
            Some(remote) if remote.level > 0 || is_lost(&remote) => {
                self.archive.rebuild(&remote, &self.sources(next)).await?
            }
            remote => Vec::from_iter(remote),
        };
        while from < old.end {
            self.wait(|| self.view.high_watermark() >= old.end).await?;
            let (uploaded, result) = self.put_data(&self.prefix(next), from, old.end, false).await;
            result?;
            from = uploaded.last().map_or(from, |last| last.end);
            extents.extend(uploaded.into_iter().filter_map(|extent| extent.within(&(0..old.end))));
        }
        Ok(extents)
    }

    fn sources(&self, next: &Archived) -> Sources {
        Sources {
            cluster: self.archive.cluster_id(),
            origin: next.origin.unwrap_or(self.topic()).partition(self.view.key().partition),
            last: Upload {
                topic: self.topic(),
                round: next.round,
                version: next.version,
                uploader: None,
            },
            uploaders: next.uploaders.clone(),
            first_round: next.restored.map_or(0, |(round, _)| round),
            inherited_end: next.restored.map_or(0, |(_, end)| end.min(next.local_start)),
        }
    }

    async fn commit_replaced(&self, mut next: Archived, replacements: &[Replacement]) -> Result {
        if let Some(root) = live_root(&next).filter(|_| !replacements.is_empty()) {
            let prefix = self.prefix(&next);
            let mut manifest = Editor::open(&self.archive, &prefix, None).await?;
            manifest.push_replacing(root, replacements).await?;
            next.root = manifest.finish().await?;
        }
        for Replacement { old, new } in replacements {
            for &Extent { start, end, .. } in
                new.iter().filter(|extent| extent.object == old.object || is_lost(extent))
            {
                tracing::error!(
                    partition = %named(self.view.key()), start, end, object = old.object.name,
                    "cannot repair tiered records, and their consumers wait; put the object back, \
                     or skip them with `synod topic trim`"
                );
                let known = next.repair.unreadable.unwrap_or(start..end);
                next.repair.unreadable = Some(known.start.min(start)..known.end.max(end));
            }
        }
        self.commit(next).await?;
        // The backup still refers to the old objects, and the next one will not notice them.
        if !replacements.is_empty() {
            Box::pin(self.check_last_backup()).await;
        }
        Ok(())
    }
}
