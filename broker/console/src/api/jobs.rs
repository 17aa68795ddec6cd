//! `/api/v1/queues/{queue}/send`, `receive`, `acknowledge`, `release`, `reject` and `extend`

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use serde_json::{Map, Value, json};
use synod_cli::text_of_file;
use synod_client::wire::duration::{SECOND, parse_duration, require_unit};
use synod_client::wire::jobs::{
    Job, JobError, Jobs, MAX_LOCK_MS, NewJob, Outcome, Queue, ReceiveOptions,
};

use crate::request::Request;
use crate::response::{Problem, Response};

/// Most jobs of a receive, and receipts of a request.
const MAX_COUNT: u16 = 100;

const MAX_WAIT_MS: u64 = 60_000;

/// Bytes of a body with parameters.
const FIELDS_SIZE: usize = 64 << 10;

/// A route, for the OpenAPI document and for the check of its parameters.
pub(super) struct Route {
    pub(super) name: &'static str,
    pub(super) summary: &'static str,
    /// Name, type and description. Types are in the notation of `schemas.json`.
    pub(super) parameters: &'static [[&'static str; 3]],
    pub(super) response: &'static str,
}

const TOPIC: [&str; 3] =
    ["topic", "string", "Use this topic of the queue [default: the queue's name]"];
const RECEIPT: [&str; 3] = ["receipt", "[string]", "Up to 100 receipts; each is applied alone"];
const LOCK: [&str; 3] =
    ["lock", "string", "Lock for this long, up to 12h [default: the queue's lock duration]"];
const ERROR: [&str; 3] =
    ["error", "string", "Keep this text as the job's last error, and for its dead letter"];

pub(super) const ROUTES: [Route; 6] = [
    Route {
        name: "send",
        summary: "Add a job whose value is the request's body",
        parameters: &[
            ["key", "string", "Give the job this key"],
            ["header", "[string]", "Add a header, as NAME=VALUE"],
            ["delay", "string", "Deliver the job after this time, such as 30s"],
            [
                "deduplication_id",
                "string",
                "Drop the job if this id was sent in the last 5 minutes",
            ],
            TOPIC,
        ],
        response: "Id",
    },
    Route {
        name: "receive",
        summary: "Lock jobs, and return them with their receipts",
        parameters: &[
            ["count", "integer", "Return at most this many jobs, up to 100 [default: 1]"],
            ["wait", "string", "Wait this long for a job, up to 60s [default: 0]"],
            LOCK,
            ["decode", "boolean", "Decode keys and values that have a schema to JSON"],
            TOPIC,
        ],
        response: "Jobs",
    },
    Route {
        name: "acknowledge",
        summary: "Finish jobs",
        parameters: &[RECEIPT, TOPIC],
        response: "Count",
    },
    Route {
        name: "release",
        summary: "Have jobs delivered again, unless this was their last delivery",
        parameters: &[
            RECEIPT,
            ["delay", "string", "Wait this long, up to 12h [default: the queue's backoff]"],
            ERROR,
            TOPIC,
        ],
        response: "Count",
    },
    Route {
        name: "reject",
        summary: "Make jobs dead letters",
        parameters: &[RECEIPT, ERROR, TOPIC],
        response: "Count",
    },
    Route {
        name: "extend",
        summary: "Restart the locks of jobs",
        parameters: &[RECEIPT, LOCK, TOPIC],
        response: "Count",
    },
];

/// The parameters of a request, from its query and its JSON body.
struct Fields(Vec<(String, String)>);

impl Fields {
    fn new(request: &Request, body: &[u8]) -> Result<Fields, Problem> {
        let malformed = |why: &str| {
            Problem::bad_request(format!("the body must be a JSON object in UTF-8: {why}"))
        };
        let body = text_of_file(body).map_err(|error| malformed(&error.to_string()))?;
        let object: Map<_, _> = match body.trim().as_bytes() {
            [] => Map::new(),
            body if body.len() > FIELDS_SIZE => return Err(malformed("it is larger than 64 KiB")),
            body => serde_json::from_slice(body).map_err(|error| malformed(&error.to_string()))?,
        };
        let mut fields = request.query().0.clone();
        for (name, value) in object.iter().filter(|(_, value)| !value.is_null()) {
            let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
            let text = |it: &Value| it.as_str().map_or_else(|| it.to_string(), Into::into);
            fields.extend(items.iter().map(|it| (name.chars().take(64).collect(), text(it))));
        }
        let route = ROUTES.iter().filter(|it| request.path().ends_with(it.name));
        let known = Vec::from_iter(route.flat_map(|it| it.parameters).map(|it| it[0]));
        match fields.iter().find(|(name, _)| !known.contains(&name.as_str())) {
            None => Ok(Fields(fields)),
            Some((name, _)) => {
                let known = known.join(", ");
                Err(Problem::bad_request(format!("unknown parameter '{name}': expected {known}")))
            }
        }
    }

    fn all(&self, name: &str) -> impl Iterator<Item = String> {
        self.0.iter().filter(move |it| it.0 == name).map(|it| it.1.clone())
    }

    fn text(&self, name: &str) -> Option<String> {
        self.all(name).last()
    }

    fn switch(&self, name: &str) -> Result<bool, Problem> {
        match self.text(name).as_deref() {
            None | Some("false") => Ok(false),
            Some("" | "true") => Ok(true),
            _ => Err(Problem::bad_request(format!("'{name}' must be true or false"))),
        }
    }

    fn ms(&self, name: &str, max_ms: u64) -> Result<Option<u64>, Problem> {
        let Some(text) = self.text(name) else { return Ok(None) };
        if name != "wait" {
            require_unit(&text).map_err(|why| Problem::bad_request(format!("'{name}': {why}")))?;
        }
        let ms = parse_duration(&text, SECOND).and_then(|it| u64::try_from(it.as_millis()).ok());
        let invalid = || {
            format!("'{name}' must be a duration such as 30s, of at most {} seconds", max_ms / 1000)
        };
        ms.filter(|ms| *ms <= max_ms).map(Some).ok_or_else(|| Problem::bad_request(invalid()))
    }

    fn open(&self, request: &Request) -> Result<(Box<dyn Jobs>, Queue), Problem> {
        let gateway = request.settings().jobs.as_ref();
        let gateway = gateway.ok_or_else(|| Problem::new(501, "only a broker serves jobs"))?;
        let group = request.params().required("queue")?.to_owned();
        let queue = Queue { topic: self.text("topic").unwrap_or_else(|| group.clone()), group };
        let (user, groups) = request.user().map(|it| (&*it.name, &*it.groups)).unzip();
        Ok(((gateway.0)(user, groups.unwrap_or_default(), request.0.peer), queue))
    }
}

impl From<JobError> for Problem {
    fn from(error: JobError) -> Problem {
        let problem = Problem::of_code(error.code(), error.to_string());
        match error {
            JobError::Receipt(_) => Problem { status: 409, ..problem },
            JobError::Throttled(_) => Problem { status: 429, ..problem },
            _ => problem,
        }
    }
}

/// The body is the job's value, whatever its type.
pub(crate) async fn send(request: Request) -> Result<Response, Problem> {
    let fields = Fields::new(&request, &[])?;
    let header = |text: String| match text.split_once('=') {
        Some((name, value)) => (name.into(), Some(value.to_owned().into())),
        None => (text.into(), None),
    };
    let job = NewJob {
        key: fields.text("key").map(Bytes::from),
        value: Some(request.body().clone()),
        headers: fields.all("header").map(header).collect(),
        delay_ms: fields.ms("delay", 3650 * 86_400_000)?.unwrap_or(0),
        deduplication_id: fields.text("deduplication_id").filter(|it| !it.is_empty()),
    };
    let (jobs, queue) = fields.open(&request)?;
    let sent = jobs.send(&queue, vec![job]).await?.pop().transpose()?;
    Ok(Response::json(&json!({"id": sent.map(|it| it.id)})))
}

pub(crate) async fn receive(request: Request) -> Result<Response, Problem> {
    let fields = Fields::new(&request, request.body())?;
    let count = fields.text("count").map_or(Some(1), |it| it.parse().ok());
    let invalid = || Problem::bad_request(format!("'count' must be from 1 to {MAX_COUNT}"));
    let options = ReceiveOptions {
        max_count: count.filter(|it| (1..=MAX_COUNT).contains(it)).ok_or_else(invalid)?,
        lock_ms: fields.ms("lock", MAX_LOCK_MS)?,
        wait_ms: fields.ms("wait", MAX_WAIT_MS)?.unwrap_or(0),
        attempt_id: None,
        takes_runs: false,
        decodes: fields.switch("decode")?,
    };
    let (jobs, queue) = fields.open(&request)?;
    let received = jobs.receive(&queue, options).await?;
    if request.client()?.is_revoked(request.settings()) {
        let release = |job: Job| (job.receipt, Outcome::Unused);
        jobs.settle(&queue, received.into_iter().map(release).collect()).await?;
        return Err(Problem::new(401, "the session has ended or the password has changed"));
    }
    Ok(Response::json(&json!({"jobs": Vec::from_iter(received.iter().map(described))})))
}

fn described(Job { id, receipt, delivery_count, partition, record }: &Job) -> Value {
    let content = |bytes: &Option<Bytes>| {
        let bytes = bytes.as_ref()?;
        Some(
            str::from_utf8(bytes)
                .map_or_else(|_| json!({"base64": BASE64.encode(bytes)}), Value::from),
        )
    };
    let headers = record.headers.iter().map(|it| json!({"name": *it.0, "value": content(&it.1)}));
    json!({
        "id": id,
        "receipt": receipt,
        "delivery_count": delivery_count,
        "partition": partition,
        "offset": record.offset,
        "timestamp": record.timestamp,
        "headers": Vec::from_iter(headers),
        "key": content(&record.key),
        "value": content(&record.value),
    })
}

pub(crate) async fn acknowledge(request: Request) -> Result<Response, Problem> {
    settle(request, |_| Ok(Outcome::Accept)).await
}

pub(crate) async fn release(request: Request) -> Result<Response, Problem> {
    let outcome = |it: &Fields| {
        Ok(Outcome::Release { delay_ms: it.ms("delay", MAX_LOCK_MS)?, error: it.text("error") })
    };
    settle(request, outcome).await
}

pub(crate) async fn reject(request: Request) -> Result<Response, Problem> {
    settle(request, |it| Ok(Outcome::Reject { error: it.text("error") })).await
}

pub(crate) async fn extend(request: Request) -> Result<Response, Problem> {
    let outcome = |it: &Fields| Ok(Outcome::Extend { lock_ms: it.ms("lock", MAX_LOCK_MS)? });
    settle(request, outcome).await
}

/// Each receipt is applied alone. If one fails, the error lists those that have.
async fn settle(
    request: Request,
    outcome: fn(&Fields) -> Result<Outcome, Problem>,
) -> Result<Response, Problem> {
    let fields = Fields::new(&request, request.body())?;
    let (receipts, outcome) = (Vec::from_iter(fields.all("receipt")), outcome(&fields)?);
    if !(1..=MAX_COUNT.into()).contains(&receipts.len()) {
        return Err(Problem::bad_request(format!(
            "'receipt' must be a receipt, or a list of 1 to {MAX_COUNT}"
        )));
    }
    let (jobs, queue) = fields.open(&request)?;
    let outcomes = receipts.iter().map(|it| (it.clone(), outcome.clone()));
    let results = jobs.settle(&queue, outcomes.collect()).await?;
    let failed =
        receipts.iter().zip(&results).filter_map(|(it, result)| Some((it, result.as_ref().err()?)));
    let Some((_, first)) = failed.clone().next() else {
        return Ok(Response::json(&json!({"count": receipts.len()})));
    };
    let problem = Problem::from(first.clone());
    let mut body = problem.to_json();
    body["error"]["result"] =
        failed.map(|(it, error)| json!({"receipt": it, "message": error.to_string()})).collect();
    Ok(Response::json(&body).status(problem.status))
}
