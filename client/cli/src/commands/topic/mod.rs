//! The implementation of `synod topic …`.

pub(crate) mod alter;
pub(crate) mod apply;
pub(crate) mod args;
mod delete;
pub(crate) mod deleted;
pub(crate) mod scheduled;
mod trim;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use args::{AddPartitionsArgs, CreateArgs, DescribeArgs, ListArgs, TopicCommand};
use serde::Serialize;
use synod_client::Error;
use synod_client::admin::{Admin, ConfigEntry, ConfigResource, ConfigSource, NewTopic};
use synod_client::cluster::{
    FoundOffset, Isolation, OffsetSpec, Partition, PerPartition, Topic, TopicPartition,
};
use synod_wire::ErrorCode;

use super::{consume, produce, reassignments};
use crate::arguments::schedule;
use crate::arguments::topic_names::{self, Patterns, suggesting};
use crate::inspection::features::TopicFeatures;
use crate::inspection::sizes::TotalSizes;
use crate::reports::{DescribedConfig, DescribedPartition, DescribedTopic, ListedTopic};
use crate::terminal::amounts::bytes;
use crate::terminal::each::{Outcome, for_each};
use crate::terminal::output::{Failure, complain, print, print_table, shown, warn};
use crate::terminal::prompt;

pub(crate) async fn run(command: TopicCommand) -> Result<(), Failure> {
    match command {
        TopicCommand::Create(args) => create(args).await,
        TopicCommand::List(args) if args.deleted => deleted::list(args).await,
        TopicCommand::List(args) => list(args).await,
        TopicCommand::Describe(args) => describe(args).await,
        TopicCommand::Alter(args) => alter::run(args).await,
        TopicCommand::AddPartitions(args) => add_partitions(args).await,
        TopicCommand::Move(args) => reassignments::change(args).await,
        TopicCommand::Delete(args) => delete::run(args).await,
        TopicCommand::Undelete(args) => deleted::undelete(args).await,
        TopicCommand::Purge(args) => deleted::purge(args).await,
        TopicCommand::Trim(args) => trim::run(args).await,
        TopicCommand::Pending(args) => Box::pin(scheduled::list(args)).await,
        TopicCommand::Cancel(args) => Box::pin(scheduled::cancel_one(args)).await,
        TopicCommand::Apply(args) => apply::run(args).await,
        TopicCommand::Produce(args) => produce::run(args).await,
        TopicCommand::Consume(args) => consume::run(args).await,
    }
}

async fn create(args: CreateArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    for_each(args.admin.json, "topic", &args.topics, |name| {
        let mut topic = NewTopic::new(&name);
        if let Some(count) = args.partitions {
            topic = topic.partitions(count);
        }
        if let Some(count) = args.replicas {
            topic = topic.replicas(count);
        }
        for (name, value) in &args.config {
            topic = topic.config(name, value);
        }
        let admin = &admin;
        async move {
            match admin.create_topic(topic).await {
                Ok(created) => {
                    warn(&created);
                    Ok(Outcome::Created)
                }
                Err(error)
                    if args.if_not_exists
                        && error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) =>
                {
                    Ok(Outcome::Exists)
                }
                Err(error) => Err(error),
            }
        }
    })
    .await
}

/// The topics that `list` and `describe` show: those named, those that match, or all.
async fn selected(
    admin: &Admin,
    names: &[String],
    is_regex: bool,
    includes_internal: bool,
) -> Result<Vec<Arc<Topic>>, Failure> {
    let mut topics = Vec::new();
    if is_regex || names.is_empty() {
        let patterns = is_regex.then(|| Patterns::new(names)).transpose()?;
        topics = admin.topics().await?;
        topics.retain(|topic| includes_internal || !topic.is_internal);
        topics.retain(|topic| patterns.as_ref().is_none_or(|it| it.is_match(&topic.name)));
    } else {
        for name in names {
            topics.push(topic_names::find(admin.cluster(), name).await?);
        }
    }
    Ok(topics)
}

async fn list(args: ListArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let topics = selected(&admin, &args.topics, args.regex, args.internal).await?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let online = partitions.flat_map(|it| it.replicas.iter().filter(|id| !it.offline.contains(id)));
    let sizes = TotalSizes::request(&admin, online.copied().collect::<BTreeSet<_>>()).await;
    let listed: Vec<_> = topics
        .iter()
        .map(|topic| ListedTopic {
            name: topic.name.to_string(),
            partitions: topic.partitions.len(),
            replicas: topic.partitions.first().map_or(0, |partition| partition.replicas.len()),
            internal: topic.is_internal,
            size: sizes.local_part(topic),
            total_size: sizes.of_topic(topic),
        })
        .collect();
    args.admin.report(listed, |listed| {
        let row = |topic: &ListedTopic| {
            let (partitions, replicas) = (topic.partitions.to_string(), topic.replicas.to_string());
            [topic.name.clone(), partitions, replicas, bytes(topic.total_size)]
        };
        let rows: Vec<_> = listed.iter().map(row).collect();
        print_table(["TOPIC", "PARTITIONS", "REPLICAS", "SIZE"], &rows)
    })
}

async fn describe(args: DescribeArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let topics = selected(&admin, &args.topics, args.regex, false).await?;
    if args.regex && topics.is_empty() {
        return Err(Patterns::new(&args.topics)?.no_match());
    }
    let (mut described, features) = (Vec::new(), TopicFeatures::load(&admin).await);
    for topic in topics {
        let resource = ConfigResource::Topic(topic.name.to_string());
        let configs = admin.describe_config(&resource).await?;
        let partitions =
            || topic.partitions.iter().map(|p| TopicPartition::new(topic.name.clone(), p.index));
        let isolation = Isolation::ReadUncommitted;
        let cluster = admin.cluster();
        let starts = cluster.list_offsets(partitions(), OffsetSpec::Beginning, isolation).await;
        let ends = cluster.list_offsets(partitions(), OffsetSpec::End, isolation).await;
        let features = features.of(&topic.name, &configs);
        let mut schedules = match schedule::is_scheduled(&configs) {
            true => schedule::statuses(&admin, &topic).await,
            false => BTreeMap::new(),
        };
        let mut topic = describe_topic(&topic, configs, &starts, &ends, args.all);
        topic.partitions.iter_mut().for_each(|it| it.schedule = schedules.remove(&it.partition));
        topic.features = features;
        if topic.features.contains(&"compacted") {
            describe_compaction(&admin, &mut topic).await;
        }
        described.push(topic);
    }
    args.admin.report(described, |described| {
        described.iter().enumerate().try_for_each(|(index, topic)| {
            if index > 0 {
                print("\n")?;
            }
            print_description(topic)
        })
    })
}

/// Asks the leaders how far the topic is compacted. Apache Kafka's do not tell.
async fn describe_compaction(admin: &Admin, topic: &mut DescribedTopic) {
    let leaders: BTreeSet<i32> = topic.partitions.iter().filter_map(|it| it.leader).collect();
    for leader in leaders {
        let told = admin.compactions(leader).await.unwrap_or_default();
        let told = told.into_iter().filter(|(place, _)| *place.topic == *topic.name);
        for (place, compaction) in told {
            let led = |it: &&mut DescribedPartition| {
                it.partition == place.partition && it.leader == Some(leader)
            };
            if let Some(partition) = topic.partitions.iter_mut().find(led) {
                partition.compaction = Some(compaction);
            }
        }
    }
}

fn describe_topic(
    topic: &Topic,
    configs: Vec<ConfigEntry>,
    starts: &PerPartition<Option<FoundOffset>>,
    ends: &PerPartition<Option<FoundOffset>>,
    all: bool,
) -> DescribedTopic {
    let config = |entry: ConfigEntry| DescribedConfig {
        default: entry.source != ConfigSource::Topic,
        name: entry.name,
        value: entry.value,
    };
    let mut configs: Vec<_> = configs.into_iter().map(config).collect();
    configs.retain(|config| all || !config.default);
    configs.sort_by(|a, b| a.name.cmp(&b.name));
    let partition = |partition: &Partition| {
        let key = TopicPartition::new(topic.name.clone(), partition.index);
        let error = [starts.get(&key), ends.get(&key)].into_iter().flatten();
        let error = error.filter_map(|result| result.as_ref().err()).next();
        DescribedPartition {
            partition: partition.index,
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replicas.clone(),
            in_sync: partition.in_sync.clone(),
            offline: partition.offline.clone(),
            start_offset: offset_in(starts, &key),
            end_offset: offset_in(ends, &key),
            error: error.map(Error::to_string),
            compaction: None,
            schedule: None,
        }
    };
    DescribedTopic {
        name: topic.name.to_string(),
        id: topic.id.to_string(),
        internal: topic.is_internal,
        partitions: topic.partitions.iter().map(partition).collect(),
        configs,
        features: Vec::new(),
    }
}

fn offset_in(
    offsets: &PerPartition<Option<FoundOffset>>,
    partition: &TopicPartition,
) -> Option<i64> {
    Some(offsets.get(partition)?.as_ref().ok()?.as_ref()?.offset)
}

fn print_description(topic: &DescribedTopic) -> Result<(), Failure> {
    let count = topic.partitions.len();
    let features = String::from_iter(topic.features.iter().flat_map(|it| ["  ", it]));
    print(&format!("topic {}  id {}  partitions {count}{features}\n", topic.name, topic.id))?;
    let ids = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let row = |p: &DescribedPartition| {
        [
            p.partition.to_string(),
            shown(p.leader),
            p.leader_epoch.to_string(),
            ids(&p.replicas),
            ids(&p.in_sync),
            shown(p.start_offset),
            shown(p.end_offset),
        ]
    };
    let heading = ["PARTITION", "LEADER", "LEADER-EPOCH", "REPLICAS", "IN-SYNC", "START", "END"];
    print_table(heading, &topic.partitions.iter().map(row).collect::<Vec<_>>())?;
    for partition in &topic.partitions {
        if let Some(error) = &partition.error {
            complain(error);
        }
    }
    print_compaction(topic)?;
    let partitions = topic.partitions.iter();
    let schedules = partitions.filter_map(|it| Some((it.partition, it.schedule.as_ref()?)));
    schedule::print_statuses(&schedules.collect::<Vec<_>>())?;
    if topic.configs.is_empty() {
        return Ok(());
    }
    let row = |config: &DescribedConfig| {
        let value = shown(config.value.as_ref());
        let origin = if config.default { "default" } else { "topic" };
        [config.name.clone(), value, origin.to_owned()]
    };
    print("\n")?;
    print_table(["CONFIG", "VALUE", "FROM"], &topic.configs.iter().map(row).collect::<Vec<_>>())
}

fn print_compaction(topic: &DescribedTopic) -> Result<(), Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let row = |it: &DescribedPartition| {
        let compaction = it.compaction.as_ref()?;
        let age = compaction.time_ms.map(|at| (now.as_millis() as i64 - at).max(0) / 1000);
        let last = age.map_or("never".to_owned(), |seconds| format!("{seconds} s ago"));
        let dirty = format!("{} %", compaction.dirty_percent);
        Some([it.partition.to_string(), compaction.end.to_string(), dirty, last])
    };
    let rows: Vec<_> = topic.partitions.iter().filter_map(row).collect();
    if rows.is_empty() {
        return Ok(());
    }
    print("\n")?;
    print_table(["PARTITION", "COMPACTED-TO", "DIRTY", "LAST-RUN"], &rows)
}

async fn add_partitions(args: AddPartitionsArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let total = match (args.to, args.num) {
        (Some(total), _) => total,
        (None, added) => {
            let now = topic_names::find(admin.cluster(), &args.topic).await?.partitions.len();
            let now = i32::try_from(now).unwrap_or(i32::MAX);
            let too_many = || Failure::usage("the total number of partitions is too large");
            now.checked_add(added.unwrap_or(0)).ok_or_else(too_many)?
        }
    };
    let consequence = format!(
        "Topic {} will have {total} partitions. They cannot be removed, and keys will map to other \
         partitions.",
        args.topic
    );
    prompt::confirm_on_terminal(args.yes, &consequence)?;
    let created = admin.create_partitions(&args.topic, total).await;
    suggesting(admin.cluster(), &args.topic, created).await?;
    let grown = Grown { topic: args.topic, partitions: total };
    args.admin.show(&grown, |grown| {
        print(&format!("topic {} now has {} partitions\n", grown.topic, grown.partitions))
    })
}

#[derive(Serialize)]
struct Grown {
    topic: String,
    partitions: i32,
}
