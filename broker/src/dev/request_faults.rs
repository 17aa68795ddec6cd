//! The actions that add a fault for the next requests of a kind.

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::json;
use synod_server::injected::{Effect, Fault, Kind};
use synod_wire::ErrorCode;

/// Most requests that one action makes fail.
const MAX_COUNT: u64 = 1000;

const THROTTLED: i16 = 429;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RequestKind {
    /// A Produce request
    Produce,
    /// A Fetch request
    Fetch,
    /// An offset commit, also in a transaction
    Commit,
    /// A JoinGroup request
    Join,
    /// A heartbeat of a group's member, with any protocol
    Heartbeat,
    /// The commit or abort of a transaction
    Transaction,
    /// A request to the SQS API
    Sqs,
    /// A request to the schema registry's port
    Registry,
}

/// Arguments of `dev fail`.
#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Failure {
    /// Kind of the request
    #[arg(value_enum)]
    request: RequestKind,
    /// Name of a Kafka error, such as NOT_ENOUGH_REPLICAS; for sqs and registry, 500 or throttle
    error: String,
    /// Fail only a produce or a fetch for this topic
    #[arg(long)]
    topic: Option<String>,
    /// Fail only a commit, a join or a heartbeat of this group
    #[arg(long)]
    group: Option<String>,
    /// Fail only this operation of SQS, such as SendMessage
    #[arg(long)]
    operation: Option<String>,
    /// Fail this many requests, up to 1000 [default: 1]
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

impl Failure {
    /// The fault, and how often it happens.
    pub(super) fn fault(&self) -> Result<(Fault, u64), String> {
        use RequestKind::{Commit, Fetch, Heartbeat, Join, Produce, Registry, Sqs};
        let mut only = None;
        for (flag, name, kinds) in [
            ("topic", &self.topic, &[Produce, Fetch][..]),
            ("group", &self.group, &[Commit, Join, Heartbeat]),
            ("operation", &self.operation, &[Sqs]),
        ] {
            if name.is_some() && !kinds.contains(&self.request) {
                return Err(format!("a request of the kind {} has no {flag}", json!(self.request)));
            }
            only = only.or(name.clone());
        }
        let code = match (self.request, &*self.error.to_ascii_uppercase()) {
            (Sqs | Registry, "500") => 500,
            (Sqs | Registry, "THROTTLE") => THROTTLED,
            (Sqs | Registry, _) => return Err("the error must be 500 or throttle".into()),
            (_, name) => {
                let code =
                    ErrorCode::ALL.iter().find(|code| code.name() == name && code.is_error());
                code.ok_or_else(|| format!("Kafka has no error {:?}", self.error))?.code()
            }
        };
        match self.count.unwrap_or(1) {
            count @ 1..=MAX_COUNT => Ok((
                Fault { request: self.request.into(), only, effect: Effect::Fail(code) },
                count,
            )),
            _ => Err(format!("the count must be from 1 to {MAX_COUNT}")),
        }
    }
}

pub(super) fn dropped_response(
    request: RequestKind,
    only: Option<String>,
) -> Result<Fault, String> {
    match only.is_some() && request != RequestKind::Sqs {
        true => Err("only a request to SQS has an operation".into()),
        false => Ok(Fault { request: request.into(), only, effect: Effect::DropResponse }),
    }
}

pub(super) fn rejected_commit(group: Option<String>) -> Fault {
    Fault { request: Kind::Commit, only: group, effect: Effect::RejectCommit }
}

/// As `status` lists it.
pub(super) fn name_of(fault: &Fault) -> String {
    let kind = json!(fault.request);
    let kind = kind.as_str().unwrap_or_default();
    match fault.effect {
        Effect::DropResponse => format!("drop-{kind}-response"),
        Effect::Fail(_) => format!("fail-{kind}"),
        Effect::RejectCommit => "reject-commit".into(),
    }
}

impl From<RequestKind> for Kind {
    fn from(kind: RequestKind) -> Kind {
        match kind {
            RequestKind::Produce => Kind::Produce,
            RequestKind::Fetch => Kind::Fetch,
            RequestKind::Commit => Kind::Commit,
            RequestKind::Join => Kind::Join,
            RequestKind::Heartbeat => Kind::Heartbeat,
            RequestKind::Transaction => Kind::Transaction,
            RequestKind::Sqs => Kind::Sqs,
            RequestKind::Registry => Kind::Registry,
        }
    }
}
