//! The permissions for changing a queue. Helpers that are created with it need none of their own.

use std::collections::BTreeSet;

use synod_cluster::kafka_config::group_config_table::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};
use synod_cluster::kafka_config::topic_config_table::DEAD_LETTERS_ENABLE;
use synod_wire::jobs::JobError;
use synod_wire::queues::{Creation, QueueChange, default_dead_letter_topic};
use synod_wire::schedule::TARGET;
use synod_wire::security::Operation::{AlterConfigs, Create, Read, Write};
use synod_wire::security::ResourceType::{Group, Topic};
use synod_wire::{ApiKey, ErrorCode};

use crate::api::configs::copy_permissions::{DEAD_LETTERS_NEED, check_copied_topics};
use crate::api::rights;
use crate::api::topics::mutations;
use crate::context::{Context, Rights};

pub(super) fn check(context: &Context, rights: Rights, name: &str) -> Result<(), JobError> {
    context.with_rights(rights).check(rights[0].1, name).map_err(|code| context.denied(code))
}

/// Checks a topic as the API that creates or deletes topics does.
pub(super) fn check_mutation(context: &Context, api: ApiKey, topic: &str) -> Result<(), JobError> {
    mutations::judge(&context.with_rights(rights(api)), true)(topic).map_err(|code| match code {
        ErrorCode::THROTTLING_QUOTA_EXCEEDED => {
            JobError::Throttled("the quota controller_mutation_rate is exceeded".into())
        }
        code => context.denied(code),
    })
}

/// Returns the missing topics that the change may create.
pub(super) async fn check_change(
    context: &Context,
    change: &mut QueueChange,
) -> Result<BTreeSet<String>, JobError> {
    check(context, &[(AlterConfigs, Group)], &change.name)?;
    let image = context.image();
    let queue = image.find_queue(&change.name).unwrap_or_default();
    let mut creatable = BTreeSet::new();
    let mut topics = queue.topics.clone();
    if let Some(creation) = &mut change.creation {
        creatable = check_creation(context, creation, &topics)?;
        topics.extend(creation.topics.iter().cloned());
    }
    if change.retention_ms.is_some() {
        topics.iter().try_for_each(|it| check(context, &[(AlterConfigs, Topic)], it))?;
    }
    let new_value =
        |name| change.settings.get(name)?.as_deref().map(str::trim).filter(|it| !it.is_empty());
    let is_reset = change.settings.contains_key(DEAD_LETTER_TOPIC);
    let kept = queue.dead_letter_topic().map(String::as_str).filter(|_| !is_reset);
    let Some(target) = new_value(DEAD_LETTER_TOPIC).or(kept) else { return Ok(creatable) };
    let is_own = image
        .topic(target)
        .map_or(target == default_dead_letter_topic(&change.name), |it| queue.owns(it));
    if is_reset
        || new_value(DEAD_LETTER_COPY).is_some_and(|it| it != "false")
        || topics != queue.topics
    {
        let needs = |code| JobError::Rejected(code, DEAD_LETTERS_NEED.into());
        if !is_own {
            check(context, &[(Write, Topic)], target).map_err(|it| needs(it.code()))?;
        }
        topics
            .iter()
            .try_for_each(|it| check(context, &[(Read, Topic)], it))
            .map_err(|it| needs(it.code()))?;
        let checked = check_copied_topics(context, &change.name).await;
        checked.map_err(|(code, message)| {
            JobError::Rejected(code, message.unwrap_or_default().into())
        })?;
    }
    let is_enabled = |value: &String| value == "true";
    match image.topic(target) {
        None if is_own => drop(creatable.insert(target.into())),
        None if is_reset => {
            check_mutation(context, ApiKey::CREATE_TOPICS, target)?;
            creatable.insert(target.into());
        }
        Some(topic)
            if is_reset
                && !is_own
                && !topic.configs.get(DEAD_LETTERS_ENABLE.name).is_some_and(is_enabled) =>
        {
            check(context, &[(AlterConfigs, Topic)], target)?;
        }
        _ => {}
    }
    Ok(creatable)
}

/// A client that may not write to a topic gets no topic for its delayed jobs. The first delayed
/// send over HTTP or SQS then creates that.
fn check_creation(
    context: &Context,
    creation: &mut Creation,
    known: &BTreeSet<String>,
) -> Result<BTreeSet<String>, JobError> {
    if creation.topic_configs.contains_key(TARGET) {
        return Err(JobError::Invalid(format!("a queue's new topic cannot have {TARGET}")));
    }
    let (image, mut creatable) = (context.image(), BTreeSet::new());
    for topic in &creation.topics {
        if image.topic(topic).is_none() {
            check_mutation(context, ApiKey::CREATE_TOPICS, topic)?;
            creatable.insert(topic.clone());
            continue;
        }
        if !known.contains(topic) && !context.may_also(Create, Topic, topic) {
            check(context, &[(Read, Topic)], topic)?;
        }
        creation.with_delays &= context.may_also(Write, Topic, topic);
    }
    Ok(creatable)
}
