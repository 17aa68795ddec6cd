//! etcd's health endpoints: `/health`, `/livez`, `/readyz` and gRPC's health service.
//!
//! They need no authentication. Liveness depends on this broker alone, so that a supervisor does
//! not restart the survivors of a lost majority. Readiness needs a linearizable read.

use hyper::Uri;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use synod_etcd::messages::{Empty, Header, Response, Text};
use synod_etcd::{Code, Error};

use super::exchange::{Encoding, Exchange, HttpResponse, Requests, json};
use super::{Port, members};

/// The only check that can fail: a broker that responds passes the others.
const LINEARIZABLE_READ: &str = "linearizable_read";

/// Each endpoint with the names that etcd gives its checks.
const CHECKS: [(&str, &[&str]); 2] = [
    ("/livez", &["serializable_read"]),
    ("/readyz", &["data_corruption", "serializable_read", LINEARIZABLE_READ, "non_learner"]),
];

/// Values of `HealthCheckResponse.status`.
const SERVING: u64 = 1;
const SERVICE_UNKNOWN: u64 = 3;

synod_etcd::messages! {
    HealthCheckRequest { 1 service: Text }
    HealthCheckResponse { 1 status: u64 }
}

impl Response for HealthCheckResponse {
    fn header_mut(&mut self) -> Option<&mut Header> {
        None
    }
}

/// A request to one of the health endpoints.
#[derive(Debug)]
pub(super) enum Probe {
    Health { is_serializable: bool },
    Checks { names: Vec<&'static str>, is_verbose: bool },
    GrpcCheck,
    GrpcWatch,
}

impl Probe {
    pub(super) fn parse(encoding: Encoding, uri: &Uri) -> Option<Probe> {
        let query = || form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        let has = |name: &str, value: &str| query().any(|pair| pair == (name.into(), value.into()));
        match (encoding, uri.path()) {
            (Encoding::Grpc, "/grpc.health.v1.Health/Check") => Some(Probe::GrpcCheck),
            (Encoding::Grpc, "/grpc.health.v1.Health/Watch") => Some(Probe::GrpcWatch),
            (Encoding::Grpc, _) => None,
            (Encoding::Json, "/health") => {
                Some(Probe::Health { is_serializable: has("serializable", "true") })
            }
            (Encoding::Json, path) => {
                let (rest, all) =
                    CHECKS.iter().find_map(|(root, all)| Some((path.strip_prefix(root)?, all)))?;
                let is_included = |name: &&str| !has("exclude", name);
                let names = match rest {
                    "" => all.iter().copied().filter(is_included).collect(),
                    _ => vec![*all.iter().find(|name| rest == format!("/{name}"))?],
                };
                let is_verbose = query().any(|(name, _)| name == "verbose");
                Some(Probe::Checks { names, is_verbose })
            }
        }
    }

    pub(super) async fn respond(
        self,
        exchange: &Exchange,
        mut requests: Requests,
    ) -> Result<HttpResponse, Error> {
        let held = exchange.caller.client.memory.hold_waiting().ok_or(Error::TOO_MANY_REQUESTS)?;
        let port = exchange.port();
        match self {
            Probe::Health { is_serializable } => {
                Ok(match is_serializable || linearizable_read(port).await.is_ok() {
                    true => json(200, r#"{"health":"true","reason":""}"#),
                    false => json(503, r#"{"health":"false","reason":"RAFT NO LEADER"}"#),
                })
            }
            Probe::Checks { names, is_verbose } => Ok(run_checks(port, &names, is_verbose).await),
            Probe::GrpcCheck => match grpc_status(requests.one().await?) {
                SERVING => exchange.answer(HealthCheckResponse { status: SERVING }),
                _ => Err(Error::new(Code::NotFound, "unknown service")),
            },
            Probe::GrpcWatch => {
                let status = grpc_status(requests.one().await?);
                Ok(exchange.stream(|responses| async move {
                    let _held = held;
                    responses.send_public(HealthCheckResponse { status }).await?;
                    std::future::pending().await
                }))
            }
        }
    }
}

/// As in etcd, only the server as a whole has a status, and it is one of liveness.
fn grpc_status(HealthCheckRequest { service }: HealthCheckRequest) -> u64 {
    if service.is_empty() { SERVING } else { SERVICE_UNKNOWN }
}

async fn linearizable_read(port: &Port) -> Result<(), Error> {
    match port.broker.majority_lost() {
        Some(_) => Err(Error::NO_LEADER),
        None => members::status(port, Empty {}).await.map(drop),
    }
}

async fn run_checks(port: &Port, names: &[&str], is_verbose: bool) -> HttpResponse {
    let (mut report, mut has_failed) = (String::new(), false);
    for name in names {
        let result =
            if *name == LINEARIZABLE_READ { linearizable_read(port).await } else { Ok(()) };
        has_failed |= result.is_err();
        report += &match result {
            Ok(()) => format!("[+]{name} ok\n"),
            Err(error) => format!("[-]{name} failed: {error}\n"),
        };
    }
    let mut response = match (has_failed, is_verbose) {
        (true, _) => json(503, report),
        (false, true) => json(200, report + "ok\n"),
        (false, false) => json(200, "ok\n"),
    };
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, plain);
    response
}
