//! `synod lease`. Ids are hexadecimal, as etcdctl shows them.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;
use synod_etcd::messages::{
    Done, Empty, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesResponse, LeaseResponse,
    LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use synod_etcd::{Error, Rpc};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::store::{Store, StoreArgs};
use crate::arguments::units::parse_ttl;
use crate::reports::DescribedLease;
use crate::terminal::output::{Failure, print, print_table};
use crate::terminal::prompt::{self, Confirmable};
use crate::terminal::stop;

/// What `synod lease` does.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum LeaseCommand {
    /// Create a lease and print its id
    Grant(GrantArgs),
    /// Renew a lease until SIGINT or SIGTERM
    KeepAlive(KeepAliveArgs),
    /// Revoke a lease and delete its keys
    Revoke(Confirmable<Named>),
    /// Show a lease's remaining time and its keys
    Describe(Named),
    /// List the ids of all leases
    #[command(visible_alias = "ls")]
    List(StoreArgs),
}

#[derive(Debug, Args)]
pub struct GrantArgs {
    /// Time to live, such as 30s or 5m; at least 2s
    #[arg(value_parser = parse_ttl)]
    ttl: i64,
    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Debug, Args)]
pub struct KeepAliveArgs {
    /// Renew the lease once and exit
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    lease: Named,
}

#[derive(Debug, Args)]
pub struct Named {
    /// Lease id
    #[arg(value_parser = parse_id)]
    id: i64,
    #[command(flatten)]
    store: StoreArgs,
}

/// A lease that surely lasts for `ttl` from `since`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    pub(super) id: i64,
    ttl: Duration,
    since: Instant,
}

pub(crate) async fn run(command: LeaseCommand) -> Result<(), Failure> {
    match command {
        LeaseCommand::Grant(GrantArgs { ttl, store }) => {
            let id = shown_id(grant(&mut store.store().await?, ttl).await?);
            store.admin.show(&json!({"id": id, "ttl": ttl}), |_| print(&format!("{id}\n")))
        }
        LeaseCommand::KeepAlive(args) => keep_alive(args).await,
        LeaseCommand::Revoke(Confirmable { yes, args: Named { id, store } }) => {
            prompt::confirm_on_terminal(
                yes,
                "This deletes the lease's keys and releases its locks.",
            )?;
            revoke(&mut store.store().await?, id).await?;
            let id = shown_id(id);
            store.admin.show(&json!({"id": id}), |_| print(&format!("revoked {id}\n")))
        }
        LeaseCommand::Describe(named) => describe(named).await,
        LeaseCommand::List(store) => {
            let all: LeaseLeasesResponse =
                store.store().await?.read(Rpc::LeaseLeases, &Empty {}).await?;
            let ids: Vec<_> = all.leases.iter().map(|lease| shown_id(lease.id)).collect();
            store.admin.show(&ids, |ids| ids.iter().try_for_each(|id| print(&format!("{id}\n"))))
        }
    }
}

/// May be asked twice: a lease that nobody has heard of ends by itself.
pub(super) async fn grant(store: &mut Store, ttl: i64) -> Result<i64, Error> {
    Ok(store.read::<LeaseResponse>(Rpc::LeaseGrant, &LeaseGrantRequest { ttl, id: 0 }).await?.id)
}

pub(super) async fn revoke(store: &mut Store, id: i64) -> Result<Done, Error> {
    store.write(Rpc::LeaseRevoke, &LeaseRevokeRequest { id }).await
}

impl Lease {
    pub(super) async fn renew(store: &mut Store, id: i64) -> Result<Lease, Error> {
        let (since, request) = (Instant::now(), LeaseKeepAliveRequest { id });
        match store.read::<LeaseResponse>(Rpc::LeaseKeepAlive, &request).await?.ttl {
            ..=0 => Err(Error::LEASE_NOT_FOUND),
            ttl => Ok(Lease {
                id,
                ttl: Duration::from_secs(ttl.min(u32::MAX.into()).unsigned_abs()),
                since,
            }),
        }
    }

    /// Renews it again and again. Returns why it has ended, or may have.
    pub(super) async fn keep(mut self, mut store: Store) -> Error {
        loop {
            sleep_until(self.since + self.ttl / 3).await;
            match timeout_at(self.since + self.ttl, self.renew_anywhere(&mut store)).await {
                Ok(Ok(renewed)) => self = renewed,
                Ok(Err(error)) => return error,
                Err(_) => {
                    return Error::new(Error::TIMED_OUT.code, "the lease was not renewed in time");
                }
            }
        }
    }

    /// A broker that hangs must not use up all the time that is left.
    async fn renew_anywhere(self, store: &mut Store) -> Result<Lease, Error> {
        loop {
            let renewed = timeout(self.ttl / 4, Lease::renew(store, self.id)).await;
            match renewed.unwrap_or(Err(Error::TIMED_OUT)) {
                Ok(lease) => return Ok(lease),
                Err(error) => store.fail_over(error).await?,
            }
        }
    }
}

async fn keep_alive(KeepAliveArgs { once, lease: named }: KeepAliveArgs) -> Result<(), Failure> {
    let mut store = named.store.store().await?;
    let lease = Lease::renew(&mut store, named.id).await?;
    let (id, ttl) = (shown_id(lease.id), lease.ttl.as_secs());
    named
        .store
        .admin
        .show(&json!({"id": id, "ttl": ttl}), |_| print(&format!("renewed {id} for {ttl} s\n")))?;
    if once {
        return Ok(());
    }
    tokio::select! {
        error = lease.keep(store) => Err(error.into()),
        () = stop::asked() => Ok(()),
    }
}

async fn describe(Named { id, store }: Named) -> Result<(), Failure> {
    let request = LeaseTimeToLiveRequest { id, keys: true };
    let LeaseResponse { ttl: left, granted_ttl: ttl, keys, .. } =
        store.store().await?.read(Rpc::LeaseTimeToLive, &request).await?;
    if left < 0 {
        return Err(Error::LEASE_NOT_FOUND.into());
    }
    let keys: Vec<_> = keys.iter().map(|key| String::from_utf8_lossy(key).into_owned()).collect();
    let row = [shown_id(id), ttl.to_string(), left.to_string(), keys.join(" ")];
    let lease = DescribedLease { id: shown_id(id), keys, left, ttl };
    store.admin.report(lease, |_| print_table(["LEASE", "TTL", "LEFT", "KEYS"], &[row]))
}

pub(super) fn shown_id(id: i64) -> String {
    format!("{id:016x}")
}

pub(super) fn parse_id(text: &str) -> Result<i64, &'static str> {
    u64::from_str_radix(text, 16)
        .map(u64::cast_signed)
        .or(Err("expected up to 16 hexadecimal digits"))
}
