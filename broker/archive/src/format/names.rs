//! The names of objects. No name is written with two contents.

use serde::{Deserialize, Serialize};
use synod_cluster::metadata::TopicId;
use synod_cluster::metadata::archive::FencingToken;
use synod_log::PartitionKey;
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

/// Has the [`FenceFile`]s of all copies of a cluster.
pub(crate) fn fence(cluster: &str) -> String {
    directory(cluster, "fence")
}

/// An object of which only the name counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FenceFile {
    Token(FencingToken),
    /// Says that a copy with a token of this term is fenced.
    Report {
        term: u64,
    },
}

impl FenceFile {
    pub(crate) fn name(self, cluster: &str) -> String {
        let directory = fence(cluster);
        match self {
            FenceFile::Token(FencingToken { term, number, nonce }) => {
                format!("{directory}/{term}.{number}.{nonce}")
            }
            FenceFile::Report { term } => format!("{directory}/{term}.fenced"),
        }
    }

    pub(crate) fn parse(file: &str) -> Option<FenceFile> {
        let (term, rest) = file.split_once('.')?;
        let term = term.parse().ok()?;
        if rest == "fenced" {
            return Some(FenceFile::Report { term });
        }
        let (number, nonce) = rest.split_once('.')?;
        let number = number.parse().ok()?;
        Some(FenceFile::Token(FencingToken { term, number, nonce: nonce.parse().ok()? }))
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
    /// The process that made it. Release 0.4.0 did not name it.
    pub(crate) uploader: Option<u32>,
}

impl Upload {
    /// What the names of its objects begin with. A restored topic shares objects with its origin,
    /// and so its directory.
    pub(crate) fn prefix(self, cluster: &str, origin: Option<TopicId>, index: u32) -> String {
        let Upload { topic, round, version, uploader } = self;
        let uploader = uploader.map(|id| format!("{id:08x}.")).unwrap_or_default();
        let directory = partition(cluster, origin.unwrap_or(topic).partition(index));
        format!("{directory}/{version}.{round}.{topic}.{uploader}")
    }

    pub(crate) fn parse(file: &str) -> Option<Upload> {
        let mut parts = file.split('.');
        let version = parts.next()?.parse().ok()?;
        let round = parts.next()?.parse().ok()?;
        let topic = parse_topic(parts.next()?)?;
        // The last part is the nonce.
        let uploader = parts.rev().nth(1).and_then(|id| u32::from_str_radix(id, 16).ok());
        Some(Upload { topic, round, version, uploader })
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
        for uploader in [None, Some(0xab)] {
            let upload = Upload { topic: topic(2), round: 3, version: 4, uploader };
            let name = upload.prefix("c", Some(topic(1)), 5) + "0123";
            let (directory, file) = name.rsplit_once('/').unwrap();
            assert_eq!(directory, partition("c", topic(1).partition(5)));
            assert_eq!(Upload::parse(file), Some(upload));
        }
    }

    #[test]
    fn fence_files_are_parsed_and_other_files_ignored() {
        let token = FencingToken { term: 1, number: 2, nonce: u64::MAX };
        for file in [FenceFile::Token(token), FenceFile::Report { term: 3 }] {
            assert_eq!(FenceFile::parse(file.name("c").rsplit('/').next().unwrap()), Some(file));
        }
        for foreign in [".DS_Store", "1.2", "1.2.3.tmp"] {
            assert_eq!(FenceFile::parse(foreign), None, "{foreign}");
        }
    }
}
