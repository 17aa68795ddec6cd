//! The configs of queues, and topic settings. Those that affect a topic's content get the source's
//! effective values.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use synod_client::cluster::Topic;
use synod_mirror::Fault;
use synod_node::controller::Ask;
use synod_node::controller::request::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ResourceChange,
};
use synod_node::groups::partition_state::is_reserved;
use synod_node::kafka_config::ConfigView;
use synod_node::kafka_config::group_config_table::group_key;
use synod_node::kafka_config::topic_config_table::{SCHEDULE_PAUSED, topic_key};
use synod_node::metadata::JOB_LEVEL;
use synod_node::text::shown;
use synod_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use synod_wire::mirror::MirrorState;
use synod_wire::schedule::TARGET;

use super::positions::{CONCURRENCY, Position, Positions, subject};
use super::{Notes, Scan, topics};
use crate::link::fault;

const COPIED: [&str; 18] = [
    "cleanup.policy",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "delete.retention.ms",
    "errors.deadletterqueue.group.enable",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "schedule.target",
    "segment.ms",
];

/// Most topics in one request.
const TOPIC_COUNT: usize = 200;

/// In DescribeConfigs: the type of a topic, and the source of a value that is set on it.
const TOPIC: i8 = 2;
const SET_ON_TOPIC: i8 = 1;

/// What becomes of a source topic's settings.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Described {
    /// What is set on the local topic.
    pub(super) overrides: BTreeMap<&'static str, String>,
    /// What is set on the source topic, and is not copied.
    pub(super) left_out: Vec<String>,
}

fn translate(settings: &[DescribeConfigsResourceResult], local: &ConfigView<'_>) -> Described {
    let mut described = Described::default();
    for setting in settings {
        let Some(value) = setting.value.as_ref().filter(|_| *setting.name != *SCHEDULE_PAUSED.name)
        else {
            continue;
        };
        let is_set = setting.config_source == SET_ON_TOPIC;
        let key = topic_key(&setting.name).filter(|key| COPIED.contains(&key.name));
        match key.map(|key| (key, key.canonical(value))) {
            Some((key, Ok(value))) => {
                if is_set || local.topic_default(key).value.as_ref() != Some(&value) {
                    described.overrides.insert(key.name, value);
                }
            }
            None if !is_set => {}
            _ => described.left_out.push(format!("{}={}", shown(&setting.name), shown(value))),
        }
    }
    described
}

/// Leaves out the topics that the source does not describe.
pub(super) async fn describe<'a>(
    scan: &Scan<'_>,
    topics: &[&'a Topic],
    notes: &mut Notes,
) -> Result<Vec<(&'a Topic, Described)>, Fault> {
    let (mut all, local) = (Vec::new(), scan.host.config_view(scan.image));
    for topics in topics.chunks(TOPIC_COUNT) {
        let resources = topics.iter().map(|it| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: (*it.name).into(),
            configuration_keys: None,
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let connection = scan.link.admin().await?.cluster().any_broker().await.map_err(fault)?;
        let results = connection.send(&request).await.map_err(fault)?.results;
        for topic in topics {
            match results.iter().find(|it| *it.resource_name == *topic.name) {
                Some(found) if !found.error_code.is_error() => {
                    let mut described = translate(&found.configs, &local);
                    // Older brokers would run the scheduler on the copy.
                    if !scan.image.has_level(JOB_LEVEL)
                        && described.overrides.remove(TARGET).is_some()
                    {
                        let reason = format!("copying {TARGET} needs cluster version {JOB_LEVEL}");
                        notes.problem(format!("topic {}", shown(&topic.name)), reason);
                    }
                    all.push((*topic, described));
                }
                found => {
                    let code = found.map_or("no response", |it| it.error_code.name());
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
    let mut resources = Vec::new();
    for (topic, Described { mut overrides, .. }) in describe(scan, &sources, notes).await? {
        let Some(local) = scan.image.topic(&topic.name) else { continue };
        let is_sealing = local.mirror_state() == Some(MirrorState::Draining);
        if is_sealing && overrides.get(TARGET) != local.configs.get(TARGET) {
            notes
                .problem(format!("topic {}", shown(&topic.name)), "its schedule is not copied yet");
        }
        // A pause from before a reversal ends, so that the topic delivers after its promotion.
        let changes = COPIED.iter().chain([&SCHEDULE_PAUSED.name]).filter_map(|name| {
            let value = overrides.remove(name);
            let is_same = value.as_deref() == local.configs.get(*name).map(|it| &**it);
            let operation = value.map_or(ConfigOperation::Delete, ConfigOperation::Set);
            (!is_same).then(|| ConfigChange { name: (*name).into(), operation })
        });
        let (resource, changes) =
            (ConfigResource::Topic(topic.name.to_string()), changes.collect());
        resources.push((&*topic.name, ResourceChange { resource, replace: false, changes }));
    }
    resources.retain(|(_, it)| !it.changes.is_empty());
    for chunk in resources.chunks(TOPIC_COUNT) {
        let resources = chunk.iter().map(|(_, it)| it.clone()).collect();
        let ask = Ask::AlterConfigs(AlterConfigs { resources, validate_only: false });
        topics::ask(scan, ask, chunk.iter().map(|(name, _)| *name), notes).await;
    }
    Ok(())
}

/// The share groups that use a topic which is being copied.
pub(super) fn queues(scan: &Scan<'_>, positions: &Positions) -> BTreeSet<String> {
    let copied = BTreeSet::from_iter(scan.copied().into_iter().map(|(topic, _)| &*topic.name));
    let states = positions.iter().filter(|(_, it)| matches!(it, Position::State(_))).map(|it| it.0);
    let used = states.filter(|(group, at)| !is_reserved(group) && copied.contains(&*at.topic));
    used.map(|(group, _)| group.clone()).collect()
}

/// Replaces the configs of these groups with those that they set at the source.
pub(super) async fn copy_queues(
    scan: &Scan<'_>,
    groups: BTreeSet<String>,
    notes: &mut Notes,
) -> Result<(), Fault> {
    let admin = scan.link.admin().await?;
    let read = stream::iter(groups).map(async |group| (admin.group_configs(&group).await, group));
    for (configs, group) in read.buffered(CONCURRENCY).collect::<Vec<_>>().await {
        let failed =
            |error| notes.problem(subject(&group), format!("cannot read its configs: {error}"));
        let (Ok(configs), mut wanted) = (configs.map_err(failed), BTreeMap::new()) else {
            continue;
        };
        for config in configs.into_iter().filter(|it| !it.is_default) {
            match group_key(&config.name).and_then(|key| key.canonical(config.value.as_ref()?).ok())
            {
                Some(value) => drop(wanted.insert(config.name, value)),
                None => {
                    notes.warn(subject(&group), format!("{} is not copied", shown(&config.name)))
                }
            }
        }
        if scan.image.group_configs(&group).iter().eq(&wanted) {
            continue;
        }
        let set = |(name, value)| ConfigChange { name, operation: ConfigOperation::Set(value) };
        let (resource, changes) =
            (ConfigResource::Group(group.clone()), wanted.into_iter().map(set).collect());
        let resources = vec![ResourceChange { resource, replace: true, changes }];
        let outcomes = scan
            .host
            .ask(Ask::AlterConfigs(AlterConfigs { resources, validate_only: false }))
            .await;
        if let Err(error) = outcomes.and_then(Result::<(), _>::from_iter) {
            notes.problem(subject(&group), error.message);
        }
    }
    Ok(())
}
