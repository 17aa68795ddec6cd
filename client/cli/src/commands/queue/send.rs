//! `synod queue send`

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use bytes::Bytes;
use clap::Args;
use synod_client::admin::Admin;
use synod_client::producer::{Producer, ProducerConfig};
use synod_wire::job_id::{self, JobId};
use synod_wire::jobs::{ADDRESS, Queue};
use synod_wire::security::Escaped;

use super::topics;
use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::arguments::schedule::{self, ScheduleArgs};
use crate::records::input::MAX_RECORD_SIZE;
use crate::records::json::Given;
use crate::records::shape::{Shape, parse_header};
use crate::registry::{EncodeOptions, Encoding};
use crate::reports::{JobPosition, SentJob};
use crate::terminal::embedded;
use crate::terminal::output::{Failure, print};

/// Arguments of `queue send`.
#[derive(Debug, Args)]
#[command(after_help = "\
The job is for this queue alone. `synod produce TOPIC` sends many jobs, one for
each line, to all queues of the topic.

Example:
  synod queue send mail '{\"to\": \"ann\"}' --delay 10m")]
pub struct SendArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    group: String,
    /// The job [default: all of standard input]
    value: Option<OsString>,
    /// Send to this topic, if the queue has several
    #[arg(short, long, value_name = "TOPIC", add = complete::topics())]
    topic: Option<String>,
    /// Key of the job; an ordered queue runs the jobs of one key in order
    #[arg(short, long, value_name = "KEY")]
    key: Option<String>,
    /// Add this header; may be repeated
    #[arg(short = 'H', long, value_name = "NAME=VALUE")]
    header: Vec<String>,
    /// Deliver the job after this time, such as 1h30m
    #[arg(long, value_name = "DURATION", value_parser = schedule::delay)]
    delay: Option<String>,
    #[command(flatten)]
    schemas: EncodeOptions,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: SendArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let topic = choose_topic(&admin, &args.group, args.topic).await?;
    // A producer would create a deleted topic again.
    let topic_id = admin.topic(&topic).await?.id;
    let value = args.value.map_or_else(read_value, |value| Ok(value.into_vec()))?;
    let own_id = args.delay.is_some().then(random_id).transpose()?;
    let schedule = ScheduleArgs { delay: args.delay, at: None, schedule_id: None, cancel: false };
    let address = Queue { group: args.group.clone(), topic: topic.clone() }.address();
    let mut headers = Vec::from_iter(args.header.iter().map(|it| parse_header(it)));
    headers.extend(schedule.headers());
    headers.extend(own_id.map(|id| (job_id::HEADER.into(), Some(id.to_string().into()))));
    headers.push((ADDRESS.into(), Some(address.into())));
    let shape = Shape {
        topic: schedule.topic(admin.cluster(), &topic).await?.into(),
        key: args.key.map(Bytes::from),
        headers,
        encoding: Encoding::new(admin.clone(), &topic, &args.schemas)
            .await
            .map_err(Failure::Failed)?,
        ..Shape::default()
    };
    let config = ProducerConfig::default()
        .max_request_size(MAX_RECORD_SIZE + 1024)
        .wait_for_quota(true)
        .delivery_timeout(admin.cluster().config().operation_timeout);
    let record = shape.encoded(Given { value: Some(value.into()), ..Given::default() });
    let record = shape.build(record.map_err(Failure::Failed)?);
    let receipt = Producer::new(admin.cluster().clone(), config)?.write(record).await?;
    let (partition, offset) = (receipt.partition, receipt.offset.unwrap_or_default());
    let id = own_id
        .unwrap_or_else(|| JobId::at(topic_id, partition.cast_unsigned(), offset.cast_unsigned()));
    let position = JobPosition { topic: receipt.topic.to_string(), partition, offset };
    args.admin.report(SentJob { id: id.to_string(), position }, |_| {
        let topic = Escaped(&receipt.topic);
        print(&format!(
            "sent the job to {topic}-{partition} at offset {offset}, with the id {id}\n"
        ))
    })
}

fn random_id() -> Result<JobId, Failure> {
    let bits = ring::rand::generate(&ring::rand::SystemRandom::new());
    let bits = bits.map_err(|_| Failure::failed("the system has no random numbers"))?;
    Ok(JobId::new(u128::from_be_bytes(bits.expose())))
}

async fn choose_topic(
    admin: &Admin,
    group: &str,
    wanted: Option<String>,
) -> Result<String, Failure> {
    // The definition needs no permission on the group.
    let all: BTreeSet<String> = match admin.queue_definitions(Some(group)).await?.remove(group) {
        Some(queue) => queue.job_topics().cloned().collect(),
        None => topics::of(admin, group).await?,
    };
    let sole = all.first().filter(|_| all.len() == 1).cloned();
    wanted.or(sole).filter(|topic| all.contains(topic)).ok_or_else(|| {
        let names = Vec::from_iter(all).join(", ");
        Failure::usage(format!("choose a topic of queue {group} with --topic: {names}"))
    })
}

fn read_value() -> Result<Vec<u8>, Failure> {
    let value = embedded::read_input(MAX_RECORD_SIZE as u64 + 1)
        .map_err(|error| Failure::failed(format!("cannot read the job: {error}")))?;
    match value.len() {
        0 => Err(Failure::usage("give the job as an argument or on standard input")),
        1..=MAX_RECORD_SIZE => Ok(value),
        _ => Err(Failure::failed(format!("the job exceeds {} MiB", MAX_RECORD_SIZE >> 20))),
    }
}
