//! `synod queue redrive`
//!
//! Each transaction appends some records to their topics, and commits how far the dead-letter topic
//! has been read as the offset of a consumer group. A later run starts from those offsets, and its
//! transactional id fences any earlier run. Since committed offsets expire, the dead letters that
//! were moved are also deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use synod_client_core::admin::Admin;
use synod_client_core::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client_core::consumer::{
    CommittedOffset, Consumer, ConsumerConfig, ConsumerRecord, OffsetReset, Start,
};
use synod_client_core::producer::{ProducerConfig, ProducerRecord, TransactionalProducer};
use synod_wire::security::Escaped;

use super::configure::{DEAD_LETTER_TOPIC, own_configs};
use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::commands::group;
use crate::reports::RedriveCounts;
use crate::terminal::output::{Failure, complain, print};
use crate::terminal::progress::Progress;

/// The prefix of the headers that the broker adds to a dead letter.
const HEADER_PREFIX: &str = "__dlq.errors.";

/// Dead letters in one transaction.
const TRANSACTION_RECORDS: usize = 200;

/// Records that are remembered in order to recognize a second dead letter of one of them.
const REMEMBERED_RECORDS: usize = 1 << 20;

const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// Arguments of `queue redrive`.
#[derive(Debug, Args)]
#[command(after_help = "\
Each record is appended to its partition again, so all groups that read the
topic see it again. If a dead letter has only headers, the record is read from
its topic. The progress is stored in the consumer group GROUP.redrive: an
interrupted run can be repeated, but a queue that reads uncommitted records
(the default) then gets up to 200 of them twice. If the progress has expired,
dead letters that were not deleted are moved again.")]
pub struct RedriveArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    pub group: String,
    /// Read this dead-letter topic [default: the one in the group's configs]
    #[arg(long, value_name = "TOPIC", add = complete::topics())]
    pub from: Option<String>,
    /// Keep the dead letters in the dead-letter topic
    #[arg(long)]
    pub keep: bool,
    /// Count the dead letters without moving them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// A record's partition and offset.
type Origin = (TopicPartition, i64);

struct Redrive<'a> {
    admin: &'a Admin,
    group: &'a str,
    /// The consumer group that has the progress, and the transactional id.
    id: String,
    /// `None` in a dry run.
    producer: Option<TransactionalProducer>,
    /// The queue's partitions. Anyone who can write to the dead-letter topic can name others.
    partitions: BTreeSet<TopicPartition>,
    /// The records last read from one of them.
    originals: Vec<ConsumerRecord>,
    seen: BTreeSet<Origin>,
    report: RedriveCounts,
    progress: Progress,
}

pub(super) async fn run(args: RedriveArgs) -> Result<(), Failure> {
    let (admin, group) = (args.admin.admin().await?, &args.group);
    let topic = match &args.from {
        Some(topic) => Some(topic.clone()),
        None => own_configs(&admin, group).await?.remove(DEAD_LETTER_TOPIC),
    };
    let topic = topic.filter(|it| !it.is_empty()).ok_or_else(|| {
        Failure::failed(format!("queue {group} has no dead-letter topic: specify one with --from"))
    })?;
    let partitions = BTreeSet::from_iter(admin.share_group_offsets(group).await?.into_keys());
    if partitions.is_empty() {
        return Err(Failure::failed(format!("queue {group} does not exist or has no topics")));
    }
    let (id, cluster) = (format!("{group}.redrive"), admin.cluster());
    let producer = match args.dry_run {
        true => None,
        false => {
            Some(TransactionalProducer::new(cluster.clone(), &id, ProducerConfig::default()).await?)
        }
    };
    // Only now is the last transaction of an earlier run complete.
    let committed = admin.group_offsets(&id).await?;
    let sources = group::named(&admin, std::slice::from_ref(&topic)).await?;
    // A record that fails again during the run stays a dead letter.
    let ends = cluster.list_offsets(sources, OffsetSpec::End, Isolation::ReadCommitted).await;
    let mut redrive = Redrive {
        admin: &admin,
        group,
        id,
        producer,
        partitions,
        originals: Vec::new(),
        seen: BTreeSet::new(),
        report: RedriveCounts::default(),
        progress: Progress::new("record", None),
    };
    for (source, end) in ends {
        let done = committed.get(&source).map_or(0, |it| it.offset);
        let kept = redrive.drain(&source, done, end?.map_or(0, |it| it.offset)).await?;
        if kept > 0 && !args.keep && !args.dry_run {
            let deleted = admin.delete_records([(source, Some(kept))].into()).await;
            group::failures(deleted).for_each(|error| {
                complain(&format!("cannot delete the dead letters that were moved: {error}"));
            });
        }
    }
    let Redrive { report, progress, .. } = redrive;
    drop(progress);
    let skipped = report.skipped;
    args.admin.report(report, |RedriveCounts { moved, .. }| {
        let verb = if args.dry_run { "would move" } else { "moved" };
        print(&format!("{verb} {moved} dead letters from {}\n", Escaped(&topic)))
    })?;
    match skipped {
        0 => Ok(()),
        count => Err(Failure::failed(format!(
            "skipped {count} dead letters: their records are no longer in the queue's topics"
        ))),
    }
}

impl Redrive<'_> {
    /// Moves the group's dead letters from `done` to `end` of one partition. Returns the offset of
    /// the first record that has to stay.
    async fn drain(
        &mut self,
        source: &TopicPartition,
        done: i64,
        end: i64,
    ) -> Result<i64, Failure> {
        let mut consumer =
            self.consumer(source, Start::Beginning, Isolation::ReadCommitted).await?;
        let mut kept = end;
        while consumer.position(source)? < end {
            let mut records = Vec::new();
            for letter in consumer.poll(POLL_TIMEOUT).await?.iter().filter(|it| it.offset < end) {
                let Some(origin) = origin(letter, self.group) else {
                    kept = kept.min(letter.offset);
                    continue;
                };
                if !self.partitions.contains(&origin.0) {
                    self.report.skipped += u64::from(letter.offset >= done);
                    kept = kept.min(letter.offset);
                    continue;
                }
                if self.seen.len() == REMEMBERED_RECORDS {
                    self.seen.clear();
                }
                if letter.offset < done || !self.seen.insert(origin.clone()) {
                    continue;
                }
                match self.restore(letter, &origin).await? {
                    Some(record) => records.push(record),
                    None => self.report.skipped += 1,
                }
            }
            let position = consumer.position(source)?.min(end);
            if position > done {
                self.commit(records, source, position).await?;
            }
        }
        Ok(kept)
    }

    /// The record of a dead letter, ready to be appended again.
    async fn restore(
        &mut self,
        letter: &ConsumerRecord,
        origin @ (partition, _): &Origin,
    ) -> Result<Option<ProducerRecord>, Failure> {
        let is_copy = letter.key.is_some() || letter.value.is_some();
        let Some(found) = (if is_copy { Some(letter) } else { self.original(origin).await? })
        else {
            return Ok(None);
        };
        let mut record =
            ProducerRecord::new(partition.topic.clone()).partition(partition.partition);
        if let Some(key) = &found.key {
            record = record.key(key.clone());
        }
        if let Some(value) = &found.value {
            record = record.value(value.clone());
        }
        let headers = found.headers.iter().filter(|(name, _)| !name.starts_with(HEADER_PREFIX));
        Ok(Some(headers.fold(record, |record, (name, value)| record.header(name, value.clone()))))
    }

    /// Reads a record, unless retention or compaction has removed it.
    async fn original(
        &mut self,
        (partition, offset): &Origin,
    ) -> Result<Option<&ConsumerRecord>, Failure> {
        let is_wanted = |it: &ConsumerRecord| {
            (it.offset, it.partition, &it.topic) == (*offset, partition.partition, &partition.topic)
        };
        if !self.originals.iter().any(is_wanted) {
            let start = Start::Offset(offset.unsigned_abs());
            let mut consumer = self.consumer(partition, start, Isolation::ReadUncommitted).await?;
            loop {
                self.originals = consumer.poll(POLL_TIMEOUT).await?;
                let (at, end) = (consumer.position(partition)?, consumer.high_watermark(partition));
                if !self.originals.is_empty() || end.is_some_and(|end| at >= end) {
                    break;
                }
            }
        }
        Ok(self.originals.iter().find(|it| is_wanted(it)))
    }

    async fn consumer(
        &self,
        partition: &TopicPartition,
        start: Start,
        isolation: Isolation,
    ) -> Result<Consumer, Failure> {
        let cluster = self.admin.cluster();
        let config = ConsumerConfig::default()
            .isolation(isolation)
            .offset_reset(OffsetReset::Beginning)
            .max_poll_records(TRANSACTION_RECORDS)
            .retry_timeout(Some(cluster.config().operation_timeout));
        let mut consumer = Consumer::new(cluster.clone(), config)?;
        consumer.assign([(partition.clone(), start)]).await?;
        Ok(consumer)
    }

    async fn commit(
        &mut self,
        records: Vec<ProducerRecord>,
        source: &TopicPartition,
        position: i64,
    ) -> Result<(), Failure> {
        let count = records.len() as u64;
        if let Some(producer) = &mut self.producer {
            let transaction = producer.begin().await.map_err(Failure::failed)?;
            let offsets = BTreeMap::from([(source.clone(), CommittedOffset::new(position))]);
            // An error of these makes the commit abort the transaction, and report that error.
            for record in records {
                transaction.send(record).await.ok();
            }
            transaction.send_group_offsets(&self.id, &offsets).await.ok();
            transaction.commit().await.map_err(Failure::failed)?;
        }
        self.report.moved += count;
        self.progress.show(self.report.moved);
        Ok(())
    }
}

/// Where the record of a dead letter stood; `None` if it is not a dead letter of this group.
fn origin(letter: &ConsumerRecord, group: &str) -> Option<Origin> {
    let header = |field| {
        let is_it = |name: &str| name.strip_prefix(HEADER_PREFIX) == Some(field);
        // The broker's headers come after the record's own.
        let (_, value) = letter.headers.iter().rfind(|(name, _)| is_it(name))?;
        std::str::from_utf8(value.as_ref()?).ok()
    };
    header("group").filter(|it| *it == group)?;
    let partition = TopicPartition::new(header("topic")?, header("partition")?.parse().ok()?);
    Some((partition, header("offset")?.parse().ok()?))
}
