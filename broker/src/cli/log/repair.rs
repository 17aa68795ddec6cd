//! `synod log repair`: discards corrupt records that no other broker has.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use serde_json::{Value, json};
use synod_server::{Repair, RepairPlan};

use crate::cli::output;

const EXAMPLES: &str = "\
Examples:
  synod log repair ./synod-data --dry-run
  synod log repair ./synod-data --yes
  synod log repair ./synod-data --yes \\
    --rename recovered-3uCkBJ1xQ9KbXh0T5Zr7Fw=orders

Stop the broker and back up the directory first. This command changes only
partitions with one replica and the metadata log of a single broker; a running
broker repairs all others from their replicas. Intact records keep their
offsets.";

const METADATA_WARNING: &str = "\
The metadata is rebuilt from its intact records. Changes in the lost ones are undone: check topic
settings, users, ACLs and quotas. Retention is paused until `synod backup resume-retention`.
";

/// Arguments of `log repair`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) struct RepairArgs {
    /// Data directory of a stopped broker
    directory: PathBuf,
    /// List the records that would be lost, and change nothing
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Confirm the data loss
    #[arg(long)]
    yes: bool,
    /// Rename a topic whose name was lost with the metadata; may be repeated
    #[arg(long, value_name = "RECOVERED=NAME", value_parser = parse_rename)]
    rename: Vec<(String, String)>,
    /// Print JSON
    #[arg(short = 'J', long)]
    json: bool,
}

fn parse_rename(text: &str) -> Result<(String, String), &'static str> {
    let (old, new) = text.split_once('=').ok_or("expected recovered-ID=NAME")?;
    Ok((old.into(), new.into()))
}

impl RepairArgs {
    pub(super) fn run(self) -> ExitCode {
        synod_cli::create_files_as_broker(&self.directory);
        let (repair, plan) = match Repair::open(&self.directory, &self.rename) {
            Ok(opened) => opened,
            Err(error) => return output::fail(format_args!("{error}")),
        };
        let is_agreed = !self.dry_run && (self.yes || plan.lost.is_empty());
        if is_agreed && let Err(error) = repair.carry_out() {
            return output::fail(format_args!("{error}; fix that and run the command again"));
        }
        let text = match self.json {
            true => format!("{:#}\n", to_json(&plan, is_agreed)),
            false => to_text(&plan, is_agreed),
        };
        let printed = output::print(text.as_bytes());
        match is_agreed || self.dry_run {
            true => printed,
            false => output::fail(format_args!(
                "nothing was changed; pass --yes to confirm the data loss"
            )),
        }
    }
}

fn to_text(plan: &RepairPlan, is_done: bool) -> String {
    if plan.lost.is_empty() {
        return "no records need to be discarded\n".into();
    }
    let (mut text, are) = (String::new(), if is_done { "are" } else { "would be" });
    for (partition, ranges) in &plan.lost {
        for range in ranges {
            let (first, last) = (range.start, range.end - 1);
            let _ = writeln!(text, "{partition}: offsets {first} to {last} {are} lost");
        }
    }
    for topic in &plan.recovered_topics {
        let _ = writeln!(
            text,
            "{topic}: recovered without its name and settings; retention is unlimited"
        );
    }
    text + if plan.rebuilds_metadata { METADATA_WARNING } else { "" }
}

fn to_json(plan: &RepairPlan, is_done: bool) -> Value {
    let lost =
        plan.lost.iter().map(|(name, ranges)| json!({ "partition": name, "offsets": ranges }));
    json!({ "repaired": is_done, "lost": lost.collect::<Value>(), "recovered_topics": plan.recovered_topics })
}
