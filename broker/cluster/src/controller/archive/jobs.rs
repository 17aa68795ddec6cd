//! The beginning, the steps and the end of a job that makes or restores a backup.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_wire::backup::{CANCELLED, JobState, JobStatus};

use super::{Records, changed, distrust_objects, rejected};
use crate::controller::ControllerContext;
use crate::controller::create_topics::{
    check_name, check_partition_limits, partition_records, place,
};
use crate::controller::placement::Placement;
use crate::metadata::archive::{ArchiveChange, Backup, Job, Task};
use crate::metadata::image::ConfigMap;
use crate::metadata::record::ConfigScope;
use crate::metadata::replication_factor::growth;
use crate::metadata::{
    AdminError, MetadataImage, MetadataRecord, TopicId, TopicImage, is_internal,
};

/// All backups are in one record of a metadata snapshot.
const MAX_BACKUPS: usize = 1000;
const NAME_SIZE: usize = 100;
const HISTORY_LENGTH: usize = 5;

/// Repeating a step has no further effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobStep {
    /// Shows the progress, or ends the job.
    Report(JobStatus),
    HoldCompaction(bool),
    AddBackup(Arc<Backup>),
    /// Creates a topic that stays hidden while its records are restored.
    AddTopic(RestoredTopic),
    RevealTopics(Vec<TopicId>),
    /// Restores users, ACLs, settings or mirrors.
    Apply(Vec<MetadataRecord>),
    /// Has the topic defaults of the old cluster.
    PauseRetention(ConfigMap),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredTopic {
    pub id: TopicId,
    pub name: String,
    pub configs: ConfigMap,
    pub partition_count: usize,
    /// It is lowered to the number of brokers until more join.
    pub replication_factor: usize,
    pub round: u32,
}

pub(super) fn begin(image: &MetadataImage, task: &Task, context: &ControllerContext) -> Records {
    let state = &image.catalog().state;
    match &state.job {
        Some(job) if job.task == *task => return Ok(Vec::new()),
        Some(job) => {
            return Err(rejected(format!(
                "The {} is running. Wait for it, or end it with `synod backup cancel`.",
                job.status.title
            )));
        }
        None => {}
    }
    let mut origin = state.origin.clone();
    match task {
        Task::Backup { name, .. } => check_backup_name(image, name)?,
        Task::RestoreCluster(it) if origin.as_ref() == Some(&it.info.name) => return Ok(Vec::new()),
        Task::RestoreCluster(Backup { info, .. }) => {
            if origin.replace(info.name.clone()).is_some() || image.stored_partition_count() > 0 {
                return Err(rejected(
                    "This cluster is not new. Restore into empty data directories, or restore one \
                     topic with `synod backup restore`.",
                ));
            }
        }
        Task::RestoreTopic { topic, name, .. } => {
            if is_internal(topic) || is_internal(name) {
                return Err(rejected("Only `synod serve --restore` restores internal topics."));
            }
            check_name(image, name)?;
        }
    }
    let (id, started_ms) = (image.end(), context.now.wall_ms);
    let status = JobStatus { id, title: task.title(), started_ms, ..JobStatus::default() };
    let is_yielding = must_yield(&status, context);
    Ok(vec![changed(image, |state| {
        state.job = Some(Job { task: task.clone(), status, holds_compaction: false, is_yielding });
        state.origin = origin;
        if matches!(task, Task::Backup { is_full: true, .. }) {
            distrust_objects(image, state);
        }
    })])
}

/// The service comes first: a backup must not fill the disks by holding back deletions.
fn must_yield(status: &JobStatus, context: &ControllerContext) -> bool {
    status.problem.is_some() || context.disks.has_low_disk()
}

fn check_backup_name(image: &MetadataImage, name: &str) -> Result<(), AdminError> {
    let backups = &image.catalog().backups;
    let is_valid = name.len() <= NAME_SIZE
        && name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    Err(rejected(if !is_valid {
        format!(
            "A backup's name has up to {NAME_SIZE} ASCII letters, digits, '.', '_' and '-', and \
             begins with a letter or a digit."
        )
    } else if backups.iter().any(|it| it.info.name == name) {
        format!("Backup {name} already exists.")
    } else if backups.len() >= MAX_BACKUPS {
        format!("The cluster has {MAX_BACKUPS} backups. Delete some, or shorten backup.retention.")
    } else {
        return Ok(());
    }))
}

pub(super) fn running(image: &MetadataImage, id: u64) -> Result<Job, AdminError> {
    let job = image.catalog().state.job.clone();
    job.filter(|it| it.status.id == id).ok_or_else(|| rejected("The job has ended."))
}

fn has_made_backup(image: &MetadataImage, id: u64) -> bool {
    image.catalog().backup(id).is_some()
}

pub(super) fn step(
    image: &MetadataImage,
    id: u64,
    step: &JobStep,
    context: &ControllerContext,
) -> Records {
    let job = running(image, id)?;
    let set = |job| vec![changed(image, |it| it.job = Some(job))];
    Ok(match step {
        JobStep::Report(status) if status.state != JobState::Running => end(image, status.clone()),
        JobStep::Report(status) => {
            let is_yielding = must_yield(status, context);
            let next = Job { status: status.clone(), is_yielding, ..job.clone() };
            if next == job { Vec::new() } else { set(next) }
        }
        JobStep::HoldCompaction(holds) => set(Job { holds_compaction: *holds, ..job }),
        JobStep::AddBackup(_) if has_made_backup(image, id) => Vec::new(),
        JobStep::AddBackup(backup) => vec![ArchiveChange::BackupAdded(backup.clone()).into()],
        JobStep::AddTopic(topic) if image.stored_topic(topic.id).is_some() => Vec::new(),
        JobStep::AddTopic(topic) => add_topic(image, topic, context)?,
        JobStep::RevealTopics(ids) => {
            let hidden =
                ids.iter().filter_map(|id| image.stored_topic(*id).filter(|it| it.is_restoring()));
            hidden.map(|it| MetadataRecord::TopicUndeleted { topic: it.id }).collect()
        }
        JobStep::Apply(records) => records.clone(),
        JobStep::PauseRetention(defaults) => {
            vec![changed(image, |it| it.retention_pause = Some(defaults.clone()))]
        }
    })
}

pub(super) fn cancel(image: &MetadataImage, id: u64) -> Records {
    let Job { task, status, .. } = running(image, id)?;
    if matches!(task, Task::RestoreCluster(_)) {
        return Err(rejected("The restore of a cluster cannot be cancelled."));
    }
    let problem = Some(CANCELLED.into());
    Ok(end(image, JobStatus { state: JobState::Failed, problem, ..status }))
}

/// A failed job leaves no part of a topic, and no backup unless it has finished a partial one.
fn end(image: &MetadataImage, status: JobStatus) -> Vec<MetadataRecord> {
    let partial = image.restoring_topics().map(|it| MetadataRecord::TopicDeleted { topic: it.id });
    let mut records = Vec::from_iter(partial);
    if status.state == JobState::Failed && !status.partial && has_made_backup(image, status.id) {
        records.push(ArchiveChange::BackupDeleted(status.id).into());
    }
    records.push(changed(image, |it| {
        it.job = None;
        it.history.insert(0, status);
        it.history.truncate(HISTORY_LENGTH);
    }));
    records
}

fn add_topic(image: &MetadataImage, topic: &RestoredTopic, context: &ControllerContext) -> Records {
    let RestoredTopic { id, name, configs, partition_count, .. } = topic.clone();
    check_partition_limits(image, context, partition_count, usize::MAX)?;
    let members = &context.membership(image).members;
    if let Some(absent) = members.iter().find(|it| image.broker(it.id).is_none()) {
        return Err(rejected(format!("Waiting for broker {} to start.", absent.id)));
    }
    let mut placement = Placement::of(image).with_disks(&context.disks);
    let factor = topic.replication_factor.min(placement.broker_count()).max(1);
    let replica_sets = place(&mut placement, id, &[], partition_count, factor)?;
    let resource = ConfigScope::Topic(id);
    let mut records = vec![MetadataRecord::TopicCreated { topic: id, name }];
    records.extend(growth(id, factor, topic.replication_factor));
    let racks = image.leader_racks_with(&configs);
    records.extend(configs.clone().into_iter().map(|(name, value)| MetadataRecord::ConfigSet {
        resource,
        name,
        value,
    }));
    records.extend(partition_records(image, &placement, racks, id, 0, topic.round, replica_sets));
    records.push(MetadataRecord::TopicSoftDeleted { topic: id, time_ms: TopicImage::RESTORING });
    Ok(records)
}
