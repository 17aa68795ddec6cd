//! The commands of the `synod` binary that talk to a cluster, for any Kafka-compatible one.
//!
//! The binary flattens [`ClientCommand`] into its own command line and runs it on its runtime. Exit
//! codes: 0 done, 1 the operation failed, 2 the command line is wrong.

mod access;
mod acl;
mod apply;
mod ask;
mod cluster;
mod cluster_config;
mod cluster_connections;
mod cluster_quorum;
mod command_line;
mod complete;
mod connect;
mod consume;
mod copying;
mod deadline;
mod diagnostics;
mod doctor;
mod each;
mod each_broker;
mod embedded;
mod format;
mod group;
mod group_config;
mod group_run;
mod health;
mod http;
mod input;
mod json;
mod kv;
mod mirror;
mod moves;
mod operate;
mod output;
mod place;
mod placement;
mod principal;
mod produce;
mod profile;
#[doc(hidden)]
pub mod progress;
mod properties;
mod queue;
mod quota;
mod reassign;
#[doc(hidden)]
pub mod records;
mod recover;
mod replace;
#[doc(hidden)]
pub mod reports;
mod retention;
mod schedule;
mod sizes;
mod stop;
mod stuck;
mod survey;
mod time;
mod toml_text;
mod topic;
mod topic_alter;
mod topic_deleted;
mod topic_names;
mod topic_run;
mod transaction;
mod units;
mod user;
mod watch;

use std::pin::Pin;
use std::process::ExitCode;

use clap::Subcommand;

pub use crate::text_of_file;
pub use access::{Access, config_from_file};
pub use acl::AclCommand;
pub use cluster::ClusterCommand;
pub use cluster_config::OtherSettings;
pub use command_line::{
    CommandError, CommandHelp, CommandLine, CommandOutput, Effect, ErrorKind, Parameter,
};
pub use connect::{AdminArgs, Connect};
pub use consume::{ConsumeArgs, GroupProtocol, Isolation};
pub use diagnostics::{Diagnostic, DiagnosticsArgs};
pub use doctor::DoctorArgs;
pub use group::GroupCommand;
pub use kv::{KvCommand, LeaseCommand, LockArgs, StoreArgs, StoreCommand};
pub use mirror::MirrorCommand;
pub use output::escaped_json;
pub use produce::ProduceArgs;
pub use profile::ProfileArgs;
pub use properties::{Property, read_properties};
pub use queue::QueueCommand;
pub use quota::QuotaCommand;
pub use replace::replace_file;
pub use schedule::ScheduleArgs;
pub use toml_text::{text_of_toml, toml_error};
// The released name.
#[doc(hidden)]
pub use toml_text::toml_error as mistake_in_toml;
pub use topic::TopicCommand;
#[doc(hidden)]
pub use topic_names::suggesting;
pub use transaction::TransactionCommand;
pub use units::plain_setting_value;
pub use user::UserCommand;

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
    pub async fn run(self) -> ExitCode {
        // Boxing compiles these two with this crate's optimization instead of the caller's.
        type Boxed = Pin<Box<dyn Future<Output = Result<(), output::Failure>>>>;
        fn produce(args: ProduceArgs) -> Boxed {
            Box::pin(produce::run(args))
        }
        fn consume(args: ConsumeArgs) -> Boxed {
            Box::pin(consume::run(args))
        }
        let result = match self {
            Self::Topic(command) => topic_run::run(command).await,
            Self::Produce(args) => produce(args).await,
            Self::Consume(args) => consume(args).await,
            Self::Group(command) => group_run::run(command).await,
            Self::Transaction(command) => transaction::run(command).await,
            Self::Cluster(command) => cluster::run(command).await,
            Self::Doctor(args) => doctor::run(&args).await,
        };
        output::conclude(result)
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
    pub async fn run(self) -> ExitCode {
        output::conclude(match self {
            Self::User(command) => user::run(command).await,
            Self::Acl(command) => acl::run(command).await,
            Self::Quota(command) => quota::run(command).await,
            Self::Profile(args) => profile::run(args),
        })
    }
}
