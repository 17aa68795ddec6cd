//! Finds the objects that roots refer to. Manifests never change, so each is read only once.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use synod_cluster::metadata::archive::Extent;
use synod_log::PartitionKey;

use super::ledger::hash;
use crate::fault::{Fault, Result};
use crate::objects::Objects;
use crate::rebuild::is_lost;

/// Beyond about this many bytes, manifests are read again by each pass that needs them.
const MAX_SIZE: usize = 32 << 20;
const EXTENT_SIZE: usize = 300;

#[derive(Debug)]
struct Children {
    /// The hashes of the names of data objects.
    data: Vec<u64>,
    others: Vec<Extent>,
}

type Manifests = BTreeMap<Extent, Rc<Children>>;

#[derive(Clone, Debug, Default)]
pub(super) struct Reach {
    known: BTreeMap<PartitionKey, Manifests>,
    size: usize,
}

impl Reach {
    /// Returns those of `names` that none of a partition's roots refers to.
    pub(super) async fn unused(
        &mut self,
        objects: &Objects,
        key: PartitionKey,
        roots: &BTreeSet<Extent>,
        names: Vec<String>,
    ) -> Result<Vec<String>> {
        let mut unused = BTreeMap::from_iter(names.into_iter().map(|name| (hash(&name), name)));
        let mut known = self.known.remove(&key).unwrap_or_default();
        self.size -= size(&known);
        let mut visited = Manifests::new();
        let mut unvisited = Vec::from_iter(roots.iter().cloned());
        // Until something expires, the newest root alone refers to all data objects.
        unvisited.sort_by_key(|extent| extent.end);
        for root in roots {
            unused.remove(&hash(&root.object.name));
        }
        while let Some(extent) = unvisited.pop() {
            unused.remove(&hash(&extent.object.name));
            if is_lost(&extent) && !unused.is_empty() {
                return Err(lost(&extent));
            }
            if extent.level == 0 || visited.contains_key(&extent) {
                continue;
            }
            let children = match known.remove(&extent) {
                Some(children) => children,
                None if unused.is_empty() => continue,
                None => Rc::new(read(objects, &extent).await?),
            };
            for id in &children.data {
                unused.remove(id);
            }
            unvisited.extend(children.others.iter().cloned());
            visited.insert(extent, children);
        }
        if self.size + size(&visited) <= MAX_SIZE {
            self.size += size(&visited);
            self.known.insert(key, visited);
        }
        Ok(unused.into_values().collect())
    }
}

async fn read(objects: &Objects, manifest: &Extent) -> Result<Children> {
    let all = objects.children(manifest).await?.into_iter();
    let (data, others): (Vec<_>, _) = all.partition(|child| child.level == 0 && !is_lost(child));
    Ok(Children { data: data.iter().map(|leaf| hash(&leaf.object.name)).collect(), others })
}

fn size(manifests: &Manifests) -> usize {
    manifests
        .values()
        .map(|children| size_of_val(&*children.data) + EXTENT_SIZE * (1 + children.others.len()))
        .sum()
}

fn lost(Extent { start, end, .. }: &Extent) -> Fault {
    Fault::Corrupt(format!(
        "any object may have the offsets {start} to {}, whose manifest was lost; all are kept while \
         a partition or a backup has these offsets",
        end - 1
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Memory, done, leaf, ready, topic, tree};

    #[test]
    fn objects_outside_all_roots_are_unused_and_no_manifest_is_read_twice() {
        let (memory, objects) = Memory::new();
        let leaves = Vec::from_iter((0..20).map(|offset| leaf(offset..offset + 1)));
        let root = tree(&objects, leaves.clone());
        let roots =
            [2..9, 5..12, 14..20].map(|offsets| root.clone().within(&offsets).unwrap()).into();
        let mut names = Vec::from_iter(leaves.into_iter().map(|leaf| leaf.object.name));
        names.push(root.object.name);
        let mut reach = Reach::default();
        let key = topic(1).partition(0);
        for _ in 0..2 {
            let mut unused = done(reach.unused(&objects, key, &roots, names.clone()));
            unused.sort();
            assert_eq!(unused, ["0..1", "1..2", "12..13", "13..14"]);
            memory.state().objects.clear();
        }
        let cold = ready(Reach::default().unused(&objects, key, &roots, names));
        assert!(matches!(cold, Err(Fault::Corrupt(_))), "a missing manifest frees nothing");
    }

    #[test]
    fn lost_offsets_keep_all_objects() {
        let (_, objects) = Memory::new();
        let roots =
            [tree(&objects, vec![leaf(0..1), crate::rebuild::lost(&leaf(1..2), 1..2)])].into();
        let mut reach = Reach::default();
        let unused = reach.unused(&objects, topic(1).partition(0), &roots, vec!["other".into()]);
        assert!(matches!(ready(unused), Err(Fault::Corrupt(_))));
    }
}
