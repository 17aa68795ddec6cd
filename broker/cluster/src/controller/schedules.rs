//! The conditions for setting a topic's `schedule.target`.

use synod_wire::schedule::TARGET;

use super::create_topics::validate_topic_name;
use crate::kafka_config::config_key::list_items;
use crate::metadata::image::ConfigMap;
use crate::metadata::{AdminError, AdminErrorKind, METADATA_TOPIC, MetadataImage, is_internal};

/// Checks the settings that a topic is about to have. The target need not exist yet.
pub(super) fn check_schedule(
    image: &MetadataImage,
    topic: &str,
    configs: &ConfigMap,
) -> Result<(), AdminError> {
    let Some(target) = target_of(configs) else { return Ok(()) };
    let is_compacted = |policy: &String| list_items(policy).any(|item| item == "compact");
    let next = |name: &&str| target_of(&image.topic(name)?.configs);
    let mut chain = std::iter::successors(Some(target), next).take(image.partition_count() + 1);
    let reason = if let Err(error) = validate_topic_name(target) {
        error.message
    } else if [topic, target].iter().any(|it| is_internal(it) || *it == METADATA_TOPIC) {
        "internal topics cannot take part in scheduled delivery".to_owned()
    } else if configs.get("cleanup.policy").is_some_and(is_compacted) {
        "compaction would remove pending records; use cleanup.policy=delete".to_owned()
    } else if chain.any(|it| it == topic) {
        format!("records would return from {target} to {topic} in a loop")
    } else {
        return Ok(());
    };
    Err(AdminError::new(AdminErrorKind::InvalidConfig, format!("Invalid {TARGET}: {reason}.")))
}

fn target_of(configs: &ConfigMap) -> Option<&str> {
    configs.get(TARGET).map(String::as_str).filter(|target| !target.is_empty())
}
