//! The backups in the store: those of this cluster, and those of others with the same prefix.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use synod_node::controller::archive::ArchiveRequest;
use synod_node::metadata::archive::{Backup, Task};
use synod_node::text::shown;
use synod_wire::backup::BackupInfo;

use crate::context::Archive;
use crate::fault::{Fault, Result, corrupt};
use crate::format::{self, Contents, names};
use crate::peers::Request;

const MAX_ENTRY_SIZE: u64 = 64 << 10;

impl Archive {
    /// Whether this cluster may delete the objects of that one.
    pub(crate) fn owns(&self, cluster: &str) -> bool {
        cluster == self.cluster_id() || self.image().catalog().state.adopted.contains(cluster)
    }

    /// The selected backups, the oldest first. `is_selected` sees only the name and the ids.
    pub(crate) async fn backups(
        &self,
        is_selected: impl Fn(&BackupInfo) -> bool,
    ) -> Result<Vec<Backup>> {
        let (files, image) = (self.list(names::BACKUPS).await?, self.image());
        let own = image.catalog().backups.iter().filter(|it| is_selected(&it.info));
        let own = BTreeMap::from_iter(own.map(|it| (names::entry(&it.info), Backup::clone(it))));
        let listed = files.iter().filter_map(|it| names::parse_entry(it));
        let others = listed.filter(|it| is_selected(it) && !own.contains_key(&names::entry(it)));
        let others = stream::iter(Vec::from_iter(others)).map(|it| self.read_entry(it));
        let others: Vec<_> = others.buffered(self.limits.transfer_count).try_collect().await?;
        let mut all = Vec::from_iter(others.into_iter().flatten().chain(own.into_values()));
        all.sort_by_key(|it| (it.info.time_ms, it.info.id));
        Ok(all)
    }

    /// A corrupt entry has only what its name says, and a problem.
    pub(crate) async fn read_entry(&self, info: BackupInfo) -> Result<Option<Backup>> {
        let name = names::entry(&info);
        let decode = |bytes: bytes::Bytes| match format::decode::<Backup>(&name, &bytes)? {
            backup if names::entry(&backup.info) == name => Ok(backup),
            _ => Err(corrupt(&name, "describes another backup")),
        };
        match self.read_checked(&name, MAX_ENTRY_SIZE, decode).await {
            Err(Fault::Corrupt(problem)) => Ok(Some(Backup {
                info: BackupInfo { problem: Some(problem), ..info },
                ..Backup::default()
            })),
            result => result,
        }
    }

    /// Finds `NAME` or `NAME@CLUSTER`. This cluster's own backup takes precedence.
    pub(crate) async fn find(&self, text: &str) -> Result<Backup> {
        let (name, cluster) = text.split_once('@').map_or((text, None), |it| (it.0, Some(it.1)));
        let mut found = self
            .backups(|it| it.name == name && cluster.is_none_or(|id| id == it.cluster_id))
            .await?;
        if found.iter().any(|it| it.info.cluster_id == self.cluster_id()) {
            found.retain(|it| it.info.cluster_id == self.cluster_id());
        }
        let reason = match found.last() {
            Some(last) if found.iter().all(|it| it.info.cluster_id == last.info.cluster_id) => {
                return Ok(last.clone());
            }
            Some(_) => {
                let all =
                    Vec::from_iter(found.iter().map(|it| format!("{name}@{}", it.info.cluster_id)));
                format!(
                    "several clusters have a backup of this name; choose one of {}",
                    all.join(", ")
                )
            }
            None => match Vec::from_iter(
                self.backups(|_| true).await?.into_iter().rev().take(5).map(|it| it.info.name),
            ) {
                newest if newest.is_empty() => {
                    "the object store has no backups; check object_store.url".into()
                }
                newest => format!(
                    "there is no backup {}; the newest are {}",
                    shown(text),
                    newest.join(", ")
                ),
            },
        };
        Err(Fault::Rejected(reason))
    }

    pub(crate) async fn contents(&self, backup: &Backup) -> Result<Contents> {
        match &backup.info.problem {
            Some(problem) => Err(Fault::Corrupt(problem.clone())),
            None => self.read_decoded(&backup.contents).await,
        }
    }

    /// Deletes a backup's entry. The next cleanup deletes the objects that nothing else needs.
    pub(crate) async fn delete_backup(&self, info: &BackupInfo, force: bool) -> Result {
        let (BackupInfo { name, cluster_id, id, .. }, image) = (info, self.image());
        let rejected = |reason: String| Err(Fault::Rejected(format!("backup {name} {reason}")));
        if !self.owns(cluster_id) {
            return rejected(format!(
                "belongs to cluster {cluster_id}; if that no longer exists, run `synod backup adopt` first"
            ));
        }
        if let Some(job) = &image.catalog().state.job
            && (job.status.id == *id
                || matches!(&job.task, Task::RestoreTopic { backup, .. } if backup.info == *info))
        {
            return rejected(format!("is in use by the {}", job.status.title));
        }
        let directory = names::readers(info);
        let readers = self.list(&directory).await?;
        if let Some(reader) = readers.iter().find(|it| !force && !self.owns(it)) {
            return rejected(format!(
                "has the tiered records of cluster {reader}, which was restored from it; if that \
                 cluster no longer exists, use --force"
            ));
        }
        self.delete(&names::entry(info)).await?;
        if *cluster_id == self.cluster_id() {
            self.decide(ArchiveRequest::DeleteBackup(*id)).await?;
            self.expect(|| self.image().catalog().backups.iter().all(|it| it.info.id != *id))
                .await?;
        }
        for reader in readers {
            self.delete(&format!("{directory}/{reader}")).await?;
        }
        // Otherwise it runs after object_store.cleanup_interval.
        drop(self.call_all::<()>(image.controller_id().as_slice(), Request::Cleanup).await);
        Ok(())
    }
}
