//! `synod debug bundle`: one archive with the facts that a bug report needs.

mod archive;
mod logs;
mod machine;
mod process;
mod redact;

use std::cell::RefCell;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use archive::{Archive, Missing};
use clap::{Args, Subcommand};
use machine::MachineArgs;
use rustix::fs::{Access, access};
use serde_json::json;
use synod_cli::{Diagnostic, DiagnosticsArgs, escaped_json, replace_file};
use synod_wire::duration::{SECOND, parse_whole};
use synod_wire::security::Escaped;
use tokio::time::Instant;

use super::{output, version};

const HELP: &str = "\
Examples:
  synod debug bundle
  synod debug bundle --config /etc/synod/synod.toml -o broker1.tar.gz

The archive holds no records, KV data, credentials or audit log. It does hold
host names, addresses, user names and the names of topics and groups. The exit
code is 0 if the archive was written, even if parts of it are missing.";

/// What to collect.
#[derive(Debug, Subcommand)]
pub(super) enum DebugCommand {
    /// Write an archive with the cluster's state and this machine's configuration and logs
    Bundle(BundleArgs),
}

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(super) struct BundleArgs {
    /// New file to write, or - for standard output [default: synod-bundle-TIME.tar.gz]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Stop collecting after this many seconds
    #[arg(long, value_name = "SECONDS", default_value = "60")]
    #[arg(value_parser = parse_time_limit)]
    time_limit: u64,
    #[command(flatten)]
    machine: MachineArgs,
    #[command(flatten)]
    cluster: DiagnosticsArgs,
}

impl DebugCommand {
    pub(super) async fn run(self) -> ExitCode {
        let DebugCommand::Bundle(BundleArgs { output: path, time_limit, machine, cluster }) = self;
        let now = jiff::Timestamp::now();
        let name = format!("synod-bundle-{}", now.strftime("%Y%m%dT%H%M%SZ"));
        let path = path.unwrap_or_else(|| format!("{name}.tar.gz").into());
        let is_json = cluster.is_json();
        let checked = check_output(&path, is_json);
        if let Err(reason) = checked.and_then(|()| cluster.validate().map_err(|it| it.to_string()))
        {
            return output::refuse_all(&[reason]);
        }
        let archive = RefCell::new(Archive::new(name, now.as_second()));
        let add = |file| archive.borrow_mut().add(file);
        add(Diagnostic::new("version.json", Ok(format!("{:#}\n", version::json()))));
        let deadline = Instant::now() + Duration::from_secs(time_limit);
        tokio::join!(machine.collect(deadline, &add), cluster.collect(deadline, &add));
        let (bytes, missing) = match archive.into_inner().finish() {
            Ok(finished) => finished,
            Err(error) => return output::fail(format_args!("cannot build the archive: {error}")),
        };
        if !is_json {
            missing.iter().for_each(|it| eprintln!("synod: {}", Escaped(&it.to_string())));
        }
        if path == Path::new("-") {
            return output::print(&bytes);
        }
        match replace_file(&path, &bytes, 0o600) {
            Ok(()) => output::print(summary(&path, bytes.len(), &missing, is_json).as_bytes()),
            Err(error) => output::fail(format_args!("cannot write {}: {error}", path.display())),
        }
    }
}

/// Finds a bad output path before the collection, not after it.
fn check_output(path: &Path, is_json: bool) -> Result<(), String> {
    if path == Path::new("-") {
        return match is_json || std::io::stdout().is_terminal() {
            true => Err("--output - needs a pipe or a file, and cannot be used with --json".into()),
            false => Ok(()),
        };
    }
    if path.symlink_metadata().is_ok() {
        return Err(format!("{} already exists; name a new file with --output", path.display()));
    }
    let directory = Path::new(".").join(path.parent().unwrap_or(path));
    access(&directory, Access::WRITE_OK).map_err(|error| {
        format!("cannot write {}: {error}; name another file with --output", path.display())
    })
}

fn summary(path: &Path, size: usize, missing: &[Missing], is_json: bool) -> String {
    let path = path.display().to_string();
    if is_json {
        let missing: Vec<_> = missing.iter().map(Missing::json).collect();
        let summary = json!({ "file": path, "size": size, "missing": missing });
        return escaped_json(&format!("{summary:#}\n"));
    }
    format!("wrote {path} ({} KiB); review it before you share it\n", size.div_ceil(1024))
}

fn parse_time_limit(text: &str) -> Result<u64, &'static str> {
    parse_whole(text, SECOND)
        .filter(|it| (1..=86_400).contains(it))
        .ok_or("expected 1 to 86400 whole seconds, such as 60 or 5m")
}
