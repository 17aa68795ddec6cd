//! `synod apply`

mod export;
mod plan;
mod sections;
mod users;

use std::path::Path;
use std::process::ExitCode;

use clap::Args;
use futures_util::future::LocalBoxFuture;
use plan::Plan;
use sections::Sections;

use super::topic::apply::{check_confirmation, read};
use crate::access::admin_args::AdminArgs;
use crate::terminal::output::{Failure, all_well, complain, conclude, print};
use crate::terminal::prompt;

/// Arguments of `apply`.
#[derive(Debug, Args)]
#[command(after_help = "\
Example file:
  [topic.orders]
  partitions = 12
  config.retention.ms = '7d'
  [queue.jobs]
  max-deliveries = 3
  [schema.orders-value]
  file = 'order.avsc'
  [user.alice]
  password-file = 'alice.txt'
  [[acl]]
  allow = 'alice'
  producer = true
  topic = 'orders'
  [[quota]]
  for-user = 'alice'
  producer_byte_rate = '10MB'

Topics, queues and schemas are never deleted.")]
pub struct ApplyCommand {
    /// TOML file, or - for standard input
    #[arg(required_unless_present = "export", value_hint = clap::ValueHint::FilePath)]
    file: Option<String>,
    /// Show and validate the changes without applying them
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Exit with 1 if the cluster differs from the file
    #[arg(long, requires = "dry_run")]
    fail_on_changes: bool,
    /// Also delete the ACLs and quotas that are not in the file, and the users if it has any
    #[arg(long)]
    prune: bool,
    /// Print the cluster's current state as such a file
    #[arg(long, conflicts_with_all = ["file", "dry_run", "prune", "yes"])]
    export: bool,
    /// Skip the confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl ApplyCommand {
    /// As [`ClientCommand::run`](crate::ClientCommand::run).
    pub fn run(self) -> LocalBoxFuture<'static, ExitCode> {
        Box::pin(async move { conclude(run(self).await) })
    }
}

async fn run(args: ApplyCommand) -> Result<(), Failure> {
    let Some(path) = &args.file else { return export::run(&args.admin).await };
    check_confirmation(path, !args.dry_run && !args.yes)?;
    let (topics, text) = read(path, &["queue", "schema", "user", "acl", "quota"])?;
    let directory = Path::new(path).parent().unwrap_or(Path::new(""));
    let sections = Sections::parse(&text, directory)
        .map_err(|why| Failure::usage(format!("{path}: {why}")))?;
    // With --prune, the empty output of a failed generator would delete all ACLs.
    if topics.topics.is_empty() && sections.is_empty() {
        return Err(Failure::usage(format!("{path}: the file declares nothing")));
    }
    let admin = args.admin.admin().await?;
    let mut plan = Plan::new(&admin, topics, sections, args.prune).await?;
    plan.warnings.iter().for_each(|warning| complain(&format!("warning: {warning}")));
    if !args.admin.json {
        print(&plan.to_string())?;
    }
    if plan.errors().is_empty() && plan.change_count() > 0 && !args.dry_run {
        prompt::confirm(args.yes, "Make these changes?")?;
        plan.apply(&admin).await;
    }
    args.admin.show(&plan, |it| print(if it.applied { "applied\n" } else { "" }))?;
    all_well(plan.errors())?;
    let has_drifted = args.fail_on_changes && plan.change_count() > 0;
    all_well(has_drifted.then(|| format!("the cluster differs from {path}")))
}
