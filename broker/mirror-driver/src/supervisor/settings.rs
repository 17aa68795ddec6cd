//! The configs of queues, and topic settings. Those that affect a topic's content get the source's
//! effective values.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use synod_client::cluster::Topic;
use synod_cluster::controller::Ask;
use synod_cluster::controller::mirrors::MirrorRequest;
use synod_cluster::controller::queues::{QueueRequest, is_done};
use synod_cluster::controller::request::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ResourceChange,
};
use synod_cluster::kafka_config::group_config_table::group_key;
use synod_cluster::kafka_config::topic_config_table::{FENCE_LOCK, SCHEDULE_PAUSED, topic_key};
use synod_cluster::kafka_config::{ConfigView, schema_validation};
use synod_cluster::metadata::mirror::Protections;
use synod_cluster::metadata::{DEFAULTS_LEVEL, TopicImage};
use synod_cluster::text::shown;
use synod_groups::groups::partition_state::is_reserved;
use synod_mirror::Fault;
use synod_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use synod_wire::mirror::MirrorState;
use synod_wire::protection::{
    DELETION_PROTECTION, RECORD_PROTECTION, can_lose_records, guarded_settings, is_protection,
};
use synod_wire::schedule::TARGET;

use super::positions::{CONCURRENCY, Position, Positions, subject};
use super::{Notes, Scan, topics};
use crate::link::fault;

const COPIED: [&str; 20] = [
    "cleanup.policy",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "delete.retention.ms",
    "errors.deadletterqueue.group.enable",
    "fence.lock",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.finished.ms",
    "retention.ms",
    "schedule.target",
    "segment.ms",
];

/// Most topics in one request.
const TOPIC_COUNT: usize = 200;

/// In DescribeConfigs: the type of a topic, and two of the sources of a value.
const TOPIC: i8 = 2;
const SET_ON_TOPIC: i8 = 1;
const BUILT_IN: i8 = 5;

/// Seven days. Kafka also reports a `log.retention.hours` that someone has set as built in.
const BUILT_IN_RETENTION: (&str, &str) = ("retention.ms", "604800000");

/// What becomes of a source topic's settings.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Described {
    /// What is set on the local topic.
    pub(super) overrides: BTreeMap<&'static str, String>,
    /// What is set on the source topic, and is not copied.
    pub(super) left_out: Vec<String>,
    pub(super) protections: Protections,
}

/// The names of the settings that topics get from the source.
fn copied_names(scan: &Scan<'_>) -> Vec<&'static str> {
    let of_schemas = schema_validation::SETTINGS.into_iter().filter(|_| scan.copies_validation);
    COPIED.into_iter().chain(of_schemas).collect()
}

fn translate(
    settings: &[DescribeConfigsResourceResult],
    copied: &[&str],
    local: &ConfigView<'_>,
    holds_jobs: bool,
) -> Described {
    let mut described = Described::default();
    for setting in settings {
        let Some(value) = setting.value.as_ref().filter(|_| *setting.name != *SCHEDULE_PAUSED.name)
        else {
            continue;
        };
        if is_protection(&setting.name, value) && local.image.has_level(DEFAULTS_LEVEL) {
            described.protections.deletion |= *setting.name == *DELETION_PROTECTION;
            described.protections.record |= *setting.name == *RECORD_PROTECTION;
            continue;
        }
        let is_set = setting.config_source == SET_ON_TOPIC;
        let key = topic_key(&setting.name).filter(|key| copied.contains(&key.name));
        match key.map(|key| (key, key.canonical(value))) {
            Some((key, Ok(value))) => {
                let local_default = local.topic_default(key).value.unwrap_or_default();
                let own =
                    own_value(key.name, setting.config_source, &value, &local_default, holds_jobs);
                described.overrides.extend(own.map(|value| (key.name, value.to_owned())));
            }
            None if !is_set => {}
            _ => described.left_out.push(format!("{}={}", shown(&setting.name), shown(value))),
        }
    }
    described
}

/// The value that the local topic gets as its own, for the source's value.
///
/// An own retention deletes unfinished jobs and imported records. So the source's built-in one
/// never shortens the local default, and no default of the source is copied to a topic with jobs.
fn own_value<'a>(
    name: &str,
    source: i8,
    value: &'a str,
    local_default: &str,
    holds_jobs: bool,
) -> Option<&'a str> {
    let is_longer = || can_lose_records(name, value, local_default);
    match source {
        SET_ON_TOPIC => Some(value),
        _ if name == "retention.ms" && holds_jobs => is_longer().then_some("-1"),
        BUILT_IN if (name, value) == BUILT_IN_RETENTION => is_longer().then_some(value),
        _ => (value != local_default).then_some(value),
    }
}

/// Leaves out the topics that the source does not describe.
pub(super) async fn describe<'a>(
    scan: &Scan<'_>,
    topics: &[&'a Topic],
    notes: &mut Notes,
) -> Result<Vec<(&'a Topic, Described)>, Fault> {
    let mut all = Vec::new();
    let local = scan.host.config_view(scan.image);
    let copied = copied_names(scan);
    for topics in topics.chunks(TOPIC_COUNT) {
        let resources = topics.iter().map(|topic| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: (*topic.name).into(),
            configuration_keys: None,
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let connection = scan.link.admin().await?.cluster().any_broker().await.map_err(fault)?;
        let results = connection.send(&request).await.map_err(fault)?.results;
        for topic in topics {
            match results.iter().find(|result| *result.resource_name == *topic.name) {
                Some(found) if !found.error_code.is_error() => {
                    let holds_jobs = scan.image.holds_jobs(&topic.name);
                    all.push((*topic, translate(&found.configs, &copied, &local, holds_jobs)));
                }
                found => {
                    let code = found.map_or("no response", |result| result.error_code.name());
                    let reason = format!("cannot read its settings at the source ({code})");
                    notes.problem(format!("topic {}", shown(&topic.name)), reason);
                }
            }
        }
    }
    Ok(all)
}

pub(super) async fn copy(scan: &Scan<'_>, notes: &mut Notes) -> Result<(), Fault> {
    let sources: Vec<_> = scan.copied().into_iter().map(|(_, source)| source).collect();
    let copied = copied_names(scan);
    let mut resources = Vec::new();
    let mut protected = Vec::new();
    for (topic, described) in describe(scan, &sources, notes).await? {
        let Described { mut overrides, protections, .. } = described;
        let Some(local) = scan.image.topic(&topic.name) else { continue };
        if local.mirror.as_ref().is_some_and(|mirrored| mirrored.protections != protections) {
            protected.push((local.id, protections));
        }
        // Like the other protections, one that was set here is never lifted.
        if let Some(lock) = local.configs.get(FENCE_LOCK.name) {
            overrides.entry(FENCE_LOCK.name).or_insert_with(|| lock.clone());
        }
        if local.has_record_protection() {
            keep_retention(local, &scan.host.config_view(scan.image), &mut overrides, notes);
        }
        let is_sealing = local.mirror_state() == Some(MirrorState::Draining);
        if is_sealing && overrides.get(TARGET) != local.configs.get(TARGET) {
            notes
                .problem(format!("topic {}", shown(&topic.name)), "its schedule is not copied yet");
        }
        // A pause from before a reversal ends, so that the topic delivers after its promotion.
        let changes = copied.iter().chain([&SCHEDULE_PAUSED.name]).filter_map(|name| {
            let value = overrides.remove(name);
            let is_same = value.as_deref() == local.configs.get(*name).map(|value| &**value);
            let operation = value.map_or(ConfigOperation::Delete, ConfigOperation::Set);
            (!is_same).then(|| ConfigChange { name: (*name).into(), operation })
        });
        let resource = ConfigResource::Topic(topic.name.to_string());
        let changes = changes.collect();
        resources.push((&*topic.name, ResourceChange { resource, replace: false, changes }));
    }
    resources.retain(|(_, resource)| !resource.changes.is_empty());
    for chunk in resources.chunks(TOPIC_COUNT) {
        let resources = chunk.iter().map(|(_, resource)| resource.clone()).collect();
        let ask = Ask::AlterConfigs(AlterConfigs { resources, validate_only: false });
        topics::ask(scan, ask, chunk.iter().map(|(name, _)| *name), notes).await;
    }
    for chunk in protected.chunks(TOPIC_COUNT) {
        if let Err(error) = scan.host.change(MirrorRequest::Protect(chunk.to_vec())).await {
            notes.problem("protections of topics", error.message);
        }
    }
    Ok(())
}

/// Leaves out the changes that the controller would reject for a protected topic, so that they hold
/// up neither the other settings nor a promotion.
fn keep_retention(
    local: &TopicImage,
    view: &ConfigView<'_>,
    overrides: &mut BTreeMap<&'static str, String>,
    notes: &mut Notes,
) {
    for name in guarded_settings().filter(|name| COPIED.contains(name)) {
        let Some(own) = local.configs.get(name) else { continue };
        let default = || match name {
            // The protection has replaced the default retention, which the source has not chosen.
            "retention.ms"
                if view.has_built_in_retention() || view.image.holds_jobs(&local.name) =>
            {
                Some(own.clone())
            }
            _ => view.topic_default(topic_key(name)?).value,
        };
        let mut value = overrides.remove(name).or_else(default).unwrap_or_default();
        if can_lose_records(name, own, &value) {
            let reason = format!("{name}={value} is not copied, because of record.protection");
            notes.warn(format!("topic {}", shown(&local.name)), reason);
            value.clone_from(own);
        }
        overrides.insert(name, value);
    }
}

/// The share groups that use a topic which is being copied.
pub(super) fn queues(scan: &Scan<'_>, positions: &Positions) -> BTreeSet<String> {
    let copied = BTreeSet::from_iter(scan.copied().into_iter().map(|(topic, _)| &*topic.name));
    let states = positions.iter().filter(|(_, position)| matches!(position, Position::State(_)));
    let states = states.map(|(key, _)| key);
    let used = states.filter(|(group, at)| !is_reserved(group) && copied.contains(&*at.topic));
    used.map(|(group, _)| group.clone()).collect()
}

/// Gives these groups the configs that they set at the source, and its definitions of their queues.
pub(super) async fn copy_queues(
    scan: &Scan<'_>,
    groups: BTreeSet<String>,
    notes: &mut Notes,
) -> Result<(), Fault> {
    let admin = scan.link.admin().await?;
    if groups.is_empty() {
        return Ok(());
    }
    let definitions = admin.queue_definitions(None).await.map_err(fault)?;
    let read = stream::iter(groups).map(async |group| (admin.group_configs(&group).await, group));
    for (configs, group) in read.buffered(CONCURRENCY).collect::<Vec<_>>().await {
        let configs = match configs {
            Ok(configs) => configs,
            Err(error) => {
                notes.problem(subject(&group), format!("cannot read its configs: {error}"));
                continue;
            }
        };
        let mut wanted = BTreeMap::new();
        for config in configs.into_iter().filter(|config| !config.is_default) {
            let key = group_key(&config.name);
            match key.and_then(|key| key.canonical(config.value.as_ref()?).ok()) {
                Some(value) => drop(wanted.insert(config.name, value)),
                None => {
                    notes.warn(subject(&group), format!("{} is not copied", shown(&config.name)))
                }
            }
        }
        let request = match definitions.get(&group) {
            Some(source) => {
                copy_definition(scan, QueueRequest::Copy(Box::new(source.clone()), wanted))
            }
            None => replace_configs(scan, &group, wanted),
        };
        let Some(request) = request else { continue };
        let outcomes = scan.host.ask(request).await;
        if let Err(error) = outcomes.and_then(Result::<(), _>::from_iter) {
            notes.problem(subject(&group), error.message);
        }
    }
    Ok(())
}

/// `None` if the queue already is as the source's.
fn copy_definition(scan: &Scan<'_>, request: QueueRequest) -> Option<Ask> {
    let is_done = is_done(&request, &scan.host.config_view(scan.image));
    (!is_done).then_some(Ask::Queue(request))
}

/// `None` if the group already has exactly these configs.
fn replace_configs(scan: &Scan<'_>, group: &str, wanted: BTreeMap<String, String>) -> Option<Ask> {
    if scan.image.group_configs(group).iter().eq(&wanted) {
        return None;
    }
    let set = |(name, value)| ConfigChange { name, operation: ConfigOperation::Set(value) };
    let resources = vec![ResourceChange {
        resource: ConfigResource::Group(group.into()),
        replace: true,
        changes: wanted.into_iter().map(set).collect(),
    }];
    Some(Ask::AlterConfigs(AlterConfigs { resources, validate_only: false }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SET_ON_BROKER: i8 = 4;

    #[test]
    fn built_in_retention_of_the_source_only_lengthens_the_local_one() {
        let week = BUILT_IN_RETENTION.1;
        for (source, value, local_default, expected) in [
            (BUILT_IN, week, "-1", false),
            (BUILT_IN, week, "999999999", false),
            (BUILT_IN, week, week, false),
            (BUILT_IN, week, "1", true),
            (BUILT_IN, "1", week, true),
            (SET_ON_BROKER, week, "-1", true),
            (SET_ON_BROKER, week, week, false),
            (SET_ON_TOPIC, week, week, true),
        ] {
            let found = own_value("retention.ms", source, value, local_default, false);
            assert_eq!(found, expected.then_some(value), "{source} {value} {local_default}");
        }
    }

    #[test]
    fn default_retention_of_the_source_never_deletes_jobs() {
        for (source, value, expected) in [
            (SET_ON_BROKER, "4", None),
            (SET_ON_BROKER, "5", None),
            (SET_ON_BROKER, "6", Some("-1")),
            (SET_ON_TOPIC, "4", Some("4")),
        ] {
            assert_eq!(own_value("retention.ms", source, value, "5", true), expected, "{value}");
        }
    }
}
