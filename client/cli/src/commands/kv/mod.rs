//! The commands for keys, leases and locks. They speak etcd's API.

mod connection;
mod family;
mod keys;
mod lease;
mod lock;
mod locks;
mod snapshot;
mod snapshot_file;
mod store;

use std::process::ExitCode;

use clap::Subcommand;
use futures_util::future::BoxFuture;
pub use keys::KvCommand;
pub(crate) use keys::run as run_keys;
pub use lease::LeaseCommand;
pub(crate) use lease::run as run_lease;
pub use lock::LockArgs;
pub use store::StoreArgs;

use crate::terminal::output::{Failure, conclude};

/// A command for the store of keys.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum StoreCommand {
    /// Get, put, delete and watch keys in the key-value store
    #[command(subcommand)]
    Kv(KvCommand),
    /// Grant, renew and revoke leases in the key-value store
    #[command(subcommand)]
    Lease(LeaseCommand),
    /// Run a command while holding a lock
    Lock(LockArgs),
}

impl StoreCommand {
    /// As [`ClientCommand::run`](crate::ClientCommand::run).
    pub fn run(self) -> BoxFuture<'static, ExitCode> {
        Box::pin(async move {
            match self {
                Self::Kv(command) => conclude(keys::run(command).await),
                Self::Lease(command) => conclude(lease::run(command).await),
                Self::Lock(args) => lock::run(args).await.unwrap_or_else(|it| conclude(Err(it))),
            }
        })
    }
}

impl From<synod_etcd::Error> for Failure {
    fn from(error: synod_etcd::Error) -> Self {
        let origins = ["synod: ", "etcdserver: ", "mvcc: "];
        Self::failed(origins.iter().fold(&*error.message, |text, it| text.trim_start_matches(it)))
    }
}
