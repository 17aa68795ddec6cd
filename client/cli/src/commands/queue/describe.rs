//! `synod queue list` and `describe`

use std::collections::BTreeSet;

use futures_util::stream::{self, StreamExt};
use synod_client_core::Error;
use synod_client_core::admin::{Admin, GroupMember, PartitionLag, ShareOffset};
use synod_client_core::cluster::TopicPartition;
use synod_client_core::consumer::CommittedOffset;
use synod_wire::ErrorCode;
use synod_wire::security::Escaped;

use super::configure::own_configs;
use crate::commands::group::args::{DescribeArgs, ListArgs};
use crate::commands::group::unlisted;
use crate::reports::{Queue, QueueCounts, QueueMember, QueuePartition};
use crate::terminal::output::{Failure, all_well, print, print_table, shown};
use crate::terminal::watch;

/// Queues that `list` examines at once.
const CONCURRENCY: usize = 32;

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

fn print_counts([a, b, c]: [&str; 3], rows: Vec<[String; 8]>) -> Result<(), Failure> {
    print_table([a, b, c, "WAITING", "IN-FLIGHT", "RETRYING", "DEAD", "OLDEST-SECONDS"], &rows)
}

pub(super) async fn list(args: ListArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let found = admin.reachable_groups().await;
    let groups = found.groups.iter().filter(|group| group.protocol_type == "share");
    let examined = stream::iter(groups).map(|group| examine(&admin, &group.id));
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
            queue.counts.after([queue.group.clone(), topics, queue.members.len().to_string()])
        };
        print_counts(["GROUP", "TOPICS", "MEMBERS"], queues.iter().map(row).collect())
    })?;
    all_well(errors)
}

pub(super) async fn describe(args: DescribeArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let sample = async || {
        let mut queues = Vec::new();
        for group in &args.groups {
            let queue = examine(&admin, group).await?;
            queues.push(Queue { configs: own_configs(&admin, group).await.ok(), ..queue });
        }
        Ok(queues)
    };
    let plain = |queues: &Vec<Queue>| queues.iter().try_for_each(print_queue);
    match args.watch {
        true => watch::run(args.interval, args.admin.json, sample, plain).await,
        false => args.admin.report(sample().await?, plain),
    }
}

async fn examine(admin: &Admin, id: &str) -> Result<Queue, Failure> {
    let group = admin.share_group(id).await?;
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
    Ok(Queue {
        group: group.id,
        state: group.state,
        coordinator: group.coordinator,
        counts: partitions
            .iter()
            .map(|it| it.counts)
            .fold(QueueCounts::default(), QueueCounts::plus),
        members: group.members.into_iter().map(member).collect(),
        partitions,
        configs: None,
    })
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
    for (name, value) in queue.configs.iter().flatten() {
        print(&format!("  {}={}\n", Escaped(name), Escaped(value)))?;
    }
    let row = |it: &QueuePartition| {
        it.counts.after([it.topic.clone(), it.partition.to_string(), shown(it.start_offset)])
    };
    print_counts(["TOPIC", "PARTITION", "START"], queue.partitions.iter().map(row).collect())?;
    for QueuePartition { topic, partition, error, .. } in &queue.partitions {
        if let Some(error) = error {
            print(&format!("{}-{partition}: {}\n", Escaped(topic), Escaped(error)))?;
        }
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
