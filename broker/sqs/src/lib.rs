//! The API of Amazon SQS on Synod's queues. This package only translates: locks, delays,
//! deduplication and dead letters are those of [`synod_server::gateway`].
//!
//! | module | owns |
//! |---|---|
//! | `signature` | Signature Version 4 |
//! | `input`, `error` | the parameters of requests, and SQS's errors |
//! | `form`, `xml` | the query protocol, as a conversion from and to JSON |
//! | `message` | a message as a record |
//! | `attributes`, `redrive` | queue attributes as a queue's settings |
//! | `messages`, `queues`, `moves` | the operations |

mod attributes;
mod error;
mod form;
pub mod fuzz;
mod input;
mod message;
mod messages;
mod moves;
mod queues;
mod redrive;
mod signature;
mod xml;

use std::time::Instant;

use bytes::Bytes;
use error::{Error, Kind, Result};
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use hyper::{Method, Response};
use input::{Call, Input};
use serde_json::{Value, json};
use signature::{Authorization, TARGET, header};
use synod_server::gateway::{Client, Request, Session};

/// In the metrics, the operation of a request that is rejected before it has one.
const UNKNOWN: &str = "unknown";

/// Responds to a request of the SQS port.
pub fn respond(request: Request, client: &Client) -> LocalBoxFuture<'_, Response<Bytes>> {
    let began = Instant::now();
    let is_json = request.headers().contains_key(TARGET);
    let admitted = admit(request, client);
    Box::pin(async move {
        let (name, result) = run(admitted, client).await;
        let response = response(&name, &result, is_json);
        let error = result.err().map(|error| format!("{:?}", error.kind));
        client.note_request(&name, error.as_deref(), began.elapsed());
        response
    })
}

/// Authenticates and parses a request. Also returns the name of its operation.
fn admit(request: Request, client: &Client) -> Result<(String, Call, Input)> {
    let (head, body) = request.into_parts();
    let body = body.map_err(Error::invalid)?;
    let query = head.uri.query().unwrap_or_default();
    let target = head.headers.contains_key(TARGET).then(|| header(&head, TARGET));
    if target.is_none() && query.is_empty() && body.is_empty() {
        // A probe of the port is no failed authentication.
        return Err(form::missing_action());
    }
    let authorization = Authorization::parse(&head);
    let region = authorization
        .as_ref()
        .map_or("us-east-1", |authorization| &authorization.region)
        .to_owned();
    let session = authenticate(authorization, &head, &body, client);
    let session = session.inspect_err(|error| client.note_failure(&error.message))?;
    let (name, input) =
        match target.map(|target| target.strip_prefix("AmazonSQS.").unwrap_or_default()) {
            Some(name) => (name.into(), Input::parse(&body)?),
            None => form::parse(head.uri.path(), query, &body)?,
        };
    let is_secure = client.has_tls() || header(&head, "x-forwarded-proto") == "https";
    let call = Call {
        session,
        endpoint: format!("http{}://{}", if is_secure { "s" } else { "" }, header(&head, "host")),
        region,
        now_ms: client.now_ms(),
        trace: Some(header(&head, "x-amzn-trace-id"))
            .filter(|trace| !trace.is_empty())
            .map(Into::into),
        has_encrypted_disks: client.has_encrypted_disks(),
    };
    Ok((name, call, input))
}

/// The name in the result is that of an operation of SQS, or else [`UNKNOWN`].
async fn run(admitted: Result<(String, Call, Input)>, client: &Client) -> (String, Result<Value>) {
    let (name, call, input) = match admitted {
        Ok(admitted) => admitted,
        Err(error) => return (UNKNOWN.into(), Err(error)),
    };
    let result = match operation(&name, &call, input) {
        Ok(output) => match client.take_fault(&name) {
            None => output.await,
            Some(500) => Err(Kind::InternalFailure.error("A test has asked for this error.")),
            Some(_) => Err(Kind::RequestThrottled.error("A test has asked for this throttle.")),
        },
        Err(error) if error.kind == Kind::InvalidAction => return (UNKNOWN.into(), Err(error)),
        Err(error) => Err(error),
    };
    (name, result)
}

fn authenticate(
    authorization: Result<Authorization>,
    head: &Parts,
    body: &[u8],
    client: &Client,
) -> Result<Session> {
    let unknown = match authorization
        .map(|authorization| (client.access_key(&authorization.key_id), authorization))
    {
        Ok((Some((user, secret)), authorization)) => {
            authorization.verify(&secret, head, body, client.now_ms())?;
            return Ok(client.session(&user));
        }
        Ok((None, _)) => Kind::InvalidClientTokenId
            .error("The access key does not exist. Create one with `synod access-key create`."),
        Err(error) => error,
    };
    // Any web page could send a request to this port. A browser names the page's origin, except in
    // a request that follows a link, and that cannot have other headers.
    let has_own_header =
        [TARGET, "authorization"].iter().any(|name| head.headers.contains_key(*name));
    let may_follow_link = head.method != Method::POST && !has_own_header;
    let is_of_browser = head.headers.contains_key("origin") || may_follow_link;
    client.anonymous_session().filter(|_| !is_of_browser).ok_or(unknown)
}

fn operation<'a>(
    name: &str,
    call: &'a Call,
    input: Input,
) -> Result<LocalBoxFuture<'a, Result<Value>>> {
    let is_batch = name.ends_with("Batch");
    Ok(match name {
        "SendMessage" | "SendMessageBatch" => messages::send(call, input, is_batch).boxed_local(),
        "ReceiveMessage" => messages::receive(call, input).boxed_local(),
        "DeleteMessage" | "DeleteMessageBatch" => {
            messages::settle(call, input, is_batch, messages::deletion).boxed_local()
        }
        "ChangeMessageVisibility" | "ChangeMessageVisibilityBatch" => {
            messages::settle(call, input, is_batch, messages::visibility).boxed_local()
        }
        "CreateQueue" => queues::create(call, input).boxed_local(),
        "GetQueueUrl" => queues::url(call, input).boxed_local(),
        "ListQueues" => queues::list(call, input).boxed_local(),
        "ListDeadLetterSourceQueues" => queues::list_sources(call, input).boxed_local(),
        "GetQueueAttributes" => queues::read_attributes(call, input).boxed_local(),
        "SetQueueAttributes" => queues::set_attributes(call, input).boxed_local(),
        "PurgeQueue" => queues::purge(call, input).boxed_local(),
        "DeleteQueue" => queues::delete(call, input).boxed_local(),
        "ListQueueTags" => queues::list_tags(call, input).boxed_local(),
        "TagQueue" | "UntagQueue" => queues::change_tags(call, input).boxed_local(),
        "AddPermission" | "RemovePermission" => {
            let message = format!("Synod does not support {name}. Use `synod acl`.");
            return Err(Kind::UnsupportedOperation.error(message));
        }
        "StartMessageMoveTask" => moves::start(call, input).boxed_local(),
        "ListMessageMoveTasks" => moves::list(call, input).boxed_local(),
        "CancelMessageMoveTask" => moves::cancel(call, input).boxed_local(),
        _ => return Err(Kind::InvalidAction.error("The request names no operation of SQS.")),
    })
}

fn response(operation: &str, result: &Result<Value>, is_json: bool) -> Response<Bytes> {
    let request_id = hex::encode(synod_server::random_id().unwrap_or_default());
    let body = match result {
        Ok(output) if is_json => output.to_string(),
        Ok(output) => xml::success(operation, output, &request_id),
        Err(Error { kind, message }) if is_json => {
            json!({"__type": kind.json_type(), "message": message}).to_string()
        }
        Err(error) => xml::failure(error, &request_id),
    };
    let mut response = Response::new(body.into());
    let content_type = if is_json { "application/x-amz-json-1.0" } else { "text/xml" };
    set(&mut response, "content-type", content_type);
    set(&mut response, "x-amzn-requestid", &request_id);
    if let Err(Error { kind, .. }) = result {
        *response.status_mut() = kind.status().try_into().unwrap_or_default();
        if is_json {
            let query_error = format!("{};{}", kind.query_code(), kind.fault());
            set(&mut response, "x-amzn-query-error", &query_error);
        }
    }
    response
}

fn set(response: &mut Response<Bytes>, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}
