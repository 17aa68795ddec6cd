//! The conditions for a topic's settings about tiered storage.

use crate::controller::ControllerContext;
use crate::kafka_config::topic_config_table::topic_key;
use crate::metadata::image::ConfigMap;
use crate::metadata::{AdminError, AdminErrorKind, MetadataImage, is_internal};

const ENABLE: &str = "remote.storage.enable";

/// Checks the settings that a topic is about to have.
pub(in crate::controller) fn check_tiering(
    image: &MetadataImage,
    topic: &str,
    configs: &ConfigMap,
    context: &ControllerContext,
) -> Result<(), AdminError> {
    let value = |name: &str| {
        let default = || context.configs(image).topic_default(topic_key(name)?).value;
        configs.get(name).cloned().or_else(default).unwrap_or_default()
    };
    let is_enabled = |configs: &ConfigMap| configs.get(ENABLE).is_some_and(|it| it == "true");
    let invalid = |reason: &str| {
        let message = format!("Invalid settings for tiered storage: {reason}.");
        Err(AdminError::new(AdminErrorKind::InvalidConfig, message))
    };
    let was_enabled = image.topic(topic).is_some_and(|it| is_enabled(&it.configs));
    if !is_enabled(configs) {
        return match was_enabled && value("remote.log.delete.on.disable") != "true" {
            true => invalid(
                "disabling it deletes the records in the object store; confirm that with \
                 remote.log.delete.on.disable=true, or keep them with remote.log.copy.disable=true",
            ),
            false => Ok(()),
        };
    }
    if !context.has_object_store && !was_enabled {
        return invalid("set object_store.url on all brokers first");
    }
    if is_internal(topic)
        || value("cleanup.policy").contains("compact")
        || !value("schedule.target").is_empty()
    {
        return invalid("compacted and scheduled topics cannot be tiered");
    }
    for total in ["retention.ms", "retention.bytes"] {
        // -1 means no limit.
        let limit = |text: &str| text.parse().unwrap_or(u64::MAX);
        let local = value(&format!("local.{total}"));
        if local == "-2" {
            continue;
        }
        if limit(&local) > limit(&value(total)) {
            return invalid(&format!("local.{total} must not exceed {total}"));
        }
        if limit(&local) < limit(&value(total)) && value("remote.log.copy.disable") == "true" {
            return invalid(&format!("with remote.log.copy.disable, local.{total} must be -2"));
        }
    }
    Ok(())
}
