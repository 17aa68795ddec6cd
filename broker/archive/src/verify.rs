//! Finds missing objects, and reads every object of a backup, a part for each request.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::StreamExt;
use futures_util::future::try_join_all;
use synod_cluster::metadata::archive::{Backup, Extent};
use synod_wire::backup::{Verified, VerifyPosition};

use crate::fault::{Result, corrupt, split_corrupt};
use crate::format::{Data, names};
use crate::objects::Objects;

/// How long one request reads, in periods.
const PERIODS: u64 = 3;

impl Objects {
    pub(crate) async fn verify(&self, backup: &Backup, from: VerifyPosition) -> Result<Verified> {
        let mut verified = Verified { total_bytes: backup.info.bytes, ..Verified::default() };
        let contents = match split_corrupt(self.contents(backup).await)? {
            Ok(contents) => contents,
            Err(problem) => return Ok(Verified { problems: vec![problem], ..verified }),
        };
        if from == (0, 0) {
            verified.lacks = contents.lacks.iter().map(ToString::to_string).collect();
            if self.read_entry(backup.info.clone()).await?.as_ref() != Some(backup) {
                let problem = corrupt(&names::entry(&backup.info), "is missing or corrupt");
                verified.problems.push(problem.to_string());
            }
        }
        let (first_number, first_offset) = from;
        let deadline_ms = self.now().mono_ms + PERIODS * self.limits.period_ms;
        for (number, (topic, index, saved)) in contents.partitions().enumerate().skip(first_number)
        {
            let start = if number == first_number { first_offset } else { 0 };
            let mut downloads = self.download(saved.within(start..u64::MAX));
            while let Some((extent, data)) = downloads.next().await {
                let checked = data.and_then(|(data, _)| check_batches(&extent, &data));
                let checked = checked.map_err(|fault| fault.of(place(&topic.name, index, &extent)));
                verified.problems.extend(split_corrupt(checked)?.err());
                verified.objects += 1;
                verified.bytes += extent.size;
                if self.now().mono_ms >= deadline_ms {
                    return Ok(Verified { next: Some((number, extent.end)), ..verified });
                }
            }
        }
        Ok(verified)
    }

    /// The missing data objects and the unreadable manifests of a root. It downloads no records.
    pub(crate) async fn find_missing(&self, root: Option<Extent>) -> Result<Vec<Extent>> {
        let mut listings = BTreeMap::<String, BTreeSet<String>>::new();
        let mut missing = Vec::new();
        let mut unvisited = Vec::from_iter(root);
        while !unvisited.is_empty() {
            let mut unread = Vec::new();
            while unread.len() < self.limits.transfer_count
                && let Some(extent) = unvisited.pop()
            {
                let (directory, file) = extent.object.name.rsplit_once('/').unwrap_or_default();
                if extent.level == 0 && !listings.contains_key(directory) {
                    let files = self.list(directory).await?;
                    listings.insert(directory.into(), files.into_iter().collect());
                }
                if extent.level > 0 || !listings[directory].contains(file) {
                    unread.push(extent);
                }
            }
            let reads = try_join_all(unread.iter().map(|extent| self.probe(extent))).await?;
            for (extent, children) in unread.into_iter().zip(reads) {
                match children {
                    Some(children) => unvisited.extend(children),
                    None => missing.push(extent),
                }
            }
        }
        missing.sort_by_key(|extent| extent.start);
        Ok(missing)
    }

    /// The children of an object, or `None` if it is missing. A listing may lack one that exists.
    async fn probe(&self, extent: &Extent) -> Result<Option<Vec<Extent>>> {
        match extent.level {
            0 => self.read_checked(&extent.object.name, 0, |_| Ok(Vec::new())).await,
            _ => Ok(split_corrupt(self.children(extent).await)?.ok()),
        }
    }
}

/// Names the records of an extent in a message.
pub(crate) fn place(topic: &str, index: u32, extent: &Extent) -> String {
    format!("{topic}-{index}, offsets {} to {}", extent.start, extent.end - 1)
}

pub(crate) fn check_batches(extent: &Extent, data: &Data) -> Result {
    let checked = data.batches(extent.start..extent.end).try_for_each(|batch| batch.verify_crc());
    checked.map_err(|error| {
        corrupt(&extent.object.name, format_args!("has an invalid batch: {error}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Memory, done, leaf, tree};

    #[test]
    fn missing_objects_and_manifests_are_found_whatever_the_listing_shows() {
        for lists_nothing in [false, true] {
            let (memory, objects) = Memory::new();
            memory.state().lists_nothing = lists_nothing;
            let store = |offset| {
                let object = done(objects.put("data/", vec!["records".into()]));
                Extent { object, ..leaf(offset..offset + 1) }
            };
            let leaves = Vec::from_iter((0..40).map(store));
            let root = tree(&objects, leaves.clone());
            let missing = |offsets| {
                let found = done(objects.find_missing(root.clone().within(&offsets)));
                Vec::from_iter(found.into_iter().map(|extent| extent.start..extent.end))
            };
            assert_eq!(missing(0..40), []);
            let manifest = done(objects.children(&root)).remove(1);
            for extent in [&leaves[0], &leaves[7], &manifest] {
                memory.state().objects.remove(&extent.object.name);
            }
            assert_eq!(missing(1..40), [7..8, manifest.start..manifest.end]);
        }
    }
}
