//! The process that `synod queue work` runs for one record.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{Seek, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use std::{env, fmt, io};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use rustix::fs::{Access, access};
use rustix::process::{Pid, Signal, kill_process_group};
use synod_client::consumer::{Acknowledgement, ConsumerRecord, ShareRecord};
use tokio::io::AsyncReadExt;
use tokio::process::{Child, ChildStderr, Command};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::processes::Processes;
use crate::records::json;
use crate::terminal::output::Failure;

/// The exit code that rejects a record: `EX_DATAERR` of sysexits.h.
const REJECT_CODE: i32 = 65;

/// The end of a job's standard error that is kept for its dead letter, in bytes.
const ERROR_SIZE: usize = 900;

/// How long the end of the standard error is waited for. A background process may have it open.
const ERROR_WAIT: Duration = Duration::from_millis(200);

const PREFIX: &str = "SYNOD_JOB_";

/// Bytes of key and headers in the environment. Linux starts no program with a variable of 128 KiB,
/// and one record must not stop every worker.
const MAX_VARIABLES_SIZE: usize = 96 << 10;

/// Fails for a program that is missing or not executable, before any record is acquired for it.
pub(super) fn check_program(command: &[OsString]) -> Result<(), Failure> {
    let Some(program) = command.first() else { return Err(Failure::usage("specify a command")) };
    let candidates: Vec<PathBuf> = match env::var_os("PATH") {
        _ if program.as_bytes().contains(&b'/') => vec![program.into()],
        Some(path) => env::split_paths(&path).map(|directory| directory.join(program)).collect(),
        // The C library has a search path of its own.
        None => return Ok(()),
    };
    let is_executable = |path: &Path| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    match candidates.iter().any(|path| is_executable(path)) {
        true => Ok(()),
        false => Err(cannot_run(program, "no such executable file")),
    }
}

fn cannot_run(program: &OsStr, reason: impl fmt::Display) -> Failure {
    Failure::failed(format!("cannot run {}: {reason}", program.display()))
}

pub(super) struct Job<'a> {
    child: Child,
    processes: &'a Processes,
    started_at: Instant,
}

/// How a job ended.
pub(super) struct Ended {
    pub(super) exit_code: Option<i32>,
    pub(super) signal: Option<i32>,
    pub(super) duration: Duration,
    /// The end of its standard error.
    pub(super) stderr: String,
    has_timed_out: bool,
}

impl<'a> Job<'a> {
    /// With `is_json`, the job's standard output goes to standard error.
    pub(super) fn start(
        command: &[OsString],
        record: &ShareRecord,
        is_json: bool,
        processes: &'a Processes,
    ) -> Result<Self, Failure> {
        let (program, arguments) = (&command[0], &command[1..]);
        let mut command = Command::new(program);
        for (name, _) in env::vars_os() {
            if name.as_bytes().starts_with(PREFIX.as_bytes()) {
                command.env_remove(name);
            }
        }
        for (name, value) in variables(record, record.delivery_count) {
            command.env(format!("{PREFIX}{name}"), OsStr::from_bytes(&value));
        }
        if is_json {
            command.stdout(io::stderr());
        }
        let child = input(record).and_then(|input| {
            // In a group of its own, the job is spared the terminal's Ctrl-C and can be killed
            // whole.
            command.args(arguments).stdin(input).stderr(Stdio::piped()).process_group(0).spawn()
        });
        let child = child.map_err(|error| cannot_run(program, error))?;
        child.id().into_iter().for_each(|id| processes.set_running(id, true));
        Ok(Self { child, processes, started_at: Instant::now() })
    }

    pub(super) async fn wait(
        mut self,
        timeout: Option<Duration>,
        kill: &CancellationToken,
    ) -> Ended {
        let (id, (tail, stderr)) = (self.child.id(), watch::channel(Vec::new()));
        let group = id.map(u32::cast_signed).and_then(Pid::from_raw);
        let copying = tokio::spawn(copy_errors(self.child.stderr.take(), tail));
        let mut has_timed_out = false;
        tokio::select! {
            _ = self.child.wait() => {}
            () = kill.cancelled() => {}
            () = sleep(timeout.unwrap_or(Duration::MAX)) => has_timed_out = true,
        }
        let reaped_status = || self.processes.reaped_status(id?);
        let is_running = self.child.id().is_some() && reaped_status().is_none();
        if let Some(group) = group.filter(|_| is_running) {
            // It may have ended in this moment.
            let _ = kill_process_group(group, Signal::KILL);
        }
        let status = self.child.wait().await.ok().or_else(reaped_status);
        id.into_iter().for_each(|id| self.processes.set_running(id, false));
        let _ = tokio::time::timeout(ERROR_WAIT, copying).await;
        Ended {
            stderr: String::from_utf8_lossy(&stderr.borrow()).trim().into(),
            exit_code: status.and_then(|status| status.code()),
            signal: status.and_then(|status| status.signal()),
            duration: self.started_at.elapsed(),
            has_timed_out,
        }
    }
}

/// The record's value as a file without a name. A pipe would end early if the worker were killed.
fn input(record: &ShareRecord) -> io::Result<File> {
    let mut file = synod_system::anonymous_file()?;
    file.write_all(record.value.as_deref().unwrap_or_default())?;
    file.rewind()?;
    Ok(file)
}

/// Copies a job's standard error to the worker's, and keeps its end.
async fn copy_errors(mut stderr: Option<ChildStderr>, tail: watch::Sender<Vec<u8>>) {
    let mut buffer = vec![0; 8 << 10];
    while let Some(stderr) = &mut stderr
        && let Ok(size @ 1..) = stderr.read(&mut buffer).await
    {
        let chunk = buffer[..size].to_vec();
        tail.send_modify(|tail| {
            tail.extend(&chunk);
            tail.drain(..tail.len().saturating_sub(ERROR_SIZE));
        });
        // A slow reader must not hold up the renewal of locks.
        let _ = spawn_blocking(move || io::stderr().write_all(&chunk)).await;
    }
}

impl Ended {
    pub(super) fn acknowledgement(&self) -> Acknowledgement {
        match self.exit_code {
            Some(0) => Acknowledgement::Accept,
            Some(REJECT_CODE) => Acknowledgement::Reject,
            _ => Acknowledgement::Release,
        }
    }
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.exit_code, self.signal) {
            (Some(code), _) => write!(f, "exit code {code}"),
            _ if self.has_timed_out => f.write_str("killed at the job timeout"),
            (_, Some(signal)) => write!(f, "killed by signal {signal}"),
            _ => f.write_str("unknown exit status"),
        }
    }
}

/// The job's variables, without their prefix. A value with a NUL byte cannot be passed, so the key
/// and the headers also have an encoded form.
fn variables(record: &ConsumerRecord, delivery_count: i16) -> Vec<(String, Vec<u8>)> {
    let mut all: Vec<(String, Vec<u8>)> = vec![
        ("TOPIC".into(), record.topic.as_bytes().into()),
        ("PARTITION".into(), record.partition.to_string().into()),
        ("OFFSET".into(), record.offset.to_string().into()),
        ("TIMESTAMP".into(), record.timestamp.to_string().into()),
        ("DELIVERY_COUNT".into(), delivery_count.to_string().into()),
    ];
    if let Some(key) = &record.key {
        all.push(("KEY".into(), key.to_vec()));
        all.push(("KEY_BASE64".into(), BASE64.encode(key).into()));
    }
    all.push(("HEADERS".into(), json::headers_of(record)));
    for (name, value) in &record.headers {
        let letter = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
        let name = format!("HEADER_{}", name.chars().map(letter).collect::<String>());
        all.extend(value.as_ref().map(|value| (name, value.to_vec())));
    }
    all.retain(|(_, value)| !value.contains(&0));
    let (mut free, count) = (MAX_VARIABLES_SIZE, all.len());
    all.retain(|(name, value)| {
        let size = PREFIX.len() + name.len() + value.len() + 2 + size_of::<usize>();
        free.checked_sub(size).map(|rest| free = rest).is_some()
    });
    if all.len() < count {
        all.push(("TRUNCATED".into(), b"1".into()));
    }
    all
}
