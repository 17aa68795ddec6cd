//! `synod queue …`. A queue is a share group with its topics.

pub(crate) mod configure;
mod dead;
mod decode;
mod delete;
mod describe;
mod filter;
mod job;
mod letter;
mod markers;
pub(crate) mod needs;
mod peek;
pub(crate) mod pending;
mod processes;
mod purge;
mod redrive;
mod redrive_args;
mod report;
mod reset;
mod search;
mod send;
pub(crate) mod settings;
mod single;
mod topics;
mod work;
mod work_group;

use std::process::ExitCode;

use clap::Subcommand;
use futures_util::future::LocalBoxFuture;

use super::group::args::{DescribeArgs, ListArgs, ResetArgs};
use crate::terminal::output::{Failure, conclude};
use crate::terminal::prompt::Confirmable;

/// What to do with queues.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum QueueCommand {
    /// Create a queue: a share group, its topic and its dead-letter topic
    Create(configure::CreateArgs),
    /// Change the ordering, retries, limits, partitions or dead-letter topic of a queue
    Alter(configure::AlterArgs),
    /// Stop delivering the jobs of a queue
    Pause(configure::PauseArgs),
    /// Deliver the jobs of a paused queue again
    Resume(configure::PauseArgs),
    /// Send one job to a queue
    Send(send::SendArgs),
    /// Show the oldest unfinished jobs of a queue, without taking them
    Peek(peek::PeekArgs),
    /// Show the state, attempts, worker and last error of one job
    Job(single::ShowArgs),
    /// Cancel a job that is delayed, waiting or in its backoff
    Cancel(Confirmable<single::JobArgs>),
    /// End the delay or the backoff of a job, so that it runs now
    Run(single::JobArgs),
    /// Run a command for each record of a queue
    Work(work::WorkArgs),
    /// List queues with their numbers of waiting, in-flight, retrying and dead records
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the partitions, members and configs of queues
    Describe(DescribeArgs),
    /// Reset the start offsets of a queue without members
    #[command(override_usage = "synod queue reset [OPTIONS] <--to*|--shift <N>> <GROUP>")]
    Reset(Confirmable<ResetArgs>),
    /// List and count the dead letters of a queue
    Dead(dead::DeadArgs),
    /// Move a queue's dead letters back to their topic
    Redrive(redrive_args::RedriveArgs),
    /// Move single dead letters back to their topic
    Retry(redrive_args::RetryArgs),
    /// Discard dead letters
    Discard(redrive_args::DiscardArgs),
    /// Drop all jobs of a queue, also while its workers are running
    Purge(purge::PurgeArgs),
    /// Delete queues without workers, and by default keep their topics
    Delete(delete::DeleteQueueArgs),
    /// Restore deleted queues
    Undelete(delete::UndeleteArgs),
}

impl QueueCommand {
    /// As [`ClientCommand::run`](crate::ClientCommand::run).
    pub fn run(self) -> LocalBoxFuture<'static, ExitCode> {
        Box::pin(async move { conclude(run(self).await) })
    }
}

pub(crate) async fn run(command: QueueCommand) -> Result<(), Failure> {
    match command {
        QueueCommand::Create(args) => configure::create(args).await,
        QueueCommand::Alter(args) => configure::alter(args).await,
        QueueCommand::Pause(args) => configure::set_paused(args, true).await,
        QueueCommand::Resume(args) => configure::set_paused(args, false).await,
        QueueCommand::Send(args) => Box::pin(send::run(args)).await,
        QueueCommand::Peek(args) => Box::pin(peek::run(args)).await,
        QueueCommand::Job(args) => Box::pin(single::show(args)).await,
        QueueCommand::Cancel(args) => Box::pin(single::cancel(args)).await,
        QueueCommand::Run(args) => Box::pin(single::run(args)).await,
        QueueCommand::Work(args) => Box::pin(work::run(args)).await,
        QueueCommand::List(args) => describe::list(args).await,
        QueueCommand::Describe(args) => describe::describe(args).await,
        QueueCommand::Reset(args) => reset::run(args).await,
        QueueCommand::Dead(args) => Box::pin(dead::run(args)).await,
        QueueCommand::Redrive(args) => redrive::run(args).await,
        QueueCommand::Retry(args) => redrive::retry(args).await,
        QueueCommand::Discard(args) => redrive::discard(args).await,
        QueueCommand::Purge(args) => purge::run(args).await,
        QueueCommand::Delete(args) => delete::delete(args).await,
        QueueCommand::Undelete(args) => delete::undelete(args).await,
    }
}
