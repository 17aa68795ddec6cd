//! The topic setting `deletion.protection`.

use crate::kafka_config::topic_config_table::DELETION_PROTECTION;
use crate::metadata::image::ConfigMap;
use crate::metadata::record::UNDELETE_LEVEL;
use crate::metadata::{AdminError, AdminErrorKind, MetadataImage, TopicImage};

/// Checks the settings that a topic is about to have. An older controller would ignore this one.
pub(super) fn check_protection(
    image: &MetadataImage,
    configs: &ConfigMap,
) -> Result<(), AdminError> {
    let key = DELETION_PROTECTION.name;
    if !configs.contains_key(key) || image.has_level(UNDELETE_LEVEL) {
        return Ok(());
    }
    let message =
        format!("{key} needs cluster version {UNDELETE_LEVEL}; run `synod cluster upgrade`.");
    Err(AdminError::new(AdminErrorKind::InvalidConfig, message))
}

pub(super) fn check_deletable(topic: &TopicImage) -> Result<(), AdminError> {
    let (name, key) = (&topic.name, DELETION_PROTECTION.name);
    if topic.configs.get(key).is_none_or(|value| value != "true") {
        return Ok(());
    }
    let message = format!(
        "Topic {name} is protected from deletion; first run `synod topic alter {name} \
         --unset {key}`."
    );
    Err(AdminError::new(AdminErrorKind::TopicDeletionDisabled, message))
}
