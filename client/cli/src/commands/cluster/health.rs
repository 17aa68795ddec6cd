//! `synod cluster health`

use clap::Args;

use std::time::Duration;

use synod_client::admin::Admin;

use crate::access::admin_args::AdminArgs;
use crate::access::connect::parse_timeout;
use crate::inspection::deadline::Deadline;
use crate::inspection::restart_risks;
use crate::inspection::survey::{Problem, Survey};
use crate::reports::Health;
use crate::terminal::output::{Failure, complain, print};

/// Arguments of `cluster health`.
#[derive(Debug, Args)]
#[command(after_help = "\
Example of a rolling restart:
  for host in a b c; do
    ssh $host systemctl restart synod
    synod cluster health --wait || break
  done

The exit code is 0 if the cluster is healthy and 1 otherwise. Each cause is
reported once. A healthy cluster also names the topics that a restart stops.")]
pub struct HealthArgs {
    /// Wait until the cluster is healthy and copies no replica, for at most SECONDS (300 if
    /// omitted)
    #[arg(
        long,
        value_name = "SECONDS",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "300",
        value_parser = parse_timeout
    )]
    pub wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Succeeds only when every broker answers where it says it is, every partition has a leader, and
/// every replica is there, intact, and in sync.
pub(crate) async fn run(args: HealthArgs) -> Result<(), Failure> {
    let health = match args.wait {
        None => {
            let admin = args.admin.admin().await?;
            judge(&admin, &Survey::take_settled(&admin).await?).await
        }
        Some(limit) => wait(&args, limit).await?,
    };
    let problem_count = health.problems.len();
    args.admin.report(health, print_health)?;
    match problem_count {
        0 => Ok(()),
        1 => Err(Failure::failed("unhealthy: 1 problem")),
        count => Err(Failure::failed(format!("unhealthy: {count} problems"))),
    }
}

fn print_health(health: &Health) -> Result<(), Failure> {
    if health.healthy {
        let count =
            |count, one: &str| format!("{count} {one}{}", if count == 1 { "" } else { "s" });
        let (brokers, partitions) =
            (count(health.brokers, "broker"), count(health.partitions, "partition"));
        print(&format!("healthy: {brokers}, {partitions}\n"))?;
    }
    health.problems.iter().try_for_each(|problem| print(&format!("{problem}\n")))?;
    health.warnings.iter().try_for_each(|warning| print(&format!("warning: {warning}\n")))
}

async fn judge(admin: &Admin, survey: &Survey) -> Health {
    let problems: Vec<String> = survey.problems().iter().map(Problem::text).collect();
    let mut warnings: Vec<String> = survey.warnings.iter().map(Problem::text).collect();
    warnings.extend(survey.note());
    // A healthy cluster is the signal for the next restart. That a single broker stops is no news.
    if problems.is_empty() && survey.has_details() && survey.broker_count() > 1 {
        warnings.extend(restart_risks::warnings(admin, &survey.topics).await);
    }
    Health {
        healthy: problems.is_empty(),
        brokers: survey.cluster.brokers.len(),
        partitions: survey.topics.iter().map(|topic| topic.partitions.len()).sum(),
        problems,
        warnings,
    }
}

/// Also returns the work in progress, if there is any.
async fn look(args: &HealthArgs) -> Result<(Health, Option<String>), Failure> {
    let admin = args.admin.admin().await?;
    let survey = Survey::take(&admin).await?;
    Ok((judge(&admin, &survey).await, survey.note()))
}

/// Looks again until all is well or time is up, and says on standard error what it waits for.
async fn wait(args: &HealthArgs, limit: Duration) -> Result<Health, Failure> {
    let deadline = Deadline::new(limit);
    let mut told = String::new();
    loop {
        // All brokers that were named may be down for a moment.
        let seen = look(args).await;
        let note = seen.as_ref().ok().and_then(|(_, note)| note.clone());
        let seen = seen.map(|(health, _)| health);
        let missing = match &seen {
            Ok(health) if health.healthy => match note {
                Some(note) => note,
                None => return seen,
            },
            Ok(health) => health.problems.join("; "),
            Err(Failure::Failed(reason)) => reason.clone(),
            Err(_) => return seen,
        };
        if deadline.is_over() {
            return seen;
        }
        if missing != told {
            complain(&format!("waiting: {missing}"));
            told = missing;
        }
        deadline.pause().await;
    }
}
