//! The entries and the contents of backups, as far as the store alone describes them.

use futures_util::{StreamExt, TryStreamExt, stream};
use synod_cluster::metadata::archive::Backup;
use synod_cluster::text::shown;
use synod_wire::backup::BackupInfo;

use crate::fault::{Fault, Result, corrupt, split_corrupt};
use crate::format::{self, Contents, names};
use crate::objects::Objects;

const MAX_ENTRY_SIZE: u64 = 64 << 10;

/// Most backups that an error suggests.
const SUGGESTED_COUNT: usize = 5;

impl Objects {
    /// The known backups and those of these files that exist, the oldest first.
    pub(crate) async fn read_entries(
        &self,
        files: impl IntoIterator<Item = &String>,
        mut known: Vec<Backup>,
    ) -> Result<Vec<Backup>> {
        let is_known = |new: &BackupInfo| known.iter().any(|backup| is_same(&backup.info, new));
        let named = files.into_iter().filter_map(|file| names::parse_entry(file));
        let reads =
            stream::iter(named.filter(|info| !is_known(info))).map(|info| self.read_entry(info));
        let read: Vec<_> = reads.buffered(self.limits.transfer_count).try_collect().await?;
        known.extend(read.into_iter().flatten());
        known.sort_by_key(|backup| (backup.info.time_ms, backup.info.id));
        Ok(known)
    }

    /// A corrupt entry has only what its name says, and a problem.
    pub(crate) async fn read_entry(&self, info: BackupInfo) -> Result<Option<Backup>> {
        let name = names::entry(&info);
        let decode = |bytes: bytes::Bytes| match format::decode::<Backup>(&name, &bytes)? {
            backup if is_same(&backup.info, &info) => Ok(backup),
            _ => Err(corrupt(&name, "describes another backup")),
        };
        let read = split_corrupt(self.read_checked(&name, MAX_ENTRY_SIZE, decode).await)?;
        Ok(read.unwrap_or_else(|problem| {
            Some(Backup {
                info: BackupInfo { problem: Some(problem), ..info },
                ..Backup::default()
            })
        }))
    }

    /// Finds `NAME` or `NAME@CLUSTER`. A known backup takes precedence.
    pub(crate) async fn find_backup(&self, text: &str, known: Vec<Backup>) -> Result<Backup> {
        let is_named = |info: &BackupInfo| match text.split_once('@') {
            Some((name, cluster)) => info.name == name && info.cluster_id == cluster,
            None => info.name == text,
        };
        if let Some(backup) = known.iter().find(|backup| is_named(&backup.info)) {
            return Ok(backup.clone());
        }
        let files = self.list(names::BACKUPS).await?;
        let named =
            files.iter().filter(|file| names::parse_entry(file).as_ref().is_some_and(is_named));
        let found = self.read_entries(named, Vec::new()).await?;
        let Some(newest) = found.last() else {
            return Err(not_found(text, &self.read_entries(&files, known).await?));
        };
        if found.iter().all(|backup| backup.info.cluster_id == newest.info.cluster_id) {
            return Ok(newest.clone());
        }
        let choices =
            Vec::from_iter(found.iter().map(|backup| format!("{text}@{}", backup.info.cluster_id)));
        Err(Fault::Rejected(format!(
            "several clusters have a backup of this name; choose one of {}",
            choices.join(", ")
        )))
    }

    pub(crate) async fn contents(&self, backup: &Backup) -> Result<Contents> {
        match &backup.info.problem {
            Some(problem) => Err(Fault::Corrupt(problem.clone())),
            None => self.read_decoded(&backup.contents).await,
        }
    }
}

/// Whether both have the same entry.
pub(crate) fn is_same(a: &BackupInfo, b: &BackupInfo) -> bool {
    a.id == b.id && a.name == b.name && a.cluster_id == b.cluster_id
}

fn not_found(text: &str, all: &[Backup]) -> Fault {
    let newest =
        Vec::from_iter(all.iter().rev().take(SUGGESTED_COUNT).map(|backup| &*backup.info.name));
    Fault::Rejected(if newest.is_empty() {
        "the object store has no backups; check object_store.url".into()
    } else {
        format!("there is no backup {}; the newest are {}", shown(text), newest.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Memory, done, ready};

    fn put(objects: &Objects, name: &str, cluster_id: &str) -> Backup {
        let info =
            BackupInfo { name: name.into(), cluster_id: cluster_id.into(), ..Default::default() };
        let backup = Backup { info, ..Backup::default() };
        done(objects.put_as(names::entry(&backup.info), vec![format::encode(&backup)]));
        backup
    }

    #[test]
    fn name_that_two_clusters_use_needs_its_cluster_unless_one_is_the_own() {
        let (_, objects) = Memory::new();
        let first = put(&objects, "daily", "a");
        let second = put(&objects, "daily", "b");
        let error = ready(objects.find_backup("daily", Vec::new())).unwrap_err();
        assert!(error.to_string().ends_with("daily@a, daily@b"), "{error}");
        assert_eq!(done(objects.find_backup("daily@b", Vec::new())), second);
        assert_eq!(done(objects.find_backup("daily", vec![first.clone()])), first);
    }

    #[test]
    fn corrupt_entry_is_listed_with_its_problem_and_has_no_contents() {
        let (memory, objects) = Memory::new();
        let info = put(&objects, "daily", "a").info;
        memory.state().objects.insert(names::entry(&info), "{".into());
        let backup = done(objects.read_entry(info)).unwrap();
        assert!(backup.info.problem.is_some());
        assert!(matches!(ready(objects.contents(&backup)), Err(Fault::Corrupt(_))));
    }
}
