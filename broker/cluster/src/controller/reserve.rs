//! Keeps the last of the reserved disk space for the changes that free some.
//!
//! The metadata log may use the whole reserve, because nothing can be deleted without it. So the
//! changes that can wait stop where the internal topics do.

use synod_log::data_dir::SpacePriority;
use synod_wire::protection::{
    DELETION_PROTECTION, RECORD_PROTECTION, can_lose_records, is_protection,
};

use super::deletion_protection::effective;
use super::queues::QueueRequest;
use super::request::{ConfigChange, ConfigOperation, ConfigResource, SecurityItem};
use super::{Ask, ControllerContext};
use crate::metadata::cordon::is_operation;
use crate::metadata::{BrokerId, MetadataImage};
use crate::security::Change;

/// Whether a request must be rejected because too few voters have space to spare.
#[must_use]
pub fn must_wait(ask: &Ask, image: &MetadataImage, context: &ControllerContext) -> bool {
    let is_short = |voter: &&BrokerId| {
        let disk = context.disks.0.get(voter);
        disk.is_some_and(|it| it.free_size < SpacePriority::Internal.reserved_size(it.total_size))
    };
    let voters = image.voters();
    2 * voters.iter().filter(is_short).count() > voters.len() && can_wait(ask, image, context)
}

fn can_wait(ask: &Ask, image: &MetadataImage, context: &ControllerContext) -> bool {
    match ask {
        Ask::CreateTopics(_) | Ask::CreatePartitions(_) => true,
        Ask::Queue(QueueRequest::Change { change, .. }) => change.creation.is_some(),
        Ask::AlterSecurity(request) => !request.items.iter().all(takes_access_away),
        Ask::AlterConfigs(request) => !request.resources.iter().any(|it| {
            it.changes.iter().any(|change| frees_space(&it.resource, change, image, context))
        }),
        _ => false,
    }
}

fn takes_access_away(item: &SecurityItem) -> bool {
    match item {
        SecurityItem::RemoveAcls(_) => true,
        SecurityItem::Make(changes) => changes.iter().all(|change| {
            matches!(
                change,
                Change::AclRemoved(_)
                    | Change::CredentialRemoved { .. }
                    | Change::AccessKeySet { key: None, .. }
            )
        }),
    }
}

fn frees_space(
    resource: &ConfigResource,
    ConfigChange { name, operation }: &ConfigChange,
    image: &MetadataImage,
    context: &ControllerContext,
) -> bool {
    let topic = match resource {
        ConfigResource::Topic(topic) => image.topic(topic),
        ConfigResource::Group(_) => return false,
        ConfigResource::Broker(_) | ConfigResource::AllBrokers => {
            return name.contains("retention") || is_operation(name);
        }
    };
    let value = match operation {
        ConfigOperation::Set(value) => Some(value),
        _ => None,
    };
    match name.as_str() {
        DELETION_PROTECTION | RECORD_PROTECTION => !value.is_some_and(|it| is_protection(name, it)),
        "retention.ms" | "retention.bytes" => topic.zip(value).is_none_or(|(topic, new)| {
            let old = effective(&context.configs(image), &topic.configs, name);
            can_lose_records(name, &old, new)
        }),
        "cleanup.policy" | "segment.ms" => true,
        _ => name.starts_with("remote.") || name.contains("retention"),
    }
}
