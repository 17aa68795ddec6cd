//! `synod mirror …`. A mirror copies another cluster's topics with their offsets.

mod compare;
mod configure;
mod copy_back;
mod import_users;
mod promote;
mod rewind;
mod source;
pub(crate) mod status;
mod verify;

use std::process::ExitCode;

use clap::Subcommand;
use futures_util::future::BoxFuture;
use synod_wire::mirror::MirrorOperation;

use crate::terminal::output::{Failure, conclude};

/// What to do with mirrors.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum MirrorCommand {
    /// Show what a mirror of a cluster would copy, and what it would not
    Check(configure::CheckArgs),
    /// Start copying another cluster's topics, group offsets, ACLs and quotas
    Create(configure::CreateArgs),
    /// Change what a mirror copies, its rate, or its source's address
    Alter(configure::AlterArgs),
    /// Show the lag of mirrors, and what is stuck
    #[command(visible_alias = "list")]
    Status(status::StatusArgs),
    /// Compare a mirror with its source, record by record
    Verify(verify::VerifyArgs),
    /// Stop reading from the source
    Pause(configure::NameArgs),
    /// Continue reading from the source, and cancel a promotion that is not complete
    Resume(configure::NameArgs),
    /// Make topics writable as soon as they have all of the source's records
    Promote(promote::PromoteArgs),
    /// Make topics writable now, without the records that are not copied yet
    Failover(promote::PromoteArgs),
    /// Save and cut off the records of a topic that a reversed mirror's source lacks
    Rewind(rewind::RewindArgs),
    /// Copy new records and group offsets back to Apache Kafka, at the same offsets
    CopyBack(copy_back::CopyBackArgs),
    /// Import SCRAM users from a dump of Apache Kafka's metadata log
    ImportUsers(import_users::ImportArgs),
    /// Delete a mirror. Its promoted topics stay
    Delete(configure::DeleteArgs),
}

impl MirrorCommand {
    /// As [`ClientCommand::run`](crate::ClientCommand::run).
    pub fn run(self) -> BoxFuture<'static, ExitCode> {
        Box::pin(async move { conclude(run(self).await) })
    }
}

pub(crate) async fn run(command: MirrorCommand) -> Result<(), Failure> {
    match command {
        MirrorCommand::Check(args) => configure::check(args).await,
        MirrorCommand::Create(args) => configure::create(args).await,
        MirrorCommand::Alter(args) => configure::alter(args).await,
        MirrorCommand::Status(args) => status::run(args).await,
        MirrorCommand::Verify(args) => Box::pin(verify::run(args)).await,
        MirrorCommand::Pause(args) => args.run(MirrorOperation::Pause, "paused").await,
        MirrorCommand::Resume(args) => args.run(MirrorOperation::Resume, "resumed").await,
        MirrorCommand::Promote(args) => promote::promote(args).await,
        MirrorCommand::Failover(args) => promote::fail_over(args).await,
        MirrorCommand::Rewind(args) => Box::pin(rewind::run(args)).await,
        MirrorCommand::CopyBack(args) => Box::pin(copy_back::run(args)).await,
        MirrorCommand::ImportUsers(args) => import_users::run(args).await,
        MirrorCommand::Delete(args) => configure::delete(args).await,
    }
}
