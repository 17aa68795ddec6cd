//! `synod queue list` and `describe`

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use synod_client::Error;
use synod_client::admin::{Admin, GroupMember, PartitionLag, ShareOffset};
use synod_client::cluster::TopicPartition;
use synod_client::consumer::CommittedOffset;
use synod_wire::ErrorCode;
use synod_wire::jobs::delay_topic;
use synod_wire::queues::{QueueDescription, RecentWorker, TopicRole};
use synod_wire::security::Escaped;
use tokio::time::timeout;

use super::configure::{definition, own_configs};
use super::pending::PendingLetters;
use super::settings::take_flags;
use crate::arguments::schedule;
use crate::commands::group::args::{DescribeArgs, ListArgs};
use crate::commands::group::unlisted;
use crate::reports::{Queue, QueueCounts, QueueMember, QueuePartition, QueueTopic, QueueWorker};
use crate::terminal::output::{Failure, all_well, print, print_table, shown};
use crate::terminal::watch;

/// Queues that `list` examines at once.
const CONCURRENCY: usize = 32;

/// A dead-letter topic without a leader must not hold up the other figures.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

impl QueueCounts {
    fn plus(self, other: Self) -> Self {
        let sum =
            |a: Option<i64>, b: Option<i64>| a.into_iter().chain(b).reduce(i64::saturating_add);
        let ages = self.oldest_seconds.into_iter().chain(other.oldest_seconds);
        Self {
            lag: sum(self.lag, other.lag),
            waiting: sum(self.waiting, other.waiting),
            in_flight: sum(self.in_flight, other.in_flight),
            retrying: sum(self.retrying, other.retrying),
            archiving: sum(self.archiving, other.archiving),
            dead: sum(self.dead, other.dead),
            oldest_seconds: ages.reduce(f64::max),
        }
    }

    /// A table row: these cells, and then the counts.
    fn after(&self, [a, b, c]: [String; 3]) -> [String; 8] {
        let [waiting, in_flight, retrying, dead] =
            [self.waiting, self.in_flight, self.retrying, self.dead].map(shown);
        let oldest = shown(self.oldest_seconds.map(|seconds| format!("{seconds:.1}")));
        [a, b, c, waiting, in_flight, retrying, dead, oldest]
    }
}

fn print_counts([a, b, c, dead]: [&str; 4], rows: Vec<[String; 8]>) -> Result<(), Failure> {
    print_table([a, b, c, "WAITING", "IN-FLIGHT", "RETRYING", dead, "OLDEST-SECONDS"], &rows)
}

pub(super) async fn list(args: ListArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let found = admin.reachable_groups().await;
    let groups = found.groups.iter().filter(|group| group.protocol_type == "share");
    let (definitions, recent) =
        (admin.queue_definitions(None).await?, recent_workers(&admin).await?);
    let names = BTreeSet::from_iter(groups.map(|it| &it.id).chain(definitions.keys()));
    let examined = stream::iter(names).map(|id| examine(&admin, id, definitions.get(id), &recent));
    let (mut queues, mut errors) = (Vec::new(), unlisted(&found));
    for outcome in examined.buffered(CONCURRENCY).collect::<Vec<_>>().await {
        match outcome {
            Ok(queue) => queues.push(queue),
            Err(Failure::Failed(reason)) => errors.push(reason),
            Err(other) => return Err(other),
        }
    }
    args.admin.report(queues, |queues| {
        let row = |queue: &Queue| {
            let topics = BTreeSet::from_iter(queue.partitions.iter().map(|it| &*it.topic));
            let topics = Vec::from_iter(topics).join(",");
            queue.counts.after([queue.group.clone(), topics, queue.workers.len().to_string()])
        };
        print_counts(["GROUP", "TOPICS", "WORKERS", "DEAD"], queues.iter().map(row).collect())?;
        let mut paused = queues.iter().filter(|queue| queue.paused);
        paused.try_for_each(|queue| print(&format!("queue {} is paused\n", Escaped(&queue.group))))
    })?;
    all_well(errors)
}

pub(super) async fn describe(args: DescribeArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let sample = async || {
        let (mut queues, recent) = (Vec::new(), recent_workers(&admin).await?);
        for group in &args.groups {
            let queue =
                examine(&admin, group, definition(&admin, group).await?.as_ref(), &recent).await?;
            let configs = own_configs(&admin, group).await.ok();
            queues.push(Queue { configs, delayed: delayed_count(&admin, &queue).await, ..queue });
        }
        Ok(queues)
    };
    let plain = |queues: &Vec<Queue>| queues.iter().try_for_each(print_queue);
    match args.watch {
        true => watch::run(args.interval, args.admin.json, sample, plain).await,
        false => args.admin.report(sample().await?, plain),
    }
}

/// By queue, with each worker once.
async fn recent_workers(admin: &Admin) -> Result<BTreeMap<String, Vec<RecentWorker>>, Error> {
    let mut all =
        if admin.has_job_commands().await? { admin.recent_workers().await } else { Vec::new() };
    let identity =
        |it: &RecentWorker| [&it.queue, &it.protocol, &it.user, &it.host].map(String::clone);
    all.sort_by_cached_key(|it| (identity(it), it.idle_ms));
    all.dedup_by_key(|it| identity(it));
    let mut by_queue: BTreeMap<_, Vec<_>> = BTreeMap::new();
    all.into_iter().for_each(|it| by_queue.entry(it.queue.clone()).or_default().push(it));
    Ok(by_queue)
}

fn workers(members: &[GroupMember], recent: &[RecentWorker]) -> Vec<QueueWorker> {
    let members = members.iter().map(|it| QueueWorker {
        protocol: "kafka".into(),
        client: it.client_id.clone(),
        host: it.host.clone(),
        idle_seconds: None,
    });
    let others = recent.iter().map(|it| QueueWorker {
        protocol: it.protocol.clone(),
        client: it.user.clone(),
        host: it.host.clone(),
        idle_seconds: Some(it.idle_ms as f64 / 1000.0),
    });
    members.chain(others).collect()
}

async fn examine(
    admin: &Admin,
    id: &str,
    definition: Option<&QueueDescription>,
    recent: &BTreeMap<String, Vec<RecentWorker>>,
) -> Result<Queue, Failure> {
    let (state, coordinator, members) = match admin.share_group(id).await {
        // Its topics were deleted, or no partition has a start offset yet.
        Err(error)
            if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) && definition.is_some() =>
        {
            ("Empty".into(), -1, Vec::new())
        }
        found => found.map(|group| (group.state, group.coordinator, group.members))?,
    };
    let topics = definition.iter().flat_map(|it| &it.topics);
    let topics = topics.map(|it| QueueTopic {
        name: it.name.clone(),
        role: it.role.name(),
        owned: it.owned,
    });
    let offsets = admin.share_group_offsets(id).await?;
    let starts = offsets.iter().filter_map(|(partition, found)| {
        Some((partition.clone(), CommittedOffset::new(found.as_ref().ok()?.start_offset?)))
    });
    let all = offsets.keys().cloned().collect();
    let mut lags = admin.lags(all, &starts.collect(), usize::MAX).await;
    let partitions = offsets.into_iter().map(|(at, found)| {
        let lag = lags.remove(&at).unwrap_or_default();
        partition(&at, found, lag)
    });
    let partitions: Vec<_> = partitions.collect();
    let member = |it: GroupMember| QueueMember {
        partitions: it.assignment.len(),
        id: it.id,
        client_id: it.client_id,
        host: it.host,
    };
    let total =
        partitions.iter().map(|it| it.counts).fold(QueueCounts::default(), QueueCounts::plus);
    Ok(Queue {
        group: id.into(),
        state,
        coordinator,
        counts: QueueCounts { dead: dead_count(admin, id, definition, &total).await, ..total },
        dead_total: total.dead,
        workers: workers(&members, recent.get(id).map_or(&[], Vec::as_slice)),
        members: members.into_iter().map(member).collect(),
        kind: definition.map(|it| it.kind.name()),
        topics: topics.collect(),
        tags: definition.map(|it| it.tags.clone()).unwrap_or_default(),
        partitions,
        configs: None,
        delayed: None,
        paused: definition.is_some_and(|it| it.is_paused),
    })
}

/// The dead letters that wait to be retried or discarded. Without a topic for them, none ever is.
async fn dead_count(
    admin: &Admin,
    id: &str,
    definition: Option<&QueueDescription>,
    total: &QueueCounts,
) -> Option<i64> {
    let topics = definition.iter().flat_map(|queue| &queue.topics);
    let topics = Vec::from_iter(topics.filter(|topic| topic.role == TopicRole::DeadLetters));
    if topics.is_empty() {
        return total.dead;
    }
    let mut count = total.archiving.unwrap_or(0);
    for topic in topics {
        let counted =
            timeout(COUNT_TIMEOUT, PendingLetters::count(admin, id, &topic.name, topic.owned));
        count += Box::pin(counted).await.ok()?.ok()??;
    }
    Some(count)
}

/// `None` if no topic of the queue has delayed jobs, or a leader has not reported its count.
async fn delayed_count(admin: &Admin, queue: &Queue) -> Option<i64> {
    let mut total = None;
    for topic in BTreeSet::from_iter(queue.partitions.iter().map(|it| &it.topic)) {
        let Ok(delays) = admin.topic(&delay_topic(topic)).await else { continue };
        let statuses = schedule::statuses(admin, &delays).await;
        if statuses.len() < delays.partitions.len() {
            return None;
        }
        *total.get_or_insert(0) += statuses.values().map(|it| it.pending).sum::<u64>();
    }
    total?.try_into().ok()
}

fn partition(
    at: &TopicPartition,
    found: Result<ShareOffset, Error>,
    lag: PartitionLag,
) -> QueuePartition {
    let error = found.as_ref().err().map(Error::to_string).or(lag.error);
    let (start_offset, unfinished, counts) =
        found.map_or((None, None, None), |it| (it.start_offset, it.lag, it.counts));
    let delivered = counts.map_or(0, |it| it.in_flight + it.retrying + it.archiving);
    let blocked = counts.and_then(|it| it.dead_letter_error).map(|code| match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            "the dead-letter topic is missing or not enabled; \
            fix it with synod queue alter --dead-letter-topic"
                .into()
        }
        code => format!("cannot write to the dead-letter topic: {}", code.message()),
    });
    QueuePartition {
        topic: at.topic.to_string(),
        partition: at.partition,
        start_offset,
        end_offset: lag.end,
        counts: QueueCounts {
            lag: unfinished,
            waiting: unfinished.map(|lag| (lag - delivered).max(0)),
            in_flight: counts.map(|it| it.in_flight),
            retrying: counts.map(|it| it.retrying),
            archiving: counts.map(|it| it.archiving),
            dead: counts.map(|it| it.dead),
            oldest_seconds: lag.seconds,
        },
        error: error.or(blocked),
    }
}

fn print_queue(queue: &Queue) -> Result<(), Failure> {
    let Queue { group, state, coordinator, .. } = queue;
    let (group, members, lag) = (Escaped(group), queue.members.len(), shown(queue.counts.lag));
    print(&format!(
        "queue {group}  state {state}  coordinator {coordinator}  members {members}  lag {lag}\n"
    ))?;
    if queue.paused {
        print(&format!("  paused; `synod queue resume {group}` delivers its jobs again\n"))?;
    }
    if let Some(count) = queue.delayed.filter(|count| *count > 0) {
        print(&format!("  {count} more jobs are delayed\n"))?;
    }
    if let Some(count) = queue.counts.dead.filter(|count| *count > 0) {
        print(&format!("  {count} jobs are dead\n"))?;
    }
    if let Some(kind) = queue.kind {
        print(&format!("  kind {kind}\n"))?;
    }
    for QueueTopic { name, role, owned } in &queue.topics {
        let owner = if *owned { "" } else { ", not created for this queue" };
        print(&format!("  topic {} has its {role}{owner}\n", Escaped(name)))?;
    }
    let mut configs = queue.configs.clone().unwrap_or_default();
    for (flag, value) in take_flags(&mut configs) {
        print(&format!("  --{flag} {}\n", Escaped(&value)))?;
    }
    for (name, value) in &configs {
        print(&format!("  {}={}\n", Escaped(name), Escaped(value)))?;
    }
    let row = |it: &QueuePartition| {
        it.counts.after([it.topic.clone(), it.partition.to_string(), shown(it.start_offset)])
    };
    print_counts(
        ["TOPIC", "PARTITION", "START", "DEAD-TOTAL"],
        queue.partitions.iter().map(row).collect(),
    )?;
    for QueuePartition { topic, partition, error, .. } in &queue.partitions {
        if let Some(error) = error {
            print(&format!("{}-{partition}: {}\n", Escaped(topic), Escaped(error)))?;
        }
    }
    let others = Vec::from_iter(queue.workers.iter().filter_map(|it| {
        Some([
            it.protocol.clone(),
            it.client.clone(),
            it.host.clone(),
            format!("{:.1}", it.idle_seconds?),
        ])
    }));
    if !others.is_empty() {
        print_table(["PROTOCOL", "USER", "HOST", "IDLE-SECONDS"], &others)?;
    }
    if queue.members.is_empty() {
        return Ok(());
    }
    let row = |it: &QueueMember| {
        [it.id.clone(), it.client_id.clone(), it.host.clone(), it.partitions.to_string()]
    };
    let rows: Vec<_> = queue.members.iter().map(row).collect();
    print_table(["MEMBER", "CLIENT", "HOST", "PARTITIONS"], &rows)
}
