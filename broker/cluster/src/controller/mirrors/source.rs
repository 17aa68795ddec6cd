//! Copies the topics, ACLs and quotas of a mirror's source into the metadata.

use std::sync::Arc;

use synod_wire::mirror::MirrorState as State;

use super::{Records, SourceTopic, set};
use crate::controller::create_topics::create_topics_with_any_names;
use crate::controller::operations::refused;
use crate::controller::request::{AlterSecurity, CreateTopics, Outcomes};
use crate::controller::{ControllerContext, alter_security};
use crate::metadata::mirror::{
    Mirror, MirrorChange, MirroredPartition, MirroredTopic, Protections, SourceWatch,
};
use crate::metadata::{MetadataImage, MetadataRecord, TopicId, is_internal};
use crate::security::Change;

/// A new topic is marked in the batch that creates it, so it is never writable.
pub(super) fn add_topics(
    image: &MetadataImage,
    mirror: &Mirror,
    topics: &[SourceTopic],
    context: &ControllerContext,
) -> (Vec<MetadataRecord>, Outcomes<()>) {
    let is_wanted = |it: &SourceTopic| {
        !mirror.excluded.contains(&it.topic.name) && !is_internal(&it.topic.name)
    };
    if mirror.state == State::Promoted || !topics.iter().all(is_wanted) {
        return (Vec::new(), vec![Err(refused("The mirror does not take these topics."))]);
    }
    let new = topics.iter().filter(|it| it.shared.is_none()).map(|it| it.topic.clone());
    let request = CreateTopics { topics: new.collect(), validate_only: false };
    let (mut records, created) = create_topics_with_any_names(image, &request, context);
    let mut created = created.into_iter();
    let outcomes =
        topics.iter().map(|SourceTopic { topic, source_id, shared, epochs, protections }| {
            match shared {
                Some(shared) => records.extend(reverse(image, topic.id, shared, epochs)?),
                None => drop(created.next().transpose()?),
            }
            let mirrored = MirroredTopic {
                mirror: mirror.id,
                source_id: *source_id,
                state: mirror.state,
                watch: SourceWatch::Unchanged,
                protections: *protections,
            };
            records.push(MirrorChange::TopicSet(topic.id, mirrored).into());
            Ok(())
        });
    let outcomes = outcomes.collect();
    (records, outcomes)
}

/// Lets an existing topic continue as a mirror. Each leader checks that it has no more than the
/// source has copied from it.
fn reverse(
    image: &MetadataImage,
    id: TopicId,
    shared: &[(u64, i64)],
    epochs: &[Option<i32>],
) -> Records {
    let topic = image.topic_by_id(id).filter(|it| it.mirror_state().is_none());
    let topic = topic.ok_or_else(|| refused("It has been deleted, or is a mirror already."))?;
    if topic.partitions.len() != shared.len() {
        return Err(refused("It has partitions that the source never copied."));
    }
    let partitions = (0..).zip(&topic.partitions).zip(shared);
    let changes = partitions.map(|((index, partition), &(shared_end, synced_ms))| {
        let next = MirroredPartition {
            version: partition.mirror.as_ref().map_or(0, |it| it.version) + 1,
            start: Some(0),
            shared_end: Some(shared_end),
            shared_epoch: epochs.get(index as usize).copied().flatten(),
            synced_ms,
            ..MirroredPartition::default()
        };
        MirrorChange::PartitionSet(id, index, Arc::new(next)).into()
    });
    Ok(changes.collect())
}

pub(super) fn protect(
    image: &MetadataImage,
    topics: &[(TopicId, Protections)],
) -> Vec<MetadataRecord> {
    let changed = topics.iter().filter_map(|&(id, protections)| {
        let known = **image.topic_by_id(id)?.mirror.as_ref()?;
        let change = MirrorChange::TopicSet(id, MirroredTopic { protections, ..known });
        (known.state != State::Promoted).then(|| change.into())
    });
    changed.collect()
}

pub(super) fn copy_security(
    image: &MetadataImage,
    mirror: &Mirror,
    request: &AlterSecurity,
    context: &ControllerContext,
) -> Records {
    if mirror.state == State::Promoted {
        return Ok(Vec::new());
    }
    let (mut records, outcomes) = alter_security(image, request, context);
    let mut mirror = mirror.clone();
    for change in outcomes.into_iter().collect::<Result<Vec<_>, _>>()?.iter().flatten() {
        match change {
            Change::AclRemoved(_) | Change::QuotaSet { quota: None, .. } => {
                mirror.copied.remove(&fingerprint(change))
            }
            _ => mirror.copied.insert(fingerprint(change)),
        };
    }
    records.push(set(mirror));
    Ok(records)
}

/// Identifies the ACL or the quota that a change is about. It is stored, so it must never change.
#[must_use]
pub fn fingerprint(change: &Change) -> u64 {
    let subject = match change {
        Change::AclAdded(acl) | Change::AclRemoved(acl) => Change::AclRemoved(acl.clone()),
        Change::QuotaSet { entity, key, .. } => {
            Change::QuotaSet { entity: entity.clone(), key: *key, quota: None }
        }
        other => other.clone(),
    };
    // FNV-1a.
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    MetadataRecord::from(subject).encode().iter().fold(0xcbf2_9ce4_8422_2325, step)
}
