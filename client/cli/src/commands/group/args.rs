//! The command line of `synod group …`

use std::time::Duration;

use clap::{Args, Subcommand};
use synod_client::consumer::Start;

use crate::access::admin_args::AdminArgs;
use crate::access::connect::parse_timeout;
use crate::arguments::{complete, offset_argument};

/// What to do with consumer groups.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List consumer groups
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a group's members, and its lag in records and seconds
    #[command(visible_alias = "lag")]
    Describe(DescribeArgs),
    /// Reset the committed offsets of an empty group
    #[command(visible_alias = "seek")]
    #[command(override_usage = "synod group reset [OPTIONS] <--to*|--shift <N>> <GROUP>")]
    Reset(ResetArgs),
    /// Delete empty groups and their committed offsets
    Delete(DeleteArgs),
    /// Delete a group's committed offsets for topics
    OffsetDelete(OffsetDeleteArgs),
    /// Show or change the configs of a consumer group or share group
    Config(super::config::ConfigArgs),
}

/// Arguments of `group list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `group describe`.
#[derive(Debug, Args)]
pub struct DescribeArgs {
    /// Group ids
    #[arg(required = true, add = complete::groups())]
    pub groups: Vec<String>,
    /// Refresh the output until interrupted; with --json, print one line for each refresh
    #[arg(short, long)]
    pub watch: bool,
    /// Seconds between two refreshes
    #[arg(long, value_name = "SECONDS", default_value = "2", requires = "watch")]
    #[arg(value_parser = parse_timeout)]
    pub interval: Duration,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `group reset`.
#[derive(Debug, Args)]
pub struct ResetArgs {
    /// Group id
    #[arg(add = complete::groups())]
    pub group: String,
    /// Topics to reset, as TOPIC or TOPIC:0,1 [default: all for which the group has offsets]
    #[arg(short = 't', long = "topic", value_name = "TOPIC[:N,…]", add = complete::topics())]
    pub topics: Vec<String>,
    /// Comma-separated topics to reset, in rpk's syntax
    #[arg(long = "topics", value_name = "TOPICS", value_delimiter = ',', hide = true)]
    pub topic_list: Vec<String>,
    #[command(flatten)]
    pub(crate) to: ResetTo,
    /// Show the new offsets without storing them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Where to move to; exactly one of these.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct ResetTo {
    /// Reset to start, end, or a time: seconds or milliseconds since 1970, or as for --to-datetime
    #[arg(long, value_name = "POSITION", value_parser = parse_position, allow_hyphen_values = true)]
    pub to: Option<Start>,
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
    #[arg(long, value_name = "TIME", value_parser = crate::arguments::time::parse, allow_hyphen_values = true)]
    pub to_datetime: Option<i64>,
    /// Shift by this many records, backwards if negative
    #[arg(long, visible_alias = "shift-by", value_name = "N", allow_hyphen_values = true)]
    pub shift: Option<i64>,
}

/// As in rpk, a bare number is a time. One that is too short for that is probably an offset.
fn parse_position(text: &str) -> Result<Start, String> {
    let position = match offset_argument::parse(text) {
        Ok(Start::Offset(number @ 1_000_000_000..)) => {
            offset_argument::parse(&format!("@{number}"))
        }
        other => other,
    };
    match position {
        Ok(position @ (Start::Beginning | Start::End | Start::Timestamp(_))) => Ok(position),
        _ => Err("expected start, end or a time; for an offset, use --to-offset".into()),
    }
}

/// Arguments of `group delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Group ids
    #[arg(required = true, add = complete::groups())]
    pub groups: Vec<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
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
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}
