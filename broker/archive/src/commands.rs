//! The commands of operators, which any broker serves.

use serde_json::{Value, json};
use synod_cluster::config::StoreAccess;
use synod_cluster::controller::archive::ArchiveRequest;
use synod_cluster::metadata::TopicId;
use synod_cluster::metadata::archive::Task;
use synod_cluster::text::shown;
use synod_wire::backup::{BackupCommand, CleanupReport};

use crate::catalog::vanished_backup;
use crate::cleanup;
use crate::context::Archive;
use crate::fault::{Fault, Result, unavailable};
use crate::peers::Request;
use crate::positions;
use crate::status::{jobs, status};

pub(crate) async fn serve(archive: &Archive, command: BackupCommand) -> Result<Value> {
    Ok(match command {
        BackupCommand::ArchiveStatus => json!(status(&archive.image(), &archive.config)),
        BackupCommand::ListBackups => json!(archive.list_backups().await?),
        BackupCommand::ListBackupTopics { backup } => {
            json!(archive.contents(&archive.find(&backup).await?).await?.topic_infos())
        }
        BackupCommand::ReadBackupPositions { backup, topic, part } => {
            let contents = archive.contents(&archive.find(&backup).await?).await?;
            json!(positions::read(archive, &contents, &topic, part).await?)
        }
        BackupCommand::CheckObjectStore => {
            check(archive).await.unwrap_or_else(|fault| vec![fault.to_string()]).into()
        }
        BackupCommand::CreateBackup { name, full } => {
            archive.require(StoreAccess::NoDelete)?;
            archive.check_store().await?;
            begin(archive, Task::Backup { name, is_full: full, is_scheduled: false }).await?
        }
        BackupCommand::RestoreTopic { backup, topic, name, skip_corrupt: skips_corrupt } => {
            let backup = archive.find(&backup).await?;
            archive.contents(&backup).await?.topic(&topic)?;
            let id = new_topic_id(archive);
            begin(archive, Task::RestoreTopic { backup, topic, name, id, skips_corrupt }).await?
        }
        BackupCommand::CancelArchiveJob => {
            let job = archive.image().catalog().state.job.clone();
            let job =
                job.ok_or_else(|| Fault::Rejected("no backup or restore is running".into()))?;
            archive.decide(ArchiveRequest::Cancel(job.status.id)).await?;
            json!(job.status)
        }
        BackupCommand::VerifyBackup { backup, from, intact_so_far } => {
            let backup = archive.find(&backup).await?;
            let verified = archive.verify(&backup, from).await?;
            let is_intact = verified.problems.is_empty();
            let is_conclusive = !is_intact || (intact_so_far && verified.next.is_none());
            if is_conclusive
                && let Err(reason) = archive.record_verified(&backup.info, is_intact).await
            {
                tracing::warn!(%reason, "cannot record the result of a verification; repeat it");
            }
            json!(verified)
        }
        BackupCommand::DeleteBackup { backup, force } => {
            archive.delete_backup(&archive.find(&backup).await?.info, force).await?.into()
        }
        BackupCommand::AdoptCluster(id) => adopt(archive, id).await?.into(),
        BackupCommand::TakeOverObjectStore => take_over(archive).await?.into(),
        BackupCommand::CleanObjectStore(request) => {
            let controller = archive.image().controller_id();
            let controller = controller.ok_or_else(|| unavailable("there is no controller"))?;
            json!(
                archive.call::<Option<CleanupReport>>(controller, &Request::Clean(request)).await?
            )
        }
        BackupCommand::ResumeRetention => {
            archive.decide(ArchiveRequest::ResumeRetention).await?;
            archive.expect(|| !archive.image().catalog().is_retention_paused()).await?.into()
        }
    })
}

async fn check(archive: &Archive) -> Result<Vec<String>> {
    if archive.access != StoreAccess::ReadOnly {
        archive.check_store().await?;
    }
    let marker = archive.image().catalog().state.marker.clone().unwrap_or_default();
    let checks = archive.call_all::<()>(&archive.live_brokers(), Request::Check(marker)).await;
    let failed = checks.into_iter().filter_map(|result| Some(result.err()?.to_string()));
    Ok(failed.chain(archive.vanished_backups().await?.iter().map(vanished_backup)).collect())
}

async fn adopt(archive: &Archive, id: String) -> Result {
    archive.require(StoreAccess::NoDelete)?;
    archive.check_fence().await?;
    let clusters = archive.survey(&mut cleanup::seen(archive).await?).await?;
    if id == archive.cluster_id() || !(clusters.contains(&id) || archive.is_reader(&id).await?) {
        let id = shown(&id);
        return Err(Fault::Rejected(format!(
            "the object store has no other cluster with the id {id}"
        )));
    }
    if let Some(heir) =
        clusters.adopters(&id).find(|adopter| clusters.is_running_elsewhere(adopter))
    {
        return Err(Fault::Rejected(format!(
            "cluster {heir} has already adopted cluster {id}, and keeps the objects that this one \
             needs; only if {heir} no longer exists either, adopt that instead"
        )));
    }
    let number = clusters.number(&id);
    archive
        .decide(match number {
            0 => ArchiveRequest::Adopt(id.clone()),
            _ => ArchiveRequest::AdoptClaims(id.clone(), number),
        })
        .await?;
    archive.publish_claims().await?;
    archive.expect(|| archive.image().catalog().state.adopted.contains(&id)).await
}

async fn take_over(archive: &Archive) -> Result {
    archive.require(StoreAccess::NoDelete)?;
    archive.check_marker().await?;
    archive.take_over().await?;
    archive.check_fence().await?;
    archive.request_cleanup().await;
    Ok(())
}

fn new_topic_id(archive: &Archive) -> TopicId {
    let random = u128::from_be_bytes(archive.calls.incarnation().0).reverse_bits();
    loop {
        let step = u128::from(archive.next_number()).wrapping_mul((u128::MAX / 7) | 1);
        if let Some(id) = TopicId::new(random.wrapping_add(step).to_be_bytes()) {
            return id;
        }
    }
}

/// Returns the status of the job. A command that is repeated finds its job running.
async fn begin(archive: &Archive, task: Task) -> Result<Value> {
    let image = archive.image();
    let title = task.title();
    if let Some(job) = image.catalog().state.job.as_ref().filter(|job| job.status.title == title) {
        return Ok(json!(job.status));
    }
    archive.decide(ArchiveRequest::Begin(Box::new(task))).await?;
    let job =
        || jobs(&archive.image()).find(|job| job.id >= image.end() && job.title == title).cloned();
    archive.expect(|| job().is_some()).await?;
    Ok(json!(job()))
}

/// Succeeds if the cluster is or was restored from this backup.
pub(crate) async fn restore_cluster(archive: &Archive, name: &str) -> Result {
    let has_begun = || archive.image().catalog().state.origin.as_deref() == name.split('@').next();
    if has_begun() {
        return Ok(());
    }
    let backup = archive.find(name).await?;
    archive.contents(&backup).await?.access_keys.open(&archive.keys)?;
    archive.decide(ArchiveRequest::Begin(Box::new(Task::RestoreCluster(backup)))).await?;
    archive.expect(has_begun).await
}
