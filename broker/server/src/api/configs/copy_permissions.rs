//! Permissions for the settings that make the broker copy records: `schedule.target`, and a share
//! group's dead letters. The client must be allowed to make the same copy itself.

use synod_cluster::controller::request::{ConfigOperation, ConfigResource, ResourceChange};
use synod_cluster::kafka_config::group_config_table::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};
use synod_cluster::metadata::{TopicId, TopicImage, is_internal};
use synod_groups::groups::OFFSETS_TOPIC;
use synod_groups::groups::partition_state::ReadTopics;
use synod_wire::ErrorCode;
use synod_wire::schedule::TARGET;
use synod_wire::security::Operation::{Read, Write};
use synod_wire::security::ResourceType::{Group, Topic};

use crate::api::groups::coordinator::partition_key;
use crate::api::listing;
use crate::api::security::alter_security::Refusal;
use crate::context::Context;
use crate::handles::response::answer;

pub(crate) const SCHEDULE_NEEDS: &str =
    "Setting schedule.target also needs Read on the topic, and Write on the target.";

pub(crate) const DEAD_LETTERS_NEED: &str = "Configuring dead letters also needs Read on the group and its \
    topics, and Write on the dead-letter topic.";

const UNKNOWN_TOPICS_NEED: &str = "Configuring dead letters needs Read on all topics while the \
    group's coordinator is unavailable.";

pub(crate) async fn check_change(
    context: &Context,
    change: &ResourceChange,
) -> Result<(), Refusal> {
    let new_value = |name| {
        change.changes.iter().find_map(|change| match &change.operation {
            ConfigOperation::Set(value) if change.name == name => {
                Some(value.trim()).filter(|it| !it.is_empty())
            }
            _ => None,
        })
    };
    let starts_copying = new_value(DEAD_LETTER_COPY).is_some_and(|it| it != "false");
    match (&change.resource, new_value(TARGET), new_value(DEAD_LETTER_TOPIC)) {
        _ if !context.is_checked() => Ok(()),
        (ConfigResource::Topic(topic), Some(target), _) => {
            check_schedule(context, topic, target).map_err(because(SCHEDULE_NEEDS))
        }
        (ConfigResource::Group(group), _, target) if target.is_some() || starts_copying => {
            check_dead_letters(context, group, target).await
        }
        _ => Ok(()),
    }
}

pub(crate) fn check_schedule(
    context: &Context,
    topic: &str,
    target: &str,
) -> Result<(), ErrorCode> {
    context.with_rights(&[(Read, Topic)]).check(Topic, topic)?;
    context.with_rights(&[(Write, Topic)]).check(Topic, target)
}

/// Checks that the client may write wherever the records of `topic` are delivered. The permissions
/// of the user who set the target may have changed, and are not those of every producer.
pub(crate) fn check_targets(context: &Context, topic: &str) -> Result<(), ErrorCode> {
    if !context.is_checked() {
        return Ok(());
    }
    let image = context.image();
    let target_of = |name: &&str| {
        let target = image.topic(name)?.configs.get(TARGET)?;
        Some(target.as_str()).filter(|target| !target.is_empty())
    };
    let writing = context.with_rights(&[(Write, Topic)]);
    // The controller rejects loops, but restored and copied settings do not pass it.
    let chain = std::iter::successors(target_of(&topic), target_of);
    chain.take(image.partition_count()).try_for_each(|target| writing.check(Topic, target))
}

async fn check_dead_letters(
    context: &Context,
    group: &str,
    new_target: Option<&str>,
) -> Result<(), Refusal> {
    let image = context.image();
    let current = image.group_configs(group).get(DEAD_LETTER_TOPIC).filter(|it| !it.is_empty());
    if let Some(target) = new_target.or(current.map(String::as_str)) {
        let writing = context.with_rights(&[(Write, Topic)]);
        writing.check(Topic, target).map_err(because(DEAD_LETTERS_NEED))?;
    }
    check_copied_topics(context, group).await
}

/// Checks that the client may read what a group's dead letters are copied from.
pub(crate) async fn check_copied_topics(context: &Context, group: &str) -> Result<(), Refusal> {
    if !context.is_checked() {
        return Ok(());
    }
    let image = context.image();
    let reading = context.with_rights(&[(Read, Topic), (Read, Group)]);
    reading.check(Group, group).map_err(because(DEAD_LETTERS_NEED))?;
    let check = move |topic: &TopicImage| reading.check(Topic, &topic.name);
    if let Some(ids) = topics_of(context, group).await {
        let mut topics = ids.into_iter().filter_map(|id| image.stored_topic(id));
        return topics.try_for_each(|it| check(it)).map_err(because(DEAD_LETTERS_NEED));
    }
    let all = listing::build(image.partition_count(), move || {
        image.stored_topics().filter(|it| !is_internal(&it.name)).try_for_each(|it| check(it))
    });
    all.await.map_err(because(UNKNOWN_TOPICS_NEED))
}

/// The topics that a share group consumes, if its coordinator reports them.
async fn topics_of(context: &Context, group: &str) -> Option<Vec<TopicId>> {
    let image = context.image();
    let Some(key) = partition_key(&image, OFFSETS_TOPIC, group) else { return Some(Vec::new()) };
    let (reply, topics) = answer();
    context.broker().calls().call(key, ReadTopics(group.into()), reply);
    Some(topics.await.ok()?.ok()??.into_iter().map(TopicId::from_bytes).collect())
}

fn because(message: &'static str) -> impl Fn(ErrorCode) -> Refusal {
    move |code| (code, Some(message.into()))
}
