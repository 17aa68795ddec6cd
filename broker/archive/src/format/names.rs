//! The names of objects. No name is written with two contents.

use synod_node::metadata::TopicId;
use synod_wire::Uuid;
use synod_wire::backup::BackupInfo;

/// Has one entry for each complete backup of any cluster.
pub(crate) const BACKUPS: &str = "backups";

pub(crate) fn entry(info: &BackupInfo) -> String {
    format!("{BACKUPS}/{}", entry_file(info))
}

fn entry_file(info: &BackupInfo) -> String {
    format!("{}.{}.{}.json", info.name, info.cluster_id, info.id)
}

/// What the name of an entry says about its backup.
pub(crate) fn parse_entry(file: &str) -> Option<BackupInfo> {
    let (rest, id) = file.strip_suffix(".json")?.rsplit_once('.')?;
    let (name, cluster) = rest.rsplit_once('.')?;
    let (name, cluster_id, id) = (name.into(), cluster.into(), id.parse().ok()?);
    Some(BackupInfo { name, cluster_id, id, ..BackupInfo::default() })
}

/// Has the ids of the clusters that read their tiered topics from a backup.
pub(crate) fn readers(info: &BackupInfo) -> String {
    format!("readers/{}", entry_file(info).trim_end_matches(".json"))
}

/// Only this cluster writes to its directories: `markers`, `contents` and `topics`.
pub(crate) fn directory(cluster: &str, name: &str) -> String {
    format!("clusters/{cluster}/{name}")
}

pub(crate) fn parse_topic(text: &str) -> Option<TopicId> {
    text.parse().ok().map(|Uuid(id)| TopicId::from_bytes(id))
}

/// The version of a partition for which an object was uploaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Upload {
    pub(crate) topic: TopicId,
    pub(crate) round: u32,
    pub(crate) version: u64,
}

impl Upload {
    /// What the names of its objects begin with. A restored topic shares objects with its origin,
    /// and so its directory.
    pub(crate) fn prefix(self, cluster: &str, origin: Option<TopicId>, partition: u32) -> String {
        let (Upload { topic, round, version }, topics) = (self, directory(cluster, "topics"));
        format!("{topics}/{}/{partition}/{version}.{round}.{topic}.", origin.unwrap_or(topic))
    }

    pub(crate) fn parse(file: &str) -> Option<Upload> {
        let mut parts = file.split('.');
        let (version, round) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        Some(Upload { topic: parse_topic(parts.next()?)?, round, version })
    }
}
