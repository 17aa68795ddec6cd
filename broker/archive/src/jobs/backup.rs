//! Makes a backup: the cut, the uploads, the contents, and last the entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_log::PartitionKey;
use synod_node::controller::archive::JobStep;
use synod_node::kafka_config::{ConfigView, TopicConfig};
use synod_node::metadata::archive::Backup;
use synod_node::metadata::mirror::{Mirror, MirrorChange};
use synod_node::metadata::record::ConfigScope;
use synod_node::metadata::{MetadataImage, MetadataRecord, TopicImage, is_internal};
use synod_wire::backup::BackupInfo;

use super::cut::{self, Cut};
use super::{Run, Transfer};
use crate::fault::Result;
use crate::format::{self, Contents, SavedPartition, SavedTopic, names};
use crate::peers::Request;

impl Run<'_> {
    pub(super) async fn back_up(&self, name: &str, scheduled: bool) -> Result {
        let (archive, id) = (self.archive, self.status.borrow().id);
        let decided =
            || archive.image().catalog().backups.iter().find(|it| it.info.id == id).cloned();
        if decided().is_none() {
            let info = BackupInfo {
                name: name.into(),
                cluster_id: archive.cluster_id(),
                id,
                scheduled,
                ..Default::default()
            };
            self.step(JobStep::AddBackup(Arc::new(self.upload(info).await?))).await?;
            archive.expect(|| decided().is_some()).await?;
        }
        if let Some(backup) = decided() {
            archive.put_as(names::entry(&backup.info), vec![format::encode(&backup)]).await?;
            let mut status = self.status.borrow_mut();
            (status.done_bytes, status.total_bytes) = (backup.info.bytes, backup.info.bytes);
        }
        Ok(())
    }

    async fn upload(&self, info: BackupInfo) -> Result<Backup> {
        let archive = self.archive;
        archive.check_store().await?;
        self.step(JobStep::HoldCompaction(true)).await?;
        let cut = cut::take(archive, self.round).await?;
        let view = ConfigView {
            image: &cut.image,
            statics: &archive.statics,
            broker: archive.calls.broker(),
        };
        let (compacted, others): (Vec<_>, Vec<_>) =
            cut.image.topics().partition(|it| TopicConfig::new(it, &view).compact);
        let mut all = Vec::from_iter(compacted.into_iter().flat_map(|it| transfers(&cut, it)));
        let compacted_count = all.len();
        all.extend(others.into_iter().flat_map(|it| transfers(&cut, it)));
        self.plan(&all);
        let mut saved = BTreeMap::from_iter(self.transfer_all(&all[..compacted_count]).await?);
        self.step(JobStep::HoldCompaction(false)).await?;
        saved.extend(self.transfer_all(&all[compacted_count..]).await?);
        let contents = contents(&cut, saved);
        let prefix = format!("{}/{}.", names::directory(&info.cluster_id, "contents"), info.id);
        let visible = contents.topics.iter().filter(|it| !is_internal(&it.name));
        let info = BackupInfo {
            time_ms: cut.time_ms,
            topics: visible.clone().count() as u64,
            partitions: visible.map(|it| it.partitions.len() as u64).sum(),
            bytes: contents.partitions().map(|it| it.2.size()).sum(),
            ..info
        };
        Ok(Backup { info, contents: archive.put(&prefix, vec![format::encode(&contents)]).await? })
    }
}

/// The uploads of a topic's partitions that have records.
fn transfers<'a>(cut: &'a Cut, topic: &TopicImage) -> impl Iterator<Item = Transfer> + use<'a> {
    let id = topic.id;
    let positions = cut.positions.range(id.partition(0)..=id.partition(u32::MAX));
    positions.filter(|(_, it)| it.start < it.end).map(move |(key, it)| Transfer {
        key: *key,
        request: Request::Save(id, key.partition, it.clone()),
        offsets: it.start..it.end,
        size: it.local_size,
    })
}

fn contents(
    Cut { image, positions, .. }: &Cut,
    mut saved: BTreeMap<PartitionKey, SavedPartition>,
) -> Contents {
    let topics = image.topics().map(|topic| {
        let id = topic.id;
        // Tiering may have been enabled since the cut, but a restore has the settings of the cut.
        let is_tiered = topic.configs.get("remote.storage.enable").is_some_and(|it| it == "true");
        let partitions =
            positions.range(id.partition(0)..=id.partition(u32::MAX)).map(|(key, it)| {
                let empty = || SavedPartition {
                    position: it.clone(),
                    root: None,
                    tiered_end: 0,
                    origin: id,
                };
                let saved = saved.remove(key).unwrap_or_else(empty);
                SavedPartition { tiered_end: if is_tiered { saved.tiered_end } else { 0 }, ..saved }
            });
        SavedTopic {
            id,
            name: topic.name.to_string(),
            configs: topic.configs.clone(),
            replication_factor: topic.partitions.first().map_or(1, |it| it.target().len()),
            partitions: partitions.collect(),
        }
    });
    Contents {
        topics: topics.collect(),
        records: records(image),
        producer_id_end: image.producer_id_end(),
    }
}

/// The metadata that belongs neither to brokers nor to the placement of partitions.
fn records(image: &MetadataImage) -> Vec<MetadataRecord> {
    let mut records = Vec::from_iter(image.security().changes().into_iter().map(Into::into));
    for (name, value) in image.default_configs().clone() {
        records.push(MetadataRecord::ConfigSet { resource: ConfigScope::AllBrokers, name, value });
    }
    for group in image.configured_groups() {
        let configs = image.group_configs(group).clone();
        records.push(MetadataRecord::GroupConfigured { group: group.to_string(), configs });
    }
    for mirror in image.mirrors() {
        records.push(
            MirrorChange::MirrorSet(Arc::new(Mirror { is_paused: true, ..Mirror::clone(mirror) }))
                .into(),
        );
    }
    for topic in image.topics() {
        let partitions = (0..).zip(&topic.partitions);
        let partitions = partitions.filter_map(|(at, it)| {
            Some(MirrorChange::PartitionSet(topic.id, at, it.mirror.clone()?))
        });
        let changes = topic.mirror.iter().map(|it| MirrorChange::TopicSet(topic.id, **it));
        records.extend(changes.chain(partitions).map(Into::into));
    }
    records
}
