//! Dispatches a KV request to its method.

use std::sync::Arc;
use std::time::Instant;

use futures_util::stream::{FuturesOrdered, StreamExt};
use hyper::Request;
use hyper::body::Incoming;
use synod_etcd::messages::{
    AlarmAction, AlarmRequest, AlarmType, Done, Empty, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseResponse, RestoreRequest, RestoreResponse, RestoreStep,
};
use synod_etcd::{Code, Error, Rpc};
use synod_kv::limits::RESTORE_REQUEST_SIZE;
use synod_kv::{Answer, Ask};

use super::access::{self, READ, SET_QUOTAS, WRITE};
use super::connection::Client;
use super::exchange::{Encoding, Exchange, HttpResponse, Requests, Responses, json, json_error};
use super::probes::Probe;
use super::{Port, large_range, locks, members, watching};
use crate::kv_leader::{answer_to, by_size};

/// Renewals of one stream that are in flight at once.
const RENEWALS: usize = 256;

pub(super) async fn handle(client: Arc<Client>, request: Request<Incoming>) -> HttpResponse {
    let (uri, is_post) = (request.uri().clone(), request.method() == hyper::Method::POST);
    // Any page that is open in a browser could write here otherwise.
    let is_of_browser = request.headers().contains_key(hyper::header::ORIGIN);
    let (exchange, mut requests) = Exchange::new(client, request);
    let method = match exchange.encoding {
        Encoding::Grpc => Rpc::from_grpc_path(uri.path()),
        Encoding::Json => Rpc::from_json_path(uri.path()),
    };
    let Some(method) = method.filter(|_| is_post) else {
        let Some(probe) = Probe::parse(exchange.encoding, &uri) else {
            return other_page(&exchange, uri.path(), method.is_some());
        };
        let result = Box::pin(probe.respond(&exchange, requests)).await;
        return result.unwrap_or_else(|error| exchange.refuse(&error));
    };
    let (began, metrics) = (Instant::now(), exchange.port().metrics());
    let admitted =
        if is_of_browser { Err(Error::PERMISSION_DENIED) } else { admit(&exchange, method) };
    let result = match (admitted, method) {
        (Ok(()), Rpc::Watch) => Ok(exchange.stream(|it| watching::serve(requests, it))),
        (Ok(()), Rpc::LeaseKeepAlive) => Ok(exchange.stream(|it| keep_alive(requests, it))),
        (Ok(()), Rpc::Observe) => Ok(exchange.stream(|it| locks::observe(requests, it))),
        (Ok(()), _) => {
            call(&exchange, method, &mut requests).await.inspect_err(|_| requests.discard())
        }
        (Err(error), _) => {
            requests.discard();
            Err(error)
        }
    };
    metrics.latencies[method as usize].record(began.elapsed());
    metrics.errors[method as usize].add(result.is_err().into());
    result.unwrap_or_else(|error| {
        if error.code == Code::ResourceExhausted || error == Error::ANSWER_DROPPED {
            exchange.log_failure(method.name(), &error);
        }
        exchange.refuse(&error)
    })
}

/// What is checked before a message is read. [`call`] checks the writes that it passes on.
fn admit(exchange: &Exchange, method: Rpc) -> Result<(), Error> {
    use Rpc::{Authenticate, Campaign, LeaseKeepAlive, Lock, Proclaim, Resign, Unlock};
    if method != Authenticate {
        exchange.caller.check(READ)?;
    }
    if matches!(method, LeaseKeepAlive | Lock | Unlock | Campaign | Proclaim | Resign) {
        exchange.caller.check(WRITE)?;
    }
    if method == Rpc::Restore {
        [WRITE, SET_QUOTAS].into_iter().try_for_each(|rights| exchange.caller.check(rights))?;
    }
    exchange.check_leader()
}

/// A method with one request and one response.
async fn call(
    exchange: &Exchange,
    method: Rpc,
    requests: &mut Requests,
) -> Result<HttpResponse, Error> {
    let ask = match method {
        Rpc::Range => Ask::Range(requests.one().await?),
        Rpc::Put => Ask::Put(requests.one().await?),
        Rpc::DeleteRange => Ask::DeleteRange(requests.one().await?),
        Rpc::Txn => Ask::Txn(requests.one().await?),
        Rpc::Compact => Ask::Compact(requests.one().await?),
        Rpc::LeaseGrant => Ask::Grant(with_id(requests.one().await?)?),
        Rpc::LeaseRevoke => Ask::Revoke(requests.one().await?),
        Rpc::LeaseTimeToLive => Ask::TimeToLive(requests.one().await?),
        Rpc::LeaseLeases => Ask::Leases(requests.one().await?),
        Rpc::Quota => Ask::Quota(requests.one().await?),
        Rpc::Snapshot => Ask::Snapshot(requests.one().await?),
        _ => return Box::pin(call_here(exchange, method, requests)).await,
    };
    if !ask.is_read_only() {
        exchange.caller.check(if method == Rpc::Quota { SET_QUOTAS } else { WRITE })?;
    }
    let pageable = match &ask {
        Ask::Range(request) if large_range::is_pageable(request) => Some(request.clone()),
        _ => None,
    };
    let (answer, exchange) = (answer_to(&exchange.port().broker, ask).await, exchange.clone());
    if let Some(request) = pageable.filter(|_| answer == Error::ANSWER_TOO_LARGE.into()) {
        return Box::pin(large_range::respond(&exchange, request)).await;
    }
    by_size(answer.size(), move || match answer {
        Answer::Done(response) => exchange.answer(response),
        Answer::Range(response) => exchange.answer(response),
        Answer::Put(response) => exchange.answer(response),
        Answer::DeleteRange(response) => exchange.answer(response),
        Answer::Txn(response) => exchange.answer(response),
        Answer::Lease(response) => exchange.answer(response),
        Answer::Leases(response) => exchange.answer(response),
        Answer::Quota(response) => exchange.answer(response),
        Answer::Snapshot(response) => exchange.answer(response),
        Answer::Refused(error) => Err(error),
        Answer::Changes(_) | Answer::Outline(_) | Answer::Page(_) => Err(Error::UNKNOWN_METHOD),
        Answer::Status(_) | Answer::Restore(_) | Answer::Unknown => Err(Error::UNKNOWN_METHOD),
    })
    .await?
}

/// A method that this broker puts together.
async fn call_here(
    exchange: &Exchange,
    method: Rpc,
    requests: &mut Requests,
) -> Result<HttpResponse, Error> {
    let (client, port) = (&exchange.caller.client, exchange.port());
    match method {
        Rpc::Lock => exchange.answer(locks::lock(exchange, requests.one().await?).await?),
        Rpc::Unlock => exchange.answer(locks::unlock(port, requests.one().await?).await?),
        Rpc::Campaign => exchange.answer(locks::campaign(exchange, requests.one().await?).await?),
        Rpc::Proclaim => exchange.answer(locks::proclaim(port, requests.one().await?).await?),
        Rpc::Leader => exchange.answer(locks::leader(port, requests.one().await?).await?),
        Rpc::Resign => exchange.answer(locks::resign(port, requests.one().await?).await?),
        Rpc::MemberList => exchange.answer(members::list(client, requests.one().await?)),
        Rpc::Status => exchange.answer(members::status(port, requests.one().await?).await?),
        Rpc::Restore => {
            requests.max_size = RESTORE_REQUEST_SIZE;
            exchange.answer(restore(port, requests.one().await?).await?)
        }
        Rpc::Authenticate => {
            let _held = client.memory.hold_waiting().ok_or(Error::TOO_MANY_REQUESTS)?;
            exchange.answer(access::authenticate(client, requests.one().await?).await?)
        }
        // There is never an alarm, and nothing to defragment. Tools that look after etcd ask.
        Rpc::Defragment => requests.one().await.and_then(|it: Empty| exchange.answer(it)),
        Rpc::Alarm => {
            let AlarmRequest { action, alarm } = requests.one().await?;
            let raises = action == AlarmAction::Activate && alarm != AlarmType::None;
            if raises { Err(Error::UNKNOWN_METHOD) } else { exchange.answer(Done::default()) }
        }
        _ => Err(Error::UNKNOWN_METHOD),
    }
}

/// Passes one step of a restore to the leader.
async fn restore(port: &Port, request: RestoreRequest) -> Result<RestoreResponse, Error> {
    let image = port.broker.image();
    let topics = image.topics().take_while(|_| matches!(request.step, RestoreStep::Inspect(_)));
    let locks = topics.filter_map(|topic| port.broker.topic_config(&image, topic).fence_lock);
    let fenced_locks = locks.map(|name| name.to_string().into()).collect();
    Ok(RestoreResponse { fenced_locks, ..port.ask(request).await? })
}

fn other_page(exchange: &Exchange, path: &str, needs_post: bool) -> HttpResponse {
    match path {
        "/etcdserverpb.Maintenance/Snapshot" => exchange.refuse(&Error::FOREIGN_SNAPSHOT),
        _ if exchange.encoding == Encoding::Grpc => exchange.refuse(&Error::UNKNOWN_METHOD),
        "/version" => members::version(),
        _ if needs_post => {
            json(405, json_error(&Error::new(Code::Unimplemented, "synod: use POST")))
        }
        _ => exchange.refuse(&Error { code: Code::NotFound, ..Error::UNKNOWN_METHOD }),
    }
}

/// Draws an id for a lease whose client has chosen none.
pub(super) fn with_id(mut request: LeaseGrantRequest) -> Result<LeaseGrantRequest, Error> {
    if request.id == 0 {
        let random = getrandom::u64().map_err(|error| Error::new(Code::Internal, error))?;
        // Positive, and of sixteen digits in hexadecimal: keys of locks show it without padding.
        request.id = (random >> 2 | 1 << 62).cast_signed();
    }
    Ok(request)
}

async fn keep_alive(mut requests: Requests, responses: Responses) -> Result<(), Error> {
    let (mut renewals, mut has_requests) = (FuturesOrdered::new(), true);
    loop {
        tokio::select! {
            request = requests.next(), if has_requests && renewals.len() < RENEWALS => {
                let request: Option<LeaseKeepAliveRequest> = request?;
                has_requests = request.is_some();
                responses.exchange.caller.check(WRITE)?;
                // A task, so that it gives its turn at the leader back if the client does not read.
                let port = responses.exchange.port().clone();
                renewals.extend(request.map(|it| tokio::spawn(async move { port.ask(it).await })));
            }
            Some(renewed) = renewals.next() => {
                let response: LeaseResponse = renewed.unwrap_or(Err(Error::STOPPED))?;
                responses.send(response).await?;
            }
            else => return Ok(()),
        }
    }
}
