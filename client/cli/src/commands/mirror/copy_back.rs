//! `synod mirror copy-back`: writes to Apache Kafka what was written here after a promotion.
//!
//! A producer cannot choose offsets. But the only writer of a log gets the next ones, and an abort
//! marker for an unused producer id takes one offset that consumers skip. Markers are not
//! idempotent, so nothing is repeated: a later run first compares what an earlier one has written.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use synod_client::Error;
use synod_client::admin::ConfigResource;
use synod_client::cluster::{Isolation, TopicPartition};
use synod_client::consumer::{CommittedOffset, ConsumerRecord};
use synod_client::producer::{Delivery, Producer, ProducerConfig, ProducerRecord};
use synod_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use synod_wire::mirror::{MirrorState, MirrorStatus, MirroredTopicStatus};

use super::compare::Comparer;
use super::source::{Both, BothArgs, Reader, bounds};
use super::status::{is_scanned, wait};
use crate::records::input::MAX_RECORD_SIZE;
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, all_well, print};
use crate::terminal::progress::Progress;
use crate::terminal::prompt::confirm;

/// Kafka hands out producer ids from 0 on, and never reaches this one.
const UNUSED_PRODUCER_ID: i64 = i64::MAX - 1;

/// Most markers in one request, and most records that await their offsets.
const MARKER_COUNT: i64 = 500;
const PENDING_COUNT: usize = 10_000;

/// The options of `synod mirror copy-back`.
#[derive(Debug, Args)]
pub struct CopyBackArgs {
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    both: BothArgs,
}

#[derive(Debug, Default, Serialize)]
struct Copied {
    records: u64,
    /// Offsets without a committed record, which got a marker.
    padded: u64,
    groups: u64,
    errors: Vec<String>,
}

pub(super) async fn run(CopyBackArgs { yes, both: args }: CopyBackArgs) -> Result<(), Failure> {
    let both = &args.connect(&[]).await?;
    if both.source.mirrors().await.is_ok() {
        let advice = "run `synod mirror create NAME --reverse` on it instead";
        return Err(Failure::usage(format!("the source is a Synod cluster; {advice}")));
    }
    confirm(
        yes,
        "This writes records and group offsets to the source, where no client may write.",
    )?;
    let config = ProducerConfig::default()
        .max_request_size(2 * MAX_RECORD_SIZE)
        .buffer_size(4 * MAX_RECORD_SIZE);
    let mut copier = Copier {
        both,
        comparer: Comparer::new(both)?,
        reader: Reader::new(&both.local)?,
        producer: Producer::new(both.source.cluster().clone(), config)?,
        pending: VecDeque::new(),
        ends: BTreeMap::new(),
        copied: Copied::default(),
    };
    for topic in &topics(both, &args.topics, &mut copier.copied.errors).await? {
        if let Err(Failure::Failed(reason) | Failure::Usage(reason)) =
            copier.copy_topic(topic).await
        {
            copier.copied.errors.push(format!("topic {}: {reason}", topic.name));
        }
    }
    for group in both.local.groups().await? {
        let copied = match &*group.protocol_type {
            "share" => copier.copy_queue(&group.id).await,
            _ => copier.copy_group(&group.id).await,
        };
        if let Err(error) = copied {
            copier.copied.errors.push(format!("cannot copy the offsets of {}: {error}", group.id));
        }
    }
    args.admin.show(&copier.copied, |it| {
        let (records, groups) = (counted(it.records, "record"), counted(it.groups, "group"));
        let padded = counted(it.padded, "offset");
        print(&format!("copied {records} and the offsets of {groups}; padded {padded}\n"))
    })?;
    all_well(&copier.copied.errors)
}

/// The named topics, or else all of the mirror. One that a deleted mirror has promoted must be
/// named, and is compared with the source from its start.
async fn topics(
    both: &Both,
    named: &[String],
    errors: &mut Vec<String>,
) -> Result<Vec<MirroredTopicStatus>, Failure> {
    let is_known = |it: &MirrorStatus, _| is_scanned(it) || it.paused;
    let (mirror, scanned) =
        wait(&both.local, (&both.mirror.name, &[]), Duration::from_secs(60), is_known).await?;
    if named.is_empty() {
        scanned?;
        let left_out =
            mirror.problems.iter().filter_map(|it| it.strip_prefix("topic ")?.split_once(": "));
        let left_out = left_out.filter(|(name, _)| mirror.topics.iter().all(|it| it.name != *name));
        errors.extend(left_out.map(|(name, _)| {
            format!("topic {name} is not of this mirror; name it to copy it back")
        }));
        errors.extend(mirror.topics.is_empty().then(|| "the mirror has no topics".into()));
        return Ok(mirror.topics);
    }
    let mut topics = Vec::new();
    for name in named {
        topics.push(match mirror.topics.iter().find(|it| it.name == *name) {
            Some(topic) => topic.clone(),
            None => MirroredTopicStatus {
                name: name.clone(),
                source_topic_id: both.source.cluster().refresh_topic(name).await?.id.to_string(),
                state: MirrorState::Promoted,
                ..Default::default()
            },
        });
    }
    Ok(topics)
}

struct Copier<'a> {
    both: &'a Both,
    comparer: Comparer,
    reader: Reader,
    producer: Producer,
    /// Records in flight, with the offsets that they must get.
    pending: VecDeque<(i64, Delivery)>,
    /// Up to where the source has each partition.
    ends: BTreeMap<TopicPartition, i64>,
    copied: Copied,
}

impl Copier<'_> {
    async fn copy_topic(&mut self, topic: &MirroredTopicStatus) -> Result<(), Failure> {
        let (Both { local, source, .. }, name) = (self.both, topic.name.as_str());
        let count = local.cluster().refresh_topic(name).await?.partitions.len();
        let partitions: Vec<_> =
            (0..).take(count).map(|it| TopicPartition::new(name, it)).collect();
        let described = source.cluster().refresh_topic(name).await?;
        if described.id.to_string() != topic.source_topic_id {
            return Err(Failure::failed("the source has created it again since it was copied"));
        }
        if described.partitions.len() < count {
            return Err(Failure::failed(format!("give it {count} partitions at the source first")));
        }
        let locals = bounds(local, &partitions, Isolation::ReadCommitted).await;
        if topic.state != MirrorState::Promoted {
            self.ends
                .extend(locals.into_iter().filter_map(|(it, range)| Some((it, range.ok()?.end))));
            return Ok(());
        }
        let settings = source.describe_config(&ConfigResource::Topic(name.into())).await?;
        if settings.iter().any(|it| it.value.as_deref() == Some("LogAppendTime")) {
            return Err(Failure::failed(
                "set message.timestamp.type=CreateTime at the source first",
            ));
        }
        let is_compacted = self.both.is_compacted(name).await?;
        let stable = bounds(source, &partitions, Isolation::ReadCommitted).await;
        let ends = bounds(source, &partitions, Isolation::ReadUncommitted).await;
        for (((partition, own), stable), all) in
            locals.into_iter().zip(stable.into_values()).zip(ends.into_values())
        {
            let (own, stable, end) = (own?, stable?, all?.end);
            let copied = topic.partitions.get(partition.partition as usize).and_then(|it| it.end);
            let written = copied.unwrap_or(0).cast_signed().max(own.start).max(stable.start)..end;
            let obstacle = match () {
                () if stable.end < end => Some("the source has an open transaction".into()),
                () if end < own.start => {
                    Some(format!("offsets {end} to {} are deleted here", own.start - 1))
                }
                () if end < written.start => {
                    Some("the source has lost records that were copied".into())
                }
                () if end > own.end => Some("the source has more offsets than this cluster".into()),
                () => {
                    let subject = (&partition, is_compacted);
                    self.comparer
                        .compare(subject, written, [end, own.end], drop)
                        .await?
                        .difference()
                }
            };
            if let Some(reason) = obstacle {
                return Err(Failure::failed(format!("cannot continue {partition}: {reason}")));
            }
            self.copy_records(&partition, end..own.end).await?;
            self.ends.insert(partition, own.end);
        }
        Ok(())
    }

    async fn copy_records(
        &mut self,
        partition: &TopicPartition,
        range: std::ops::Range<i64>,
    ) -> Result<(), Failure> {
        let (mut next, text) = (range.start, partition.to_string());
        let (mut progress, total) =
            (Progress::new_if(true, "", None), (range.end - range.start).unsigned_abs());
        self.pending.clear();
        self.reader.open(partition, range.clone()).await?;
        while let Some(record) = self.reader.next().await? {
            self.pad(partition, next, record.offset).await?;
            next = record.offset + 1;
            self.pending.push_back((record.offset, self.producer.send(copy_of(record)).await?));
            self.settle(partition, PENDING_COUNT).await?;
            progress.show_part((next - range.start).unsigned_abs(), total, &text);
        }
        self.pad(partition, next, range.end).await?;
        self.settle(partition, 0).await
    }

    /// Checks the offsets of the records in flight, until at most `left` of them remain.
    async fn settle(&mut self, partition: &TopicPartition, left: usize) -> Result<(), Failure> {
        if left == 0 {
            self.producer.flush().await;
        }
        while self.pending.len() > left {
            let Some((offset, delivery)) = self.pending.pop_front() else { break };
            expect(partition, offset, delivery.await?.offset)?;
            self.copied.records += 1;
        }
        Ok(())
    }

    async fn pad(
        &mut self,
        partition: &TopicPartition,
        mut from: i64,
        to: i64,
    ) -> Result<(), Failure> {
        if from == to {
            return Ok(());
        }
        self.settle(partition, 0).await?;
        let cluster = self.both.source.cluster();
        let topic = WritableTxnMarkerTopic {
            name: (*partition.topic).into(),
            partition_indexes: vec![partition.partition],
        };
        let marker = WritableTxnMarker {
            producer_id: UNUSED_PRODUCER_ID,
            topics: vec![topic],
            ..Default::default()
        };
        while from < to {
            let count = MARKER_COUNT.min(to - from);
            let request = WriteTxnMarkersRequest { markers: vec![marker.clone(); count as usize] };
            let leader = cluster.metadata().leader(&partition.topic, partition.partition);
            let response = cluster.broker(leader.unwrap_or(-1)).await?.send(&request).await?;
            let topics = response.markers.iter().flat_map(|it| &it.topics);
            let mut codes = topics.flat_map(|it| &it.partitions).map(|it| it.error_code);
            codes
                .try_for_each(|code| Error::check(code, || format!("padding {partition}"), None))?;
            (from, self.copied.padded) = (from + count, self.copied.padded + count.unsigned_abs());
        }
        let ends =
            bounds(&self.both.source, std::slice::from_ref(partition), Isolation::ReadUncommitted)
                .await;
        ends.into_values().try_for_each(|range| expect(partition, to, Some(range?.end)))
    }

    /// Moves a share group's start offsets forward at the source.
    async fn copy_queue(&mut self, group: &str) -> Result<(), Error> {
        let mut ahead = BTreeMap::new();
        for (partition, own) in self.both.local.share_group_offsets(group).await? {
            if let Some(&end) = self.ends.get(&partition) {
                ahead.extend(own?.start_offset.map(|start| (partition, start.min(end))));
            }
        }
        if !ahead.is_empty() {
            let known = self.both.source.share_group_offsets(group).await?;
            ahead.retain(|at, start| {
                known.get(at).and_then(|it| it.as_ref().ok()?.start_offset) < Some(*start)
            });
        }
        if !ahead.is_empty() {
            let outcomes = self.both.source.alter_share_group_offsets(group, &ahead).await?;
            outcomes.into_values().collect::<Result<(), _>>()?;
            self.copied.groups += 1;
        }
        Ok(())
    }

    /// Moves a group forward at the source, without leader epochs, which differ between clusters.
    async fn copy_group(&mut self, group: &str) -> Result<(), Error> {
        let own = self.both.local.group_offsets(group).await?;
        if !own.keys().any(|it| self.ends.contains_key(it)) {
            return Ok(());
        }
        let known = self.both.source.group_offsets(group).await?;
        let ahead = own.into_iter().filter_map(|(partition, it)| {
            let offset = it.offset.min(*self.ends.get(&partition)?);
            let is_ahead = known.get(&partition).is_none_or(|known| known.offset < offset);
            is_ahead.then_some((partition, CommittedOffset { offset, leader_epoch: None, ..it }))
        });
        let ahead: BTreeMap<_, _> = ahead.collect();
        if !ahead.is_empty() {
            let outcomes = self.both.source.alter_group_offsets(group, &ahead).await?;
            outcomes.into_values().collect::<Result<(), _>>()?;
            self.copied.groups += 1;
        }
        Ok(())
    }
}

fn expect(partition: &TopicPartition, offset: i64, found: Option<i64>) -> Result<(), Failure> {
    match found {
        Some(found) if found != offset => Err(Failure::failed(format!(
            "{partition} is at offset {found} instead of {offset}; another client writes to it"
        ))),
        _ => Ok(()),
    }
}

fn copy_of(record: ConsumerRecord) -> ProducerRecord {
    let ConsumerRecord { topic, partition, timestamp, key, value, headers, .. } = record;
    let copy = ProducerRecord::new(topic).partition(partition).timestamp(timestamp);
    let copy = key.into_iter().fold(copy, ProducerRecord::key);
    let copy = value.into_iter().fold(copy, ProducerRecord::value);
    headers.into_iter().fold(copy, |copy, (name, value)| copy.header(&name, value))
}
