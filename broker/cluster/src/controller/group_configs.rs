//! Changing the configs of a group. The group need not exist, and its configs outlive it.

use super::create_topics::validate_topic_name;
use super::queues;
use crate::controller::request::{ConfigChange, ConfigOperation, ResourceChange};
use crate::kafka_config::config_key::nearest;
use crate::kafka_config::group_config_table::{
    BOUNDED, DEAD_LETTER_PREFIX, DEAD_LETTER_TOPIC, MAX_IN_FLIGHT, MAX_RATE, PAUSED, group_key,
    group_keys,
};
use crate::kafka_config::{ConfigView, GroupSettings};
use crate::metadata::error::{AdminError, AdminErrorKind as Kind};
use crate::metadata::image::ConfigMap;
use crate::metadata::queue::{DeletedQueue, QueueImage};
use crate::metadata::{DEFAULTS_LEVEL, MetadataRecord};

/// Bytes of memory for the configs of all groups: enough for more than 50,000 groups.
const TOTAL_SIZE: u64 = 64 << 20;

/// Bytes of the id of a group with configs, and of one value.
const TEXT_SIZE: usize = 1024;

/// Bytes of a queue's tags, or of its SQS attributes. Kafka's strings have at most 32,767.
pub(super) const SQS_TEXT_SIZE: usize = 30_000;

/// The records that make the change, unless the configs stay as they are.
pub(super) fn group_records(
    group: &str,
    change: &ResourceChange,
    view: &ConfigView<'_>,
) -> Result<Vec<MetadataRecord>, AdminError> {
    let image = view.image;
    let before = image.group_configs(group);
    let kept = if change.replace { ConfigMap::new() } else { before.clone() };
    let configs = changed_configs(group, kept, &change.changes, view)?;
    if let Some(queue) = image.queue(group) {
        let mut next = QueueImage::clone(queue);
        queues::configure(&mut next, configs)?;
        return Ok(queues::records_for(image, next));
    }
    let mut records = Vec::new();
    if let Some(deleted) = image.deleted_queue(group).filter(|it| it.has_left_configs) {
        let deleted = DeletedQueue { has_left_configs: false, ..DeletedQueue::clone(deleted) };
        let deleted = Some(deleted.into());
        records.push(MetadataRecord::QueueChanged { name: group.into(), queue: None, deleted });
    }
    if configs != *before {
        records.push(MetadataRecord::GroupConfigured { group: group.into(), configs });
    }
    Ok(records)
}

/// Applies changes to configs that a group is to have, and checks the result.
pub(super) fn changed_configs(
    group: &str,
    mut configs: ConfigMap,
    changes: &[ConfigChange],
    view: &ConfigView<'_>,
) -> Result<ConfigMap, AdminError> {
    check_group(group)?;
    let before = view.image.group_configs(group);
    for change in changes {
        let name = change.name.as_str();
        match &change.operation {
            ConfigOperation::Delete => configs.remove(name),
            ConfigOperation::Set(value) => configs.insert(name.into(), checked(name, value, view)?),
            ConfigOperation::Append(_) | ConfigOperation::Subtract(_) => {
                return Err(invalid("No group config is a list; use SET or DELETE."));
            }
        };
    }
    let settings = GroupSettings::with_configs(&configs, view);
    for (kind, it) in [("consumer", settings.consumer), ("share", settings.share_members)] {
        let [session, heartbeat] =
            ["session.timeout.ms", "heartbeat.interval.ms"].map(|name| format!("{kind}.{name}"));
        let is_own = configs.contains_key(&session) || configs.contains_key(&heartbeat);
        if is_own && it.session_timeout_ms <= it.heartbeat_interval_ms {
            return Err(invalid(format!("{session} must be greater than {heartbeat}")));
        }
    }
    if configs.len() > before.len() && view.image.group_configs_size() >= TOTAL_SIZE {
        let message = "The memory for group configs is used up. Delete those of unused groups.";
        return Err(AdminError::new(Kind::LimitExceeded, message));
    }
    Ok(configs)
}

fn check_group(group: &str) -> Result<(), AdminError> {
    let message = if group.is_empty() {
        "Default group resources are not allowed.".to_owned()
    } else if group.len() > TEXT_SIZE {
        format!("The id of a group with configs can have at most {TEXT_SIZE} bytes.")
    } else {
        return Ok(());
    };
    Err(AdminError::new(Kind::InvalidRequest, message))
}

/// The value in its canonical form.
fn checked(name: &str, value: &str, view: &ConfigView<'_>) -> Result<String, AdminError> {
    let key = group_key(name).ok_or_else(|| unknown(name))?;
    if [PAUSED, MAX_RATE, MAX_IN_FLIGHT].contains(&name) && !view.image.has_level(DEFAULTS_LEVEL) {
        return Err(invalid(format!(
            "{name} needs cluster version {DEFAULTS_LEVEL}, because older brokers would ignore it; \
             run `synod cluster upgrade`"
        )));
    }
    let max_size = if name.starts_with("sqs.") { SQS_TEXT_SIZE } else { TEXT_SIZE };
    if value.len() > max_size {
        return Err(invalid(format!("The value of {name} is longer than {max_size} bytes")));
    }
    let value = key.canonical(value)?;
    if let Some(bounds) = BOUNDED.iter().find(|it| it.own.name == name) {
        let number = value.parse::<u64>().unwrap_or_default();
        let [min, max] = [bounds.min.name, bounds.max.name];
        let [least, most] = [min, max].map(|it| view.changeable_number(it));
        if number < least {
            return Err(invalid(format!(
                "{name} must be greater than or equal to {min} ({least})"
            )));
        }
        if number > most {
            return Err(invalid(format!("{name} must be less than or equal to {max} ({most})")));
        }
    }
    if name == DEAD_LETTER_TOPIC && !value.is_empty() {
        validate_topic_name(&value).map_err(|error| invalid(error.message))?;
        let prefix = view.changeable_text(DEAD_LETTER_PREFIX);
        if !value.starts_with(&prefix) || value.starts_with("__") {
            let rule =
                format!("must start with '{prefix}' ({DEAD_LETTER_PREFIX}), and not with '__'");
            return Err(invalid(format!("{name} {rule}")));
        }
    }
    Ok(value)
}

fn unknown(name: &str) -> AdminError {
    let hint = nearest(name, group_keys().map(|key| key.name));
    let hint = hint.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
    let shown: String = name.chars().take(128).collect();
    invalid(format!("Unknown group config name: {shown}{hint}"))
}

pub(super) fn invalid(message: impl std::fmt::Display) -> AdminError {
    AdminError::new(Kind::InvalidConfig, message)
}
