//! `synod cluster unsafe-recover`.

use std::fmt::Display;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use serde_json::json;
use synod_client::admin::{Admin, ClusterOperation, Remains};
use synod_client::{Cluster, Error};

use crate::access::admin_args::AdminArgs;
use crate::reassignment::copying::ids;
use crate::terminal::output::{Failure, complain, conclude, print, print_table};
use crate::terminal::prompt;

/// Arguments of `cluster unsafe-recover`.
#[derive(Debug, Args)]
#[command(after_help = "\
Use this command only if the disks are permanently lost. While a majority
survives, use synod cluster replace, which loses no data.

If a majority of the voters is lost:
  1. Stop all surviving brokers.
  2. Run this command with --data-dir and --dry-run on each of them.
  3. Run it without --dry-run on the broker with the most recent metadata.
  4. Start all brokers.")]
pub struct RecoverArgs {
    /// Ids of the brokers whose data directories are lost
    #[arg(required = true, value_name = "IDS", value_delimiter = ',')]
    pub lost: Vec<i32>,
    /// Data directory of a stopped surviving broker, if the cluster no longer has a controller
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Show what would be lost, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Confirm the data loss without a prompt
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl RecoverArgs {
    /// Runs the command for a program that has opened the data directory.
    pub fn run_on<E: Display>(
        &self,
        remains: &Remains,
        carry_out: impl FnOnce() -> Result<(), E>,
    ) -> ExitCode {
        conclude(self.is_agreed(remains).and_then(|is_agreed| {
            if is_agreed {
                carry_out().map_err(Failure::failed)?;
                complain(
                    "recovery recorded: start the surviving brokers, and start the lost brokers \
                     with empty data directories",
                );
            }
            Ok(())
        }))
    }

    /// Tells what is lost, and then asks.
    fn is_agreed(&self, remains: &Remains) -> Result<bool, Failure> {
        let partitions = remains.partitions.iter().map(|(it, end)| {
            json!({"topic": it.topic, "partition": it.partition, "survivors": it.survivors, "lost_from": end})
        });
        let metadata =
            remains.metadata.map(|(round, end)| json!({"round": round, "lost_from": end}));
        let report = json!({"metadata": metadata, "partitions": partitions.collect::<Vec<_>>()});
        self.admin.show(&report, |_| tell(remains))?;
        if prompt::confirm(self.yes || self.dry_run, "Lose this data permanently?").is_ok() {
            return Ok(!self.dry_run);
        }
        Err(Failure::failed("nothing was changed; pass --yes to confirm the data loss"))
    }
}

fn tell(remains: &Remains) -> Result<(), Failure> {
    if let Some((round, end)) = remains.metadata {
        print(&format!(
            "the metadata goes up to round {round}, offset {end}; later changes are lost\n"
        ))?;
    }
    if remains.partitions.is_empty() {
        return print("no partition loses any records\n");
    }
    let rows = remains.partitions.iter().map(|(it, end)| {
        let lost = match end {
            _ if it.survivors.is_empty() => "all records".to_owned(),
            Some(end) => format!("any record from offset {end} on"),
            None => "any record that the surviving brokers do not have".to_owned(),
        };
        [format!("{}-{}", it.topic, it.partition), ids(&it.survivors), lost]
    });
    print_table(["PARTITION", "SURVIVORS", "LOST"], &rows.collect::<Vec<_>>())
}

/// After the loss of most voters, survivors have no controller or accept no clients at all.
fn suggest_data_dir(error: Error) -> Failure {
    if !error.is_retriable() {
        return error.into();
    }
    Failure::failed(format!(
        "cannot reach a controller; if most voters are lost, stop the surviving brokers and run \
         this command on each with --data-dir DIR --dry-run ({error})"
    ))
}

pub(crate) async fn run(args: RecoverArgs) -> Result<(), Failure> {
    if args.data_dir.is_some() {
        return Err(Failure::usage("--data-dir is only supported by the synod broker binary"));
    }
    let config = args.admin.access.client_config(&args.admin.connect)?;
    let admin = Admin::new(Cluster::connect(config).await.map_err(suggest_data_dir)?);
    let operation = ClusterOperation::UnsafeRecover(args.lost.clone());
    let losses = admin.operate(&operation, true).await.map_err(suggest_data_dir)?.losses;
    let mut logs = std::collections::BTreeMap::new();
    for broker in
        losses.iter().flat_map(|it| &it.survivors).collect::<std::collections::BTreeSet<_>>()
    {
        for (at, it) in admin.replicas(*broker).await? {
            // The next leader takes the longest log of the latest round.
            let best = logs.entry((at.topic.to_string(), at.partition)).or_insert((0, 0));
            *best = (it.accepted.round, it.durable_end).max(*best);
        }
    }
    let partitions = losses.into_iter().map(|it| {
        let end = logs.get(&(it.topic.clone(), it.partition)).map_or(0, |(_, end)| *end);
        (it, Some(end))
    });
    if args.is_agreed(&Remains { metadata: None, partitions: partitions.collect() })? {
        admin.operate(&operation, false).await?;
        complain("recovery recorded: start the lost brokers with empty data directories");
    }
    Ok(())
}
