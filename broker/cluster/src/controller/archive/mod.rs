//! Controller requests about the object store, from partition leaders, jobs and operators.

mod fence;
mod jobs;
mod settings;

use std::sync::Arc;

pub use fence::FenceChange;
pub use jobs::{JobStep, RestoredTopic};
use serde::{Deserialize, Serialize};
pub(super) use settings::check_tiering;

use super::ControllerContext;
use super::draft::Draft;
use crate::metadata::archive::{
    ArchiveChange, ArchiveState, Archived, CleanupState, ObjectRef, Task,
};
use crate::metadata::{
    AdminError, AdminErrorKind, DEFAULTS_LEVEL, MetadataImage, MetadataRecord, TopicId,
};
use crate::planted::{PlantedBug, is_planted};

type Records = Result<Vec<MetadataRecord>, AdminError>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ArchiveRequest {
    /// A leader's next version of its partition.
    SetPartition(TopicId, u32, Arc<Archived>),
    /// Raises the log start offset of a tiered partition.
    Trim(TopicId, u32, u64),
    /// Replaces a marker, or the lack of one, by another.
    SetMarker(Option<ObjectRef>, ObjectRef),
    Begin(Box<Task>),
    /// A step of a job, by the controller of that round.
    Step {
        job: u64,
        round: u32,
        step: Box<JobStep>,
    },
    Cancel(u64),
    DeleteBackup(u64),
    /// Adopts a cluster that has published no claims.
    Adopt(String),
    /// Adopts a cluster whose last claims have this number.
    AdoptClaims(String, u64),
    /// Allocates a number for this cluster's next claims, which is higher than this one.
    NumberClaims(u64),
    /// The result of a cleanup by the controller of that round.
    SetCleanup {
        round: u32,
        state: CleanupState,
    },
    /// The result of reading a backup.
    SetVerified {
        backup: u64,
        is_intact: bool,
    },
    ResumeRetention,
    Fence(FenceChange),
}

pub(super) fn handle(
    image: &MetadataImage,
    request: &ArchiveRequest,
    context: &ControllerContext,
) -> Records {
    if matches!(request, ArchiveRequest::Fence(_)) && !image.has_level(DEFAULTS_LEVEL) {
        return Err(rejected(format!(
            "Fencing the object store needs cluster version {DEFAULTS_LEVEL}; run `synod cluster \
             upgrade`."
        )));
    }
    let mut draft = Draft::new(image);
    draft.add(match request {
        ArchiveRequest::SetPartition(topic, index, next) => {
            set_partition(image, *topic, *index, next)?
        }
        ArchiveRequest::Trim(topic, index, start) => {
            let known = image.partition(*topic, *index).and_then(|it| it.archived.as_deref());
            let known = known.cloned().unwrap_or_default();
            let next =
                (known.start < *start).then(|| Arc::new(Archived { start: *start, ..known }));
            Vec::from_iter(next.map(|it| ArchiveChange::PartitionSet(*topic, *index, it).into()))
        }
        ArchiveRequest::SetMarker(old, new) => set_marker(image, old.as_ref(), new)?,
        ArchiveRequest::Begin(task) => jobs::begin(image, task, context)?,
        ArchiveRequest::Step { round, .. } | ArchiveRequest::SetCleanup { round, .. }
            if image.controller_round() != Some(*round) =>
        {
            return Err(rejected("Another controller has taken over the job."));
        }
        ArchiveRequest::Step { job, step, .. } => jobs::step(image, *job, step, context)?,
        ArchiveRequest::Cancel(job) => jobs::cancel(image, *job)?,
        // The sender's metadata was too old to show the job, which would make the backup again.
        ArchiveRequest::DeleteBackup(id) if jobs::running(image, *id).is_ok() => {
            jobs::cancel(image, *id)?
        }
        ArchiveRequest::DeleteBackup(id) => {
            let catalog = image.catalog();
            let is_last =
                catalog.backups.iter().all(|it| it.info.id == *id) && !catalog.is_backing_up();
            let discard = changed(image, |state| {
                state.generation += u64::from(is_last);
                state.corrupt_backups.remove(id);
            });
            vec![ArchiveChange::BackupDeleted(*id).into(), discard]
        }
        ArchiveRequest::Adopt(id) => vec![changed(image, |it| it.adopted.extend([id.clone()]))],
        ArchiveRequest::AdoptClaims(id, number) => vec![changed(image, |state| {
            state.adopted.insert(id.clone());
            state.adopted_claims.insert(id.clone(), *number);
        })],
        ArchiveRequest::NumberClaims(last) => vec![changed(image, |state| {
            state.claims_number = state.claims_number.max(*last).saturating_add(1);
        })],
        ArchiveRequest::SetCleanup { state, .. } => {
            vec![changed(image, |it| it.cleanup = state.clone())]
        }
        ArchiveRequest::SetVerified { backup, is_intact } => {
            Vec::from_iter(set_verified(image, *backup, *is_intact))
        }
        ArchiveRequest::ResumeRetention => vec![changed(image, |it| it.retention_pause = None)],
        ArchiveRequest::Fence(change) => {
            let known = image.catalog().state.fence;
            let next = fence::next(known, *change, image.controller_round());
            Vec::from_iter((next != known).then(|| changed(image, |it| it.fence = next)))
        }
    })?;
    Ok(draft.finish(false))
}

/// Fences the uploads of old leaders: objects count only once their version is decided.
fn set_partition(image: &MetadataImage, topic: TopicId, index: u32, next: &Archived) -> Records {
    let partition =
        image.partition(topic, index).ok_or_else(|| rejected("The topic is deleted."))?;
    let known = partition.archived.clone().unwrap_or_default();
    let expected = (partition.round, known.version + 1, image.catalog().state.generation);
    if (next.round, next.version, next.generation) != expected
        && !is_planted(PlantedBug::LateUploadAccepted)
    {
        return Err(rejected("The partition has changed during the upload."));
    }
    let start = if next.is_tiered { next.start.max(known.start) } else { next.start };
    let next = Arc::new(Archived { start, ..next.clone() });
    Ok(vec![ArchiveChange::PartitionSet(topic, index, next).into()])
}

/// The cluster may move to an empty store only if it needs nothing from the old one.
fn set_marker(image: &MetadataImage, old: Option<&ObjectRef>, new: &ObjectRef) -> Records {
    let catalog = image.catalog();
    if catalog.state.marker.as_ref() != old {
        return Ok(Vec::new());
    }
    let mut archived = image.partitions().filter_map(|(_, it)| it.archived.as_ref());
    if let Some(old) = old
        && (!catalog.backups.is_empty() || archived.any(|it| it.is_tiered && it.root.is_some()))
    {
        return Err(rejected(format!(
            "The object store lacks {}, so it is not the one with this cluster's backups and tiered \
             topics. Correct object_store.url, or copy all objects to the new store.",
            old.name
        )));
    }
    Ok(vec![changed(image, |state| {
        state.marker = Some(new.clone());
        state.generation += u64::from(old.is_some());
        state.cleanup = CleanupState::default();
    })])
}

fn set_verified(image: &MetadataImage, id: u64, is_intact: bool) -> Option<MetadataRecord> {
    let info = &image.catalog().backup(id)?.info;
    Some(changed(image, |state| {
        if is_intact {
            state.corrupt_backups.remove(&id);
            if info.scheduled && info.lacks.is_none() {
                state.intact_backup = state.intact_backup.max(Some(id));
            }
            return;
        }
        state.corrupt_backups.insert(id);
        state.intact_backup.take_if(|it| *it == id);
        // The next backup shares no unchecked object with one from before the last repair.
        if id >= state.repair_id {
            distrust_objects(image, state);
        }
    }))
}

/// Tiered partitions check their objects now, and the next backup uploads all others again.
fn distrust_objects(image: &MetadataImage, state: &mut ArchiveState) {
    state.generation += 1;
    state.repair_id = image.end();
}

fn changed(image: &MetadataImage, change: impl FnOnce(&mut ArchiveState)) -> MetadataRecord {
    let mut state = Box::new(image.catalog().state.clone());
    change(&mut state);
    ArchiveChange::StateSet(state).into()
}

fn rejected(message: impl std::fmt::Display) -> AdminError {
    AdminError::new(AdminErrorKind::InvalidRequest, message)
}
