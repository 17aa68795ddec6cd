//! The backups in the store: those of this cluster, and those of others with the same prefix.

use synod_cluster::config::StoreAccess;
use synod_cluster::controller::archive::ArchiveRequest;
use synod_cluster::metadata::archive::{Backup, Task};
use synod_wire::backup::BackupInfo;

use crate::context::Archive;
use crate::entries::is_same;
use crate::fault::{Fault, Result};
use crate::format::names;
use crate::peers::Request;
use crate::sharing::{Clusters, Seen};
use crate::status::corrupt_backup;

pub(crate) fn vanished_backup(info: &BackupInfo) -> String {
    format!(
        "backup {} has vanished from the object store: {} is missing; check the store's lifecycle \
         rules and who may delete there",
        info.name,
        names::entry(info)
    )
}

impl Archive {
    /// The backups in this cluster's metadata.
    pub(crate) fn own_backups(&self) -> Vec<Backup> {
        self.image().catalog().backups.iter().map(|backup| Backup::clone(backup)).collect()
    }

    /// Finds `NAME` or `NAME@CLUSTER`. This cluster's own backup takes precedence.
    pub(crate) async fn find(&self, text: &str) -> Result<Backup> {
        self.find_backup(text, self.own_backups()).await
    }

    /// All backups with their known problems, the oldest first.
    pub(crate) async fn list_backups(&self) -> Result<Vec<BackupInfo>> {
        let files = self.list(names::BACKUPS).await?;
        let vanished = self.vanished_from(&files).await?;
        let mut own = self.own_backups();
        for Backup { info, .. } in &mut own {
            if vanished.contains(info) {
                info.problem = Some(vanished_backup(info));
            } else if self.image().catalog().state.corrupt_backups.contains(&info.id) {
                info.problem = Some(corrupt_backup(info));
            }
        }
        Ok(self.read_entries(&files, own).await?.into_iter().map(|backup| backup.info).collect())
    }

    /// This cluster's backups that another cluster could not find. One may just be being deleted.
    pub(crate) async fn vanished_backups(&self) -> Result<Vec<BackupInfo>> {
        self.vanished_from(&self.list(names::BACKUPS).await?).await
    }

    async fn vanished_from(&self, files: &[String]) -> Result<Vec<BackupInfo>> {
        let mut vanished = Vec::new();
        for Backup { info, .. } in self.own_backups() {
            let is_suspect =
                !files.contains(&names::entry_file(&info)) && !self.is_unfinished(&info);
            if is_suspect && self.read_entry(info.clone()).await?.is_none() {
                vanished.push(info);
            }
        }
        vanished.retain(|info| self.image().catalog().backup(info.id).is_some());
        Ok(vanished)
    }

    /// Whether its job has yet to write its entry.
    pub(crate) fn is_unfinished(&self, info: &BackupInfo) -> bool {
        let image = self.image();
        let job = image.catalog().state.job.as_ref();
        self.is_in_catalog(info) && job.is_some_and(|job| job.status.id == info.id)
    }

    fn is_in_catalog(&self, info: &BackupInfo) -> bool {
        self.image().catalog().backup(info.id).is_some_and(|backup| is_same(&backup.info, info))
    }

    /// Records the state of one of this cluster's backups. Corruption begins the repairs.
    pub(crate) async fn record_verified(&self, info: &BackupInfo, is_intact: bool) -> Result {
        if !self.is_in_catalog(info) || self.is_unfinished(info) {
            return Ok(());
        }
        // In a directory that is not mounted, all objects seem to be missing.
        self.check_store().await?;
        self.decide(ArchiveRequest::SetVerified { backup: info.id, is_intact }).await
    }

    /// Deletes a backup's entry. Cleanup then deletes the objects that nothing else needs.
    pub(crate) async fn delete_backup(&self, info: &BackupInfo, force: bool) -> Result {
        self.require(StoreAccess::Full)?;
        self.check_fence().await?;
        self.require_sole_copy()?;
        let clusters = self.survey(&mut Seen::default()).await?;
        let directory = names::readers(info);
        let readers = self.list(&directory).await?;
        if let Some(reason) = self.obstacle(info, &clusters, if force { &[] } else { &readers }) {
            return Err(Fault::Rejected(format!("backup {} {reason}", info.name)));
        }
        self.delete(&names::entry(info)).await?;
        if info.cluster_id == self.cluster_id() {
            self.forget_backup(info).await?;
        }
        for reader in readers {
            self.delete(&format!("{directory}/{reader}")).await?;
        }
        self.request_cleanup().await;
        Ok(())
    }

    /// If this fails, the cleanup runs after `object_store.cleanup_interval`.
    pub(crate) async fn request_cleanup(&self) {
        drop(self.call_all::<()>(self.image().controller_id().as_slice(), Request::Cleanup).await);
    }

    /// Whether a cluster has marked any backup as in use. If it has ended right after that, the
    /// store has no other trace of it.
    pub(crate) async fn is_reader(&self, cluster: &str) -> Result<bool> {
        for backup in self.list(names::READERS).await? {
            let readers = self.list(&format!("{}/{backup}", names::READERS)).await?;
            if readers.iter().any(|reader| reader == cluster) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes one of this cluster's backups from the metadata.
    pub(crate) async fn forget_backup(&self, info: &BackupInfo) -> Result {
        // After an unsafe recovery, another backup can have the same id.
        if self.image().catalog().backup(info.id).is_none_or(|backup| is_same(&backup.info, info)) {
            self.decide(ArchiveRequest::DeleteBackup(info.id)).await?;
        }
        self.expect(|| !self.is_in_catalog(info)).await
    }

    /// Why a backup must not be deleted.
    fn obstacle(
        &self,
        info: &BackupInfo,
        clusters: &Clusters,
        readers: &[String],
    ) -> Option<String> {
        let owner = info.cluster_id.as_str();
        if !clusters.owned().contains(owner) {
            return Some(format!(
                "belongs to cluster {owner}; if that no longer exists, run `synod backup adopt \
                 {owner}` first"
            ));
        }
        if let Some(job) = &self.image().catalog().state.job {
            let is_restored =
                matches!(&job.task, Task::RestoreTopic { backup, .. } if backup.info == *info);
            if is_restored || job.status.id == info.id {
                return Some(format!("is in use by the {}", job.status.title));
            }
        }
        let reader = readers.iter().find(|reader| clusters.is_running_elsewhere(reader))?;
        Some(format!(
            "has the tiered records of cluster {reader}, which was restored from it; if that \
             cluster no longer exists, run `synod backup adopt {reader}` first, or use --force"
        ))
    }
}
