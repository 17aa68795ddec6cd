//! etcd's Lock and Election services. The broker waits in the lock's queue on the client's behalf.

use std::sync::Arc;

use synod_etcd::messages::{
    CampaignRequest, CampaignResponse, DeleteRangeRequest, DeleteRangeResponse, Done, Filter,
    Header, LeaderKey, LeaderRequest, LeaderResponse, LeaseGrantRequest, LeaseResponse,
    LockRequest, LockResponse, ProclaimRequest, RangeRequest, RangeResponse, ResignRequest,
    TxnResponse, UnlockRequest, WatchCreateRequest,
};
use synod_etcd::{Code, Error, KeyRange};
use synod_kv::lock::{self, LockStatus};
use tokio_util::sync::CancellationToken;

use super::Port;
use super::exchange::{Exchange, Requests, Responses};
use super::routes::with_id;
use super::watching::Subscription;

/// Seconds of the lease of a contender that brings none; as in etcd.
const DEFAULT_TTL: i64 = 60;

pub(super) async fn lock(
    exchange: &Exchange,
    LockRequest { name, lease }: LockRequest,
) -> Result<LockResponse, Error> {
    let won = campaign(exchange, CampaignRequest { name, lease, ..Default::default() }).await?;
    Ok(LockResponse { header: won.header, key: won.leader.key })
}

pub(super) async fn unlock(
    port: &Port,
    UnlockRequest { key }: UnlockRequest,
) -> Result<Done, Error> {
    let deleted = port.ask(DeleteRangeRequest { key, ..Default::default() }).await;
    deleted.map(|DeleteRangeResponse { header, .. }| Done { header }).map_err(as_etcd_has_it)
}

pub(super) async fn campaign(
    exchange: &Exchange,
    request: CampaignRequest,
) -> Result<CampaignResponse, Error> {
    // A task of its own, so that it can leave the queue when the client has gone.
    let gone = CancellationToken::new();
    let waiting = tokio::spawn(contend(exchange.port().clone(), request, gone.clone()));
    let _here = gone.drop_guard();
    tokio::select! {
        won = waiting => won.unwrap_or(Err(Error::STOPPED)).map_err(as_etcd_has_it),
        error = exchange.interrupted() => Err(error),
    }
}

pub(super) async fn proclaim(port: &Port, request: ProclaimRequest) -> Result<Done, Error> {
    let leader = request.leader.ok_or(Error::NO_LEADER_KEY)?;
    let TxnResponse { header, succeeded, .. } =
        port.ask(lock::proclaim(&leader, request.value)).await.map_err(as_etcd_has_it)?;
    succeeded.then_some(Done { header }).ok_or(Error::NOT_ELECTED)
}

pub(super) async fn resign(port: &Port, request: ResignRequest) -> Result<Done, Error> {
    let resigned = port.ask(lock::resign(&request.leader.ok_or(Error::NO_LEADER_KEY)?)).await;
    resigned.map(|TxnResponse { header, .. }| Done { header }).map_err(as_etcd_has_it)
}

pub(super) async fn leader(port: &Port, request: LeaderRequest) -> Result<LeaderResponse, Error> {
    let RangeResponse { header, mut kvs, .. } = port.ask(lock::holder(&request.name)).await?;
    Ok(LeaderResponse { header, kv: kvs.pop().ok_or(Error::NOBODY_ELECTED)? })
}

/// Tells each leader and each of its proclamations, as far as history still has them.
pub(super) async fn observe(mut requests: Requests, responses: Responses) -> Result<(), Error> {
    let (LeaderRequest { name }, port) = (requests.one().await?, responses.exchange.port());
    let KeyRange { key, end: range_end } = lock::queue(&name);
    let queue = WatchCreateRequest { key, range_end, ..Default::default() };
    // Revision 0 is the present one.
    let (mut revision, mut told) = (0, None);
    loop {
        let read = port.read_with_retries(RangeRequest { revision, ..lock::holder(&name) }).await;
        if read == Err(Error::COMPACTED) {
            revision = 0;
            continue;
        }
        let RangeResponse { header, mut kvs, .. } = read?;
        revision = if revision == 0 { header.revision } else { revision };
        if let Some(kv) = kvs.pop().filter(|kv| told.as_ref() != Some(kv)) {
            told = Some(kv.clone());
            responses.send(LeaderResponse { header: Header::at(revision), kv }).await?;
        }
        let changes = Subscription::open(port);
        changes.watch_after(revision, &queue)?;
        let next = changes.next().await?;
        revision =
            next.first().and_then(|it| it.events.first()).map_or(0, |event| event.kv.mod_revision);
    }
}

async fn contend(
    port: Arc<Port>,
    CampaignRequest { name, mut lease, value }: CampaignRequest,
    gone: CancellationToken,
) -> Result<CampaignResponse, Error> {
    if lease == 0 {
        let request = with_id(LeaseGrantRequest { ttl: DEFAULT_TTL, id: 0 })?;
        lease = port.ask::<LeaseResponse>(request).await?.id;
    }
    let enqueued: TxnResponse = port.ask(lock::enqueue(&name, lease, value)).await?;
    let leader = lock::contender(name, &enqueued).ok_or(Error::SESSION_EXPIRED)?;
    let won = gone.run_until_cancelled(turn(&port, &leader)).await.unwrap_or(Err(Error::STOPPED));
    if won.is_err() {
        // If that fails, the key goes with its lease.
        let _ = port.ask::<TxnResponse>(lock::withdraw(&leader)).await;
    }
    won.map(|header| CampaignResponse { header, leader })
}

/// Waits until a contender holds the lock.
async fn turn(port: &Port, contender: &LeaderKey) -> Result<Header, Error> {
    loop {
        let seen: TxnResponse = port.read_with_retries(lock::look(contender)).await?;
        let before = match lock::status(&seen) {
            LockStatus::Holds => return Ok(seen.header),
            LockStatus::Lost => return Err(Error::SESSION_EXPIRED),
            LockStatus::Waits(before) => before,
        };
        let deletions = Subscription::open(port);
        for key in [before, contender.key.clone()] {
            let request =
                WatchCreateRequest { key, filters: vec![Filter::NoPut], ..Default::default() };
            deletions.watch_after(seen.header.revision, &request)?;
        }
        deletions.next().await?;
    }
}

/// These services of etcd give errors without their code. What is worth another try keeps it.
fn as_etcd_has_it(error: Error) -> Error {
    if error.code == Code::Unavailable { error } else { Error { code: Code::Unknown, ..error } }
}
