//! Goes through the directories of the clusters that this one owns.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::PartitionKey;
use synod_wire::backup::{CleanedDirectory, CleanupReport};

use super::ledger::{Candidates, Times};
use super::needs::{Needs, Users};
use super::reach::Reach;
use super::uploads::{Pointer, UploadState, upload_state};
use crate::context::Archive;
use crate::fault::{Result, corrupt, split_corrupt};
use crate::format::names::{self, Upload};
use crate::sharing::Clusters;

/// Limits the ledger's memory. It is enough for 16 TiB of data objects in one grace period.
const MAX_CANDIDATE_COUNT: usize = 4 << 20;

/// If none of this many objects can be deleted, the rest of their directory is not tried.
const DELETION_CHUNK_COUNT: usize = 256;

/// What spares later passes their requests. Losing it costs only time.
#[derive(Clone, Debug, Default)]
pub(super) struct Shortcuts {
    /// Of each directory's users, when it was last listed.
    fingerprints: BTreeMap<String, u64>,
    reach: Reach,
}

pub(super) struct Sweep<'a> {
    pub(super) archive: &'a Archive,
    /// The image that gave the needs.
    pub(super) image: &'a MetadataImage,
    pub(super) needs: &'a Needs,
    pub(super) times: Times,
    pub(super) is_dry_run: bool,
    pub(super) candidates: &'a mut BTreeMap<String, Candidates>,
    pub(super) shortcuts: &'a mut Shortcuts,
    pub(super) report: CleanupReport,
    /// Of all directories so far.
    pub(super) waiting_count: usize,
}

impl Sweep<'_> {
    pub(super) async fn run(mut self, clusters: &Clusters) -> Result<CleanupReport> {
        for cluster in clusters.owned() {
            match clusters.without_claims() {
                Some(other) if !self.is_own(cluster) => self.report.problems.push(format!(
                    "cluster {other} may need the objects of cluster {cluster}, and has not said \
                     which; upgrade it, or run `synod backup adopt {other}` if it no longer exists"
                )),
                _ => self.sweep_cluster(cluster).await?,
            }
        }
        // Nothing confirms the candidates of the other directories, so they begin again.
        let confirmed =
            BTreeSet::from_iter(self.report.directories.iter().map(|directory| &directory.name));
        for directory in self.candidates.keys().filter(|name| !confirmed.contains(name)) {
            self.shortcuts.fingerprints.remove(directory);
        }
        self.candidates.retain(|directory, _| confirmed.contains(directory));
        Ok(self.report)
    }

    fn is_own(&self, cluster: &str) -> bool {
        cluster == self.archive.cluster_id()
    }

    /// A corrupt partition keeps all its objects, and does not stop the others.
    async fn sweep_cluster(&mut self, cluster: &str) -> Result {
        self.sweep_contents(cluster).await?;
        let topics = self.archive.list(&names::directory(cluster, "topics")).await?;
        for topic in topics.iter().filter_map(|name| names::parse_topic(name)) {
            for index in self.indexes(cluster, topic).await? {
                let key = topic.partition(index);
                let swept = self.sweep_partition(cluster, key).await;
                let swept = swept.map_err(|fault| fault.of(synod_cluster::metadata::named(key)));
                self.report.problems.extend(split_corrupt(swept)?.err());
            }
        }
        Ok(())
    }

    async fn sweep_contents(&mut self, cluster: &str) -> Result {
        let directory = names::directory(cluster, "contents");
        let mut unused = Vec::new();
        for file in self.archive.list(&directory).await? {
            let job = file.split('.').next().and_then(|id| id.parse::<u64>().ok());
            let has_ended = job.is_some_and(|id| id < self.image.end() || !self.is_own(cluster));
            let name = format!("{directory}/{file}");
            if has_ended && !self.needs.contents.contains(&name) {
                unused.push(name);
            }
        }
        self.review(directory, unused).await
    }

    /// The partitions of a topic that may have a directory.
    async fn indexes(&self, cluster: &str, topic: TopicId) -> Result<Vec<u32>> {
        if let Some(known) = self.image.stored_topic(topic).filter(|_| self.is_own(cluster)) {
            return Ok((0..).take(known.partitions.len()).collect());
        }
        let directory = format!("{}/{topic}", names::directory(cluster, "topics"));
        Ok(self.archive.list(&directory).await?.iter().flat_map(|file| file.parse()).collect())
    }

    async fn sweep_partition(&mut self, cluster: &str, key: PartitionKey) -> Result {
        let directory = names::partition(cluster, key);
        let no_users = Users::default();
        let users = self.needs.partitions.get(&key).unwrap_or(&no_users);
        let candidates = self.candidates.get(&directory);
        let is_unchanged =
            self.shortcuts.fingerprints.get(&directory) == Some(&users.fingerprint());
        if is_unchanged && !candidates.is_some_and(|candidates| candidates.has_due(self.times)) {
            self.count(directory, 0, candidates.map_or(0, Candidates::count));
            return Ok(());
        }
        self.shortcuts.fingerprints.remove(&directory);
        let settled = self.settled_objects(cluster, key).await?;
        let unused = self.shortcuts.reach.unused(self.archive, key, &users.roots, settled).await?;
        self.review(directory.clone(), unused).await?;
        // A directory without users is listed until it is gone.
        if self.needs.partitions.contains_key(&key) && self.waiting_count < MAX_CANDIDATE_COUNT {
            self.shortcuts.fingerprints.insert(directory, users.fingerprint());
        }
        Ok(())
    }

    /// The objects that only the known roots can refer to.
    async fn settled_objects(&self, cluster: &str, key: PartitionKey) -> Result<Vec<String>> {
        let directory = names::partition(cluster, key);
        let files = self.archive.list(&directory).await?;
        let latest = self.archive.image();
        let has_ended = !self.is_own(cluster);
        let mut settled = Vec::new();
        for file in files {
            let Some(upload) = Upload::parse(&file) else { continue };
            let name = format!("{directory}/{file}");
            let pointer = |image| Pointer::of(image, upload.topic, key.partition);
            match upload_state(upload, pointer(self.image), pointer(&latest)) {
                _ if has_ended || is_planted(PlantedBug::PendingUploadDeleted) => {
                    settled.push(name)
                }
                UploadState::Settled => settled.push(name),
                UploadState::MayStillBeDecided => {}
                UploadState::NewerThanMetadata => {
                    let cause = "is newer than the metadata; stop any copy of this cluster. After an \
                                 unsafe recovery it has lost records: move it out of the store";
                    return Err(corrupt(&name, cause));
                }
            }
        }
        Ok(settled)
    }

    /// Deletes the unused objects of a directory that are due, and records the others.
    async fn review(&mut self, directory: String, unused: Vec<String>) -> Result {
        let none = Candidates::default();
        let earlier = self.candidates.get(&directory).unwrap_or(&none);
        let free_count = MAX_CANDIDATE_COUNT.saturating_sub(self.waiting_count);
        let (due, mut waiting) = earlier.review(unused, self.times, free_count);
        let mut left = Vec::new();
        if !self.is_dry_run && !due.is_empty() {
            // A pass can take hours.
            self.archive.check_fence().await?;
            self.archive.require_sole_copy()?;
            tracing::info!(directory, count = due.len(), "deleting unused objects");
            left = self.delete(&due).await;
        }
        left.iter().for_each(|object| waiting.keep_due(object));
        self.count(directory.clone(), due.len() - left.len(), waiting.count());
        match waiting.count() {
            0 => self.candidates.remove(&directory),
            _ => self.candidates.insert(directory, waiting),
        };
        Ok(())
    }

    /// Returns the objects that are left, and reports the first failure. The other objects and
    /// directories do not wait for one that the store protects.
    async fn delete<'a>(&mut self, objects: &'a [String]) -> Vec<&'a String> {
        let archive = self.archive;
        let mut left = Vec::new();
        let mut first_fault = None;
        let mut chunks = objects.chunks(DELETION_CHUNK_COUNT);
        for chunk in chunks.by_ref() {
            let deletions = stream::iter(chunk).map(async |object| {
                tracing::debug!(object, "deleting an unused object");
                (object, archive.delete(object).await)
            });
            let results: Vec<_> =
                deletions.buffer_unordered(archive.limits.transfer_count).collect().await;
            let has_deleted = results.iter().any(|(_, result)| result.is_ok());
            for (object, result) in results {
                if let Err(fault) = result {
                    left.push(object);
                    first_fault.get_or_insert(fault);
                }
            }
            if !has_deleted {
                break;
            }
        }
        left.extend(chunks.flatten());
        self.report.problems.extend(first_fault.map(|fault| fault.to_string()));
        left
    }

    fn count(&mut self, name: String, deleted: usize, waiting: usize) {
        self.waiting_count += waiting;
        if deleted + waiting > 0 {
            let cleaned =
                CleanedDirectory { name, deleted: deleted as u64, waiting: waiting as u64 };
            self.report.directories.push(cleaned);
        }
    }
}
