//! `synod queue create`, `alter`, `pause` and `resume`
//!
//! Synod carries out each in one step. Apache Kafka, a cluster before version 9 and a plain share
//! group need several requests of Kafka's API.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use synod_client::Error;
use synod_client::admin::{Admin, ConfigChange, ConfigResource, NewTopic};
use synod_client::cluster::{Isolation, OffsetSpec};
use synod_wire::ErrorCode;
use synod_wire::jobs::delay_topic;
use synod_wire::queues::{
    Creation, QueueChange, QueueCommand, QueueDescription, default_dead_letter_topic, is_fifo,
};
use synod_wire::schedule::TARGET;
use synod_wire::security::Escaped;

use super::settings::{
    DEAD_LETTER_COPY, DEAD_LETTER_ENABLE, DEAD_LETTER_TOPIC, ISOLATION, OFFSET_RESET, ORDERING,
    PAUSED, QueueSettings,
};
use super::topics;
use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::commands::group;
use crate::commands::group::config::{self, Changes};
use crate::terminal::each::{Outcome, for_each};
use crate::terminal::output::{Failure, all_well, complain, warn};
use crate::terminal::prompt;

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
    configs: QueueSettings,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `queue alter`.
#[derive(Debug, Args)]
pub struct AlterArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    pub group: String,
    /// Add partitions to each of the queue's topics, up to this number
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    #[command(flatten)]
    configs: QueueSettings,
    /// Reset a group config to its default; may be repeated
    #[arg(short, long, value_name = "NAME")]
    pub unset: Vec<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `queue pause` and `queue resume`.
#[derive(Debug, Args)]
#[command(after_help = "\
A paused queue still accepts jobs, and its workers finish those that they hold.")]
pub struct PauseArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    group: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// A queue to create or complete.
pub(crate) struct NewQueue {
    pub(crate) group: String,
    /// Empty: those that it has, or else the one with its name.
    pub(crate) topics: Vec<String>,
    pub(crate) partitions: Option<i32>,
    /// The settings of the topics that are created.
    pub(crate) topic_configs: BTreeMap<String, String>,
    pub(crate) changes: Changes,
}

impl From<CreateArgs> for NewQueue {
    fn from(CreateArgs { group, topics, partitions, configs, .. }: CreateArgs) -> Self {
        Self {
            group,
            topics,
            partitions,
            topic_configs: BTreeMap::new(),
            changes: configs.changes(),
        }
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
            topic_configs: self.topic_configs.clone(),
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
    if let Some(count) = queue.partitions {
        for name in &queue.topics {
            let found = admin.topic(name).await.map(|topic| topic.partitions.len());
            if let Some(found) = found.ok().filter(|found| *found != count as usize) {
                complain(&format!(
                    "topic {name} exists, and keeps its {found} partitions; `synod queue alter \
                     --partitions` adds some"
                ));
            }
        }
    }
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
    let NewQueue { group, topics, partitions, changes, .. } = queue;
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
    if changes.is_empty() && args.partitions.is_none() {
        return Err(Failure::usage("nothing to change: see synod queue alter --help"));
    }
    let (admin, group) = (args.admin.admin().await?, &args.group);
    let mut growing = Vec::new();
    if let Some(count) = args.partitions {
        growing = topics_to_grow(&admin, group, count).await?;
        let consequence = format!(
            "Topic {} will have {count} partitions. They cannot be removed, and keys will map to \
             other partitions.",
            growing.join(", ")
        );
        prompt::confirm_on_terminal(args.yes || growing.is_empty(), &consequence)?;
    }
    if !changes.is_empty() {
        change(&admin, group, &changes).await?;
    }
    if let Some(count) = args.partitions {
        for topic in growing {
            admin.create_partitions(&topic, count).await?;
        }
        changes.insert("partitions".into(), Some(count.to_string()));
    }
    config::show_changes(&args.admin, changes)
}

/// The queue's topics that have fewer partitions. Fails unless all can have that many.
async fn topics_to_grow(admin: &Admin, group: &str, count: i32) -> Result<Vec<String>, Failure> {
    let mut growing = Vec::new();
    for topic in topics::of(admin, group).await? {
        if admin.topic(&topic).await?.partitions.len() != count as usize {
            admin.check_partitions(&topic, count).await?;
            growing.push(topic);
        }
    }
    Ok(growing)
}

pub(super) async fn set_paused(args: PauseArgs, is_paused: bool) -> Result<(), Failure> {
    let changes = Changes::from([(PAUSED.into(), is_paused.then(|| "true".into()))]);
    change(&args.admin.admin().await?, &args.group, &changes).await?;
    let outcome = if is_paused { Outcome::Paused } else { Outcome::Resumed };
    for_each(args.admin.json, "queue", &[args.group], |_| async move { Ok(outcome) }).await
}

/// Changes the configs of a queue or a plain share group that exists.
async fn change(admin: &Admin, group: &str, changes: &Changes) -> Result<(), Failure> {
    if let Some(queue) = definition(admin, group).await? {
        let target = changes.get(DEAD_LETTER_TOPIC).and_then(Option::as_ref);
        check_dead_letter_topic(target, &Vec::from_iter(queue.job_topics().cloned()))?;
        let command = QueueCommand::ChangeQueue(change_of(group, changes).into());
        admin.job_command::<bool>(group, &command).await?;
        return Ok(());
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
    apply(admin, group, &Vec::from_iter(partitions.map(|it| it.topic.to_string())), changes).await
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
