//! Replaces a lost manifest by reading all data objects in its partition's directories.
//!
//! These also have the objects of failed uploads, of copies of this cluster, and of topics and
//! clusters that were restored from the same origin and then went on differently. Offsets whose
//! records are in doubt stay unreadable.

mod cover;

use std::ops::Range;

use bytes::Bytes;
use cover::{Found, Part, cover};
use futures_util::{StreamExt, TryStreamExt, stream};
use synod_cluster::metadata::archive::{Extent, ObjectRef, Uploaders};
use synod_log::PartitionKey;

use crate::fault::{Result, split_corrupt};
use crate::format::names::{self, Upload};
use crate::format::{Data, decode_head};
use crate::limits::SKIPPED_ROUNDS;
use crate::objects::{MAX_OBJECT_SIZE, Objects};
use crate::verify::check_batches;

const LOST_SUFFIX: &str = ".lost";

/// Stands for offsets of a lost manifest that no object was found for. Its object does not exist,
/// so consumers wait there, and a later repair searches again.
pub(crate) fn lost(manifest: &Extent, Range { start, end }: Range<u64>) -> Extent {
    let name = format!("{}{LOST_SUFFIX}", manifest.object.name.trim_end_matches(LOST_SUFFIX));
    let object = ObjectRef { name, ..manifest.object.clone() };
    Extent { object, level: 0, start, end, size: 0, ..manifest.clone() }
}

pub(crate) fn is_lost(extent: &Extent) -> bool {
    extent.object.name.ends_with(LOST_SUFFIX)
}

/// The uploads that can be a part of a partition's log.
#[derive(Clone, Debug)]
pub(crate) struct Sources {
    pub(crate) cluster: String,
    pub(crate) origin: PartitionKey,
    /// The last one that was decided.
    pub(crate) last: Upload,
    pub(crate) uploaders: Uploaders,
    /// The round with which a restored partition began.
    pub(crate) first_round: u32,
    /// Before this offset, a restored partition has the objects of other topics and clusters.
    pub(crate) inherited_end: u64,
}

impl Sources {
    /// The end of the offsets that an upload may provide.
    fn end_of(&self, cluster: &str, upload: Upload) -> u64 {
        if cluster != self.cluster || upload.topic != self.last.topic {
            if self.is_from_before_restore(upload) { self.inherited_end } else { 0 }
        } else if self.was_decided(upload) {
            u64::MAX
        } else {
            0
        }
    }

    /// Other restores of the same origin, such as drills, have skipped as many rounds as this one.
    fn is_from_before_restore(&self, upload: Upload) -> bool {
        upload.round < self.first_round.saturating_sub(SKIPPED_ROUNDS / 2)
    }

    /// Whether its version is decided, and as far as is known by the process that uploaded it.
    fn was_decided(&self, upload: Upload) -> bool {
        let uploader = self.uploaders.of(upload.version);
        upload.version <= self.last.version
            && upload.round <= self.last.round
            && uploader.is_none_or(|uploader| upload.uploader == Some(uploader))
    }
}

impl Objects {
    /// Returns data objects and [`lost`] extents for exactly the offsets of a manifest.
    pub(crate) async fn rebuild(
        &self,
        manifest: &Extent,
        sources: &Sources,
    ) -> Result<Vec<Extent>> {
        let found = self.find_data(manifest, sources).await?;
        let mut extents: Vec<Extent> = Vec::new();
        for part in cover(manifest.start..manifest.end, &found) {
            let extent = self.agreed(&part).await?.unwrap_or_else(|| lost(manifest, part.offsets));
            match extents.last_mut().filter(|last| last.object == extent.object) {
                Some(last) => last.end = extent.end,
                None => extents.push(extent),
            }
        }
        Ok(extents)
    }

    async fn find_data(&self, manifest: &Extent, sources: &Sources) -> Result<Vec<Found>> {
        let mut clusters = vec![sources.cluster.clone()];
        if sources.inherited_end > manifest.start {
            let all = self.list(names::CLUSTERS).await?.into_iter();
            clusters.extend(all.filter(|id| *id != sources.cluster && names::is_cluster_id(id)));
        }
        let mut wanted = Vec::new();
        for cluster in clusters {
            let directory = names::partition(&cluster, sources.origin);
            for file in self.list(&directory).await? {
                let Some(upload) = Upload::parse(&file) else { continue };
                let end = manifest.end.min(sources.end_of(&cluster, upload));
                if manifest.start < end {
                    wanted.push((format!("{directory}/{file}"), upload, end));
                }
            }
        }
        let reads = stream::iter(wanted).map(|(name, upload, end)| async move {
            let _permit = self.transfer().await?;
            let bounds = Extent { end, ..manifest.clone() };
            let describe = |bytes| describe(&name, upload, bytes, &bounds);
            let found = split_corrupt(self.read_checked(&name, MAX_OBJECT_SIZE, describe).await)?;
            Ok(found.ok().flatten().flatten())
        });
        let found: Result<Vec<_>> = reads.buffered(self.limits.transfer_count).try_collect().await;
        Ok(found?.into_iter().flatten().collect())
    }

    /// The best object of a part, unless another one has other records at the same offsets.
    async fn agreed(&self, part: &Part) -> Result<Option<Extent>> {
        let Some((best, others)) = part.extents.split_first() else { return Ok(None) };
        for other in others {
            if self.checksums(best).await? != self.checksums(other).await? {
                tracing::error!(
                    first = best.object.name,
                    second = other.object.name,
                    "two objects have different records at the same offsets; using neither. Move \
                     the wrong one out of the store, and run `synod backup create --full`"
                );
                return Ok(None);
            }
        }
        Ok(Some(best.clone()))
    }

    async fn checksums(&self, extent: &Extent) -> Result<Vec<u32>> {
        let _permit = self.admit(extent).await?;
        let data = self.read_data(extent).await?;
        Ok(data.batches(extent.start..extent.end).map(|batch| batch.header().crc()).collect())
    }
}

/// `None` for a manifest, and for a data object outside the bounds.
fn describe(name: &str, upload: Upload, bytes: Bytes, bounds: &Extent) -> Result<Option<Found>> {
    if bytes.starts_with(b"{") {
        return Ok(None);
    }
    let mut batches = bytes.clone();
    let aborted = decode_head(name, &mut batches)?;
    let object =
        ObjectRef { name: name.into(), size: bytes.len() as u64, crc32: crc32fast::hash(&bytes) };
    let data = Data::decode(name, bytes)?;
    let all = || data.batches(0..u64::MAX);
    let max_timestamp = all().map(|batch| batch.header().max_timestamp()).max();
    let extent = Extent {
        object,
        level: 0,
        start: all().next().map_or(0, |first| first.base_offset()),
        end: all().last().map_or(0, |last| last.end_offset()),
        size: batches.len() as u64,
        max_timestamp: max_timestamp
            .filter(|time_ms| *time_ms >= 0)
            .unwrap_or(bounds.max_timestamp),
        uploaded_ms: bounds.uploaded_ms,
    };
    check_batches(&extent, &data)?;
    let aborted_starts = aborted.iter().map(|transaction| transaction.first_offset).collect();
    Ok(extent.within(&(bounds.start..bounds.end)).map(|extent| Found {
        extent,
        upload,
        aborted_starts,
    }))
}

#[cfg(test)]
mod tests;
