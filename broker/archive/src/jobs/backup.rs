//! Makes a backup: the cut, the uploads, the contents, and last the entry.

use std::sync::Arc;

use futures_util::future::try_join;
use futures_util::{StreamExt, TryStreamExt, stream};
use synod_cluster::controller::archive::JobStep;
use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::metadata::archive::Backup;
use synod_cluster::metadata::{TopicId, is_internal};
use synod_log::PartitionKey;
use synod_replica::partition::Position;
use synod_wire::backup::BackupInfo;

use super::Run;
use super::contents::{Outcome, contents, summary};
use super::cut::{self, Cut};
use super::transfer::Transfer;
use crate::fault::{Fault, Result};
use crate::format::{self, Contents, SavedPartition, names};
use crate::peers::Request;

/// The periods before each new cut, if the last one could not be saved whole. Together they outlast
/// a failover. Each cut uploads only what the one before has left.
const RECUT_PERIODS: [u64; 4] = [1, 2, 4, 8];

/// The one cause of a partial backup that a new cut cannot remove.
const CORRUPT: &str = "tiered objects are corrupt";

impl Run<'_> {
    pub(super) async fn back_up(&self, name: &str, scheduled: bool) -> Result {
        let archive = self.archive;
        let id = self.status.borrow().id;
        let decided = || archive.image().catalog().backup(id).cloned();
        if decided().is_none() {
            let cluster_id = archive.cluster_id();
            let info =
                BackupInfo { name: name.into(), cluster_id, id, scheduled, ..Default::default() };
            self.step(JobStep::AddBackup(Arc::new(self.upload(info).await?))).await?;
            archive.expect(|| decided().is_some()).await?;
        }
        let backup = decided().ok_or_else(|| Fault::Rejected("it was deleted".into()))?;
        archive.put_as(names::entry(&backup.info), vec![format::encode(&backup)]).await?;
        // Other clusters then find the backup without a listing. The next cleanup retries.
        drop(archive.publish_claims().await);
        let mut status = self.status.borrow_mut();
        status.done_bytes = backup.info.bytes;
        status.total_bytes = backup.info.bytes;
        status.partial = backup.info.lacks.is_some();
        match &backup.info.lacks {
            None => Ok(()),
            Some(lacks) => Err(Fault::Outdated(format!(
                "it lacks records of {lacks}, and is kept as a partial backup"
            ))),
        }
    }

    async fn upload(&self, info: BackupInfo) -> Result<Backup> {
        let archive = self.archive;
        let (time_ms, contents) = self.save_best_cut().await?;
        let prefix = format!("{}/{}.", names::directory(&info.cluster_id, "contents"), info.id);
        let visible = contents.topics.iter().filter(|topic| !is_internal(&topic.name));
        let info = BackupInfo {
            time_ms,
            topics: visible.clone().count() as u64,
            partitions: visible.map(|topic| topic.partitions.len() as u64).sum(),
            bytes: contents.partitions().map(|(.., saved)| saved.size()).sum(),
            lacks: summary(&contents.lacks),
            ..info
        };
        let stored = archive.put(&prefix, vec![format::encode(&contents)]).await?;
        self.note_missing(&Vec::from_iter(contents.lacks.iter().map(ToString::to_string)));
        contents.access_keys.omission().into_iter().for_each(|note| self.note(note));
        Ok(Backup { info, contents: stored })
    }

    /// Returns the first cut that is saved whole, or else the last one, with its time.
    async fn save_best_cut(&self) -> Result<(i64, Contents)> {
        let archive = self.archive;
        let mut delays = RECUT_PERIODS.into_iter();
        loop {
            archive.check_store().await?;
            self.step(JobStep::HoldCompaction(true)).await?;
            let cut = cut::take(archive, self.round).await?;
            let contents = self.save_cut(&cut).await?;
            let mut curable = contents.lacks.iter().filter(|lack| !lack.detail.ends_with(CORRUPT));
            let Some(lack) = curable.next() else { return Ok((cut.time_ms, contents)) };
            match delays.next() {
                Some(periods) => {
                    tracing::info!("a backup would lack records of {lack}; taking a new cut");
                    if !lack.ends_early {
                        self.note("the first cut could not be saved, so it has a later one".into());
                    }
                    archive.sleep(periods * archive.limits.period_ms).await;
                }
                None => return Ok((cut.time_ms, contents)),
            }
        }
    }

    async fn save_cut(&self, cut: &Cut) -> Result<Contents> {
        let view = self.archive.configs(&cut.image);
        let mut compacted = Vec::new();
        let mut others = Vec::new();
        for topic in cut.image.topics() {
            let group =
                if TopicConfig::new(topic, &view).compact { &mut compacted } else { &mut others };
            group.extend(cut.positions.range(topic.id.partition(0)..=topic.id.partition(u32::MAX)));
        }
        // A log that its application trims is short, and its next deletion waits for the upload.
        others.sort_by_key(|(_, position)| position.end.saturating_sub(position.start));
        self.expect_bytes(cut.positions.values().map(|position| position.local_size).sum());
        let save_compacted = async {
            let outcomes = self.save_all(compacted).await?;
            self.step(JobStep::HoldCompaction(false)).await.map(|()| outcomes)
        };
        let (compacted, others) = try_join(save_compacted, self.save_all(others)).await?;
        Ok(contents(&view, &self.archive.keys, compacted.into_iter().chain(others).collect()))
    }

    async fn save_all(
        &self,
        all: Vec<(&PartitionKey, &Position)>,
    ) -> Result<Vec<(PartitionKey, Outcome)>> {
        let saves =
            stream::iter(all).map(async |(key, cut)| Ok((*key, self.save(*key, cut).await?)));
        saves.buffer_unordered(self.concurrency()).try_collect().await
    }

    async fn save(&self, key: PartitionKey, cut: &Position) -> Result<Outcome> {
        let topic = TopicId::of(key);
        if cut.start >= cut.end {
            let empty =
                SavedPartition { position: cut.clone(), root: None, tiered_end: 0, origin: topic };
            return Ok(Outcome::Whole(empty));
        }
        let request = Request::Save(topic, key.partition, cut.clone());
        let whole = Transfer { key, request, offsets: cut.start..cut.end, size: cut.local_size };
        let reason = match self.transfer(&whole).await {
            Err(Fault::Outdated(reason) | Fault::Corrupt(reason)) => reason,
            result => return Ok(self.with_known_corruption(key, result?)),
        };
        let request = Request::SaveRemaining(topic, key.partition, cut.clone());
        Ok(match self.transfer(&Transfer { request, size: 0, ..whole }).await {
            Ok(saved) if saved.position.start > cut.start => {
                let detail =
                    format!("offsets {} to {}: {reason}", cut.start, saved.position.start - 1);
                Outcome::Incomplete(saved, detail)
            }
            Err(Fault::Outdated(reason) | Fault::Corrupt(reason)) => Outcome::Failed(reason),
            result => Outcome::Incomplete(result?, reason),
        })
    }

    /// A backup shares the objects of a tiered partition, even those that no repair could read.
    fn with_known_corruption(&self, key: PartitionKey, saved: SavedPartition) -> Outcome {
        let image = self.archive.image();
        let partition = image.partition(TopicId::of(key), key.partition);
        let unreadable =
            partition.and_then(|partition| partition.archived.as_ref()?.repair.unreadable.clone());
        match unreadable.and_then(|offsets| saved.within(offsets)) {
            None => Outcome::Whole(saved),
            Some(part) => {
                let detail = format!("offsets {} to {}: {CORRUPT}", part.start, part.end - 1);
                Outcome::Incomplete(saved, detail)
            }
        }
    }
}
