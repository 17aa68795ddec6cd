//! `synod queue …`. A queue is a share group with its topics.

pub(crate) mod configure;
mod describe;
mod job;
mod letter;
pub(crate) mod pending;
mod processes;
mod purge;
mod redrive;
mod report;
mod reset;
mod work;
mod work_group;

use std::process::ExitCode;

use clap::Subcommand;
use futures_util::future::LocalBoxFuture;

use super::group::args::{DeleteArgs, DescribeArgs, ListArgs, ResetArgs};
use crate::terminal::output::{Failure, conclude};

/// What to do with queues.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum QueueCommand {
    /// Create a queue: a share group, its topic and its dead-letter topic
    Create(configure::CreateArgs),
    /// Change the ordering, retries or dead-letter topic of a queue
    Alter(configure::AlterArgs),
    /// Run a command for each record of a queue
    Work(work::WorkArgs),
    /// List queues with their numbers of waiting, in-flight, retrying and dead records
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the partitions, members and configs of queues
    Describe(DescribeArgs),
    /// Reset the start offsets of a queue without members
    #[command(override_usage = "synod queue reset [OPTIONS] <--to*|--shift <N>> <GROUP>")]
    Reset(ResetArgs),
    /// Move a queue's dead letters back to their topic
    Redrive(redrive::RedriveArgs),
    /// Move single dead letters back to their topic
    Retry(redrive::LettersArgs),
    /// Discard single dead letters
    Discard(redrive::LettersArgs),
    /// Drop all jobs of a queue, also while its workers are running
    Purge(purge::PurgeArgs),
    /// Delete queues without members and their group configs, but not their topics
    Delete(DeleteArgs),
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
        QueueCommand::Work(args) => Box::pin(work::run(args)).await,
        QueueCommand::List(args) => describe::list(args).await,
        QueueCommand::Describe(args) => describe::describe(args).await,
        QueueCommand::Reset(args) => reset::run(args).await,
        QueueCommand::Redrive(args) => redrive::run(args).await,
        QueueCommand::Retry(args) => redrive::run_single(args, false).await,
        QueueCommand::Discard(args) => redrive::run_single(args, true).await,
        QueueCommand::Purge(args) => purge::run(args).await,
        QueueCommand::Delete(args) => configure::delete(args).await,
    }
}
