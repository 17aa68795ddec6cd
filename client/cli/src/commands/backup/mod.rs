//! `synod backup …`

mod args;
mod deletion;
mod inspect;
mod job;
mod restore;
mod show;

use std::process::ExitCode;
use std::time::{Duration, Instant};

pub use args::BackupCommand;
use args::CreateArgs;
use futures_util::future::LocalBoxFuture;
use inspect::ReadStore;
use serde::de::DeserializeOwned;
use synod_client::Error;
use synod_client::admin::Admin;
use synod_wire::backup::BackupCommand as Command;

use crate::terminal::output::{Failure, conclude};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a command that follows a job tolerates an unreachable cluster.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);

impl BackupCommand {
    /// As [`ClientCommand::run`](crate::ClientCommand::run).
    pub fn run(self) -> LocalBoxFuture<'static, ExitCode> {
        Box::pin(async move { conclude(run(self).await) })
    }

    /// As [`BackupCommand::run`], in a program that can read an object store without a cluster.
    pub fn run_with_stores(self, read: ReadStore) -> LocalBoxFuture<'static, ExitCode> {
        Box::pin(async move { conclude(dispatch(self, Some(read)).await) })
    }
}

pub(crate) async fn run(command: BackupCommand) -> Result<(), Failure> {
    dispatch(command, None).await
}

async fn dispatch(command: BackupCommand, read: Option<ReadStore>) -> Result<(), Failure> {
    match command {
        BackupCommand::Create(CreateArgs { name, wait, full, admin }) => {
            job::begin(&admin, Command::CreateBackup { name, full }, wait).await
        }
        BackupCommand::Restore(args) => Box::pin(restore::run(args)).await,
        BackupCommand::Topics(args) => inspect::topics(args, read).await,
        BackupCommand::Status(args) => {
            let status = send(&args.admin().await?, Command::ArchiveStatus).await?;
            args.report(status, show::print_status)
        }
        BackupCommand::Cancel(args) => job::cancel(&args).await,
        BackupCommand::List(args) => inspect::list(args, read).await,
        BackupCommand::Verify(args) => inspect::verify(args, read).await,
        BackupCommand::Delete(args) => deletion::delete(args).await,
        BackupCommand::Adopt(args) => deletion::adopt(args).await,
        BackupCommand::TakeOver(args) => deletion::take_over(args).await,
        BackupCommand::Cleanup(args) => deletion::cleanup(args).await,
        BackupCommand::ResumeRetention(args) => deletion::resume_retention(args).await,
    }
}

pub(crate) async fn send<T: DeserializeOwned>(
    admin: &Admin,
    command: Command,
) -> Result<T, Failure> {
    serde_json::from_str(&admin.backup_command(command).await?).map_err(Failure::failed)
}

/// Repeats a command that is safe to repeat while the controller fails over.
async fn send_again<T: DeserializeOwned>(admin: &Admin, command: Command) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match admin.backup_command(command.clone()).await {
            Err(error)
                if !matches!(error, Error::Broker { .. }) && began.elapsed() < OUTAGE_TIMEOUT =>
            {
                tokio::time::sleep(10 * POLL_INTERVAL).await
            }
            result => return serde_json::from_str(&result?).map_err(Failure::failed),
        }
    }
}
