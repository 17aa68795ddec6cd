//! Controller requests about mirrors, from operators, supervisors and partition leaders.

mod operations;
mod promotion;
mod rewind;
mod source;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub(super) use operations::exclusions;
use serde::{Deserialize, Serialize};
pub use source::fingerprint;
use synod_wire::mirror::MirrorOperation;

use super::ControllerContext;
use super::draft::Draft;
use super::operations::refused;
use super::request::{AlterSecurity, CreatePartitions, LedPartition, NewTopic, Outcomes};
use crate::metadata::mirror::{Mirror, MirrorChange, MirroredPartition, Protections, SourceWatch};
use crate::metadata::{AdminError, MetadataImage, MetadataRecord, TopicId};

type Records = Result<Vec<MetadataRecord>, AdminError>;

/// A request about mirrors. Numbers are their ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorRequest {
    /// A mirror's name, an operation, and for `Create` and `Alter` the source's cluster id.
    Operate(String, MirrorOperation, String),
    AddTopics(u64, Vec<SourceTopic>),
    AddPartitions(u64, CreatePartitions),
    /// Makes the ACLs and quotas like the source's.
    CopySecurity(u64, AlterSecurity),
    /// Leaders' next versions of their partitions.
    Report(Vec<(LedPartition, Arc<MirroredPartition>)>),
    /// Promotes all draining topics, if they end where the source does.
    Complete(u64, Vec<(TopicId, Vec<SourceEnd>)>),
    Watch(Vec<TopicId>, SourceWatch),
    /// The protections that topics have at the source.
    Protect(Vec<(TopicId, Protections)>),
    /// Replaces a topic that has diverged by a new one with that id.
    Rewind {
        old: TopicId,
        new: TopicId,
    },
}

/// A topic that the source has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceTopic {
    pub topic: NewTopic,
    pub source_id: TopicId,
    /// Set if the source has promoted a mirror of the local topic with the id in `topic`: for each
    /// partition, the end of what it has copied and when it was last known to be complete.
    pub shared: Option<Vec<(u64, i64)>>,
    /// For each of those partitions, [`MirroredPartition::shared_epoch`].
    #[serde(default)]
    pub epochs: Vec<Option<i32>>,
    #[serde(default)]
    pub protections: Protections,
}

impl SourceTopic {
    /// One that does not exist here yet.
    #[must_use]
    pub fn new(topic: NewTopic, source_id: TopicId) -> Self {
        Self {
            topic,
            source_id,
            shared: None,
            epochs: Vec::new(),
            protections: Protections::default(),
        }
    }
}

/// A source partition, as seen after the mirror was sealed in this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceEnd {
    pub version: u64,
    pub leader_epoch: i32,
    pub high_watermark: u64,
}

/// `AddTopics` and `AddPartitions` have an outcome for each topic, the others have one.
pub fn change_mirrors(
    image: &MetadataImage,
    request: &MirrorRequest,
    context: &ControllerContext,
) -> (Vec<MetadataRecord>, Outcomes<()>) {
    let mirror =
        |id: &u64| image.mirror(*id).ok_or_else(|| refused("The mirror has been deleted."));
    let records = match request {
        MirrorRequest::Operate(name, operation, source_cluster_id) => {
            operations::operate(image, name, operation, source_cluster_id)
        }
        MirrorRequest::AddTopics(id, topics) => match mirror(id) {
            Ok(mirror) => return source::add_topics(image, mirror, topics, context),
            Err(error) => Err(error),
        },
        MirrorRequest::AddPartitions(id, more) => {
            return super::create_partitions::add_partitions(image, more, Some(*id), context);
        }
        MirrorRequest::CopySecurity(id, changes) => {
            mirror(id).and_then(|mirror| source::copy_security(image, mirror, changes, context))
        }
        MirrorRequest::Report(reports) => promotion::report(image, reports),
        MirrorRequest::Complete(id, ends) => {
            mirror(id).map(|mirror| promotion::complete(image, mirror, ends))
        }
        MirrorRequest::Watch(topics, watch) => Ok(promotion::watch(image, topics, *watch)),
        MirrorRequest::Protect(topics) => Ok(source::protect(image, topics)),
        MirrorRequest::Rewind { old, new } => rewind::rewind(image, *old, *new, context),
    };
    let mut draft = Draft::new(image);
    let outcome = records.and_then(|records| draft.add(records));
    (draft.finish(false), vec![outcome])
}

fn set(mirror: Mirror) -> MetadataRecord {
    MirrorChange::MirrorSet(Arc::new(mirror)).into()
}
