//! `synod queue purge`

use clap::Args;
use synod_wire::jobs::{Command, Purged, Queue};

use super::topics;
use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::terminal::output::{Failure, print};
use crate::terminal::prompt;

/// Arguments of `queue purge`.
#[derive(Debug, Args)]
#[command(after_help = "\
Waiting, running and retrying jobs count as finished. Their records stay in the
topic for other groups. Delayed jobs are deleted, and dead letters are kept.")]
pub struct PurgeArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    group: String,
    /// Purge without asking, even on a terminal
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: PurgeArgs) -> Result<(), Failure> {
    let (admin, group) = (args.admin.admin().await?, &args.group);
    if !admin.has_job_commands().await? {
        let reason =
            "purging needs Synod's cluster version 8; stop the workers and use `queue reset`";
        return Err(Failure::failed(reason));
    }
    let topics = topics::of(&admin, group).await?;
    prompt::confirm_if_possible(args.yes, &format!("This drops all jobs of queue {group}."))?;
    let mut total = Purged::default();
    for topic in topics {
        let queue = Queue { group: group.clone(), topic: topic.clone() };
        let Purged { jobs, delayed } =
            admin.job_command(&topic, &Command::PurgeQueue { queue }).await?;
        total = Purged { jobs: total.jobs + jobs, delayed: total.delayed + delayed };
    }
    args.admin.report(total, |Purged { jobs, delayed }| {
        print(&format!("dropped {jobs} jobs and {delayed} delayed jobs\n"))
    })
}
