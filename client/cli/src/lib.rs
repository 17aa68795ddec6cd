//! The commands of the `synod` binary that talk to a cluster, for any Kafka-compatible one.
//!
//! The binary flattens [`ClientCommand`] into its own command line and runs it on its runtime. Exit
//! codes: 0 done, 1 the operation failed, 2 the command line is wrong.

// Requests are built so that they stay valid when the codec's messages gain fields.
#![allow(clippy::needless_update)]

mod access;
mod arguments;
mod command_line;
mod commands;
mod files;
mod inspection;
mod reassignment;
#[allow(missing_docs, reason = "what names and types say is not repeated")]
pub mod records;
mod registry;
#[allow(missing_docs, reason = "what names and types say is not repeated")]
pub mod reports;
mod terminal;

use std::process::ExitCode;

pub use access::admin_args::AdminArgs;
pub use access::connect::Connect;
pub use access::{Access, config_from_file};
pub use arguments::schedule::ScheduleArgs;
pub use arguments::topic_names::suggesting;
pub use arguments::units::plain_setting_value;
use clap::Subcommand;
pub use command_line::{
    CommandError, CommandHelp, CommandLine, CommandOutput, Effect, ErrorKind, Parameter,
};
pub use commands::access_key::AccessKeyCommand;
pub use commands::acl::AclCommand;
pub use commands::apply::ApplyCommand;
pub use commands::backup::BackupCommand;
pub use commands::cluster::ClusterCommand;
pub use commands::cluster::config::OtherSettings;
pub use commands::cluster::plan::OperationPlan;
pub use commands::consume::{ConsumeArgs, GroupProtocol, Isolation};
pub use commands::diagnostics::{Diagnostic, DiagnosticsArgs};
pub use commands::doctor::args::DoctorArgs;
pub use commands::doctor::findings;
pub use commands::group::args::GroupCommand;
pub use commands::kv::{KvCommand, LeaseCommand, LockArgs, StoreArgs, StoreCommand};
pub use commands::mirror::MirrorCommand;
pub use commands::produce::ProduceArgs;
pub use commands::profile::ProfileArgs;
pub use commands::queue::QueueCommand;
pub use commands::quota::QuotaCommand;
pub use commands::schema::SchemaCommand;
pub use commands::topic::args::TopicCommand;
pub use commands::transaction::TransactionCommand;
pub use commands::user::UserCommand;
use commands::{
    acl, cluster, consume, doctor, group, produce, profile, quota, topic, transaction, user,
};
pub use files::atomic_file::replace_file;
pub use files::owner::create_files_as_broker;
pub use files::properties::{Property, read_properties};
pub use files::toml_text::{text_of_toml, toml_error};
use futures_util::future::{BoxFuture, LocalBoxFuture};
pub use inspection::features::TopicFeatures;
pub use inspection::trend::LagHistory;
pub use registry::EncodeOptions;
pub use synod_client::text_of_file;

pub use terminal::cells::summary;
use terminal::output;
pub use terminal::output::escaped_json;
pub use terminal::{amounts, progress};

/// A command that talks to a cluster.
#[derive(Debug, Subcommand)]
pub enum ClientCommand {
    /// Create, inspect, change and delete topics
    #[command(subcommand, alias = "topics")]
    Topic(TopicCommand),
    /// Produce records, one per line of standard input or of a file
    Produce(ProduceArgs),
    /// Consume records and print them
    Consume(ConsumeArgs),
    /// List, inspect, reset and delete consumer groups
    #[command(subcommand, alias = "groups")]
    Group(GroupCommand),
    /// List, inspect and abort transactions
    #[command(subcommand)]
    Transaction(TransactionCommand),
    /// Inspect the cluster; drain, replace and decommission brokers
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Diagnose problems with advertised addresses, clocks, disks and versions
    Doctor(DoctorArgs),
}

impl ClientCommand {
    /// Runs the command to its end and says how the process should exit. Results go to standard
    /// output; errors go to standard error, one line each.
    pub fn run(self) -> LocalBoxFuture<'static, ExitCode> {
        // An `async fn` would be compiled again, with all commands, in each package that awaits it.
        Box::pin(async move {
            let result = match self {
                Self::Topic(command) => topic::run(command).await,
                Self::Produce(args) => produce::run(args).await,
                Self::Consume(args) => consume::run(args).await,
                Self::Group(command) => group::run(command).await,
                Self::Transaction(command) => transaction::run(command).await,
                Self::Cluster(command) => cluster::run(command).await,
                Self::Doctor(args) => doctor::run(&args).await,
            };
            output::conclude(result)
        })
    }
}

/// A command about who may do what.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum SecurityCommand {
    /// Manage SCRAM users and their passwords
    #[command(subcommand)]
    User(UserCommand),
    /// Manage ACLs
    #[command(subcommand)]
    Acl(AclCommand),
    /// Manage quotas for users, client ids and IP addresses
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// Manage named connection profiles (brokers, TLS and credentials)
    #[command(arg_required_else_help = true)]
    Profile(ProfileArgs),
}

impl SecurityCommand {
    /// As [`ClientCommand::run`].
    pub fn run(self) -> BoxFuture<'static, ExitCode> {
        Box::pin(async move {
            output::conclude(match self {
                Self::User(command) => user::run(command).await,
                Self::Acl(command) => acl::run(command).await,
                Self::Quota(command) => quota::run(command).await,
                Self::Profile(args) => profile::run(args),
            })
        })
    }
}
