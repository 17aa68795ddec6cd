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
use super::letter::{Origin, Originals, fingerprint, origin};
use super::markers::Markers;
use super::pending::{PendingLetters, progress_id};
use super::redrive_args::{DiscardArgs, RedriveArgs, RetryArgs};
use super::topics;
use crate::commands::group;
use crate::inspection::reading::{POLL_TIMEOUT, consumer};
use crate::reports::RedriveCounts;
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, complain, print};
use crate::terminal::plan::{self, Plan};
use crate::terminal::progress::Progress;

/// Records that are remembered in order to recognize a second dead letter of one of them.
const REMEMBERED_RECORDS: usize = 1 << 20;

/// More than any record that a broker accepts.
const REQUEST_SIZE: usize = 96 << 20;

/// Skipped dead letters that are named.
const NAMED_LETTERS: u64 = 20;

struct Redrive<'a> {
    admin: &'a Admin,
    group: &'a str,
    filter: LetterFilter,
    is_dry_run: bool,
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

/// Which dead letters a run takes, and what becomes of them.
#[derive(Clone)]
struct Selection {
    /// Its relative times are resolved.
    filter: LetterFilter,
    /// `None`: all that match.
    positions: Option<BTreeSet<(i32, i64)>>,
    /// The letters from these offsets on stay. `None`: those that die during the run.
    ends: Option<BTreeMap<TopicPartition, i64>>,
    discards: bool,
}

#[derive(Clone)]
struct RedrivePlan {
    group: String,
    selection: Selection,
    counts: RedriveCounts,
}

impl Plan for RedrivePlan {
    fn consequence(&self) -> String {
        let RedriveCounts { moved, discarded, skipped, .. } = self.counts;
        let (letters, group) = (counted(moved + discarded, "dead letter"), &self.group);
        let effect = match self.selection.discards {
            true => format!("This discards {letters} of {group}, which can no longer be retried."),
            false => format!("This returns {letters} of {group} to the queue."),
        };
        if skipped == 0 { effect } else { format!("{effect} It skips {skipped}.") }
    }

    fn conflict(&self, current: &RedrivePlan) -> Option<String> {
        (self.counts != current.counts)
            .then(|| "some of the dead letters have been retried, discarded or deleted".into())
    }
}

pub(super) async fn run(args: RedriveArgs) -> Result<(), Failure> {
    let filter = args.filter.clone();
    confirm_and_run(&args, Selection { filter, positions: None, ends: None, discards: false }).await
}

pub(super) async fn retry(args: RetryArgs) -> Result<(), Failure> {
    let RetryArgs { group, letters, from, admin } = args;
    let filter = LetterFilter::default();
    let positions = Some(letters.into_iter().collect());
    let selection = Selection { filter: filter.clone(), positions, ends: None, discards: false };
    let args = RedriveArgs { group, filter, from, keep: false, dry_run: false, yes: true, admin };
    run_and_report(&args.admin.admin().await?, &args, selection).await
}

pub(super) async fn discard(args: DiscardArgs) -> Result<(), Failure> {
    let DiscardArgs { group, letters, filter, all, from, dry_run, yes, admin } = args;
    let ways = [!letters.is_empty(), !filter.is_empty(), all];
    if ways.iter().filter(|is_used| **is_used).count() != 1 {
        return Err(Failure::usage(
            "choose the dead letters in one way: by their positions, by filters, or all",
        ));
    }
    let positions = (!letters.is_empty()).then(|| letters.into_iter().collect());
    let selection = Selection { filter: filter.clone(), positions, ends: None, discards: true };
    let args = RedriveArgs { group, filter, from, keep: false, dry_run, yes, admin };
    confirm_and_run(&args, selection).await
}

async fn confirm_and_run(args: &RedriveArgs, mut selection: Selection) -> Result<(), Failure> {
    let admin = &args.admin.admin().await?;
    if !args.dry_run && plan::is_shown(args.yes) {
        let make = async |confirmed: Option<&RedrivePlan>| {
            let mut selection = confirmed.map_or(&selection, |plan| &plan.selection).clone();
            let (_, counts) = Box::pin(redrive(admin, args, &mut selection, true)).await?;
            Ok(RedrivePlan { group: args.group.clone(), selection, counts })
        };
        selection = plan::agree(args.yes, make).await?.selection;
    }
    run_and_report(admin, args, selection).await
}

/// Returns the dead-letter topics and the counts. The selection gets the ends that it has read to.
async fn redrive(
    admin: &Admin,
    args: &RedriveArgs,
    selection: &mut Selection,
    is_dry_run: bool,
) -> Result<(Vec<String>, RedriveCounts), Failure> {
    let group = &args.group;
    let topics = sources(admin, args, selection.positions.is_some()).await?;
    let mut redrive = Redrive {
        admin,
        group,
        filter: selection.filter.clone(),
        chosen: selection.positions.clone(),
        discards: selection.discards,
        is_dry_run,
        producer: None,
        partitions: size_limits(admin, group).await?,
        originals: Originals::default(),
        seen: BTreeSet::new(),
        report: RedriveCounts::default(),
        progress: Progress::new("record", None),
    };
    redrive.connect(Compression::None).await?;
    let markers = Markers::new(admin, redrive.partitions.keys()).await;
    // Only now is the last transaction of an earlier run complete.
    let sources = Source::load(admin, group, &topics).await?;
    let current_ends = || sources.iter().map(|it| (it.partition.clone(), it.pending.end)).collect();
    let ends = selection.ends.get_or_insert_with(current_ends);
    for mut source in sources {
        let end = ends.get(&source.partition).map_or(0, |end| source.pending.end.min(*end));
        let kept = redrive.drain(&mut source, end).await?;
        if kept > 0 && !args.keep && !is_dry_run {
            let deleted = admin.delete_records([(source.partition, Some(kept))].into()).await;
            group::failures(deleted).for_each(|error| {
                complain(&format!("cannot delete the dead letters that were moved: {error}"));
            });
        }
    }
    if redrive.report.moved > 0 {
        // A commit returns before its records can be read. A new producer waits for that.
        redrive.connect(Compression::None).await?;
        if !is_dry_run && let Err(failure) = Box::pin(markers.finish(admin, group)).await {
            complain(&format!(
                "the queue may count a few jobs too many until it is worked on: {}",
                failure.reason()
            ));
        }
    }
    for position in redrive.chosen.take().unwrap_or_default() {
        redrive.skip(position, "the queue has no pending dead letter there");
    }
    Ok((topics, redrive.report))
}

async fn run_and_report(
    admin: &Admin,
    args: &RedriveArgs,
    mut selection: Selection,
) -> Result<(), Failure> {
    let (sources, report) = Box::pin(redrive(admin, args, &mut selection, args.dry_run)).await?;
    let skipped = report.skipped;
    args.admin.report(report, |RedriveCounts { moved, discarded, duplicates, .. }| {
        let verb = match (selection.discards, args.dry_run) {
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
        if !self.is_dry_run {
            let config = ProducerConfig::default().compression(compression);
            let config = config.max_request_size(REQUEST_SIZE).buffer_size(REQUEST_SIZE);
            let (cluster, id) = (self.admin.cluster().clone(), progress_id(self.group));
            self.producer = Some(TransactionalProducer::new(cluster, &id, config).await?);
        }
        Ok(())
    }

    /// Handles the group's dead letters in one partition, up to `end`. Returns the offset of the
    /// first record that has to stay.
    async fn drain(&mut self, source: &mut Source, end: i64) -> Result<i64, Failure> {
        let partition = &source.partition.clone();
        let mut consumer =
            consumer(self.admin, partition, Start::Beginning, Isolation::ReadCommitted).await?;
        // The offsets from `passed` to the current one have no pending letter of this group.
        let (mut kept, mut passed) = (end, 0);
        // The same for the letters that match the filter.
        let mut swept = 0;
        let filter = &self.filter.clone();
        while consumer.position(partition)? < end
            && (kept == end || self.chosen.as_ref().is_none_or(|it| !it.is_empty()))
        {
            for letter in consumer.poll(POLL_TIMEOUT).await?.iter().filter(|it| it.offset < end) {
                let offset = letter.offset;
                let Some(origin) = origin(letter, self.group) else {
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
            self.originals.restore(self.admin, self.group, letter, &identity.0).await?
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
        if !offsets.is_empty() && !self.is_dry_run {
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
        transaction.send_group_offsets(&progress_id(self.group), &offsets).await.ok();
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
