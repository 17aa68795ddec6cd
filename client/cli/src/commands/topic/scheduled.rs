//! `synod topic pending` and `synod topic cancel`: the records that a scheduled topic holds.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use synod_client::admin::Admin;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::ConsumerRecord;
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_wire::jobs::{Command, Pending, Schedule, Selection};
use synod_wire::schedule::{DELAY, DELIVER_AT, SCHEDULE_ID, position_id};

use crate::access::admin_args::AdminArgs;
use crate::arguments::{complete, offset_argument, topic_names};
use crate::inspection::reading::records_at;
use crate::records::input::MAX_RECORD_SIZE;
use crate::reports::{JobPosition, QueueJob, ScheduledRecord};
use crate::terminal::cells::{excerpt, time_text};
use crate::terminal::output::{Failure, print, print_table, shown};
use crate::terminal::prompt;

/// A record that is due within this time may be delivered before its replacement is written.
const REPLACEMENT_MS: u64 = 10_000;

/// Arguments of `topic pending`.
#[derive(Debug, Args)]
pub struct PendingArgs {
    /// Topic with schedule.target
    #[arg(add = complete::topics())]
    topic: String,
    /// Show only the record with this schedule id
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Show at most this many records
    #[arg(short, long, value_name = "N", default_value_t = 20)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=1000))]
    count: u16,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `topic cancel`.
#[derive(Debug, Args)]
pub struct CancelArgs {
    /// Topic with schedule.target
    #[arg(add = complete::topics())]
    topic: String,
    /// Position of the record, as `topic pending` shows it
    #[arg(value_name = "[PARTITION:]OFFSET", value_parser = offset_argument::parse_position)]
    position: (i32, i64),
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn list(args: PendingArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    topic_names::find(admin.cluster(), &args.topic).await?;
    let selection = match &args.id {
        Some(id) => Selection::Id(id.as_bytes().into()),
        None => Selection::Earliest { count: args.count },
    };
    let mut due_times: BTreeMap<i32, BTreeMap<i64, u64>> = BTreeMap::new();
    for Pending { due_ms, partition, offset } in
        select(&admin, &args.topic, selection).await?.records
    {
        due_times.entry(partition.cast_signed()).or_default().insert(offset.cast_signed(), due_ms);
    }
    let mut all = Vec::new();
    for (partition, due_times) in due_times {
        let at = TopicPartition::new(&*args.topic, partition);
        for record in
            records_at(&admin, &at, &BTreeSet::from_iter(due_times.keys().copied())).await?
        {
            let id = record.headers.iter().rfind(|(name, _)| *name == SCHEDULE_ID);
            all.push(ScheduledRecord {
                due_ms: due_times[&record.offset].cast_signed(),
                schedule_id: id
                    .and_then(|(_, id)| Some(String::from_utf8_lossy(id.as_ref()?).into())),
                record: QueueJob(record),
            });
        }
    }
    all.sort_by_key(|scheduled| scheduled.due_ms);
    args.admin.report(all, |all| {
        let row = |ScheduledRecord { due_ms, schedule_id, record: QueueJob(record) }: &ScheduledRecord| {
            [
                format!("{}:{}", record.partition, record.offset),
                shown(time_text(*due_ms)),
                shown(schedule_id.as_ref().map(|id| excerpt(id.as_bytes()))),
                shown(record.key.as_deref().map(excerpt)),
                shown(record.value.as_deref().map(excerpt)),
            ]
        };
        print_table(["POSITION", "DUE", "ID", "KEY", "VALUE"], &Vec::from_iter(all.iter().map(row)))
    })
}

pub(super) async fn cancel_one(args: CancelArgs) -> Result<(), Failure> {
    let (admin, (partition, offset)) = (args.admin.admin().await?, args.position);
    topic_names::find(admin.cluster(), &args.topic).await?;
    prompt::confirm_on_terminal(args.yes, "The record will not be delivered.")?;
    let position = JobPosition { topic: args.topic, partition, offset };
    cancel(&admin, &position).await?;
    args.admin.report(position, |_| print(&format!("cancelled the record {partition}:{offset}\n")))
}

async fn select(admin: &Admin, topic: &str, selection: Selection) -> Result<Schedule, Failure> {
    Ok(admin.job_command(topic, &Command::ListScheduled { topic: topic.into(), selection }).await?)
}

/// The schedule has the record at this position if that is pending.
pub(crate) async fn schedule_at(admin: &Admin, at: &JobPosition) -> Result<Schedule, Failure> {
    let (partition, offset) = (at.partition.cast_unsigned(), at.offset.cast_unsigned());
    select(admin, &at.topic, Selection::At { partition, offset }).await
}

/// Succeeds only if the record is certain not to be delivered.
pub(crate) async fn cancel(admin: &Admin, at: &JobPosition) -> Result<(), Failure> {
    let before = schedule_at(admin, at).await?;
    let pending = *before.records.first().ok_or_else(|| not_pending(at))?;
    replace(admin, pending, ProducerRecord::new(&*at.topic)).await?;
    let after = schedule_at(admin, at).await?;
    if !after.records.is_empty() {
        Err(Failure::failed(
            "the cancellation waits behind an open transaction, and may come too late",
        ))
    } else if after.now_ms < pending.due_ms || (before.is_paused && after.is_paused) {
        Ok(())
    } else {
        Err(Failure::failed(
            "the record was due before it was cancelled, so it may have been delivered",
        ))
    }
}

/// Replaces a pending record with a copy that has no delay, unless it is about to be due.
pub(crate) async fn make_due(admin: &Admin, record: &ConsumerRecord) -> Result<(), Failure> {
    let at = JobPosition::of(record);
    let schedule = schedule_at(admin, &at).await?;
    let pending = *schedule.records.first().ok_or_else(|| not_pending(&at))?;
    if pending.due_ms < schedule.now_ms + REPLACEMENT_MS {
        return Ok(());
    }
    // Without a value, the copy would be a cancellation.
    let value = record.value.clone().unwrap_or_default();
    let mut copy = ProducerRecord::new(record.topic.clone()).value(value);
    if let Some(key) = &record.key {
        copy = copy.key(key.clone());
    }
    for (name, value) in &record.headers {
        if ![DELAY, DELIVER_AT, SCHEDULE_ID].contains(&&**name) {
            copy = copy.header(name, value.clone());
        }
    }
    replace(admin, pending, copy).await
}

async fn replace(admin: &Admin, old: Pending, new: ProducerRecord) -> Result<(), Failure> {
    let id = position_id(old.offset, old.due_ms);
    let new = new.partition(old.partition.cast_signed()).header(SCHEDULE_ID, Some(id.into()));
    let config = ProducerConfig::default()
        .max_request_size(MAX_RECORD_SIZE + 1024)
        .delivery_timeout(admin.cluster().config().operation_timeout);
    Producer::new(admin.cluster().clone(), config)?.write(new).await?;
    Ok(())
}

fn not_pending(JobPosition { topic, partition, offset }: &JobPosition) -> Failure {
    Failure::failed(format!(
        "nothing was changed: {topic}-{partition} has no pending record at offset {offset}; it may \
         have been delivered, cancelled or replaced"
    ))
}
