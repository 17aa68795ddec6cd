//! `synod queue job`, `cancel` and `run`

use clap::Args;
use synod_client::admin::Admin;
use synod_client::consumer::ConsumerRecord;
use synod_wire::job_id::JobId;
use synod_wire::jobs::{Command, JobProgress, JobState, Queue};
use synod_wire::security::Escaped;

use super::decode::DecodeOption;
use super::letter::{header, origin, reason};
use super::search::{Found, JobName, Search};
use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::commands::topic::scheduled;
use crate::reports::{DescribedJob, JobPosition, QueueJob};
use crate::terminal::cells::{excerpt, time_text};
use crate::terminal::output::{Failure, print};
use crate::terminal::prompt::{self, Confirmable};

/// Arguments of a command about one job.
#[derive(Debug, Args)]
pub struct JobArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    group: String,
    /// Id of the job, or its position as [[TOPIC:]PARTITION:]OFFSET
    #[arg(value_parser = JobName::parse)]
    job: JobName,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `queue job`.
#[derive(Debug, Args)]
pub struct ShowArgs {
    #[command(flatten)]
    decode: DecodeOption,
    #[command(flatten)]
    args: JobArgs,
}

pub(super) async fn show(ShowArgs { decode, args }: ShowArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let mut job = describe(&admin, &args).await?;
    decode.apply(&admin, [&mut job.record.0].into_iter()).await?;
    args.admin.report(job, print_job)
}

pub(super) async fn cancel(Confirmable { yes, args }: Confirmable<JobArgs>) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let mut job = describe(&admin, &args).await?;
    prompt::confirm_on_terminal(yes, "The job will not run again.")?;
    let at = JobPosition::of(&job.record.0);
    match job.state() {
        JobState::Delayed => scheduled::cancel(&admin, &at).await?,
        JobState::Waiting | JobState::Retrying => {
            let (queue, partition, offset) = locate(&args.group, &at);
            let cancel = Command::CancelJob { queue, partition, offset };
            if !admin.job_command::<bool>(&at.topic, &cancel).await? {
                return Err(rejection(
                    "cancelled",
                    "discard",
                    &args,
                    &describe(&admin, &args).await?,
                ));
            }
        }
        _ => return Err(rejection("cancelled", "discard", &args, &job)),
    }
    job.progress = Some(JobProgress::default());
    args.admin.report(job, |job| print(&format!("cancelled job {}\n", job.id)))
}

pub(super) async fn run(args: JobArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let mut job = describe(&admin, &args).await?;
    match job.state() {
        JobState::Delayed => scheduled::make_due(&admin, &job.record.0).await?,
        JobState::Retrying => {
            let (queue, partition, offset) = locate(&args.group, &JobPosition::of(&job.record.0));
            admin
                .job_command::<()>(&args.group, &Command::RunJob { queue, partition, offset })
                .await?;
        }
        JobState::Waiting => {}
        _ => return Err(rejection("run", "retry", &args, &job)),
    }
    let waiting = |old| JobProgress { state: JobState::Waiting, until_ms: None, ..old };
    job.progress = job.progress.map(waiting);
    args.admin.report(job, |job| print(&format!("job {} is due, and waits for a worker\n", job.id)))
}

/// `alternative` is the command that does the same for a dead letter.
fn rejection(done: &str, alternative: &str, args: &JobArgs, job: &DescribedJob) -> Failure {
    let advice = match &job.dead_letter {
        Some(JobPosition { topic, partition, offset }) => format!(
            "; use `synod queue {alternative} {} {partition}:{offset} --from {topic}`",
            args.group
        ),
        None => String::new(),
    };
    Failure::failed(format!(
        "the job cannot be {done}, because it is {}{advice}",
        job.state().name()
    ))
}

fn locate(group: &str, at: &JobPosition) -> (Queue, u32, u64) {
    let queue = Queue { group: group.into(), topic: at.topic.clone() };
    (queue, at.partition.cast_unsigned(), at.offset.cast_unsigned())
}

async fn describe(
    admin: &Admin,
    JobArgs { group, job: name, .. }: &JobArgs,
) -> Result<DescribedJob, Failure> {
    let mut search = Search::new(admin, group).await?;
    match search.find(name).await? {
        Found::Letter(letter) => Ok(DescribedJob::new(admin, letter.clone()).await?.dead(&letter)),
        Found::Delayed(record) => {
            let schedule = scheduled::schedule_at(admin, &JobPosition::of(&record)).await?;
            let progress = schedule.records.first().map(|pending| JobProgress {
                state: JobState::Delayed,
                attempts: Some(0),
                until_ms: Some(pending.due_ms.cast_signed()),
                ..JobProgress::default()
            });
            let progress = Some(progress.unwrap_or_default());
            Ok(DescribedJob { progress, ..DescribedJob::new(admin, record).await? })
        }
        Found::Queued(record) => {
            let mut job = describe_queued(admin, group, record).await?;
            if let (JobName::Id(id), JobState::Finished) = (name, job.state())
                && let Some(copy) = search.redriven(&job.record.0, *id).await?
            {
                job = describe_queued(admin, group, copy).await?;
            }
            if job.state() != JobState::Finished {
                return Ok(job);
            }
            let QueueJob(record) = &job.record;
            let is_own = |letter: &ConsumerRecord| {
                let id = JobId::in_headers(&letter.headers);
                origin(letter, group).is_some_and(|(_, offset)| offset == record.offset)
                    && id.is_some_and(|id| id.to_string() == job.id)
            };
            Ok(match search.pending_letter(&is_own).await? {
                Some(letter) => job.dead(&letter),
                None => job,
            })
        }
    }
}

async fn describe_queued(
    admin: &Admin,
    group: &str,
    record: ConsumerRecord,
) -> Result<DescribedJob, Failure> {
    let mut job = DescribedJob::new(admin, record).await?;
    add_progress(admin, group, std::slice::from_mut(&mut job)).await?;
    Ok(job)
}

/// Asks where jobs in the queue's topics stand, and names their workers.
pub(super) async fn add_progress(
    admin: &Admin,
    group: &str,
    jobs: &mut [DescribedJob],
) -> Result<(), Failure> {
    let place = |job: &DescribedJob| (job.record.0.topic.clone(), job.record.0.partition);
    let mut sorted = Vec::from_iter(jobs.iter_mut());
    sorted.sort_by_key(|job| place(job));
    for jobs in sorted.chunk_by_mut(|a, b| place(a) == place(b)) {
        let (queue, partition, _) = locate(group, &JobPosition::of(&jobs[0].record.0));
        let offsets = jobs.iter().map(|job| job.record.0.offset.cast_unsigned()).collect();
        let all: Vec<JobProgress> =
            admin.job_command(group, &Command::DescribeJobs { queue, partition, offsets }).await?;
        jobs.iter_mut().zip(all).for_each(|(job, progress)| job.progress = Some(progress));
    }
    let workers =
        Vec::from_iter(jobs.iter_mut().filter_map(|job| job.progress.as_mut()?.worker.as_mut()));
    if !workers.is_empty() {
        let members = admin.share_group(group).await?.members;
        for worker in workers {
            if let Some(member) = members.iter().find(|member| member.id == *worker) {
                *worker = format!("{} at {} ({})", member.client_id, member.host, member.id);
            }
        }
    }
    Ok(())
}

impl DescribedJob {
    pub(super) async fn new(
        admin: &Admin,
        record: ConsumerRecord,
    ) -> Result<DescribedJob, Failure> {
        let topic = admin.cluster().topic(&record.topic, false).await?.id;
        let (partition, offset) = (record.partition.cast_unsigned(), record.offset.cast_unsigned());
        let id = JobId::in_headers(&record.headers)
            .unwrap_or_else(|| JobId::at(topic, partition, offset));
        Ok(DescribedJob {
            record: QueueJob(record),
            id: id.to_string(),
            progress: None,
            dead_letter: None,
        })
    }

    /// Without a known progress, it is an unfinished job on Apache Kafka.
    pub fn state(&self) -> JobState {
        self.progress.as_ref().map_or(JobState::Waiting, |progress| progress.state)
    }

    fn dead(self, letter: &ConsumerRecord) -> DescribedJob {
        let progress = JobProgress {
            state: JobState::Dead,
            attempts: header(letter, "delivery.count").and_then(|count| count.parse().ok()),
            error: reason(letter).map(Into::into),
            ..JobProgress::default()
        };
        DescribedJob {
            progress: Some(progress),
            dead_letter: Some(JobPosition::of(letter)),
            ..self
        }
    }

    /// Labels and values of all that is known, apart from its content.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let JobProgress { state, attempts, until_ms, worker, error } =
            self.progress.clone().unwrap_or_default();
        let text =
            |JobPosition { topic, partition, offset }: &_| format!("{topic}:{partition}:{offset}");
        let until = match state {
            JobState::Running => "lock ends",
            JobState::Retrying => "next retry",
            _ => "due",
        };
        let sessionless = || (state == JobState::Running).then(|| "an HTTP or SQS client".into());
        let all = [
            ("id", Some(self.id.clone())),
            ("state", Some(state.name().into())),
            ("position", Some(text(&JobPosition::of(&self.record.0)))),
            ("sent", time_text(self.record.0.timestamp)),
            ("attempts", attempts.map(|count| count.to_string())),
            (until, until_ms.and_then(time_text)),
            ("worker", worker.or_else(sessionless)),
            ("dead letter", self.dead_letter.as_ref().map(text)),
            ("last error", error),
        ];
        all.into_iter().filter_map(|(label, value)| Some((label, value?))).collect()
    }
}

fn print_job(job: &DescribedJob) -> Result<(), Failure> {
    let QueueJob(record) = &job.record;
    let content = [("key", &record.key), ("value", &record.value)];
    let content =
        content.into_iter().filter_map(|(label, part)| Some((label, excerpt(part.as_ref()?))));
    for (label, value) in job.facts().into_iter().chain(content) {
        for (index, line) in value.lines().enumerate() {
            print(&format!("{:12} {}\n", if index == 0 { label } else { "" }, Escaped(line)))?;
        }
    }
    Ok(())
}
