//! This machine's part of the bundle: a broker's configuration, limits, file listing and log.

use std::collections::VecDeque;
use std::fmt::Write;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::Args;
use serde_json::Value;
use synod_cli::Diagnostic;
use synod_wire::security::Escaped;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::logs;
use super::process::Process;
use super::redact::REDACTED;

/// The configuration file of the packages and of the systemd unit.
const USUAL_CONFIG: &str = "/etc/synod/synod.toml";

/// Most entries in the listing of a data directory.
const LISTED_FILES: usize = 100_000;

/// A shorter value is not searched for in the log, where it could match ordinary words.
const SHORTEST_SECRET: usize = 6;

const SYSTEM_FILES: [&str; 12] = [
    "/etc/os-release",
    "/proc/version",
    "/proc/uptime",
    "/proc/loadavg",
    "/proc/meminfo",
    "/proc/diskstats",
    "/proc/net/sockstat",
    "/proc/sys/fs/file-nr",
    "/proc/sys/net/core/somaxconn",
    "/proc/sys/vm/max_map_count",
    "/proc/sys/vm/overcommit_memory",
    "/proc/sys/vm/swappiness",
];

#[derive(Debug, Args)]
pub(super) struct MachineArgs {
    /// Configuration file of this machine's broker [default: SYNOD_CONFIG, or /etc/synod/synod.toml
    /// if it exists]
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory of this machine's broker [default: from the configuration]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Log file of this machine's broker [default: its stderr if that is a file, otherwise the
    /// systemd journal]
    #[arg(long, value_name = "FILE")]
    log_file: Option<PathBuf>,
    /// Systemd unit whose journal has the broker's log
    #[arg(long, value_name = "NAME", default_value = "synod", conflicts_with = "log_file")]
    unit: String,
}

impl MachineArgs {
    /// Reads on a thread that is abandoned at the deadline, because a failing disk can block it.
    pub(super) async fn collect(self, deadline: Instant, add: &dyn Fn(Diagnostic)) {
        let (sender, mut files) = mpsc::unbounded_channel();
        std::thread::spawn(move || self.read(&|file| drop(sender.send(file))));
        loop {
            match timeout_at(deadline, files.recv()).await {
                Ok(Some(file)) => add(file),
                Ok(None) => return,
                Err(_) => {
                    let reason = "some of its files were not finished within the time limit";
                    return add(Diagnostic::new("local/", Err(reason.into())));
                }
            }
        }
    }

    fn read(self, add: &dyn Fn(Diagnostic)) {
        let named = self.named_config();
        let configured = named.as_ref().ok().and_then(|it| it.json["data_dir"]["value"].as_str());
        let data_dir = self.data_dir.clone().or(configured.map(PathBuf::from));
        let is_requested =
            [&self.config, &self.data_dir, &self.log_file].iter().any(|it| it.is_some());
        if !is_requested && named.is_ok() && !data_dir.as_ref().is_some_and(|it| it.exists()) {
            let reason =
                "found no broker on this machine; pass --config or --data-dir if it has one";
            return add(Diagnostic::new("local/", Err(reason.into())));
        }
        add(Diagnostic::new("local/system.txt", Ok(concatenate(SYSTEM_FILES.map(PathBuf::from)))));
        let data_dir = data_dir.ok_or("the data directory is unknown; pass --data-dir".to_owned());
        let process = data_dir.clone().and_then(|it| Process::of(&it));
        let files = |it: &Process| {
            concatenate(["limits", "status", "io", "cgroup"].map(|name| it.path(name)))
        };
        add(Diagnostic::new(
            "local/process.txt",
            process.as_ref().map(files).map_err(String::clone),
        ));
        let config = process.as_ref().map_or(named, config_of);
        let secrets = config.as_ref().map(|it| it.secrets.clone()).unwrap_or_default();
        let redact =
            |text: String| secrets.iter().fold(text, |text, it| text.replace(it, REDACTED));
        let mut config =
            Diagnostic::new("local/config.json", config.map(|it| format!("{:#}\n", it.json)));
        if process.is_err() && config.errors.is_empty() {
            config.errors.push("it lacks the flags and environment of the broker's process".into());
        }
        add(config);
        let stderr = process.ok().map(|it| it.path("fd/2")).filter(|it| it.is_file());
        let log = match self.log_file.or(stderr) {
            Some(path) => logs::of_file(&path),
            None => logs::of_journal(&self.unit),
        };
        add(Diagnostic::new("local/broker.log", log.map(redact)));
        add(Diagnostic::new("local/data-dir.txt", data_dir.and_then(|it| listing(&it))));
    }

    /// The configuration that this command's own flags and environment give.
    fn named_config(&self) -> Result<Effective, String> {
        let usual = Some(Path::new(USUAL_CONFIG));
        let usual = usual.filter(|it| it.exists() && std::env::var_os("SYNOD_CONFIG").is_none());
        let mut check = config_check();
        for (flag, path) in [
            ("--config", self.config.as_deref().or(usual)),
            ("--data-dir", self.data_dir.as_deref()),
        ] {
            if let Some(path) = path {
                check.arg(flag).arg(path);
            }
        }
        Effective::of(check)
    }
}

/// The configuration that the flags and environment of a running broker give.
fn config_of(process: &Process) -> Result<Effective, String> {
    let mut check = config_check();
    check.args(process.flags()).env_clear().envs(process.variables());
    check.current_dir(process.path("cwd"));
    Effective::of(check)
}

fn config_check() -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap_or_else(|_| "synod".into()));
    command.args(["config", "check", "--json"]).stdin(Stdio::null());
    command
}

/// The output of `synod config check --json`, and the values that were removed from it.
struct Effective {
    json: Value,
    secrets: Vec<String>,
}

impl Effective {
    fn of(mut check: Command) -> Result<Effective, String> {
        let output =
            check.output().map_err(|error| format!("cannot run synod config check: {error}"))?;
        // Its errors quote the invalid values, so they are not passed on.
        let mut json: Value = serde_json::from_slice(&output.stdout)
            .or(Err("the configuration is invalid or unreadable; run synod config check"))?;
        let directory = check.get_current_dir().unwrap_or(Path::new("."));
        let mut secrets = Vec::new();
        for (key, entry) in json.as_object_mut().into_iter().flatten() {
            // A value that names no file may be the key or the token itself.
            if (key.ends_with(".key") || key.ends_with(".token_file"))
                && let Some(value) = entry["value"].as_str()
                && !directory.join(value).exists()
            {
                secrets.extend((value.len() >= SHORTEST_SECRET).then(|| value.to_owned()));
                entry["value"] = format!("{REDACTED} (no such file)").into();
            }
        }
        Ok(Effective { json, secrets })
    }
}

fn concatenate(paths: impl IntoIterator<Item = PathBuf>) -> String {
    let section = |path: PathBuf| {
        let content = fs::read_to_string(&path).unwrap_or_else(|error| format!("{error}\n"));
        format!("==> {} <==\n{content}\n", path.display())
    };
    paths.into_iter().map(section).collect()
}

/// The file system, and the mode, size, time and name of each file. No file is opened.
fn listing(data_dir: &Path) -> Result<String, String> {
    let unreadable = |error| format!("cannot read {}: {error}", data_dir.display());
    let root = data_dir.canonicalize().map_err(unreadable)?;
    fs::read_dir(&root).map_err(unreadable)?;
    let mut text = format!("{}\n{}\n\n", root.display(), file_system(&root).unwrap_or_default());
    // Breadth first, so that the limit cuts segments and not partitions.
    let (mut lines, mut pending) = (Vec::new(), VecDeque::from([root.clone()]));
    while let Some(directory) = pending.pop_front().filter(|_| lines.len() < LISTED_FILES) {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        for entry in entries.take(LISTED_FILES - lines.len()) {
            let Ok(metadata) = entry.metadata() else { continue };
            pending.extend(metadata.is_dir().then(|| entry.path()));
            lines.push((entry.path(), metadata.mode(), metadata.len(), metadata.mtime()));
        }
    }
    lines.sort();
    for (path, mode, size, time) in &lines {
        let name = path.strip_prefix(&root).unwrap_or(path).to_string_lossy();
        let time = jiff::Timestamp::from_second(*time).unwrap_or_default();
        let _ = writeln!(text, "{mode:06o} {size:>13} {time} {}", Escaped(&name));
    }
    if lines.len() == LISTED_FILES {
        let _ = writeln!(text, "The listing stops after {LISTED_FILES} entries.");
    }
    Ok(text)
}

fn file_system(path: &Path) -> Option<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").ok()?;
    let mounts = mounts.lines().filter_map(|line| line.split_once(' ')?.1.split_once(' '));
    let (at, options) = mounts.filter(|it| path.starts_with(it.0)).max_by_key(|it| it.0.len())?;
    let space = rustix::fs::statvfs(path).ok()?;
    let [free, total] =
        [space.f_bavail, space.f_blocks].map(|it| it.saturating_mul(space.f_frsize));
    Some(format!(
        "{free} of {total} bytes free, {} inodes free\nmount: {at} {options}",
        space.f_favail
    ))
}
