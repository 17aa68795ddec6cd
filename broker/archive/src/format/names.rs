//! The names of objects. No name is written with two contents.

use serde::{Deserialize, Serialize};
use synod_log::PartitionKey;
use synod_node::metadata::TopicId;
use synod_wire::Uuid;
use synod_wire::backup::BackupInfo;

/// Has one entry for each backup of any cluster.
pub(crate) const BACKUPS: &str = "backups";

pub(crate) fn entry(info: &BackupInfo) -> String {
    format!("{BACKUPS}/{}", entry_file(info))
}

pub(crate) fn entry_file(info: &BackupInfo) -> String {
    format!("{}.{}.{}.json", info.name, info.cluster_id, info.id)
}

/// What the name of an entry says about its backup.
pub(crate) fn parse_entry(file: &str) -> Option<BackupInfo> {
    let (rest, id) = file.strip_suffix(".json")?.rsplit_once('.')?;
    let (name, cluster) = rest.rsplit_once('.')?;
    let name = name.into();
    let cluster_id = cluster.into();
    let id = id.parse().ok()?;
    Some(BackupInfo { name, cluster_id, id, ..BackupInfo::default() })
}

/// Has a directory for each backup from which another cluster was restored.
pub(crate) const READERS: &str = "readers";

/// Has the ids of the clusters that read their tiered topics from a backup.
pub(crate) fn readers(info: &BackupInfo) -> String {
    format!("{READERS}/{}", entry_file(info).trim_end_matches(".json"))
}

/// Has a directory for each cluster.
pub(crate) const CLUSTERS: &str = "clusters";

/// Other programs may leave files such as `.DS_Store` among the clusters.
pub(crate) fn is_cluster_id(text: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|character| character.is_ascii_alphanumeric() || "-_".contains(character))
}

/// Only this cluster writes to its directories, such as `contents` and `topics`.
pub(crate) fn directory(cluster: &str, name: &str) -> String {
    format!("{CLUSTERS}/{cluster}/{name}")
}

/// Has the objects that a cluster has uploaded for a partition, and for those restored from it.
pub(crate) fn partition(cluster: &str, origin: PartitionKey) -> String {
    format!("{}/{}/{}", directory(cluster, "topics"), TopicId::of(origin), origin.partition)
}

/// The name of a cluster's claims. Nothing refers to them, so it has their checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ClaimsFile {
    pub(crate) number: u64,
    pub(crate) crc32: u32,
}

impl ClaimsFile {
    pub(crate) fn name(self, cluster: &str) -> String {
        format!("{}/{}.{}", directory(cluster, "claims"), self.number, self.crc32)
    }

    pub(crate) fn parse(file: &str) -> Option<ClaimsFile> {
        let (number, crc32) = file.split_once('.')?;
        Some(ClaimsFile { number: number.parse().ok()?, crc32: crc32.parse().ok()? })
    }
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
    pub(crate) fn prefix(self, cluster: &str, origin: Option<TopicId>, index: u32) -> String {
        let Upload { topic, round, version } = self;
        let directory = partition(cluster, origin.unwrap_or(topic).partition(index));
        format!("{directory}/{version}.{round}.{topic}.")
    }

    pub(crate) fn parse(file: &str) -> Option<Upload> {
        let mut parts = file.split('.');
        let version = parts.next()?.parse().ok()?;
        let round = parts.next()?.parse().ok()?;
        Some(Upload { topic: parse_topic(parts.next()?)?, round, version })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::topic;

    #[test]
    fn entry_of_a_backup_with_dots_in_its_name_is_parsed() {
        let info =
            BackupInfo { name: "v1.2".into(), cluster_id: "c".into(), id: 7, ..Default::default() };
        assert_eq!(parse_entry(&entry_file(&info)), Some(info));
        for foreign in [".DS_Store", "a.c.json", "a.c.7.json.tmp"] {
            assert_eq!(parse_entry(foreign), None, "{foreign}");
        }
    }

    #[test]
    fn restored_topic_uploads_into_the_directory_of_its_origin() {
        let upload = Upload { topic: topic(2), round: 3, version: 4 };
        let name = upload.prefix("c", Some(topic(1)), 5) + "random";
        let (directory, file) = name.rsplit_once('/').unwrap();
        assert_eq!(directory, partition("c", topic(1).partition(5)));
        assert_eq!(Upload::parse(file), Some(upload));
    }
}
