//! Manifests: the immutable tree that lists a partition's data objects. A change writes a new root
//! and shares all else, so it costs about the same for a log of any size.

use std::collections::VecDeque;

use futures_util::StreamExt;
use futures_util::stream::{self, LocalBoxStream};
use synod_cluster::metadata::archive::Extent;
use tokio::sync::SemaphorePermit;

use crate::fault::{Result, corrupt};
use crate::format::{self, Data};
use crate::objects::Objects;

/// An extent, and its batches. Their memory is reserved until the permit is dropped.
pub(crate) type Downloaded<'a> = (Extent, Result<(Data, SemaphorePermit<'a>)>);

impl Objects {
    /// All extents in a manifest, even those outside its own extent.
    pub(crate) async fn read_manifest(&self, parent: &Extent) -> Result<Vec<Extent>> {
        let all: Vec<Extent> = self.read_decoded(&parent.object).await?;
        let are_children =
            all.iter().all(|child| child.level < parent.level && child.start < child.end);
        let has_no_holes = all.is_sorted_by(|earlier, later| earlier.end == later.start);
        let covers_parent = all.first().is_some_and(|first| first.start <= parent.start)
            && all.last().is_some_and(|last| parent.end <= last.end);
        if are_children && has_no_holes && covers_parent {
            Ok(all)
        } else {
            Err(corrupt(&parent.object.name, "is not a valid manifest"))
        }
    }

    pub(crate) async fn children(&self, parent: &Extent) -> Result<Vec<Extent>> {
        let all = self.read_manifest(parent).await?.into_iter();
        Ok(all.filter_map(|child| child.within(&(parent.start..parent.end))).collect())
    }

    /// Downloads the data objects of an extent, several at a time, and yields them in order. It
    /// continues after an object or a manifest that it cannot read.
    pub(crate) fn download(&self, root: Option<Extent>) -> LocalBoxStream<'_, Downloaded<'_>> {
        let leaves = stream::unfold(Vec::from_iter(root), move |mut stack| async move {
            loop {
                let extent = stack.pop()?;
                if extent.level == 0 {
                    return Some(((extent.clone(), self.admit(&extent).await), stack));
                }
                match self.children(&extent).await {
                    Ok(children) => stack.extend(children.into_iter().rev()),
                    Err(fault) => return Some(((extent, Err(fault)), stack)),
                }
            }
        });
        let downloads = leaves.map(move |(extent, permit)| async move {
            let data = match permit {
                Ok(permit) => self.read_data(&extent).await.map(|data| (data, permit)),
                Err(fault) => Err(fault),
            };
            (extent, data)
        });
        downloads.buffered(self.limits.transfer_count).boxed_local()
    }
}

/// Other objects for the offsets of a corrupt one.
pub(crate) struct Replacement {
    pub(crate) old: Extent,
    pub(crate) new: Vec<Extent>,
}

/// The next root of a partition.
pub(crate) struct Editor<'a> {
    objects: &'a Objects,
    /// Of the names of new manifests.
    prefix: &'a str,
    root: Option<Extent>,
    extents: VecDeque<Extent>,
    is_changed: bool,
}

impl<'a> Editor<'a> {
    pub(crate) async fn open(
        objects: &'a Objects,
        prefix: &'a str,
        root: Option<Extent>,
    ) -> Result<Self> {
        let extents = match &root {
            Some(root) if root.level > 0 => objects.children(root).await?.into(),
            root => root.iter().cloned().collect(),
        };
        Ok(Editor { objects, prefix, root, extents, is_changed: false })
    }

    pub(crate) async fn push(&mut self, extent: Extent) -> Result {
        assert!(
            self.extents.back().is_none_or(|last| last.end == extent.start),
            "a manifest has no holes"
        );
        self.extents.push_back(extent);
        self.is_changed = true;
        while let Some(first) = self.extents.len().checked_sub(self.objects.limits.manifest_length)
            && self.extents.range(first..).all(|extent| extent.level == self.extents[first].level)
        {
            let full = self.extents.split_off(first);
            self.extents.extend(self.write(full).await?);
        }
        Ok(())
    }

    /// Pushes all of a root, but puts other extents in the place of some of its objects. The
    /// replacements are in the order of their offsets.
    pub(crate) async fn push_replacing(
        &mut self,
        root: Extent,
        replacements: &[Replacement],
    ) -> Result {
        let mut unvisited = vec![root];
        let mut replacements = replacements.iter().peekable();
        while let Some(extent) = unvisited.pop() {
            match replacements.peek().filter(|next| next.old.start < extent.end) {
                None => self.push(extent).await?,
                Some(Replacement { old, new }) if old.object == extent.object => {
                    let before = extent.clone().within(&(0..old.start));
                    for next in before.into_iter().chain(new.iter().cloned()) {
                        self.push(next).await?;
                    }
                    unvisited.extend(extent.within(&(old.end..u64::MAX)));
                    replacements.next();
                }
                Some(_) => {
                    unvisited.extend(self.objects.children(&extent).await?.into_iter().rev())
                }
            }
        }
        Ok(())
    }

    /// The first extent, and the size of all later ones. After `expire` it is a data object.
    pub(crate) fn oldest(&self) -> Option<(Extent, u64)> {
        let later_size = self.extents.iter().skip(1).map(|extent| extent.size).sum();
        Some((self.extents.front()?.clone(), later_size))
    }

    /// Drops the oldest objects while they have expired. `has_expired` also gets the size of all
    /// later ones. Returns the end of those that were dropped.
    pub(crate) async fn expire(
        &mut self,
        has_expired: impl Fn(&Extent, u64) -> bool,
    ) -> Result<u64> {
        let mut end = 0;
        while let Some(first) = self.extents.pop_front() {
            if has_expired(&first, self.extents.iter().map(|extent| extent.size).sum()) {
                end = first.end;
                self.is_changed = true;
            } else if first.level > 0 {
                let children = self.objects.children(&first).await?;
                children.into_iter().rev().for_each(|child| self.extents.push_front(child));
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

    /// Writes a manifest of these extents, and returns the extent that refers to it.
    async fn write(&self, mut all: VecDeque<Extent>) -> Result<Option<Extent>> {
        if all.len() <= 1 {
            return Ok(all.pop_front());
        }
        Ok(Some(Extent {
            object: self.objects.put(self.prefix, vec![format::encode(&all)]).await?,
            level: all.iter().fold(0, |level, child| child.level.saturating_add(1).max(level)),
            start: all[0].start,
            end: all[all.len() - 1].end,
            size: all.iter().map(|child| child.size).sum(),
            max_timestamp: all.iter().fold(-1, |latest, child| child.max_timestamp.max(latest)),
            uploaded_ms: all.iter().fold(0, |latest, child| child.uploaded_ms.max(latest)),
        }))
    }
}

#[cfg(test)]
mod tests {
    use synod_log::random::Random;

    use super::*;
    use crate::testing::{Memory, done, leaf, ready, tree};

    /// The data objects are not stored, so only their extents are of use.
    fn leaves(objects: &Objects, root: Option<Extent>) -> Vec<Extent> {
        ready(objects.download(root).map(|(extent, _)| extent).collect())
    }

    #[test]
    fn random_edits_give_the_same_objects_as_a_plain_list() {
        for seed in 0..20 {
            let mut random = Random::of(seed, 0);
            let (_, objects) = Memory::new();
            let mut plain: Vec<Extent> = Vec::new();
            let mut root = None;
            let mut end = 0;
            for step in 0..40 {
                let mut editor = done(Editor::open(&objects, "", root));
                for _ in 0..random.below(5) {
                    let next = leaf(end..end + 1 + random.below(3));
                    end = next.end;
                    plain.push(next.clone());
                    done(editor.push(next));
                }
                let start = if random.chance(20) { random.below(end + 1) } else { 0 };
                done(editor.expire(|extent, _| extent.end <= start));
                plain.retain(|extent| extent.end > start);
                assert_eq!(
                    editor.oldest().map(|oldest| oldest.0).as_ref(),
                    plain.first(),
                    "seed {seed}"
                );
                root = done(editor.finish());
                if let Some(old_root) = root.clone().filter(|_| random.chance(30)) {
                    let mut replacements = Vec::new();
                    for extent in plain.iter_mut().filter(|_| random.chance(20)) {
                        let old = extent.clone();
                        extent.object.name += &format!(" {step}");
                        replacements.push(Replacement { old, new: vec![extent.clone()] });
                    }
                    let mut editor = done(Editor::open(&objects, "", None));
                    done(editor.push_replacing(old_root, &replacements));
                    root = done(editor.finish());
                }
                assert_eq!(leaves(&objects, root.clone()), plain, "seed {seed}");
                let size: u64 = plain.iter().map(|extent| extent.size).sum();
                assert_eq!(root.as_ref().map_or(0, |root| root.size), size, "seed {seed}");
            }
        }
    }

    #[test]
    fn truncated_and_inconsistent_manifests_are_corrupt() {
        let (_, objects) = Memory::new();
        let root = tree(&objects, vec![leaf(0..1), leaf(1..2)]);
        let whole = done(objects.get(&root.object));
        let inconsistent = [
            vec![],
            vec![leaf(0..1)],
            vec![leaf(0..1), leaf(2..3)],
            vec![leaf(0..2), leaf(1..2)],
            vec![root.clone()],
        ];
        let truncated = (0..whole.len()).map(|size| whole.slice(..size));
        for bytes in truncated.chain(inconsistent.iter().map(format::encode)) {
            let object = done(objects.put("", vec![bytes.clone()]));
            let read = ready(objects.children(&Extent { object, ..root.clone() }));
            assert!(matches!(read, Err(crate::Fault::Corrupt(_))), "{bytes:?}");
        }
    }
}
