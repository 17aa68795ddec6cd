//! `synod topic …`

use clap::{Args, Subcommand};

use super::complete;
use super::connect::AdminArgs;
use super::moves::MoveArgs;
use super::units::parse_setting;

/// What to do with topics.
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create topics
    Create(CreateArgs),
    /// List topics
    List(ListArgs),
    /// Show the partitions, leaders, offsets and settings of topics
    Describe(DescribeArgs),
    /// Change the settings of a topic
    Alter(AlterArgs),
    /// Add partitions to a topic
    AddPartitions(AddPartitionsArgs),
    /// Reassign partitions to other brokers, or change the replication factor
    #[command(name = "reassign", alias = "move")]
    Move(MoveArgs),
    /// Delete topics and all their records
    Delete(DeleteArgs),
    /// Delete the records before an offset
    Trim(TrimArgs),
    /// Create and update topics from a file, after showing the changes for confirmation
    Apply(ApplyArgs),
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
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    pub config: Vec<(String, String)>,
    /// Succeed if the topic already exists
    #[arg(long, visible_alias = "if-not-exist")]
    pub if_not_exists: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `topic list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Include internal topics
    #[arg(short, long)]
    pub internal: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `topic describe`.
#[derive(Debug, Args)]
pub struct DescribeArgs {
    /// Topics to describe [default: all]
    #[arg(value_name = "TOPIC", add = complete::topics())]
    pub topics: Vec<String>,
    /// Include settings that have their default value
    #[arg(short, long)]
    pub all: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `topic alter`.
#[derive(Debug, Args)]
#[group(id = "change", required = true, multiple = true, args = ["set", "unset"])]
pub struct AlterArgs {
    /// Topic name
    #[arg(add = complete::topics())]
    pub topic: String,
    /// Change a setting, such as retention.ms=7d or segment.bytes=1GiB; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    pub set: Vec<(String, String)>,
    /// Reset a setting to its default; may be repeated
    #[arg(short, long, value_name = "NAME")]
    pub unset: Vec<String>,
    /// Validate the changes without applying them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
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
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `topic delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Topics to delete
    #[arg(required = true, value_name = "TOPIC", add = complete::topics())]
    pub topics: Vec<String>,
    /// Succeed if the topic does not exist
    #[arg(long)]
    pub if_exists: bool,
    /// Do not ask for confirmation; the prompt appears only on a terminal
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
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
    #[command(flatten)]
    pub(super) admin: AdminArgs,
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
    pub(super) admin: AdminArgs,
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
