//! Finds the topics of a queue, and checks a client's permissions for them.

use std::sync::Arc;

use synod_cluster::metadata::queue::QueueImage;
use synod_cluster::metadata::record::DEFAULTS_LEVEL;
use synod_cluster::metadata::{MetadataImage, TopicImage, is_internal};
use synod_groups::groups::partition_state::is_reserved;
use synod_log::key::PartitionKey;
use synod_wire::jobs::{JobError, Queue};
use synod_wire::security::Operation::{Delete, Describe, Read, Write};
use synod_wire::security::ResourceType::{Group, Topic};

use crate::context::{Context, Rights};

pub(crate) const FIND: Rights = &[(Describe, Topic)];
pub(crate) const INSPECT: Rights = &[(Describe, Topic), (Describe, Group)];
/// The error of a job may quote its record.
pub(crate) const PEEK: Rights = &[(Read, Topic), (Describe, Group)];
pub(crate) const SEND: Rights = &[(Write, Topic)];
pub(crate) const CONSUME: Rights = &[(Read, Topic), (Read, Group)];
pub(crate) const DISCARD: Rights = &[(Delete, Topic), (Read, Group)];

/// Bytes of the id of a group that can have configs.
const GROUP_SIZE: usize = 1024;

const RESERVED: &str = "the queue's name is empty, too long or reserved";

/// The queue's topic, if the client has these permissions.
pub(crate) fn open(
    context: &Context,
    queue: &Queue,
    rights: Rights,
) -> Result<Arc<TopicImage>, JobError> {
    for (_, kind) in rights {
        let name = if *kind == Group { &queue.group } else { &queue.topic };
        context.with_rights(rights).check(*kind, name).map_err(|code| context.denied(code))?;
    }
    check_name(&queue.group)?;
    if is_internal(&queue.topic) {
        return Err(JobError::Invalid(RESERVED.into()));
    }
    let image = context.image();
    let topic = image.topic(&queue.topic).filter(|topic| !topic.partitions.is_empty());
    topic.cloned().ok_or_else(|| JobError::NoQueue(queue.group.chars().take(256).collect()))
}

/// For an operation that a leader of release 0.4 would not know.
pub(super) fn check_version(context: &Context) -> Result<(), JobError> {
    if context.image().version() < DEFAULTS_LEVEL {
        return Err(JobError::Invalid(format!(
            "this needs cluster version {DEFAULTS_LEVEL}; upgrade all brokers, and run `synod \
             cluster upgrade`"
        )));
    }
    Ok(())
}

/// Checks that the cluster can have a queue with this name.
pub(super) fn check_name(name: &str) -> Result<(), JobError> {
    if !(1..=GROUP_SIZE).contains(&name.len()) || is_reserved(name) {
        return Err(JobError::Invalid(RESERVED.into()));
    }
    Ok(())
}

/// The partitions of all job topics, in order.
pub(crate) fn partitions_of(image: &MetadataImage, queue: &QueueImage) -> Vec<PartitionKey> {
    let topics = queue.topics.iter().filter_map(|name| image.topic(name));
    topics.flat_map(|topic| partitions(topic)).collect()
}

pub(crate) fn partitions(topic: &TopicImage) -> impl Iterator<Item = PartitionKey> + use<> {
    let id = topic.id;
    (0..topic.partitions.len() as u32).map(move |index| id.partition(index))
}

#[cfg(test)]
mod tests {
    use synod_groups::groups::partition_state::SCHEDULE_GROUP;

    use super::*;

    #[test]
    fn name_is_neither_empty_nor_too_long_nor_the_schedulers() {
        let longest = "x".repeat(GROUP_SIZE);
        let too_long = "x".repeat(GROUP_SIZE + 1);
        for (name, is_valid) in [
            ("mail", true),
            (&longest, true),
            (&too_long, false),
            ("", false),
            (SCHEDULE_GROUP, false),
        ] {
            assert_eq!(check_name(name).is_ok(), is_valid, "{name}");
        }
    }
}
