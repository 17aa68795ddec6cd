//! The permissions for changing a queue. Helpers that are created with it need none of their own.

use std::collections::BTreeSet;

use synod_cluster::kafka_config::group_config_table::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};
use synod_cluster::kafka_config::topic_config_table::DEAD_LETTERS_ENABLE;
use synod_cluster::metadata::queue::QueueImage;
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
        for topic in &topics {
            check(context, &[(AlterConfigs, Topic)], topic)?;
        }
    }
    let Some(target) = dead_letter_topic(change, &queue) else { return Ok(creatable) };
    let is_named = change.settings.contains_key(DEAD_LETTER_TOPIC);
    let existing = image.topic(target);
    let is_own = match existing {
        Some(topic) => queue.owns(topic),
        None => target == default_dead_letter_topic(&change.name),
    };
    let enables_copies = new_value(change, DEAD_LETTER_COPY).is_some_and(|value| value != "false");
    if is_named || enables_copies || topics != queue.topics {
        let foreign_target = (!is_own).then_some(target);
        check_copying(context, &change.name, &topics, foreign_target).await?;
    }
    let takes_dead_letters = existing.map(|topic| {
        topic.configs.get(DEAD_LETTERS_ENABLE.name).is_some_and(|value| value == "true")
    });
    match Preparation::of(takes_dead_letters, is_own, is_named) {
        Preparation::None => {}
        Preparation::CreateHelper => drop(creatable.insert(target.into())),
        Preparation::Create => {
            check_mutation(context, ApiKey::CREATE_TOPICS, target)?;
            creatable.insert(target.into());
        }
        Preparation::Enable => check(context, &[(AlterConfigs, Topic)], target)?,
    }
    Ok(creatable)
}

/// The value that a change gives a setting. A blank one unsets it.
fn new_value<'a>(change: &'a QueueChange, setting: &str) -> Option<&'a str> {
    let value = change.settings.get(setting)?.as_deref()?.trim();
    (!value.is_empty()).then_some(value)
}

/// The queue's dead-letter topic after the change.
fn dead_letter_topic<'a>(change: &'a QueueChange, queue: &'a QueueImage) -> Option<&'a str> {
    if change.settings.contains_key(DEAD_LETTER_TOPIC) {
        new_value(change, DEAD_LETTER_TOPIC)
    } else {
        queue.dead_letter_topic().map(String::as_str)
    }
}

/// The broker writes dead letters on the client's behalf, so the client must be allowed to.
async fn check_copying(
    context: &Context,
    group: &str,
    sources: &BTreeSet<String>,
    foreign_target: Option<&str>,
) -> Result<(), JobError> {
    let explain = |denial: JobError| JobError::Rejected(denial.code(), DEAD_LETTERS_NEED.into());
    if let Some(target) = foreign_target {
        check(context, &[(Write, Topic)], target).map_err(explain)?;
    }
    for source in sources {
        check(context, &[(Read, Topic)], source).map_err(explain)?;
    }
    let checked = check_copied_topics(context, group).await;
    checked.map_err(|(code, message)| JobError::Rejected(code, message.unwrap_or_default().into()))
}

/// What a change does to the dead-letter topic that needs a permission, or a place in `creatable`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Preparation {
    None,
    /// Creates the queue's own topic, which needs no permission.
    CreateHelper,
    Create,
    /// Opens another's topic for dead letters.
    Enable,
}

impl Preparation {
    /// `takes_dead_letters` is `None` if the topic does not exist. Only a change that names a topic
    /// touches one that is not the queue's own.
    fn of(takes_dead_letters: Option<bool>, is_own: bool, is_named: bool) -> Preparation {
        match takes_dead_letters {
            None if is_own => Preparation::CreateHelper,
            None if is_named => Preparation::Create,
            Some(false) if is_named && !is_own => Preparation::Enable,
            _ => Preparation::None,
        }
    }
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
    let image = context.image();
    let mut creatable = BTreeSet::new();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_named_dead_letter_topic_of_another_owner_needs_a_permission() {
        let [own, foreign] = [true, false];
        let [named, kept] = [true, false];
        for (takes_dead_letters, is_own, is_named, expected) in [
            (None, own, named, Preparation::CreateHelper),
            (None, own, kept, Preparation::CreateHelper),
            (None, foreign, named, Preparation::Create),
            (None, foreign, kept, Preparation::None),
            (Some(false), foreign, named, Preparation::Enable),
            (Some(false), foreign, kept, Preparation::None),
            (Some(false), own, named, Preparation::None),
            (Some(true), foreign, named, Preparation::None),
        ] {
            let found = Preparation::of(takes_dead_letters, is_own, is_named);
            assert_eq!(found, expected, "{takes_dead_letters:?} {is_own} {is_named}");
        }
    }

    #[test]
    fn change_keeps_replaces_or_unsets_the_dead_letter_topic() {
        let configs = [(DEAD_LETTER_TOPIC.into(), "old".into())].into();
        let queue = QueueImage::new("q", BTreeSet::new(), configs);
        for (edit, expected) in [
            (None, Some("old")),
            (Some(Some(" new ")), Some("new")),
            (Some(Some(" ")), None),
            (Some(None), None),
        ] {
            let edit = edit.map(|value| (DEAD_LETTER_TOPIC.into(), value.map(Into::into)));
            let change = QueueChange { settings: edit.into_iter().collect(), ..Default::default() };
            assert_eq!(dead_letter_topic(&change, &queue), expected, "{change:?}");
        }
    }
}
