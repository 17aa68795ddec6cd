//! The roots of all that must be kept: of this cluster, of the others, and of every backup.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use synod_cluster::metadata::archive::{Backup, Extent};
use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::PartitionKey;

use super::ledger::hash;
use super::uploads::Pointer;
use crate::fault::{Fault, Result, split_corrupt};
use crate::objects::Objects;
use crate::sharing::Clusters;

#[derive(Debug, Default)]
pub(super) struct Needs {
    /// By the partition in whose directories the objects are.
    pub(super) partitions: BTreeMap<PartitionKey, Users>,
    /// The names of the backups' contents.
    pub(super) contents: BTreeSet<String>,
}

/// All that decides which objects in a partition's directories are unused.
#[derive(Debug, Default, Serialize)]
pub(super) struct Users {
    pub(super) roots: BTreeSet<Extent>,
    pointers: Vec<Pointer>,
}

impl Users {
    pub(super) fn fingerprint(&self) -> u64 {
        hash(crate::format::encode(self))
    }
}

impl Needs {
    /// Fails if any part is unknown, because that part may need any object.
    pub(super) async fn read(
        objects: &Objects,
        image: &MetadataImage,
        clusters: &Clusters,
        backups: &[Backup],
    ) -> Result<Needs> {
        let mut needs = Needs::of_partitions(image);
        for root in clusters.roots_of_others().map_err(Fault::Corrupt)? {
            needs.users(root.origin, root.partition).roots.insert(root.extent.clone());
        }
        for backup in backups.iter().chain(image.catalog().backups.iter().map(|backup| &**backup)) {
            let is_new = needs.contents.insert(backup.contents.name.clone());
            if !is_new || is_planted(PlantedBug::BackupObjectDeleted) {
                continue;
            }
            let contents = split_corrupt(objects.contents(backup).await)?.map_err(|problem| {
                let name = format!("{}@{}", backup.info.name, backup.info.cluster_id);
                Fault::Corrupt(format!(
                    "cannot tell which objects backup {name} needs: {problem}; put that object \
                     back, or run `synod backup delete {name}`"
                ))
            })?;
            for (_, index, saved) in contents.partitions() {
                needs.users(saved.origin, index).roots.extend(saved.root.clone());
            }
        }
        Ok(needs)
    }

    fn of_partitions(image: &MetadataImage) -> Needs {
        let mut needs = Needs::default();
        let generation = image.catalog().state.generation;
        for (key, partition) in image.partitions() {
            let topic = TopicId::of(key);
            let archived = partition.archived.as_deref();
            let users = needs.users(
                archived.and_then(|archived| archived.origin).unwrap_or(topic),
                key.partition,
            );
            users.pointers.push(Pointer::of(image, topic, key.partition));
            let in_use =
                archived.filter(|archived| archived.is_tiered || archived.generation == generation);
            users.roots.extend(in_use.and_then(|archived| archived.root.clone()));
        }
        needs
    }

    fn users(&mut self, origin: TopicId, index: u32) -> &mut Users {
        self.partitions.entry(origin.partition(index)).or_default()
    }
}
