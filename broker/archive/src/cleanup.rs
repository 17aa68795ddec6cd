//! Deletes the objects that neither a partition nor a backup needs.
//!
//! It works from one image without a running job. Whatever is decided later consists of objects
//! that this image needs, and of uploads for later versions. So it is safe even on a broker that is
//! no longer the controller, and a stale listing only makes it delete less.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use synod_log::PartitionKey;
use synod_node::metadata::archive::{Backup, Extent};
use synod_node::metadata::{MetadataImage, TopicId};
use synod_node::planted::{PlantedBug, is_planted};

use crate::context::{Archive, millis};
use crate::fault::{Fault, Result, corrupt};
use crate::format::names::{self, Upload};

/// The delay before a failed cleanup is repeated, in periods.
const RETRY_PERIODS: u64 = 60;

pub(crate) async fn run(archive: &Archive) {
    let (interval_ms, period_ms) =
        (millis(archive.config.object_store.cleanup_interval), archive.limits.period_ms);
    let retry_ms = interval_ms.min(RETRY_PERIODS * period_ms);
    let mut due_ms = archive.now().mono_ms + retry_ms;
    loop {
        archive.sleep(period_ms).await;
        let may_run =
            archive.controller_round().is_some() && archive.image().catalog().state.job.is_none();
        if may_run && (archive.is_cleanup_due.take() || archive.now().mono_ms >= due_ms) {
            let result = clean(archive).await.inspect_err(|reason| {
                tracing::warn!(%reason, "cannot delete all unused objects; retrying later");
            });
            let delay_ms =
                if matches!(result, Err(Fault::Unavailable(_))) { retry_ms } else { interval_ms };
            due_ms = archive.now().mono_ms.saturating_add(delay_ms);
        }
    }
}

struct Cleanup<'a> {
    archive: &'a Archive,
    image: Arc<MetadataImage>,
    /// What is needed, by the directory that it is in.
    roots: BTreeMap<PartitionKey, BTreeSet<Extent>>,
}

async fn clean(archive: &Archive) -> Result {
    let adopted = archive.image().catalog().state.adopted.clone();
    let listed = archive.backups(|it| archive.owns(&it.cluster_id)).await?;
    let (image, own) = (archive.image(), archive.cluster_id());
    let state = &image.catalog().state;
    if state.job.is_some() {
        archive.is_cleanup_due.set(true);
        return Ok(());
    }
    let backups = listed.iter().chain(image.catalog().backups.iter().map(|it| &**it));
    let backups: BTreeMap<_, &Backup> = backups.map(|it| (&it.contents.name, it)).collect();
    let mut roots = BTreeMap::<_, BTreeSet<_>>::new();
    for (key, it) in image.partitions().filter_map(|(key, it)| Some((key, it.archived.as_ref()?))) {
        let root = it.root.clone().filter(|_| it.is_tiered || it.generation == state.generation);
        roots
            .entry(it.origin.unwrap_or(TopicId::of(key)).partition(key.partition))
            .or_default()
            .extend(root);
    }
    for backup in backups.values().filter(|_| !is_planted(PlantedBug::BackupObjectDeleted)) {
        let contents = archive
            .contents(backup)
            .await
            .map_err(|it| it.of(format_args!("backup {}", backup.info.name)))?;
        for (_, index, it) in contents.partitions() {
            roots.entry(it.origin.partition(index)).or_default().extend(it.root.clone());
        }
    }
    let (cleanup, mut result) = (Cleanup { archive, image: image.clone(), roots }, Ok(()));
    for cluster in adopted.iter().chain([&own]) {
        let directory = names::directory(cluster, "contents");
        for file in archive.list(&directory).await? {
            let (name, job) = (
                format!("{directory}/{file}"),
                file.split('.').next().and_then(|it| it.parse().ok()),
            );
            if job.is_some_and(|id: u64| *cluster != own || id < image.end())
                && !backups.contains_key(&name)
            {
                archive.delete(&name).await?;
            }
        }
        result = result.and(cleanup.clean_topics(cluster, *cluster == own).await);
    }
    result
}

impl Cleanup<'_> {
    /// A corrupt partition keeps all its objects, and does not stop the others.
    async fn clean_topics(&self, cluster: &str, is_own: bool) -> Result {
        let (topics, mut result) = (names::directory(cluster, "topics"), Ok(()));
        for topic in
            self.archive.list(&topics).await?.iter().filter_map(|it| names::parse_topic(it))
        {
            for index in self
                .archive
                .list(&format!("{topics}/{topic}"))
                .await?
                .iter()
                .flat_map(|it| it.parse())
            {
                match self
                    .clean_partition(
                        &format!("{topics}/{topic}/{index}"),
                        topic.partition(index),
                        is_own,
                    )
                    .await
                {
                    corrupt @ Err(Fault::Corrupt(_)) => result = corrupt,
                    other => other?,
                }
            }
        }
        result
    }

    async fn clean_partition(&self, directory: &str, key: PartitionKey, is_own: bool) -> Result {
        let (files, latest) = (self.archive.list(directory).await?, self.archive.image());
        let mut unused = BTreeSet::new();
        for (file, upload) in files.iter().filter_map(|it| Some((it, Upload::parse(it)?))) {
            let (name, at) = (format!("{directory}/{file}"), |image| {
                progress(image, upload.topic, key.partition)
            });
            if is_own
                && at(&latest).is_some_and(|(round, version)| {
                    upload.round > round || upload.version > version + 1
                })
            {
                return Err(corrupt(
                    &name,
                    "is newer than the metadata; is a copy of this cluster running?",
                ));
            }
            let is_over = match at(&self.image) {
                Some((round, version)) => upload.round < round || upload.version <= version,
                None => self.image.has_deleted(upload.topic),
            };
            if !is_own || is_over || is_planted(PlantedBug::PendingUploadDeleted) {
                unused.insert(name);
            }
        }
        let (mut stack, mut seen) =
            (Vec::from_iter(self.roots.get(&key).cloned().unwrap_or_default()), BTreeSet::new());
        while let Some(extent) = stack.pop() {
            unused.remove(&extent.object.name);
            if extent.level > 0 && seen.insert(extent.clone()) {
                stack.extend(self.archive.children(&extent).await?);
            }
        }
        let deletions = stream::iter(&unused).map(|name| self.archive.delete(name));
        deletions.buffer_unordered(self.archive.limits.transfer_count).try_collect().await
    }
}

/// A partition's round and version.
fn progress(image: &MetadataImage, topic: TopicId, index: u32) -> Option<(u32, u64)> {
    image
        .partition(topic, index)
        .map(|it| (it.round, it.archived.as_ref().map_or(0, |it| it.version)))
}
