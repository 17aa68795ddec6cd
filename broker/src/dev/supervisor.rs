//! The life of a throwaway cluster: it starts, serves until its end is due, and is deleted.

use std::convert::Infallible;
use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};
use std::os::unix::process::{ExitStatusExt, parent_id};
use std::path::PathBuf;
use std::pin::Pin;
use std::process::{self, ExitCode};
use std::time::Duration;
use std::{env, future};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use synod_server::output::Stream;
use synod_system::CommandGuard;
use tokio::process::Command;
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::DevError;
use super::api::{self, Call};
use super::cluster::{Cluster, Recipe};
use super::guard::Guard;
use super::log::Log;
use super::ports::{Addresses, Numbering, Placement, Ports};
use super::regions::Regions;
use super::security::{Protection, Security};

/// The time between two looks at the logs, and at the parent process.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long the user's command may take to end after a signal.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The usual port of the API.
const API_PORT: u16 = 9640;

#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) broker_count: u16,
    pub(crate) settings: Vec<(String, String)>,
    pub(crate) placement: Placement,
    pub(crate) protection: Protection,
    pub(crate) outlives_parent: bool,
    /// For `synod apply`.
    pub(crate) file: Option<PathBuf>,
    pub(crate) regions: Regions,
    pub(crate) prints_json: bool,
    /// The cluster ends with this command, unless it is empty.
    pub(crate) command: Vec<OsString>,
}

pub(crate) async fn run(options: Options) -> Result<ExitCode, DevError> {
    let mut stop = Stop::new(options.outlives_parent)?;
    // The proxies need two descriptors for each connection. A low limit only allows fewer of those.
    let _ = synod_log::descriptors::raise_limit();
    let is_for_person = !options.prints_json && options.command.is_empty();
    let numbering = if is_for_person { Numbering::Usual } else { Numbering::Free };
    let binary = env::current_exe()?;
    let guard = Guard::start()?;
    let ports = Ports::open(options.broker_count, &options.placement, numbering).await?;
    let (control, calls) = api::listen(numbering.port(API_PORT)).await?;
    let security = Security::new(options.protection, guard.directory())?;
    let addresses = ports.addresses(control, &security);
    let Options { settings, file, regions, .. } = options;
    let recipe = Recipe { binary, settings, security, file, regions };
    let mut cluster = Cluster::new(recipe, &guard, ports).await?;
    let log = cluster.create_log()?;
    tokio::select! {
        started = cluster.start() => started?,
        signal = stop.requested() => return Ok(exit_code_of(signal.as_raw())),
    }
    if options.prints_json {
        let mut line = json!(addresses);
        line["env"] = json!(addresses.environment());
        line["directory"] = json!(guard.directory().to_string_lossy());
        line["pid"] = json!(process::id());
        writeln!(io::stdout(), "{line}")?;
    } else if is_for_person {
        write!(io::stdout(), "{addresses}")?;
    }
    let code = tokio::select! {
        code = wait_for_end(&options.command, &addresses, &mut stop) => code,
        never = serve(&mut cluster, calls, &log) => match never {},
        never = follow(&log) => match never {},
    };
    log.copy();
    Ok(code)
}

/// Carries out one action at a time, apart from those that wait for the application.
async fn serve(cluster: &mut Cluster, mut calls: mpsc::Receiver<Call>, log: &Log) -> Infallible {
    let mut waiting = FuturesUnordered::new();
    loop {
        let (action, reply) = tokio::select! {
            Some(call) = calls.recv() => call,
            Some(()) = waiting.next() => continue,
            else => break,
        };
        if action.waits() {
            let result = cluster.wait(action);
            waiting.push(async { drop(reply.send(result.await)) });
            continue;
        }
        if !action.only_reads() {
            log.note(&action.to_string());
        }
        let result = cluster.carry_out(&action).await;
        log.copy();
        // The client may have left.
        let _ = reply.send(result);
    }
    future::pending().await
}

async fn follow(log: &Log) -> Infallible {
    loop {
        log.copy();
        sleep(POLL_INTERVAL).await;
    }
}

async fn wait_for_end(words: &[OsString], addresses: &Addresses, stop: &mut Stop) -> ExitCode {
    let Some((program, arguments)) = words.split_first() else {
        stop.requested().await;
        return ExitCode::SUCCESS;
    };
    let mut command = Command::new(program);
    // Credentials and profiles are meant for another cluster.
    for (name, _) in env::vars_os() {
        if name == "SYNOD_PROFILE" || name.as_encoded_bytes().starts_with(b"SYNOD_CLIENT_") {
            command.env_remove(name);
        }
    }
    command.args(arguments).envs(addresses.environment()).kill_on_drop(true);
    run_command(command, stop).await.unwrap_or_else(|error| {
        Stream::Stderr.print(format!("synod: cannot run {program:?}: {error}\n"));
        // The codes of a shell.
        ExitCode::from(if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 })
    })
}

async fn run_command(mut command: Command, stop: &mut Stop) -> io::Result<ExitCode> {
    let guard = CommandGuard::start()?;
    let mut child = command.spawn()?;
    guard.watch(child.id());
    let status = loop {
        let signal = tokio::select! {
            status = child.wait() => break status?,
            signal = stop.requested() => signal,
        };
        // A terminal sends Ctrl-C to the command too, and a shell or a debugger goes on after it.
        if signal == Signal::INT && (io::stdin().is_terminal() || io::stderr().is_terminal()) {
            continue;
        }
        if let Some(process) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            kill_process(process, signal)?;
        }
        match timeout(GRACE_PERIOD, child.wait()).await {
            Ok(status) => break status?,
            Err(_) => return Ok(exit_code_of(signal.as_raw())),
        }
    };
    guard.watch([]);
    Ok(match status.signal() {
        Some(signal) => exit_code_of(signal),
        None => ExitCode::from(status.code().map_or(1, |code| code as u8)),
    })
}

/// As in a shell.
fn exit_code_of(signal: i32) -> ExitCode {
    ExitCode::from(128u8.wrapping_add(signal as u8))
}

/// The events that end the cluster.
struct Stop {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    hangup: Pin<Box<dyn Future<Output = ()>>>,
    /// `None` if the cluster outlives it.
    parent: Option<u32>,
}

impl Stop {
    fn new(outlives_parent: bool) -> io::Result<Stop> {
        Ok(Stop {
            parent: (!outlives_parent).then(parent_id),
            interrupt: unix::signal(SignalKind::interrupt())?,
            terminate: unix::signal(SignalKind::terminate())?,
            hangup: Box::pin(synod_client::hangup::received()),
        })
    }

    /// The end of the parent process counts as SIGTERM. Only SIGINT may be awaited again.
    async fn requested(&mut self) -> Signal {
        let orphaned = async {
            while self.parent.is_none_or(|parent| parent == parent_id()) {
                sleep(POLL_INTERVAL).await;
            }
            Stream::Stderr.print(
                "synod dev: the parent process has ended; deleting the cluster; pass \
                 --outlive-parent to keep it\n",
            );
        };
        tokio::select! {
            _ = self.interrupt.recv() => Signal::INT,
            _ = self.terminate.recv() => Signal::TERM,
            () = &mut self.hangup => Signal::HUP,
            () = orphaned => Signal::TERM,
        }
    }
}
