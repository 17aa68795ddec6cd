//! `synod queue redrive`, `retry` and `discard`
//!
//! Each transaction appends some records to their topics, and commits which dead letters are still
//! pending. A later run starts from there, and its transactional id fences any earlier run. Since
//! committed offsets expire, the dead letters before the first pending one are also deleted.

use std::collections::{BTreeMap, BTreeSet};

use synod_client::Compression;
use synod_client::admin::{Admin, ConfigResource};
use synod_client::cluster::{Isolation, TopicPartition};
use synod_client::consumer::{ConsumerRecord, Start};
use synod_client::producer::{
    ProducerConfig, ProducerRecord, TransactionError, TransactionalProducer,
};
use synod_wire::ErrorCode;
use synod_wire::security::Escaped;

use super::filter::LetterFilter;
use super::letter::{Origin, Originals, POLL_TIMEOUT, consumer, fingerprint, origin};
use super::pending::{PendingLetters, progress_id};
use super::redrive_args::{DiscardArgs, RedriveArgs, RetryArgs};
use super::topics;
use crate::commands::group;
use crate::reports::RedriveCounts;
use crate::terminal::output::{Failure, complain, print};
use crate::terminal::progress::Progress;
use crate::terminal::prompt;

/// Records that are remembered in order to recognize a second dead letter of one of them.
const REMEMBERED_RECORDS: usize = 1 << 20;

/// More than any record that a broker accepts.
const REQUEST_SIZE: usize = 96 << 20;

/// Skipped dead letters that are named.
const NAMED_LETTERS: u64 = 20;

struct Redrive<'a> {
    admin: &'a Admin,
    args: &'a RedriveArgs,
    /// The chosen dead letters that have not been found yet; `None`: all.
    chosen: Option<BTreeSet<(i32, i64)>>,
    discards: bool,
    /// `None` in a dry run.
    producer: Option<TransactionalProducer>,
    /// The queue's partitions with their size limits. Anyone who can write to the dead-letter topic
    /// can name others.
    partitions: BTreeMap<TopicPartition, usize>,
    originals: Originals,
    seen: BTreeSet<(Origin, u64)>,
    report: RedriveCounts,
    progress: Progress,
}

/// One partition of the dead-letter topic.
struct Source {
    partition: TopicPartition,
    pending: PendingLetters,
    /// The offsets and the records of the next transaction.
    offsets: Vec<i64>,
    records: Vec<ProducerRecord>,
}

pub(super) async fn run(args: RedriveArgs) -> Result<(), Failure> {
    let which = if args.filter.is_empty() { "all" } else { "the matching" };
    let consequence = format!("This returns {which} dead letters of {} to the queue.", args.group);
    prompt::confirm_on_terminal(args.yes || args.dry_run, &consequence)?;
    Box::pin(redrive(args, None, false)).await
}

pub(super) async fn retry(args: RetryArgs) -> Result<(), Failure> {
    let RetryArgs { group, letters, from, admin } = args;
    let filter = LetterFilter::default();
    let args = RedriveArgs { group, filter, from, keep: false, dry_run: false, yes: true, admin };
    Box::pin(redrive(args, Some(letters.into_iter().collect()), false)).await
}

pub(super) async fn discard(args: DiscardArgs) -> Result<(), Failure> {
    let DiscardArgs { group, letters, filter, all, from, dry_run, yes, admin } = args;
    let ways = [!letters.is_empty(), !filter.is_empty(), all];
    if ways.iter().filter(|is_used| **is_used).count() != 1 {
        return Err(Failure::usage(
            "choose the dead letters in one way: by their positions, by filters, or all",
        ));
    }
    prompt::confirm_on_terminal(
        yes || dry_run,
        "Discarded dead letters can no longer be retried.",
    )?;
    let chosen = (!letters.is_empty()).then(|| letters.into_iter().collect());
    let args = RedriveArgs { group, filter, from, keep: false, dry_run, yes, admin };
    Box::pin(redrive(args, chosen, true)).await
}

async fn redrive(
    args: RedriveArgs,
    chosen: Option<BTreeSet<(i32, i64)>>,
    discards: bool,
) -> Result<(), Failure> {
    let (admin, group) = (&args.admin.admin().await?, &args.group);
    let sources = sources(admin, &args, chosen.is_some()).await?;
    let (partitions, progress) = (size_limits(admin, group).await?, Progress::new("record", None));
    let (producer, originals, seen, report) = Default::default();
    let mut redrive = Redrive {
        admin,
        args: &args,
        chosen,
        discards,
        producer,
        partitions,
        originals,
        seen,
        report,
        progress,
    };
    redrive.connect(Compression::None).await?;
    // Only now is the last transaction of an earlier run complete.
    for mut source in Source::load(admin, group, &sources).await? {
        let kept = redrive.drain(&mut source).await?;
        if kept > 0 && !args.keep && !args.dry_run {
            let deleted = admin.delete_records([(source.partition, Some(kept))].into()).await;
            group::failures(deleted).for_each(|error| {
                complain(&format!("cannot delete the dead letters that were moved: {error}"));
            });
        }
    }
    if redrive.report.moved > 0 {
        // A commit returns before its records can be read. A new producer waits for that.
        redrive.connect(Compression::None).await?;
    }
    for position in redrive.chosen.take().unwrap_or_default() {
        redrive.skip(position, "the queue has no pending dead letter there");
    }
    let Redrive { report, progress, .. } = redrive;
    drop(progress);
    let skipped = report.skipped;
    args.admin.report(report, |RedriveCounts { moved, discarded, duplicates, .. }| {
        let verb = match (discards, args.dry_run) {
            (true, true) => "would discard",
            (true, false) => "discarded",
            (false, true) => "would move",
            (false, false) => "moved",
        };
        let copies = if *duplicates > 0 {
            format!(", without {duplicates} duplicates")
        } else {
            String::new()
        };
        print(&format!(
            "{verb} {} dead letters from {}{copies}\n",
            moved + discarded,
            Escaped(&sources.join(", "))
        ))
    })?;
    match skipped {
        0 => Ok(()),
        count => Err(Failure::failed(format!("skipped {count} dead letters"))),
    }
}

/// The dead-letter topics to read. A position is one in the latest, unless `--from` names another.
async fn sources(
    admin: &Admin,
    args: &RedriveArgs,
    has_positions: bool,
) -> Result<Vec<String>, Failure> {
    let group = &args.group;
    let mut topics = match &args.from {
        Some(topic) => vec![topic.clone()],
        None => PendingLetters::topics(admin, group).await?,
    };
    let last = topics.len().checked_sub(1).ok_or_else(|| {
        Failure::failed(format!("queue {group} has no dead-letter topic: specify one with --from"))
    })?;
    Ok(topics.split_off(if has_positions { last } else { 0 }))
}

impl Source {
    /// Notes where each partition ends, so that a record which fails again during this run stays a
    /// dead letter.
    async fn load(admin: &Admin, group: &str, topics: &[String]) -> Result<Vec<Source>, Failure> {
        let mut all = Vec::new();
        for topic in topics {
            for (index, pending) in PendingLetters::load(admin, group, topic).await? {
                let partition = TopicPartition::new(&**topic, index);
                all.push(Source { partition, pending, offsets: Vec::new(), records: Vec::new() });
            }
        }
        Ok(all)
    }
}

/// The queue's partitions, each with its topic's `max.message.bytes` or else the default.
async fn size_limits(
    admin: &Admin,
    group: &str,
) -> Result<BTreeMap<TopicPartition, usize>, Failure> {
    let mut limits = BTreeMap::new();
    for topic in topics::of(admin, group).await? {
        let configs = admin.describe_config(&ConfigResource::Topic(topic.clone())).await;
        let limit = configs.into_iter().flatten().find(|it| it.name == "max.message.bytes");
        let limit = limit.and_then(|it| it.value?.parse().ok()).unwrap_or(1 << 20);
        limits.extend(group::named(admin, &[topic]).await?.into_iter().map(|it| (it, limit)));
    }
    Ok(limits)
}

impl Redrive<'_> {
    async fn connect(&mut self, compression: Compression) -> Result<(), Failure> {
        if !self.args.dry_run {
            let config = ProducerConfig::default().compression(compression);
            let config = config.max_request_size(REQUEST_SIZE).buffer_size(REQUEST_SIZE);
            let (cluster, id) = (self.admin.cluster().clone(), progress_id(&self.args.group));
            self.producer = Some(TransactionalProducer::new(cluster, &id, config).await?);
        }
        Ok(())
    }

    /// Handles the group's dead letters in one partition. Returns the offset of the first record
    /// that has to stay.
    async fn drain(&mut self, source: &mut Source) -> Result<i64, Failure> {
        let (partition, end) = (&source.partition.clone(), source.pending.end);
        let mut consumer =
            consumer(self.admin, partition, Start::Beginning, Isolation::ReadCommitted).await?;
        // The offsets from `passed` to the current one have no pending letter of this group.
        let (mut kept, mut passed) = (end, 0);
        // The same for the letters that match the filter.
        let mut swept = 0;
        let filter = &self.args.filter;
        while consumer.position(partition)? < end
            && (kept == end || self.chosen.as_ref().is_none_or(|it| !it.is_empty()))
        {
            for letter in consumer.poll(POLL_TIMEOUT).await?.iter().filter(|it| it.offset < end) {
                let offset = letter.offset;
                let Some(origin) = origin(letter, &self.args.group) else {
                    kept = kept.min(offset);
                    continue;
                };
                if !source.pending.contains(letter) {
                    continue;
                }
                if !filter.matches(letter) {
                    (kept, passed) = (kept.min(offset), offset + 1);
                    continue;
                }
                let is_chosen =
                    self.chosen.as_mut().is_none_or(|it| it.remove(&(letter.partition, offset)));
                if is_chosen && self.take(source, letter, origin).await? {
                    if filter.is_empty() || passed == 0 {
                        source.pending.remove(passed..offset + 1);
                    } else {
                        source.pending.sweep(swept..offset + 1, filter);
                    }
                    source.offsets.push(offset);
                } else {
                    (kept, passed) = (kept.min(offset), offset + 1);
                    swept = passed;
                }
            }
            self.flush(source).await?;
        }
        Ok(kept)
    }

    /// Adds a dead letter's record to the next transaction. Returns false if it must be skipped.
    async fn take(
        &mut self,
        source: &mut Source,
        letter: &ConsumerRecord,
        origin: Origin,
    ) -> Result<bool, Failure> {
        let (position, identity) =
            ((letter.partition, letter.offset), (origin, fingerprint(letter)));
        if self.discards || self.seen.contains(&identity) {
            *if self.discards {
                &mut self.report.discarded
            } else {
                &mut self.report.duplicates
            } += 1;
            return Ok(true);
        }
        let Some(&limit) = self.partitions.get(&identity.0.0) else {
            return Ok(self.skip(position, "its partition is no longer in the queue's topics"));
        };
        let Some((record, size)) =
            self.originals.restore(self.admin, &self.args.group, letter, &identity.0).await?
        else {
            return Ok(self.skip(position, "its record is no longer in the queue's topics"));
        };
        if size <= limit {
            source.records.push(record);
        } else if !self.move_alone(source, letter.offset, record).await? {
            return Ok(self
                .skip(position, "it is too large; raise max.message.bytes of the queue's topic"));
        }
        if self.seen.len() == REMEMBERED_RECORDS {
            self.seen.clear();
        }
        self.seen.insert(identity);
        self.report.moved += 1;
        Ok(true)
    }

    /// Counts and names a dead letter that stays. Returns false: it is not taken.
    fn skip(&mut self, (partition, offset): (i32, i64), reason: &str) -> bool {
        self.report.skipped += 1;
        if self.report.skipped <= NAMED_LETTERS {
            complain(&format!("skipped dead letter {partition}:{offset}: {reason}"));
        }
        false
    }

    /// Moves a record that may fit only if it is compressed. Returns false if it does not fit.
    /// A plain share group would get the other records of an aborted transaction, so it has none.
    async fn move_alone(
        &mut self,
        source: &mut Source,
        offset: i64,
        record: ProducerRecord,
    ) -> Result<bool, Failure> {
        self.flush(source).await?;
        let mut pending = source.pending.clone();
        pending.remove(offset..offset + 1);
        let mut is_moved = false;
        for compression in [Compression::Zstd, Compression::None] {
            self.connect(compression).await?;
            is_moved =
                is_moved || self.commit(&source.partition, &pending, vec![record.clone()]).await?;
        }
        Ok(is_moved)
    }

    async fn flush(&mut self, source: &mut Source) -> Result<(), Failure> {
        let (offsets, records) =
            (std::mem::take(&mut source.offsets), std::mem::take(&mut source.records));
        if !offsets.is_empty() && !self.args.dry_run {
            if !self.commit(&source.partition, &source.pending, records).await? {
                return Err(Failure::failed(
                    "a record is too large; raise max.message.bytes of the queue's topic",
                ));
            }
            source.pending.finish(self.admin, &source.partition, &offsets).await?;
        }
        self.progress.show(self.report.moved);
        Ok(())
    }

    /// Returns false if a record is too large.
    async fn commit(
        &mut self,
        source: &TopicPartition,
        pending: &PendingLetters,
        records: Vec<ProducerRecord>,
    ) -> Result<bool, Failure> {
        let Some(producer) = &mut self.producer else { return Ok(true) };
        let scattered =
            "too many scattered dead letters are left; retry or discard the oldest ones first";
        let offset = pending.to_offset().ok_or_else(|| Failure::failed(scattered))?;
        let transaction = producer.begin().await.map_err(Failure::failed)?;
        // An error of these makes the commit abort the transaction, and report that error.
        for record in records {
            transaction.send(record).await.ok();
        }
        let offsets = BTreeMap::from([(source.clone(), offset)]);
        transaction.send_group_offsets(&progress_id(&self.args.group), &offsets).await.ok();
        match transaction.commit().await {
            Err(TransactionError::Aborted(it))
                if it.code() == Some(ErrorCode::MESSAGE_TOO_LARGE) =>
            {
                Ok(false)
            }
            result => result.map(|()| true).map_err(Failure::failed),
        }
    }
}
