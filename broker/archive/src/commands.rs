//! The commands of operators, which any broker serves.

use serde_json::{Value, json};
use synod_node::config::Config;
use synod_node::controller::archive::ArchiveRequest;
use synod_node::metadata::archive::Task;
use synod_node::metadata::{MetadataImage, TopicId};
use synod_node::text::shown;
use synod_wire::backup::{ArchiveStatus, BackupCommand, JobStatus};

use crate::context::{Archive, millis};
use crate::fault::{Fault, Result};
use crate::peers::Request;
use crate::verify::verify;

/// What a broker knows without a request to the store.
pub fn status(image: &MetadataImage, config: &Config) -> ArchiveStatus {
    let tiered = image.topics_by_id().filter_map(|topic| {
        let archived = topic.partitions.iter().filter_map(|it| it.archived.as_ref());
        let size = archived.filter(|it| it.is_tiered).map(|it| it.size()).reduce(|a, b| a + b)?;
        (!topic.is_deleted()).then(|| (topic.name.to_string(), size))
    });
    let mut tiered = Vec::from_iter(tiered);
    tiered.sort_unstable();
    ArchiveStatus {
        cluster_id: image.cluster_id().map(ToString::to_string).unwrap_or_default(),
        url: config.object_store.url.as_deref().map(Into::into),
        interval_ms: Some(millis(config.backup.interval)).filter(|it| *it > 0),
        last_backup: image.catalog().backups.last().map(|it| it.info.clone()),
        jobs: jobs(image).cloned().collect(),
        tiered,
    }
}

fn jobs(image: &MetadataImage) -> impl Iterator<Item = &JobStatus> {
    let state = &image.catalog().state;
    state.job.iter().map(|it| &it.status).chain(&state.history)
}

pub(crate) async fn serve(archive: &Archive, command: BackupCommand) -> Result<Value> {
    Ok(match command {
        BackupCommand::ArchiveStatus => json!(status(&archive.image(), &archive.config)),
        BackupCommand::ListBackups => {
            archive.backups(|_| true).await?.iter().map(|it| json!(it.info)).collect()
        }
        BackupCommand::CheckObjectStore => check(archive)
            .await
            .unwrap_or_else(|it| vec![it])
            .iter()
            .map(Fault::to_string)
            .collect(),
        BackupCommand::CreateBackup { name, full } => {
            archive.check_store().await?;
            begin(archive, Task::Backup { name, is_full: full, is_scheduled: false }).await?
        }
        BackupCommand::RestoreTopic { backup, topic, name } => {
            let backup = archive.find(&backup).await?;
            archive.contents(&backup).await?.topic(&topic)?;
            begin(archive, Task::RestoreTopic { backup, topic, name, id: new_topic_id(archive) })
                .await?
        }
        BackupCommand::CancelArchiveJob => {
            let job = archive.image().catalog().state.job.clone();
            let job =
                job.ok_or_else(|| Fault::Rejected("no backup or restore is running".into()))?;
            archive.decide(ArchiveRequest::Cancel(job.status.id)).await?;
            json!(job.status)
        }
        BackupCommand::VerifyBackup { backup, from } => {
            json!(verify(archive, &archive.find(&backup).await?, from).await?)
        }
        BackupCommand::DeleteBackup { backup, force } => {
            archive.delete_backup(&archive.find(&backup).await?.info, force).await?.into()
        }
        BackupCommand::AdoptCluster(id) => {
            if id == archive.cluster_id() || !archive.list("clusters").await?.contains(&id) {
                return Err(Fault::Rejected(format!(
                    "the object store has no other cluster with the id {}",
                    shown(&id)
                )));
            }
            archive.decide(ArchiveRequest::Adopt(id.clone())).await?;
            archive.expect(|| archive.owns(&id)).await?.into()
        }
    })
}

async fn check(archive: &Archive) -> Result<Vec<Fault>> {
    archive.check_store().await?;
    let marker = archive.image().catalog().state.marker.clone().unwrap_or_default();
    let checks = archive.call_all::<()>(&archive.live_brokers(), Request::Check(marker)).await;
    Ok(checks.into_iter().filter_map(Result::err).collect())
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
    let (image, title) = (archive.image(), task.title());
    if let Some(job) = image.catalog().state.job.as_ref().filter(|it| it.status.title == title) {
        return Ok(json!(job.status));
    }
    archive.decide(ArchiveRequest::Begin(Box::new(task))).await?;
    let job =
        || jobs(&archive.image()).find(|it| it.id >= image.end() && it.title == title).cloned();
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
    archive.contents(&backup).await?;
    archive.decide(ArchiveRequest::Begin(Box::new(Task::RestoreCluster(backup)))).await?;
    archive.expect(has_begun).await
}
