//! `synod topic …`

use std::time::Duration;

use clap::{Args, Subcommand};

use crate::access::admin_args::AdminArgs;
use crate::access::connect::parse_timeout;
use crate::arguments::complete;
use crate::arguments::units::parse_setting;
use crate::commands::consume::ConsumeArgs;
use crate::commands::produce::ProduceArgs;
use crate::commands::reassignments::MoveArgs;

/// What to do with topics.
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create topics
    Create(CreateArgs),
    /// List topics and their sizes
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the partitions, leaders, offsets and settings of topics
    Describe(DescribeArgs),
    /// Change the settings or the replication factor of a topic
    #[command(alias = "alter-config")]
    #[command(override_usage = "synod topic alter [OPTIONS] <--set|--unset|-r> <TOPIC>")]
    Alter(AlterArgs),
    /// Add partitions to a topic
    AddPartitions(AddPartitionsArgs),
    /// Reassign partitions to other brokers
    #[command(name = "reassign", alias = "move")]
    Move(MoveArgs),
    /// Delete topics and all their records
    Delete(DeleteArgs),
    /// Restore deleted topics with their records, settings, group offsets, queues and schedules
    Undelete(UndeleteArgs),
    /// Erase deleted topics now to free their disk space; they can no longer be restored
    Purge(PurgeArgs),
    /// Delete the records before an offset
    Trim(TrimArgs),
    /// List the records that a scheduled topic holds, those that are due first
    Pending(super::scheduled::PendingArgs),
    /// Cancel a pending record of a scheduled topic
    Cancel(super::scheduled::CancelArgs),
    /// Create and update topics from a file, after showing the changes for confirmation
    Apply(ApplyArgs),
    /// Produce records; the same as synod produce
    #[command(hide = true)]
    Produce(ProduceArgs),
    /// Consume records; the same as synod consume
    #[command(hide = true)]
    Consume(ConsumeArgs),
}

/// Arguments of `topic create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Names of the new topics
    #[arg(required = true, value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Number of partitions [default: the broker's default]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: Option<i32>,
    /// Number of replicas of each partition [default: the broker's default]
    #[arg(
        short,
        long = "replication-factor",
        visible_alias = "replicas",
        value_name = "N",
        value_parser = clap::value_parser!(i16).range(1..)
    )]
    pub replicas: Option<i16>,
    /// Topic setting, such as retention.ms=7d or segment.bytes=1GiB; may be repeated
    #[arg(short, long, alias = "topic-config")]
    #[arg(value_name = "NAME=VALUE", value_parser = parse_setting)]
    pub config: Vec<(String, String)>,
    /// Succeed if the topic already exists
    #[arg(long, visible_alias = "if-not-exist")]
    pub if_not_exists: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `topic list`.
#[derive(Debug, Args)]
#[command(after_help = "\
SIZE counts one replica of each partition. It is unknown without the Describe
permission on the cluster, or if all replicas of a partition are offline.")]
pub struct ListArgs {
    /// Topics to list [default: all]
    #[arg(value_name = "TOPIC", add = complete::topics())]
    pub topics: Vec<String>,
    /// Treat the names as regular expressions that must match a whole topic name
    #[arg(short, long, requires = "topics")]
    pub regex: bool,
    /// Include internal topics
    #[arg(short, long)]
    pub internal: bool,
    /// List the deleted topics that can still be restored
    #[arg(long, conflicts_with = "internal")]
    pub deleted: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `topic describe`.
#[derive(Debug, Args)]
pub struct DescribeArgs {
    /// Topics to describe [default: all]
    #[arg(value_name = "TOPIC", add = complete::topics())]
    pub topics: Vec<String>,
    /// Treat the names as regular expressions that must match a whole topic name
    #[arg(short, long, requires = "topics")]
    pub regex: bool,
    /// Include settings that have their default value
    #[arg(short, long)]
    pub all: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `topic alter`.
#[derive(Debug, Args)]
#[group(id = "change", required = true, multiple = true, args = ["set", "unset", "replicas"])]
#[command(after_help = "\
Examples:
  synod topic alter orders --set retention.ms=7d --unset retention.bytes
  synod topic alter orders --replication-factor 3 --wait
  synod topic alter --regex 'logs-.*' --set retention.bytes=10GiB")]
pub struct AlterArgs {
    /// Topic name
    #[arg(add = complete::topics())]
    pub topic: String,
    /// Treat the name as a regular expression; shows the matching topics and asks for confirmation
    #[arg(long)]
    pub regex: bool,
    /// Change a setting, such as retention.ms=7d or segment.bytes=1GiB; may be repeated
    #[arg(short, long, alias = "config", value_name = "NAME=VALUE", value_parser = parse_setting)]
    pub set: Vec<(String, String)>,
    /// Reset a setting to its default; may be repeated
    #[arg(short, long, aliases = ["delete", "delete-config"], value_name = "NAME")]
    pub unset: Vec<String>,
    /// Add or remove replicas until each partition has this many, in as many racks as possible
    #[arg(short, long = "replication-factor", visible_alias = "replicas", value_name = "N")]
    #[arg(value_parser = clap::value_parser!(i16).range(1..))]
    pub replicas: Option<i16>,
    /// Show progress until the replication factor is reached, for at most SECONDS (one day if
    /// omitted). The change continues if the command is interrupted
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "86400", value_parser = parse_timeout)]
    pub wait: Option<Duration>,
    /// Do not ask for confirmation; required with --regex if there is no terminal
    #[arg(short, long)]
    pub yes: bool,
    /// Validate the changes without applying them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `topic add-partitions`.
#[derive(Debug, Args)]
#[group(id = "count", required = true, multiple = false, args = ["num", "to"])]
pub struct AddPartitionsArgs {
    /// Topic name
    #[arg(add = complete::topics())]
    pub topic: String,
    /// Number of partitions to add
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    pub num: Option<i32>,
    /// New total number of partitions
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    pub to: Option<i32>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `topic delete`.
#[derive(Debug, Args)]
#[command(after_help = "\
Synod keeps the data for deleted_topic_retention (one day by default), unless a
disk runs low. Until then, synod topic undelete restores the topic.")]
pub struct DeleteArgs {
    /// Topics to delete
    #[arg(required = true, value_name = "TOPIC", add = complete::topics())]
    pub topics: Vec<String>,
    /// Treat the names as regular expressions that must match a whole topic name
    #[arg(short, long, requires = "topics")]
    pub regex: bool,
    /// Succeed if the topic does not exist, or if no topic matches
    #[arg(long)]
    pub if_exists: bool,
    /// Erase the data now, so that the topic cannot be restored
    #[arg(long)]
    pub purge: bool,
    /// Do not ask for confirmation; required with --regex if there is no terminal
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `topic undelete`.
#[derive(Debug, Args)]
pub struct UndeleteArgs {
    /// Deleted topics to restore
    #[arg(required = true, value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Choose among deleted topics of the same name; topic list --deleted shows the ids
    #[arg(long, allow_hyphen_values = true)]
    pub id: Option<String>,
    /// Delete a topic that has taken the name; it can be restored in turn
    #[arg(long)]
    pub replace: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `topic purge`.
#[derive(Debug, Args)]
pub struct PurgeArgs {
    /// Deleted topics to erase. An existing topic of the same name is not affected
    #[arg(required = true, value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Erase only the one with this id [default: all deleted topics of the name]
    #[arg(long, allow_hyphen_values = true)]
    pub id: Option<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `topic trim`.
#[derive(Debug, Args)]
pub struct TrimArgs {
    /// Topic name
    #[arg(add = complete::topics())]
    pub topic: String,
    /// Delete the records before this position: an offset, `end`, or a time: @SECONDS or
    /// @MILLISECONDS since 1970, -1h for an hour ago, 2026-01-31, 2026-01-31T12:00:00 (UTC unless Z
    /// or +01:00 follows)
    #[arg(short, long, value_name = "OFFSET", allow_hyphen_values = true)]
    pub offset: String,
    /// Trim only this partition; may be repeated
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Vec<i32>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `topic apply`.
#[derive(Debug, Args)]
#[command(after_help = APPLY_HELP)]
pub struct ApplyArgs {
    /// TOML file with the topics, or - for standard input
    #[arg(short, long, value_name = "FILE")]
    pub file: String,
    /// Show and validate the changes without applying them
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

const APPLY_HELP: &str = "\
Example file:
  [defaults]                # for topics that do not set their own value
  replicas = 3
  [topic.orders]
  partitions = 12
  config.retention.ms = '7d'

Topics that are not in the file are neither changed nor deleted. For topics in
the file, omitted settings are reset to their defaults. If any change is
invalid, nothing is changed.";
