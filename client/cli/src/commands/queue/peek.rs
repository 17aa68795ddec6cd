//! `synod queue peek`

use std::ops::Range;

use clap::Args;
use futures_util::stream::{self, StreamExt};
use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::consumer::{ConsumerRecord, Start};
use synod_wire::jobs::{Command, Queue};

use super::configure::definition;
use super::decode::DecodeOption;
use super::letter::is_for_queue;
use super::settings::ISOLATION;
use super::single::add_progress;
use super::topics;
use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::inspection::reading::{POLL_TIMEOUT, consumer};
use crate::reports::{DescribedJob, QueueJob};
use crate::terminal::cells::{excerpt, summary, time_text};
use crate::terminal::output::{Failure, complain, print_table, shown};

/// Partitions that are read at once.
const CONCURRENCY: usize = 4;

/// Arguments of `queue peek`.
#[derive(Debug, Args)]
#[command(after_help = "\
The jobs may be waiting, running or in their backoff. None of them is locked,
and no delivery is used up. --json prints them whole, with their headers.")]
pub struct PeekArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    group: String,
    /// Show at most this many jobs
    #[arg(short, long, value_name = "N", default_value_t = 10)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=100))]
    count: u16,
    #[command(flatten)]
    decode: DecodeOption,
    #[command(flatten)]
    admin: AdminArgs,
}

struct Peek<'a> {
    admin: &'a Admin,
    group: &'a str,
    count: usize,
    isolation: Isolation,
    /// Apache Kafka reports only the start offset, after which some jobs may be finished.
    lists_unfinished: bool,
    /// A plain share group also gets the jobs that are for one queue.
    is_queue: bool,
}

pub(super) async fn run(args: PeekArgs) -> Result<(), Failure> {
    let admin = &args.admin.admin().await?;
    let group = &args.group;
    topics::of(admin, group).await?;
    let is_queue = definition(admin, group).await?.is_some();
    // Without the permission to read the configs, the default applies.
    let configs = admin.group_configs(group).await.unwrap_or_default();
    let level = configs.iter().find(|it| it.name == ISOLATION);
    let is_committed = level.map_or(is_queue, |it| it.value.as_deref() == Some("read_committed"));
    let peek = &Peek {
        admin,
        group,
        count: args.count.into(),
        isolation: if is_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted },
        lists_unfinished: admin.has_job_commands().await?,
        is_queue,
    };
    let partitions = stream::iter(admin.share_group_offsets(group).await?);
    let mut reads = partitions
        .map(|(at, found)| async move { peek.oldest(at, found?.start_offset).await })
        .buffered(CONCURRENCY);
    let mut jobs = Vec::new();
    while let Some(found) = reads.next().await {
        jobs = merge(jobs, found?, peek.count);
    }
    args.decode.apply(admin, jobs.iter_mut()).await?;
    let mut described = Vec::new();
    for record in jobs {
        described.push(DescribedJob::new(admin, record).await?);
    }
    if peek.lists_unfinished
        && let Err(failure) = add_progress(admin, group, &mut described).await
    {
        complain(&format!("the states of the jobs are unknown: {}", failure.reason()));
    }
    args.admin.report(described, |jobs| {
        let heading = [
            "TOPIC",
            "PARTITION",
            "OFFSET",
            "TIME",
            "KEY",
            "VALUE",
            "STATE",
            "ATTEMPTS",
            "UNTIL",
            "WORKER",
            "ERROR",
        ];
        print_table(heading, &Vec::from_iter(jobs.iter().map(row)))
    })
}

impl Peek<'_> {
    /// The first unfinished jobs of one partition.
    async fn oldest(
        &self,
        at: TopicPartition,
        start: Option<i64>,
    ) -> Result<Vec<ConsumerRecord>, Failure> {
        let Some(start) = start else { return Ok(Vec::new()) };
        let ranges = self.unfinished(&at, start).await?;
        let Some(first) = ranges.first() else { return Ok(Vec::new()) };
        let is_unfinished = |record: &ConsumerRecord| {
            if self.is_queue && !is_for_queue(record, self.group, &at.topic) {
                return false;
            }
            let index = ranges.partition_point(|range| range.end <= record.offset);
            ranges.get(index).is_some_and(|range| range.contains(&record.offset))
        };
        let from = |range: &Range<i64>| Start::Offset(range.start.unsigned_abs());
        let mut consumer = consumer(self.admin, &at, from(first), self.isolation).await?;
        let mut jobs = Vec::new();
        for range in &ranges {
            while jobs.len() < self.count && consumer.position(&at)? < range.end {
                if consumer.position(&at)? < range.start {
                    consumer.seek(&at, from(range)).await?;
                }
                jobs.extend(consumer.poll(POLL_TIMEOUT).await?.into_iter().filter(is_unfinished));
            }
        }
        Ok(jobs)
    }

    /// Ascending, and without the offsets that a consumer cannot read yet.
    async fn unfinished(
        &self,
        at: &TopicPartition,
        start: i64,
    ) -> Result<Vec<Range<i64>>, Failure> {
        let cluster = self.admin.cluster();
        let mut ends = cluster.list_offsets([at.clone()], OffsetSpec::End, self.isolation).await;
        let end = ends.remove(at).transpose()?.flatten().map_or(start, |found| found.offset);
        let mut ranges = Vec::from_iter(Some(start..end));
        if self.lists_unfinished && start < end {
            let queue = Queue { group: self.group.into(), topic: at.topic.to_string() };
            let list = Command::ListUnfinished { queue, partition: at.partition.cast_unsigned() };
            ranges = self.admin.job_command(&at.topic, &list).await?;
        }
        let readable = ranges.into_iter().map(|range| range.start..range.end.min(end));
        Ok(readable.filter(|range| !range.is_empty()).collect())
    }
}

/// The `count` oldest jobs. Those of one partition keep their order, whatever their timestamps are.
fn merge(a: Vec<ConsumerRecord>, b: Vec<ConsumerRecord>, count: usize) -> Vec<ConsumerRecord> {
    let [mut a, mut b] = [a, b].map(|jobs| jobs.into_iter().peekable());
    let oldest = std::iter::from_fn(|| {
        let other_ms = b.peek().map_or(i64::MAX, |job| job.timestamp);
        a.next_if(|job| job.timestamp <= other_ms).or_else(|| b.next())
    });
    oldest.take(count).collect()
}

fn row(DescribedJob { record: QueueJob(record), progress, .. }: &DescribedJob) -> [String; 11] {
    let progress = progress.as_ref();
    [
        record.topic.to_string(),
        record.partition.to_string(),
        record.offset.to_string(),
        shown(time_text(record.timestamp)),
        shown(record.key.as_deref().map(excerpt)),
        shown(record.value.as_deref().map(excerpt)),
        shown(progress.map(|it| it.state.name())),
        shown(progress.and_then(|it| it.attempts)),
        shown(progress.and_then(|it| time_text(it.until_ms?))),
        shown(progress.and_then(|it| it.worker.as_ref())),
        shown(progress.and_then(|it| summary(it.error.as_ref()?))),
    ]
}
