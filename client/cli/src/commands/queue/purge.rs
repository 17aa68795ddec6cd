//! `synod queue purge`

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use synod_client::admin::Admin;
use synod_wire::jobs::{Command, PurgePlan, Purged, Queue};

use super::topics;
use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, print};
use crate::terminal::plan::{self, Plan};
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
    let mut commands = Vec::new();
    if plan::is_shown(args.yes) {
        let plan = plan::agree(args.yes, async |_| QueuePlan::new(&admin, group).await).await?;
        for (topic, PurgePlan { ends, .. }) in plan.topics {
            let queue = Queue { group: group.clone(), topic: topic.clone() };
            commands.push((topic, Command::ApplyPurge { queue, ends }));
        }
    } else {
        for topic in topics::of(&admin, group).await? {
            let queue = Queue { group: group.clone(), topic: topic.clone() };
            commands.push((topic, Command::PurgeQueue { queue }));
        }
        prompt::confirm_if_possible(args.yes, &format!("This drops all jobs of queue {group}."))?;
    }
    let mut total = Purged::default();
    for (topic, command) in commands {
        let Purged { jobs, delayed } = admin.job_command(&topic, &command).await?;
        total = Purged { jobs: total.jobs + jobs, delayed: total.delayed + delayed };
    }
    args.admin.report(total, |Purged { jobs, delayed }| {
        print(&format!("dropped {jobs} jobs and {delayed} delayed jobs\n"))
    })
}

#[derive(Clone)]
struct QueuePlan {
    group: String,
    /// By the names of the topics of its jobs.
    topics: BTreeMap<String, PurgePlan>,
}

impl QueuePlan {
    async fn new(admin: &Admin, group: &str) -> Result<QueuePlan, Failure> {
        let mut topics = BTreeMap::new();
        for topic in topics::of(admin, group).await? {
            let queue = Queue { group: group.into(), topic: topic.clone() };
            let plan = admin.job_command(&topic, &Command::PlanPurge { queue }).await?;
            topics.insert(topic, plan);
        }
        Ok(QueuePlan { group: group.into(), topics })
    }

    fn topic_ids(&self) -> BTreeSet<&String> {
        self.topics.values().flat_map(|plan| plan.ends.keys()).collect()
    }
}

impl Plan for QueuePlan {
    fn consequence(&self) -> String {
        let counts = || self.topics.values().map(|plan| plan.counts);
        format!(
            "This drops {} and {} of queue {}. Dead letters are kept, as are jobs that are sent or \
             become due from now on.",
            counted(counts().map(|it| it.jobs).sum::<u64>(), "job"),
            counted(counts().map(|it| it.delayed).sum::<u64>(), "delayed job"),
            self.group
        )
    }

    fn conflict(&self, current: &QueuePlan) -> Option<String> {
        let holds = self.topic_ids().is_subset(&current.topic_ids());
        (!holds).then(|| "the queue's topics have changed".into())
    }
}
