//! `synod log …`: inspects the files of a broker that is not running.

mod check;
mod dump;
mod names;
mod repair;
mod show;

use super::output;
use clap::{Args, Subcommand};
use serde_json::json;
use std::fs::File;
use std::io::{BufReader, BufWriter, ErrorKind, Write};
use std::path::PathBuf;
use std::process::ExitCode;

/// What to do with log files.
#[derive(Debug, Subcommand)]
pub(super) enum LogCommand {
    /// Print the record batches of a segment file
    #[command(after_help = DUMP_EXAMPLES)]
    Dump(DumpArgs),
    /// List the partitions in a data directory, with their directories
    List(ListArgs),
    /// Verify the logs of a data directory or of one partition, without changing them
    #[command(after_help = CHECK_EXAMPLES)]
    Check(CheckArgs),
    /// Discard corrupt records that have no other replica, so that the partition is usable again
    Repair(repair::RepairArgs),
}

const CHECK_EXAMPLES: &str = "\
Example:
  synod log check ./synod-data

The exit code is 1 if a record is lost, corrupt or unreadable, or if the journal
or a partition directory is missing or corrupt. The journal records how far each
log was acknowledged. Corruption at the end of a log, after that point, is
reported but is not an error: the data may never have been acknowledged, or a
running broker may still be writing it.";

const DUMP_EXAMPLES: &str = "\
Examples:
  synod log dump 00000000000000000000.log
  synod log dump --records --json 00000000000000000000.log | jq .records[].value";

/// Arguments of `log dump`.
#[derive(Debug, Args)]
pub(super) struct DumpArgs {
    /// Segment file: OFFSET.log in a partition directory
    file: PathBuf,
    /// Also print each record, decompressed
    #[arg(short, long)]
    records: bool,
    /// Print one JSON object per batch
    #[arg(short = 'J', long)]
    json: bool,
}

/// Arguments of `log list`.
#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Data directory
    directory: PathBuf,
    /// Print JSON
    #[arg(short = 'J', long)]
    json: bool,
}

/// Arguments of `log check`.
#[derive(Debug, Args)]
pub(super) struct CheckArgs {
    /// Data directory, or one partition directory in it
    directory: PathBuf,
    /// Print JSON
    #[arg(short = 'J', long)]
    json: bool,
}

impl LogCommand {
    pub(super) fn run(self) -> ExitCode {
        match self {
            LogCommand::Dump(args) => args.run(),
            LogCommand::List(args) => args.run(),
            LogCommand::Check(args) => args.run(),
            LogCommand::Repair(args) => args.run(),
        }
    }
}

impl ListArgs {
    fn run(self) -> ExitCode {
        let directories = match check::partition_directories(&self.directory) {
            Ok(directories) => directories,
            Err(error) => return output::fail(format_args!("{error}")),
        };
        let mut named: Vec<(String, PathBuf)> = directories
            .into_iter()
            .filter_map(|path| Some((names::of_directory(&path)?, path)))
            .collect();
        named.sort();
        let text = if self.json {
            let one = |(name, path)| json!({ "partition": name, "directory": path });
            format!("{:#}\n", named.into_iter().map(one).collect::<serde_json::Value>())
        } else {
            named.iter().map(|(name, path)| format!("{name} in {}\n", path.display())).collect()
        };
        output::print(text.as_bytes())
    }
}

impl DumpArgs {
    fn run(self) -> ExitCode {
        let name = self.file.display();
        let file = match File::open(&self.file) {
            Ok(file) => file,
            Err(error) => return output::fail(format_args!("cannot open {name}: {error}")),
        };
        if file.metadata().is_ok_and(|metadata| metadata.is_dir()) {
            return output::fail(format_args!(
                "{name} is a directory; specify a segment file, such as {name}/{:020}.log",
                0
            ));
        }
        let mut out = BufWriter::new(std::io::stdout().lock());
        let style = show::Style { records: self.records, json: self.json };
        let dumped = dump::dump(BufReader::with_capacity(1 << 20, file), style, &mut out);
        let outcome = dumped.and_then(|outcome| out.flush().map(|()| outcome));
        match outcome {
            Ok(dump::Outcome { corruption_count: 0, .. }) => ExitCode::SUCCESS,
            Ok(dump::Outcome { corruption_count, .. }) => output::fail(format_args!(
                "{name}: {corruption_count} corrupt ranges, listed above"
            )),
            Err(error) if error.kind() == ErrorKind::BrokenPipe => ExitCode::SUCCESS,
            Err(error) => output::fail(format_args!("{name}: {error}")),
        }
    }
}

impl CheckArgs {
    fn run(self) -> ExitCode {
        let checked = match check::check(&self.directory) {
            Ok(checked) => checked,
            Err(error) => return output::fail(format_args!("{error}")),
        };
        let text = if self.json { format!("{:#}\n", checked.to_json()) } else { checked.to_text() };
        let printed = output::print(text.as_bytes());
        match checked.corrupt_count() {
            0 => {
                checked.problems().first().map_or(printed, |it| output::fail(format_args!("{it}")))
            }
            corrupted => {
                let count = checked.partition_count();
                output::fail(format_args!("{corrupted} of {count} partitions are corrupt"))
            }
        }
    }
}
