//! The arguments of `synod queue redrive`, `retry` and `discard`.

use clap::Args;

use super::filter::LetterFilter;
use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::arguments::offset_argument::parse_position;

/// Arguments of `queue redrive`.
#[derive(Debug, Args)]
#[command(after_help = "\
Each record is appended to its topic again, and the topic's other queues skip
it. If a dead letter has only headers, the record is read from its topic. The
progress is stored in the consumer group GROUP.redrive, so an interrupted run
can be repeated. If the progress has expired, dead letters that were not deleted
are moved again.")]
pub struct RedriveArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    pub group: String,
    #[command(flatten)]
    pub(super) filter: LetterFilter,
    /// Read only this dead-letter topic [default: the queue's current and former ones]
    #[arg(long, value_name = "TOPIC", add = complete::topics())]
    pub from: Option<String>,
    /// Keep the dead letters in the dead-letter topic
    #[arg(long)]
    pub keep: bool,
    /// Count the dead letters without moving them
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `queue retry`.
#[derive(Debug, Args)]
#[command(after_help = "`synod queue dead GROUP` shows the positions.")]
pub struct RetryArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    pub(super) group: String,
    /// Positions in the dead-letter topic
    #[arg(required = true, value_name = "[PARTITION:]OFFSET", value_parser = parse_position)]
    pub(super) letters: Vec<(i32, i64)>,
    /// Read this dead-letter topic [default: the one in the group's configs]
    #[arg(long, value_name = "TOPIC", add = complete::topics())]
    pub(super) from: Option<String>,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `queue discard`.
#[derive(Debug, Args)]
#[command(after_help = "\
Give positions, filters or --all. `synod queue dead GROUP` shows the positions,
and takes the same filters.")]
pub struct DiscardArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    pub(super) group: String,
    /// Positions in the dead-letter topic
    #[arg(value_name = "[PARTITION:]OFFSET", value_parser = parse_position)]
    pub(super) letters: Vec<(i32, i64)>,
    #[command(flatten)]
    pub(super) filter: LetterFilter,
    /// Discard all dead letters of the queue
    #[arg(long)]
    pub(super) all: bool,
    /// Read only this dead-letter topic [default: the queue's; for positions, its current one]
    #[arg(long, value_name = "TOPIC", add = complete::topics())]
    pub(super) from: Option<String>,
    /// Count the dead letters without discarding them
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}
