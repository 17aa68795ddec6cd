//! `synod queue work`: runs a command for each record of a queue.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use futures_util::StreamExt;
use futures_util::future::{LocalBoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use synod_client::Error;
use synod_client::consumer::{
    Acknowledgement, AcknowledgementMode, ShareConfig, ShareConsumer, ShareRecord,
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::decode::DecodeOption;
use super::job::{Ended, Job, check_program};
use super::processes::Processes;
use super::report::{Reporter, name};
use super::work_group::{topics_to_work_on, wait_until_empty};
use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::arguments::topic_names::suggesting;
use crate::arguments::units::parse_time_limit;
use crate::records::Decoding;
use crate::terminal::output::{Failure, complain};
use crate::terminal::stop;

/// A second signal within this time is the same request. `timeout` signals both the worker and its
/// process group.
const SAME_SIGNAL: Duration = Duration::from_millis(250);

/// A lock is first renewed this early, because a failover keeps a renewed lock unconditionally.
const FIRST_RENEWAL: Duration = Duration::from_millis(500);

const HELP: &str = "\
The command is run without a shell. It gets the record's value on standard
input, and the rest in SYNOD_JOB_TOPIC, _PARTITION, _OFFSET, _TIMESTAMP,
_DELIVERY_COUNT, _KEY, _KEY_BASE64, _HEADERS (JSON) and _HEADER_<NAME>.

Exit code 0 accepts the record, 65 rejects it, and any other releases it for
another attempt. SIGINT or SIGTERM lets the running jobs finish; a second signal
kills them and releases their records.

Examples:
  synod queue work mail --concurrency 8 -- ./send-mail
  synod queue work audit --until-empty -- sh -c 'cat; echo'";

/// Arguments of `queue work`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct WorkArgs {
    /// Name of an existing queue, or with --group one of its topics
    #[arg(add = complete::groups())]
    queue: String,
    /// Command to run for each record
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
    /// Take the jobs of this queue from only one topic, which the first argument names
    #[arg(short, long, value_name = "QUEUE", add = complete::groups())]
    group: Option<String>,
    /// Run up to this many jobs at a time
    #[arg(
        short = 'j',
        long,
        value_name = "N",
        default_value = "1",
        value_parser = clap::value_parser!(u16).range(1..)
    )]
    concurrency: u16,
    /// Exit once the queue has no unfinished jobs
    #[arg(short = 'e', long, alias = "exit")]
    until_empty: bool,
    /// Exit after this many jobs
    #[arg(short, long, value_name = "N")]
    count: Option<usize>,
    /// Kill a job and release its record after this time, such as 5m [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse_time_limit)]
    job_timeout: Option<Duration>,
    #[command(flatten)]
    decode: DecodeOption,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: WorkArgs) -> Result<(), Failure> {
    check_program(&args.command)?;
    let admin = args.admin.admin().await?;
    let cluster = admin.cluster();
    let group = args.group.as_deref().unwrap_or(&args.queue);
    let chosen = args.group.is_some().then_some(args.queue.as_str());
    let topics = &topics_to_work_on(&admin, group, chosen).await?;
    for topic in topics {
        suggesting(cluster, topic, cluster.topic(topic, false).await).await?;
    }
    let (notes_errors, is_json) = (admin.has_job_commands().await?, args.admin.json);
    let config = ShareConfig::new(group)
        .acknowledgement_mode(AcknowledgementMode::Explicit)
        .record_limit(Some(0));
    let consumer = ShareConsumer::new(cluster.clone(), config)?;
    consumer.subscribe(topics.iter().map(String::as_str));
    let (kill, processes) = (CancellationToken::new(), Processes::new());
    let reads_configs = &std::cell::Cell::new(true);
    let reporter = Reporter {
        admin: &admin,
        consumer: &consumer,
        group,
        notes_errors,
        reads_configs,
        is_json,
    };
    let result = tokio::select! {
        result = Worker::new(&args, topics, reporter, &processes, &kill).run() => result,
        never = processes.reap_orphans() => match never {},
    };
    let interrupted = async {
        sleep(SAME_SIGNAL).await;
        stop::asked().await;
    };
    tokio::select! {
        _ = consumer.close() => result,
        () = interrupted => Err(Failure::failed("interrupted before the worker left its group")),
    }
}

struct Worker<'a> {
    args: &'a WorkArgs,
    topics: &'a BTreeSet<String>,
    consumer: &'a ShareConsumer,
    reporter: Reporter<'a>,
    processes: &'a Processes,
    kill: &'a CancellationToken,
    jobs: FuturesUnordered<LocalBoxFuture<'a, (ShareRecord, Ended)>>,
    /// Jobs that have ended, until the broker has responded to their acknowledgement.
    reports: FuturesUnordered<LocalBoxFuture<'a, Result<(), Failure>>>,
    started_count: usize,
    is_stopping: bool,
    failure: Option<Failure>,
}

impl<'a> Worker<'a> {
    fn new(
        args: &'a WorkArgs,
        topics: &'a BTreeSet<String>,
        reporter: Reporter<'a>,
        processes: &'a Processes,
        kill: &'a CancellationToken,
    ) -> Self {
        let (jobs, reports) = Default::default();
        let (started_count, is_stopping, failure) = (0, false, None);
        Self {
            args,
            topics,
            consumer: reporter.consumer,
            reporter,
            processes,
            kill,
            jobs,
            reports,
            started_count,
            is_stopping,
            failure,
        }
    }

    async fn run(mut self) -> Result<(), Failure> {
        let mut signal = Box::pin(stop::asked());
        let mut signalled_at = None;
        let mut emptied = None;
        let decoding = self.args.decode.decoding(self.reporter.admin, false)?;
        loop {
            self.consumer.set_record_limit(Some(self.record_limit()));
            let is_idle = self.jobs.is_empty() && self.reports.is_empty();
            if is_idle && self.record_limit() == 0 {
                return self.failure.map_or(Ok(()), Err);
            }
            let Reporter { admin, group, .. } = self.reporter;
            let new = || Box::pin(wait_until_empty(admin, self.consumer, group, self.topics));
            emptied = (is_idle && self.args.until_empty).then(|| emptied.unwrap_or_else(new));
            tokio::select! {
                polled = self.consumer.poll(Duration::MAX) => match polled {
                    Ok(records) => {
                        for mut record in records {
                            self.decode(&decoding, &mut record).await;
                            self.start(record);
                        }
                    }
                    Err(error) if error.is_retriable() || matches!(error, Error::Corrupt { .. }) => {
                        complain(&format!("{error}; retrying"));
                    }
                    Err(error) => self.fail(error.into()),
                },
                Some((record, ended)) = self.jobs.next() => {
                    self.reports.push(Box::pin(self.reporter.finish(record, ended)));
                }
                Some(printed) = self.reports.next() => printed.unwrap_or_else(|it| self.fail(it)),
                Some(result) = OptionFuture::from(emptied.as_mut()) => {
                    self.is_stopping = true;
                    result.unwrap_or_else(|error| self.fail(error.into()));
                }
                () = &mut signal => {
                    signal = Box::pin(stop::asked());
                    if signalled_at.is_none_or(|at: Instant| at.elapsed() >= SAME_SIGNAL) {
                        self.handle_signal(signalled_at.replace(Instant::now()).is_some());
                    }
                }
            }
        }
    }

    fn record_limit(&self) -> usize {
        let left = self.args.count.unwrap_or(usize::MAX).saturating_sub(self.started_count);
        // A command that cannot be started must hold up only one record.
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

    /// Without the registry the worker stops, and the job is not counted as delivered.
    async fn decode(&mut self, decoding: &Decoding, record: &mut ShareRecord) {
        match decoding.decode_record(&mut record.record).await {
            Ok(None) => {}
            Ok(Some(reason)) => {
                complain(&format!("{}: {reason}; passing it on unchanged", name(record)))
            }
            Err(error) => self.fail(Failure::failed(error)),
        }
    }

    fn start(&mut self, record: ShareRecord) {
        let (args, consumer, kill) = (self.args, self.consumer, self.kill);
        if !self.is_stopping {
            match Job::start(&args.command, &record, args.admin.json, self.processes) {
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
        consumer.release_unused(&record);
    }
}

/// Renews the record's lock for as long as it is polled.
async fn keep_locked(consumer: &ShareConsumer, record: &ShareRecord) -> std::convert::Infallible {
    let (mut has_failed, mut longest) = (false, FIRST_RENEWAL);
    loop {
        let interval = consumer.lock_duration().unwrap_or(Duration::from_secs(15)) / 3;
        sleep(interval.min(std::mem::replace(&mut longest, Duration::MAX))).await;
        // A renewal also fails when another record of the partition has lost its lock.
        if let Err(error) = consumer.acknowledge(record, Acknowledgement::Renew).await
            && !std::mem::replace(&mut has_failed, true)
        {
            let job = name(record);
            complain(&format!("{job}: cannot renew the lock, so the job may run twice: {error}"));
        }
    }
}
