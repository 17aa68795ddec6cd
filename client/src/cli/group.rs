//! The command line of `synod group …`

use clap::{Args, Subcommand};

use super::complete;
use super::connect::AdminArgs;

/// What to do with consumer groups.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List consumer groups
    List(ListArgs),
    /// Show a group's members, and its lag in records and seconds
    Describe(DescribeArgs),
    /// Reset the committed offsets of an empty group
    #[command(override_usage = "synod group reset [OPTIONS] <--to-*|--shift <N>> <GROUP>")]
    Reset(ResetArgs),
    /// Delete empty groups and their committed offsets
    Delete(DeleteArgs),
    /// Delete a group's committed offsets for topics
    OffsetDelete(OffsetDeleteArgs),
}

/// Arguments of `group list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `group describe`.
#[derive(Debug, Args)]
pub struct DescribeArgs {
    /// Group ids
    #[arg(required = true, add = complete::groups())]
    pub groups: Vec<String>,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `group reset`.
#[derive(Debug, Args)]
pub struct ResetArgs {
    /// Group id
    #[arg(add = complete::groups())]
    pub group: String,
    /// Topics to reset, as TOPIC or TOPIC:0,1 [default: all with committed offsets]
    #[arg(short = 't', long = "topic", value_name = "TOPIC[:N,…]", add = complete::topics())]
    pub topics: Vec<String>,
    #[command(flatten)]
    pub(super) to: ResetTo,
    /// Show the new offsets without committing them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Where to move to; exactly one of these.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(super) struct ResetTo {
    /// Reset to the earliest offset
    #[arg(long)]
    pub to_earliest: bool,
    /// Reset to the latest offset
    #[arg(long)]
    pub to_latest: bool,
    /// Reset to this offset, or to the nearest valid one
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    pub to_offset: Option<i64>,
    /// Reset to the first record at or after this time: @SECONDS or @MILLISECONDS since 1970, -1h
    /// for an hour ago, 2026-01-31, 2026-01-31T12:00:00 (UTC unless Z or +01:00 follows)
    #[arg(long, value_name = "TIME", value_parser = super::time::parse, allow_hyphen_values = true)]
    pub to_datetime: Option<i64>,
    /// Shift by this many records, backwards if negative
    #[arg(long, visible_alias = "shift-by", value_name = "N", allow_hyphen_values = true)]
    pub shift: Option<i64>,
}

/// Arguments of `group delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Group ids
    #[arg(required = true, add = complete::groups())]
    pub groups: Vec<String>,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `group offset-delete`.
#[derive(Debug, Args)]
pub struct OffsetDeleteArgs {
    /// Group id
    #[arg(add = complete::groups())]
    pub group: String,
    /// Topics whose offsets to delete, as TOPIC or TOPIC:0,1
    #[arg(
        short = 't',
        long = "topic",
        value_name = "TOPIC[:N,…]",
        required = true,
        add = complete::topics()
    )]
    pub topics: Vec<String>,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}
