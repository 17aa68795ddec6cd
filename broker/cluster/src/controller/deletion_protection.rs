//! The topic settings `deletion.protection` and `record.protection`.

use synod_wire::protection::{
    COMPACTION_SETTINGS, RECORD_PROTECTION, RETENTION_SETTINGS, can_lose_records, guarded_settings,
    is_protection,
};

use crate::kafka_config::ConfigView;
use crate::kafka_config::topic_config_table::topic_key;
use crate::metadata::image::ConfigMap;
use crate::metadata::{AdminError, AdminErrorKind, TopicImage};

/// Checks the settings that a topic is about to have, and adds those that its protection needs.
pub(super) fn enforce_protection(
    view: &ConfigView<'_>,
    topic: &str,
    configs: &mut ConfigMap,
) -> Result<(), AdminError> {
    if let Some(protected) = view.image.topic(topic).filter(|it| it.has_record_protection()) {
        check_keeps_records(view, protected, configs)?;
    }
    if configs.get(RECORD_PROTECTION).is_some_and(|it| it == "true") {
        // As the topic's own value, a default would delete unfinished jobs, and the built-in one
        // also imported records.
        let is_unsafe_to_pin = !configs.contains_key("retention.ms")
            && (view.has_built_in_retention() || view.image.holds_jobs(topic));
        pin_defaults(view, &RETENTION_SETTINGS, configs)?;
        if is_unsafe_to_pin {
            configs.insert("retention.ms".into(), "-1".into());
        }
        if is_compacted(view, configs) {
            pin_defaults(view, &COMPACTION_SETTINGS, configs)?;
        }
    }
    Ok(())
}

pub(super) fn check_deletable(topic: &TopicImage) -> Result<(), AdminError> {
    let protections = topic.configs.iter().filter(|(key, value)| is_protection(key, value));
    let flags: String = protections.map(|(key, _)| format!(" --unset {key}")).collect();
    if flags.is_empty() {
        return Ok(());
    }
    let name = &topic.name;
    let message = format!(
        "Topic {name} is protected from deletion; first run `synod topic alter {name}{flags}`."
    );
    Err(AdminError::new(AdminErrorKind::TopicDeletionDisabled, message))
}

/// Also applies to the request that lifts the protection, so that losing records takes two.
fn check_keeps_records(
    view: &ConfigView<'_>,
    topic: &TopicImage,
    configs: &ConfigMap,
) -> Result<(), AdminError> {
    let has_effect = |key: &&str| !COMPACTION_SETTINGS.contains(key) || is_compacted(view, configs);
    for key in guarded_settings().filter(has_effect) {
        let old = effective(view, &topic.configs, key);
        let new = effective(view, configs, key);
        if can_lose_records(key, &old, &new) {
            let name = &topic.name;
            return Err(invalid(format!(
                "Changing {key} from '{old}' to '{new}' could delete records of the protected \
                 topic {name}; first run `synod topic alter {name} --unset {RECORD_PROTECTION}`."
            )));
        }
    }
    Ok(())
}

/// Makes inherited values the topic's own. Rejecting changes of the defaults would not be enough:
/// they also change with a broker's configuration file, and with a restore into another cluster.
fn pin_defaults(
    view: &ConfigView<'_>,
    keys: &[&str],
    configs: &mut ConfigMap,
) -> Result<(), AdminError> {
    for &key in keys {
        let value = effective(view, configs, key);
        let mut views = view.image.brokers().map(|it| ConfigView { broker: it.id, ..*view });
        if views.any(|it| effective(&it, configs, key) != value) {
            return Err(invalid(format!(
                "The brokers have different defaults for {key}; set it on the topic together with \
                 {RECORD_PROTECTION}."
            )));
        }
        configs.insert(key.to_owned(), value);
    }
    Ok(())
}

fn is_compacted(view: &ConfigView<'_>, configs: &ConfigMap) -> bool {
    effective(view, configs, "cleanup.policy").contains("compact")
}

pub(super) fn effective(view: &ConfigView<'_>, configs: &ConfigMap, key: &str) -> String {
    let default = || view.topic_default(topic_key(key)?).value;
    configs.get(key).cloned().or_else(default).unwrap_or_default()
}

fn invalid(message: String) -> AdminError {
    AdminError::new(AdminErrorKind::InvalidConfig, message)
}
