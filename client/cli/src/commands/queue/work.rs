//! `synod queue work`: runs a command for each record of a queue.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use futures_util::StreamExt;
use futures_util::future::{LocalBoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use serde::Serialize;
use synod_client_core::Error;
use synod_client_core::admin::{Admin, ConfigChange};
use synod_client_core::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client_core::consumer::{
    Acknowledgement, AcknowledgementMode, ShareConfig, ShareConsumer, ShareRecord,
};
use synod_wire::ErrorCode;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::configure::OFFSET_RESET;
use super::job::{Ended, Job, check_program};
use crate::access::admin_args::AdminArgs;
use crate::access::connect::parse_timeout;
use crate::arguments::complete;
use crate::arguments::topic_names::suggesting;
use crate::terminal::output::{Failure, complain, print};
use crate::terminal::stop;

/// How often an idle worker checks whether the queue is empty.
const IDLE_CHECK: Duration = Duration::from_millis(500);

/// A partition whose lag is unknown counts as empty after fetching nothing for this long.
const UNKNOWN_LAG_WAIT: Duration = Duration::from_secs(10);

const HELP: &str = "\
The command is run without a shell. It gets the record's value on standard
input, and the rest in SYNOD_JOB_TOPIC, _PARTITION, _OFFSET, _TIMESTAMP,
_DELIVERY_COUNT, _KEY, _KEY_BASE64, _HEADERS (JSON) and _HEADER_<NAME>.

Exit code 0 accepts the record, 65 rejects it, and any other releases it for
another attempt. SIGINT or SIGTERM lets the running jobs finish; a second signal
kills them and releases their records.

Examples:
  synod queue work mail --group mailers --concurrency 8 -- ./send-mail
  synod queue work mail --group audit --until-empty -- sh -c 'cat; echo'";

/// Arguments of `queue work`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct WorkArgs {
    /// Topic with the jobs
    #[arg(add = complete::topics())]
    topic: String,
    /// Command to run for each record
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
    /// Share group to join. A new group starts at the first record
    #[arg(short, long, add = complete::groups())]
    group: String,
    /// Run up to this many jobs at a time
    #[arg(
        short = 'j',
        long,
        value_name = "N",
        default_value = "1",
        value_parser = clap::value_parser!(u16).range(1..)
    )]
    concurrency: u16,
    /// Exit once the group has no unfinished records in the topic
    #[arg(short = 'e', long, alias = "exit")]
    until_empty: bool,
    /// Exit after this many jobs
    #[arg(short, long, value_name = "N")]
    count: Option<usize>,
    /// Kill a job and release its record after this many seconds [default: no limit]
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout)]
    job_timeout: Option<Duration>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: WorkArgs) -> Result<(), Failure> {
    check_program(&args.command)?;
    let admin = args.admin.admin().await?;
    let cluster = admin.cluster();
    suggesting(cluster, &args.topic, cluster.topic(&args.topic, false).await).await?;
    start_new_group_at_earliest(&admin, &args.group).await?;
    let config = ShareConfig::new(args.group.as_str())
        .acknowledgement_mode(AcknowledgementMode::Explicit)
        .record_limit(Some(0));
    let consumer = ShareConsumer::new(cluster.clone(), config)?;
    consumer.subscribe([args.topic.as_str()]);
    let kill = CancellationToken::new();
    let result = Worker::new(&args, &consumer, &kill).run(&admin).await;
    tokio::select! {
        _ = consumer.close() => result,
        () = stop::asked() => Err(Failure::failed("interrupted before the worker left its group")),
    }
}

/// Kafka's default would skip the jobs that were queued before the first worker started.
async fn start_new_group_at_earliest(admin: &Admin, group: &str) -> Result<(), Failure> {
    match admin.share_group(group).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => {}
        Err(Error::Unsupported { .. }) => {
            return Err(Failure::failed(
                "the cluster does not support share groups; they need Synod's cluster version 7 \
                 or Apache Kafka 4.2",
            ));
        }
        Err(error) if error.is_retriable() => return Err(error.into()),
        // Joining reports the errors that matter.
        Ok(_) | Err(_) => return Ok(()),
    }
    if admin.group(group).await.is_ok_and(|it| it.state != "Dead") {
        return Err(Failure::failed(format!(
            "group {group} is a consumer group, not a share group"
        )));
    }
    let configure = async {
        let configs = admin.group_configs(group).await?;
        if configs.iter().any(|it| it.name == OFFSET_RESET && it.is_default) {
            let change = ConfigChange::Set(OFFSET_RESET.into(), "earliest".into());
            admin.alter_group_configs(group, &[change], false).await?;
        }
        admin.wait_for_group_config(group, OFFSET_RESET).await
    };
    match configure.await {
        Err(error) if !error.is_retriable() => complain(&format!(
            "cannot set {OFFSET_RESET}=earliest, so the new group may skip existing records: {error}"
        )),
        result => result?,
    }
    Ok(())
}

/// What `--json` prints for each job.
#[derive(Serialize)]
struct Report {
    topic: String,
    partition: i32,
    offset: i64,
    delivery_count: i16,
    outcome: &'static str,
    exit_code: Option<i32>,
    signal: Option<i32>,
    duration_ms: u128,
    /// Why the broker did not confirm the outcome.
    error: Option<String>,
}

struct Worker<'a> {
    args: &'a WorkArgs,
    consumer: &'a ShareConsumer,
    kill: &'a CancellationToken,
    jobs: FuturesUnordered<LocalBoxFuture<'a, (ShareRecord, Ended)>>,
    /// Jobs that have ended, until the broker has responded to their acknowledgement.
    reports: FuturesUnordered<LocalBoxFuture<'a, Result<(), Failure>>>,
    started_count: usize,
    is_stopping: bool,
    failure: Option<Failure>,
}

impl<'a> Worker<'a> {
    fn new(args: &'a WorkArgs, consumer: &'a ShareConsumer, kill: &'a CancellationToken) -> Self {
        let (jobs, reports) = Default::default();
        let (started_count, is_stopping, failure) = (0, false, None);
        Self { args, consumer, kill, jobs, reports, started_count, is_stopping, failure }
    }

    async fn run(mut self, admin: &'a Admin) -> Result<(), Failure> {
        let mut signal = Box::pin(stop::asked());
        let mut has_signal = false;
        let mut emptied = None;
        loop {
            self.consumer.set_record_limit(Some(self.record_limit()));
            let is_idle = self.jobs.is_empty() && self.reports.is_empty();
            if is_idle && self.record_limit() == 0 {
                return self.failure.map_or(Ok(()), Err);
            }
            let new = || Box::pin(wait_until_empty(admin, self.consumer, self.args));
            emptied = (is_idle && self.args.until_empty).then(|| emptied.unwrap_or_else(new));
            tokio::select! {
                polled = self.consumer.poll(Duration::MAX) => match polled {
                    Ok(records) => records.into_iter().for_each(|record| self.start(record)),
                    Err(error) if error.is_retriable() || matches!(error, Error::Corrupt { .. }) => {
                        complain(&format!("{error}; retrying"));
                    }
                    Err(error) => self.fail(error.into()),
                },
                Some((record, ended)) = self.jobs.next() => {
                    // The limit goes down first, since the acknowledgement frees a place under it.
                    self.consumer.set_record_limit(Some(self.record_limit()));
                    self.finish(record, ended);
                }
                Some(printed) = self.reports.next() => printed.unwrap_or_else(|it| self.fail(it)),
                Some(result) = OptionFuture::from(emptied.as_mut()) => {
                    self.is_stopping = true;
                    result.unwrap_or_else(|error| self.fail(error.into()));
                }
                () = &mut signal => {
                    signal = Box::pin(stop::asked());
                    self.handle_signal(std::mem::replace(&mut has_signal, true));
                }
            }
        }
    }

    fn record_limit(&self) -> usize {
        let left = self.args.count.unwrap_or(usize::MAX).saturating_sub(self.started_count);
        // A command that cannot be started must cost only one record a delivery attempt.
        let concurrency = if self.started_count == 0 { 1 } else { self.args.concurrency.into() };
        if self.is_stopping { 0 } else { left.saturating_add(self.jobs.len()).min(concurrency) }
    }

    fn fail(&mut self, failure: Failure) {
        self.is_stopping = true;
        self.failure.get_or_insert(failure);
    }

    fn handle_signal(&mut self, is_second: bool) {
        self.is_stopping = true;
        let count = self.jobs.len();
        if count > 0 && is_second {
            self.kill.cancel();
            self.fail(Failure::failed(format!("interrupted; killed {count} running jobs")));
        } else if count > 0 {
            complain(&format!("waiting for {count} running jobs; a second signal kills them"));
        }
    }

    fn start(&mut self, record: ShareRecord) {
        let (args, consumer, kill) = (self.args, self.consumer, self.kill);
        if !self.is_stopping {
            match Job::start(&args.command, &record, args.admin.json) {
                Ok(job) => {
                    self.started_count += 1;
                    return self.jobs.push(Box::pin(async move {
                        let ended = tokio::select! {
                            ended = job.wait(args.job_timeout, kill) => ended,
                            ended = keep_locked(consumer, &record) => match ended {},
                        };
                        (record, ended)
                    }));
                }
                Err(failure) => self.fail(failure),
            }
        }
        consumer.set_record_limit(Some(0));
        consumer.acknowledge(&record, Acknowledgement::Release);
    }

    fn finish(&mut self, record: ShareRecord, ended: Ended) {
        let kind = ended.acknowledgement();
        let confirmation = self.consumer.acknowledge(&record, kind);
        let is_json = self.args.admin.json;
        self.reports.push(Box::pin(async move {
            let outcome = match kind {
                Acknowledgement::Accept => "accepted",
                Acknowledgement::Reject => "rejected",
                Acknowledgement::Release | Acknowledgement::Renew => "released",
            };
            let error = confirmation.await.err().map(|error| error.to_string());
            if is_json {
                let report = Report {
                    topic: record.topic.to_string(),
                    partition: record.partition,
                    offset: record.offset,
                    delivery_count: record.delivery_count,
                    outcome,
                    exit_code: ended.exit_code,
                    signal: ended.signal,
                    duration_ms: ended.duration.as_millis(),
                    error,
                };
                return print(&(serde_json::to_string(&report).map_err(Failure::failed)? + "\n"));
            }
            let job = name(&record);
            match error {
                Some(error) => complain(&format!(
                    "{job}: {ended}; the acknowledgement failed, so the job may run again: {error}"
                )),
                None if kind != Acknowledgement::Accept => {
                    complain(&format!("{job}: {ended}; {outcome}"))
                }
                None => {}
            }
            Ok(())
        }));
    }
}

fn name(record: &ShareRecord) -> String {
    let ShareRecord { record, delivery_count, .. } = record;
    let (topic, partition, offset) = (&record.topic, record.partition, record.offset);
    format!("{topic}-{partition}, offset {offset}, delivery {delivery_count}")
}

/// Renews the record's lock for as long as it is polled.
async fn keep_locked(consumer: &ShareConsumer, record: &ShareRecord) -> std::convert::Infallible {
    let mut has_failed = false;
    loop {
        sleep(consumer.lock_duration().unwrap_or(Duration::from_secs(15)) / 3).await;
        // A renewal also fails when another record of the partition has lost its lock.
        if let Err(error) = consumer.acknowledge(record, Acknowledgement::Renew).await
            && !std::mem::replace(&mut has_failed, true)
        {
            let job = name(record);
            complain(&format!("{job}: cannot renew the lock, so the job may run twice: {error}"));
        }
    }
}

/// Waits until the group has finished every record of the topic.
async fn wait_until_empty(
    admin: &Admin,
    consumer: &ShareConsumer,
    args: &WorkArgs,
) -> Result<(), Error> {
    // A group that is being created has no offsets to describe.
    while consumer.lock_duration().is_none() && admin.share_group(&args.group).await.is_err() {
        sleep(IDLE_CHECK).await;
    }
    let idle_since = Instant::now();
    loop {
        sleep(IDLE_CHECK).await;
        let cluster = admin.cluster();
        let topic = cluster.topic(&args.topic, false).await?;
        let offsets = admin.share_group_offsets(&args.group).await?;
        let lag = |partition: &TopicPartition| offsets.get(partition)?.as_ref().ok()?.lag;
        let all = topic.partitions.iter().map(|it| TopicPartition::new(&*topic.name, it.index));
        if all.clone().any(|partition| lag(&partition).is_some_and(|lag| lag > 0)) {
            continue;
        }
        // The lag is unknown until the group has stored a start offset for the partition.
        let unknown = all.filter(|partition| lag(partition).is_none());
        let list = |spec| cluster.list_offsets(unknown.clone(), spec, Isolation::ReadUncommitted);
        let (starts, ends) = (list(OffsetSpec::Beginning).await, list(OffsetSpec::End).await);
        let is_empty = starts.values().zip(ends.values()).all(
            |pair| matches!(pair, (Ok(Some(start)), Ok(Some(end))) if start.offset == end.offset),
        );
        let assigned = consumer.assignment();
        let has_no_records = idle_since.elapsed() > UNKNOWN_LAG_WAIT
            && unknown
                .clone()
                .all(|it| assigned.contains(&it) && !matches!(offsets.get(&it), Some(Err(_))))
            && ends.values().all(Result::is_ok);
        if is_empty || has_no_records {
            return Ok(());
        }
    }
}
