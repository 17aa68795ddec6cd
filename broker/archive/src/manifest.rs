//! Manifests: the immutable tree that lists a partition's data objects. A change writes a new root
//! and shares all else, so it costs about the same for a log of any size.

use std::collections::VecDeque;

use futures_util::StreamExt;
use futures_util::stream::{self, LocalBoxStream};
use synod_node::metadata::archive::Extent;
use tokio::sync::SemaphorePermit;

use crate::context::Archive;
use crate::fault::{Result, corrupt};
use crate::format::{self, Data};

/// An extent, and its batches. Their memory is reserved until the permit is dropped.
pub(crate) type Downloaded<'a> = (Extent, Result<(Data, SemaphorePermit<'a>)>);

impl Archive {
    /// All extents in a manifest, even those outside its own extent.
    pub(crate) async fn read_manifest(&self, parent: &Extent) -> Result<Vec<Extent>> {
        let all: Vec<Extent> = self.read_decoded(&parent.object).await?;
        let is_valid = all.iter().all(|it| it.level < parent.level && it.start < it.end)
            && all.is_sorted_by(|a, b| a.end == b.start)
            && all
                .first()
                .zip(all.last())
                .is_some_and(|(a, b)| a.start <= parent.start && parent.end <= b.end);
        is_valid
            .then_some(all)
            .ok_or_else(|| corrupt(&parent.object.name, "is not a valid manifest"))
    }

    pub(crate) async fn children(&self, parent: &Extent) -> Result<Vec<Extent>> {
        let all = self.read_manifest(parent).await?.into_iter();
        Ok(all.filter_map(|it| it.within(&(parent.start..parent.end))).collect())
    }

    /// Downloads the data objects of an extent, several at a time, and yields them in order. It
    /// continues after an object or a manifest that it cannot read.
    pub(crate) fn download(&self, root: Option<Extent>) -> LocalBoxStream<'_, Downloaded<'_>> {
        let leaves = stream::unfold(Vec::from_iter(root), move |mut stack| async move {
            loop {
                let extent = stack.pop()?;
                if extent.level == 0 {
                    return Some(((extent, self.transfer().await), stack));
                }
                match self.children(&extent).await {
                    Ok(children) => stack.extend(children.into_iter().rev()),
                    Err(fault) => return Some(((extent, Err(fault)), stack)),
                }
            }
        });
        let downloads = leaves.map(move |(extent, permit)| async move {
            let data = match permit {
                Ok(permit) => self.read_data(&extent).await.map(|it| (it, permit)),
                Err(fault) => Err(fault),
            };
            (extent, data)
        });
        downloads.buffered(self.limits.transfer_count).boxed_local()
    }
}

/// The next root of a partition.
pub(crate) struct Editor<'a> {
    archive: &'a Archive,
    /// Of the names of new manifests.
    prefix: &'a str,
    root: Option<Extent>,
    extents: VecDeque<Extent>,
    is_changed: bool,
}

impl<'a> Editor<'a> {
    pub(crate) async fn open(
        archive: &'a Archive,
        prefix: &'a str,
        root: Option<Extent>,
    ) -> Result<Self> {
        let extents = match &root {
            Some(root) if root.level > 0 => archive.children(root).await?.into(),
            root => root.iter().cloned().collect(),
        };
        Ok(Editor { archive, prefix, root, extents, is_changed: false })
    }

    pub(crate) async fn push(&mut self, extent: Extent) -> Result {
        assert!(
            self.extents.back().is_none_or(|it| it.end == extent.start),
            "a manifest has no holes"
        );
        self.extents.push_back(extent);
        self.is_changed = true;
        while let Some(first) = self.extents.len().checked_sub(self.archive.limits.manifest_length)
            && self.extents.range(first..).all(|it| it.level == self.extents[first].level)
        {
            let full = self.extents.split_off(first);
            self.extents.extend(self.write(full).await?);
        }
        Ok(())
    }

    /// Drops the oldest objects while they have expired. `has_expired` also gets the size of all
    /// later ones. Returns the end of those that were dropped.
    pub(crate) async fn expire(
        &mut self,
        has_expired: impl Fn(&Extent, u64) -> bool,
    ) -> Result<u64> {
        let mut end = 0;
        while let Some(first) = self.extents.pop_front() {
            if has_expired(&first, self.extents.iter().map(|it| it.size).sum()) {
                (end, self.is_changed) = (first.end, true);
            } else if first.level > 0 {
                let children = self.archive.children(&first).await?;
                children.into_iter().rev().for_each(|it| self.extents.push_front(it));
            } else {
                self.extents.push_front(first);
                break;
            }
        }
        Ok(end)
    }

    pub(crate) async fn finish(mut self) -> Result<Option<Extent>> {
        let extents = std::mem::take(&mut self.extents);
        if self.is_changed { self.write(extents).await } else { Ok(self.root) }
    }

    /// One extent for all of these.
    async fn write(&self, mut all: VecDeque<Extent>) -> Result<Option<Extent>> {
        if all.len() <= 1 {
            return Ok(all.pop_front());
        }
        Ok(Some(Extent {
            object: self.archive.put(self.prefix, vec![format::encode(&all)]).await?,
            level: all.iter().fold(0, |level, it| it.level.saturating_add(1).max(level)),
            start: all[0].start,
            end: all[all.len() - 1].end,
            size: all.iter().map(|it| it.size).sum(),
            max_timestamp: all.iter().fold(-1, |latest, it| it.max_timestamp.max(latest)),
        }))
    }
}
