//! `synod queue create` and `alter`
//!
//! Synod carries out each in one step. Apache Kafka, a cluster before version 9 and a plain share
//! group need several requests of Kafka's API.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use synod_client::Error;
use synod_client::admin::{Admin, ConfigChange, ConfigResource, NewTopic};
use synod_client::cluster::{Isolation, OffsetSpec};
use synod_wire::ErrorCode;
use synod_wire::jobs::{UNLIMITED_DELIVERIES, delay_topic};
use synod_wire::queues::{
    Creation, QueueChange, QueueCommand, QueueDescription, default_dead_letter_topic, is_fifo,
};
use synod_wire::schedule::TARGET;
use synod_wire::security::Escaped;

use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::arguments::units::{parse_milliseconds, parse_setting};
use crate::commands::group;
use crate::commands::group::config::{self, Changes};
use crate::terminal::output::{Failure, all_well, complain, warn};

pub(crate) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(crate) const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";
pub(crate) const DEAD_LETTER_ENABLE: &str = "errors.deadletterqueue.group.enable";
pub(crate) const ISOLATION: &str = "share.isolation.level";
pub(crate) const ORDERING: &str = "share.ordering";
pub(crate) const OFFSET_RESET: &str = "share.auto.offset.reset";

/// Arguments of `queue create`.
#[derive(Debug, Args)]
#[command(after_help = "\
The queue starts at the earliest record, reads only committed records, retries
after a backoff of 5s, and copies dead letters to dlq.GROUP.
Delayed jobs wait in TOPIC.delayed.
Topics that exist are used as they are, so the command can be repeated.
A queue whose name ends in .fifo is ordered by key, as in SQS.

Example:
  synod queue create jobs --ordering key --backoff 1s --max-deliveries 3")]
pub struct CreateArgs {
    /// Id of the share group
    pub group: String,
    /// Topic of the queue; may be repeated [default: the group id]
    #[arg(short = 't', long = "topic", value_name = "TOPIC", add = complete::topics())]
    pub topics: Vec<String>,
    /// Number of partitions of a new topic [default: the broker's default]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: Option<i32>,
    #[command(flatten)]
    configs: Configs,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `queue alter`.
#[derive(Debug, Args)]
pub struct AlterArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    pub group: String,
    #[command(flatten)]
    configs: Configs,
    /// Reset a group config to its default; may be repeated
    #[arg(short, long, value_name = "NAME")]
    pub unset: Vec<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Debug, Args)]
struct Configs {
    /// Deliver records with the same key one at a time and in order, or in any order
    #[arg(long, value_parser = ["key", "none"])]
    ordering: Option<String>,
    /// Give up on a record after this many deliveries, or never with "unlimited"
    #[arg(long, value_name = "N", value_parser = parse_deliveries)]
    max_deliveries: Option<u16>,
    /// Deliver a record again if its worker does not respond for this long, up to 12h
    #[arg(long, value_name = "DURATION", value_parser = parse_milliseconds)]
    lock_duration: Option<u32>,
    /// Wait this long before the first retry, and twice as long before each further one
    #[arg(long, value_name = "DURATION", value_parser = parse_milliseconds)]
    backoff: Option<u32>,
    /// Wait at most this long before a retry
    #[arg(long, value_name = "DURATION", value_parser = parse_milliseconds)]
    max_backoff: Option<u32>,
    /// Copy dead letters to this topic, which is created if necessary
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    /// Skip dead letters instead of copying them to a topic
    #[arg(long, conflicts_with = "dead_letter_topic")]
    no_dead_letters: bool,
    /// Set any group config; may be repeated
    #[arg(short, long, alias = "config", value_name = "NAME=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,
}

fn parse_deliveries(text: &str) -> Result<u16, &'static str> {
    let count = if text == "unlimited" { Ok(UNLIMITED_DELIVERIES) } else { text.parse() };
    count.or(Err("expected a number up to 32766, or unlimited"))
}

impl Configs {
    fn changes(self) -> Changes {
        let plain = |ms: Option<u32>| ms.map(|ms| ms.to_string());
        let flags = [
            (ORDERING, self.ordering),
            ("share.delivery.count.limit", self.max_deliveries.map(|it| it.to_string())),
            ("share.record.lock.duration.ms", plain(self.lock_duration)),
            ("share.retry.backoff.ms", plain(self.backoff)),
            ("share.retry.backoff.max.ms", plain(self.max_backoff)),
            (DEAD_LETTER_COPY, self.dead_letter_topic.is_some().then(|| "true".into())),
            (DEAD_LETTER_TOPIC, self.dead_letter_topic),
        ];
        let flags = flags.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        let set = flags.chain(self.set).map(|(name, value)| (name, Some(value)));
        set.chain(self.no_dead_letters.then(|| (DEAD_LETTER_TOPIC.into(), None))).collect()
    }
}

/// A queue to create or complete.
pub(crate) struct NewQueue {
    pub(crate) group: String,
    /// Empty: those that it has, or else the one with its name.
    pub(crate) topics: Vec<String>,
    partitions: Option<i32>,
    pub(crate) changes: Changes,
}

impl From<CreateArgs> for NewQueue {
    fn from(CreateArgs { group, topics, partitions, configs, .. }: CreateArgs) -> Self {
        Self { group, topics, partitions, changes: configs.changes() }
    }
}

impl NewQueue {
    pub(crate) fn choose_topics(&mut self, definition: Option<&QueueDescription>) {
        if self.topics.is_empty() {
            self.topics.extend(definition.into_iter().flat_map(|it| it.job_topics().cloned()));
        }
        if self.topics.is_empty() {
            self.topics.push(self.group.clone());
        }
    }

    /// A share group that becomes a queue keeps the topics that it reads.
    pub(crate) async fn submit(&self, admin: &Admin, validate_only: bool) -> Result<bool, Failure> {
        let read = admin.share_group_offsets(&self.group).await.unwrap_or_default().into_keys();
        let creation = Creation {
            topics: read
                .map(|it| it.topic.to_string())
                .chain(self.topics.iter().cloned())
                .collect(),
            partitions: self.partitions,
            with_delays: true,
            ..Creation::default()
        };
        let change = QueueChange {
            creation: Some(creation),
            validate_only,
            ..change_of(&self.group, &self.changes)
        };
        Ok(admin.job_command(&self.group, &QueueCommand::ChangeQueue(change.into())).await?)
    }
}

fn change_of(group: &str, changes: &Changes) -> QueueChange {
    QueueChange { name: group.into(), settings: changes.clone(), ..QueueChange::default() }
}

/// `None` also without the permission to describe it.
pub(crate) async fn definition(
    admin: &Admin,
    group: &str,
) -> Result<Option<QueueDescription>, Error> {
    match admin.queue_definitions(Some(group)).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_AUTHORIZATION_FAILED) => Ok(None),
        found => Ok(found?.into_values().next()),
    }
}

pub(super) async fn create(args: CreateArgs) -> Result<(), Failure> {
    let (output, mut queue) = (args.admin.clone(), NewQueue::from(args));
    let admin = output.admin().await?;
    queue.choose_topics(definition(&admin, &queue.group).await?.as_ref());
    add_defaults(&admin, &mut queue).await?;
    set_up(&admin, &queue).await?;
    config::show_changes(&output, queue.changes)
}

pub(crate) async fn add_defaults(admin: &Admin, queue: &mut NewQueue) -> Result<(), Failure> {
    let NewQueue { group, changes, .. } = queue;
    let existing = admin.group(group).await?;
    if existing.state != "Dead" && existing.protocol_type != "share" {
        let reason = format!("group {group} is a consumer group: choose another id for the queue");
        return Err(Failure::failed(reason));
    }
    let own = own_configs(admin, group).await?;
    let mut defaults = vec![(OFFSET_RESET, "earliest".into())];
    let is_synod = admin.has_job_commands().await?;
    defaults.extend(is_synod.then(|| ("share.acquire.mode", "record_limit".into())));
    // Synod's broker knows that the group is a queue, and has this default itself.
    defaults.extend((!is_synod).then(|| (ISOLATION, "read_committed".into())));
    defaults.extend((is_synod && is_fifo(group)).then(|| (ORDERING, "key".into())));
    if !own.contains_key(DEAD_LETTER_TOPIC) && !changes.contains_key(DEAD_LETTER_TOPIC) {
        defaults.push((DEAD_LETTER_TOPIC, default_dead_letter_topic(group)));
        defaults.push((DEAD_LETTER_COPY, "true".into()));
    }
    for (name, value) in defaults.into_iter().filter(|(name, _)| !own.contains_key(*name)) {
        changes.entry(name.into()).or_insert(Some(value));
    }
    Ok(())
}

pub(crate) async fn set_up(admin: &Admin, queue: &NewQueue) -> Result<(), Failure> {
    let NewQueue { group, topics, partitions, changes } = queue;
    let target = changes.get(DEAD_LETTER_TOPIC).and_then(Option::as_ref);
    check_dead_letter_topic(target, topics)?;
    if admin.has_queue_commands().await? {
        if queue.submit(admin, false).await? {
            let group = Escaped(group);
            complain(&format!(
                "the jobs that the deleted queue {group} had finished stay finished; \
                 `synod queue reset {group} --to start` delivers them again"
            ));
        }
        return Ok(());
    }
    let (own, is_synod) = (own_configs(admin, group).await?, admin.has_job_commands().await?);
    apply(admin, group, topics, changes).await?;
    for name in topics {
        create_topic(admin, NewTopic::new(name).partitions(partitions.unwrap_or(-1))).await?;
        // With one partition, every client's cancellation finds its record.
        let delays = NewTopic::new(delay_topic(name)).partitions(1).config(TARGET, name);
        if is_synod && let Err(error) = create_topic(admin, delays).await {
            complain(&format!("warning: `synod produce {name} --delay` will not work: {error}"));
        }
    }
    let reset = changes.get(OFFSET_RESET).map_or(own.get(OFFSET_RESET), Option::as_ref);
    match reset.map(String::as_str) {
        Some("earliest") => start_at(admin, group, topics, OffsetSpec::Beginning).await?,
        Some("latest") => start_at(admin, group, topics, OffsetSpec::End).await?,
        _ => {}
    }
    Ok(())
}

pub(super) async fn alter(args: AlterArgs) -> Result<(), Failure> {
    let mut changes: Changes = args.unset.into_iter().map(|name| (name, None)).collect();
    changes.extend(args.configs.changes());
    if changes.is_empty() {
        return Err(Failure::usage("nothing to change: see synod queue alter --help"));
    }
    let (admin, group) = (args.admin.admin().await?, &args.group);
    if let Some(queue) = definition(&admin, group).await? {
        let target = changes.get(DEAD_LETTER_TOPIC).and_then(Option::as_ref);
        check_dead_letter_topic(target, &Vec::from_iter(queue.job_topics().cloned()))?;
        let command = QueueCommand::ChangeQueue(change_of(group, &changes).into());
        admin.job_command::<bool>(group, &command).await?;
        return config::show_changes(&args.admin, changes);
    }
    if admin
        .share_group(group)
        .await
        .is_err_and(|it| it.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND))
    {
        return Err(Failure::failed(format!(
            "queue {group} does not exist; `synod queue list` shows the queues, and \
             `synod queue create` creates one"
        )));
    }
    let partitions = admin.share_group_offsets(group).await.unwrap_or_default().into_keys();
    apply(&admin, group, &Vec::from_iter(partitions.map(|it| it.topic.to_string())), &changes)
        .await?;
    config::show_changes(&args.admin, changes)
}

/// The configs that a group sets itself.
pub(crate) async fn own_configs(
    admin: &Admin,
    group: &str,
) -> Result<BTreeMap<String, String>, Error> {
    let own = admin.group_configs(group).await?.into_iter().filter(|it| !it.is_default);
    Ok(own.map(|it| (it.name, it.value.unwrap_or_default())).collect())
}

/// Changes the configs, after preparing the dead-letter topic that they name.
async fn apply(
    admin: &Admin,
    group: &str,
    topics: &[String],
    changes: &Changes,
) -> Result<(), Failure> {
    if let Some(name) =
        changes.get(DEAD_LETTER_TOPIC).cloned().flatten().filter(|it| !it.is_empty())
    {
        check_dead_letter_topic(Some(&name), topics)?;
        config::alter(admin, group, changes, true).await?;
        if !create_topic(admin, NewTopic::new(&name).config(DEAD_LETTER_ENABLE, "true")).await? {
            let enable = ConfigChange::Set(DEAD_LETTER_ENABLE.into(), "true".into());
            admin.alter_config(&ConfigResource::Topic(name), &[enable], false).await?;
        }
    }
    config::alter(admin, group, changes, false).await
}

fn check_dead_letter_topic(name: Option<&String>, topics: &[String]) -> Result<(), Failure> {
    match name.filter(|name| topics.contains(name)) {
        Some(name) => Err(Failure::usage(format!("{name} cannot be its own dead-letter topic"))),
        None => Ok(()),
    }
}

/// Returns whether the topic is new.
async fn create_topic(admin: &Admin, topic: NewTopic) -> Result<bool, Error> {
    match admin.create_topic(topic).await {
        Err(error) if error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) => Ok(false),
        created => created.inspect(warn).map(|_| true),
    }
}

/// Gives start offsets to the partitions without one, so that the queue and its backlog are visible
/// before a worker starts.
async fn start_at(
    admin: &Admin,
    group: &str,
    topics: &[String],
    spec: OffsetSpec,
) -> Result<(), Failure> {
    let known = admin.share_group_offsets(group).await?;
    let mut new: BTreeSet<_> = group::named(admin, topics).await?;
    new.retain(|partition| !known.contains_key(partition));
    if new.is_empty() {
        return Ok(());
    }
    let mut offsets = BTreeMap::new();
    for (partition, found) in
        admin.cluster().list_offsets(new, spec, Isolation::ReadUncommitted).await
    {
        offsets.extend(found?.map(|found| (partition, found.offset)));
    }
    match admin.alter_share_group_offsets(group, &offsets).await {
        // Its members start these partitions by themselves.
        Err(error) if error.code() == Some(ErrorCode::NON_EMPTY_GROUP) => Ok(()),
        results => all_well(group::failures(results?)),
    }
}
