//! `synod lock`.

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::{ExitCode, ExitStatus};
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use rustix::process::Signal;
use serde_json::json;
use synod_etcd::messages::{
    CampaignRequest, CampaignResponse, Filter, LeaderKey, RangeRequest, RangeResponse,
    WatchCreateRequest, WatchRequest, WatchResponse,
};
use synod_etcd::{Error, Rpc};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::family::Family;
use super::lease::{Lease, grant, revoke, shown_id};
use super::store::{Store, StoreArgs};
use crate::access::connect::{CLIENT_ID, parse_timeout};
use crate::arguments::units::parse_ttl;
use crate::terminal::output::{Failure, print};
use crate::terminal::stop;

/// How long a command has from SIGTERM to SIGKILL when the lock is lost.
const GRACE: Duration = Duration::from_secs(2);

const HELP: &str = "\
The command receives the fencing token in SYNOD_LOCK_TOKEN, the lock's key in
SYNOD_LOCK_KEY, and a client id for topics with fence.lock in SYNOD_CLIENT_ID.
synod exits with the command's exit code. If the lock is lost, the command and
its child processes get SIGTERM, then SIGKILL, and the exit code is 1.
If synod itself is killed, they get SIGKILL at once.

Examples:
  synod lock backup -- ./backup.sh
  synod lock billing -- synod produce invoices";

/// Arguments of `synod lock`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct LockArgs {
    /// Lock name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Command to run; without one, print the fencing token and hold the lock until SIGINT or
    /// SIGTERM
    #[arg(last = true)]
    command: Vec<OsString>,
    /// Release the lock this long after this process dies or hangs
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_ttl)]
    ttl: i64,
    /// Fail if the lock is not acquired within this many seconds [default: wait indefinitely]
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout)]
    wait: Option<Duration>,
    /// Value to store in the holder's key, such as its address
    #[arg(long, default_value = "", hide_default_value = true)]
    value: String,
    #[command(flatten)]
    store: StoreArgs,
}

pub(super) async fn run(args: LockArgs) -> Result<ExitCode, Failure> {
    let mut store = args.store.store().await?;
    let id = grant(&mut store, args.ttl).await?;
    let held = hold(&args, id, &mut store).await;
    // If that fails, the lease ends by itself.
    let _ = revoke(&mut store, id).await;
    held
}

async fn hold(args: &LockArgs, lease: i64, store: &mut Store) -> Result<ExitCode, Failure> {
    let fail = |what: &str| Failure::failed(format!("lock {}: {what}", args.name));
    let kept = Lease::renew(store, lease).await?.keep(store.clone());
    let mut lost = pin!(async { fail(&format!("lost: {}", kept.await)) });
    let mut stopped = Box::pin(stop::asked());
    let holder = tokio::select! {
        biased;
        failure = &mut lost => return Err(failure),
        () = &mut stopped => return Err(fail("interrupted while waiting")),
        holder = acquire(args, lease, store) => holder?,
        () = sleep(args.wait.unwrap_or(Duration::MAX)) => return Err(fail("held by another client")),
    };
    let mut lost = pin!(async {
        tokio::select! {
            failure = lost => failure,
            () = deleted(&holder, store) => fail("lost: its key was deleted"),
        }
    });
    let Some((mut child, mut family)) = begin(args, &holder)? else {
        return tokio::select! {
            failure = lost => Err(failure),
            () = stopped => Ok(ExitCode::SUCCESS),
        };
    };
    let mut status = None;
    let failure = loop {
        tokio::select! {
            ended = child.wait(), if status.is_none() => {
                status = Some(ended.map_err(Failure::failed)?);
            }
            // Whoever was told to stop works under the lock until it has.
            () = family.ended(), if status.is_some() => {
                return Ok(status.map_or(ExitCode::FAILURE, exit_code));
            }
            failure = &mut lost => break failure,
            () = &mut stopped => {
                family.signal(Signal::TERM);
                stopped = Box::pin(stop::asked());
            }
        }
    };
    family.signal(Signal::TERM);
    if timeout(GRACE, async { (child.wait().await, family.ended().await) }).await.is_err() {
        family.signal(Signal::KILL);
        child.wait().await.map_err(Failure::failed)?;
    }
    Err(failure)
}

/// As shells tell of a signal.
fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    ExitCode::from(code.and_then(|it| u8::try_from(it).ok()).unwrap_or(1))
}

/// Waits until somebody deletes the holder's key, which frees the lock although its lease lives.
async fn deleted(holder: &LeaderKey, store: &mut Store) {
    let read = RangeRequest { key: holder.key.clone(), ..RangeRequest::default() };
    loop {
        let watched = async {
            let seen: RangeResponse = store.call(Rpc::Range, &read).await?.next().await?;
            if seen.kvs.first().is_none_or(|it| it.create_revision != holder.rev) {
                return Ok(());
            }
            let watch = WatchRequest::Create(WatchCreateRequest {
                key: holder.key.clone(),
                start_revision: seen.header.revision + 1,
                filters: vec![Filter::NoPut],
                ..WatchCreateRequest::default()
            });
            let mut changes = store.call(Rpc::Watch, &watch).await?;
            loop {
                let response: WatchResponse = changes.next().await?;
                if !response.events.is_empty() {
                    return Ok(());
                } else if response.canceled {
                    return Err(Error::NO_LEADER);
                }
            }
        };
        if watched.await.is_ok() {
            return;
        }
        // As long as the lease is renewed, no error here is a reason to give the lock up.
        let _ = store.fail_over(Error::NO_LEADER).await;
    }
}

/// As a campaign, since that tells the token.
async fn acquire(args: &LockArgs, lease: i64, store: &mut Store) -> Result<LeaderKey, Error> {
    let request =
        CampaignRequest { name: args.name.clone().into(), lease, value: args.value.clone().into() };
    loop {
        match async { store.call(Rpc::Campaign, &request).await?.next().await }.await {
            Ok(CampaignResponse { leader, .. }) => return Ok(leader),
            Err(error) => store.fail_over(error).await?,
        }
    }
}

/// Tells of the lock, and starts the command if there is one.
fn begin(args: &LockArgs, holder: &LeaderKey) -> Result<Option<(Child, Family)>, Failure> {
    let (key, token) = (String::from_utf8_lossy(&holder.key), holder.rev);
    if args.store.admin.json {
        print(&format!(
            "{}\n",
            json!({"key": key, "token": token, "lease": shown_id(holder.lease)})
        ))?;
    } else if args.command.is_empty() {
        print(&format!("{token}\n"))?;
    }
    let Some((program, arguments)) = args.command.split_first() else { return Ok(None) };
    let guard = stop::command_guard();
    let child = Command::new(program)
        .args(arguments)
        .env("SYNOD_LOCK_KEY", &*key)
        .env("SYNOD_LOCK_TOKEN", token.to_string())
        .env(CLIENT_ID, format!("fence-{token}"))
        .spawn()
        .map_err(|error| Failure::failed(format!("cannot run {}: {error}", program.display())))?;
    let family = Family::of(&child, guard);
    Ok(Some((child, family)))
}
