//! The JSON protocol of Amazon SQS on Synod's queues. This package only translates: locks, delays,
//! deduplication and dead letters are those of [`synod_server::gateway`].
//!
//! | module | owns |
//! |---|---|
//! | `signature` | Signature Version 4 |
//! | `input`, `error` | the parameters of requests, and SQS's errors |
//! | `message` | a message as a record |
//! | `attributes` | queue attributes as configs |
//! | `messages`, `queues` | the operations |

mod attributes;
mod error;
#[doc(hidden)]
pub mod fuzz;
mod input;
mod message;
mod messages;
mod queues;
mod signature;

use bytes::Bytes;
use error::{Error, Kind, Result};
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use hyper::Response;
use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use input::{Call, Input};
use serde_json::{Value, json};
use signature::{Authorization, header, hex};
use synod_server::gateway::{Client, Request, Session};

const JSON: &str = "application/x-amz-json-1.0";

/// The response to a client that expects XML.
const QUERY_PROTOCOL: &str = "<ErrorResponse><Error><Type>Sender</Type><Code>InvalidAction</Code>\
    <Message>Synod serves only the JSON protocol of SQS: POST with the header X-Amz-Target. Use an \
    AWS SDK from November 2023 or later.</Message></Error></ErrorResponse>";

/// Responds to a request of the SQS port.
pub fn respond(request: Request, client: &Client) -> LocalBoxFuture<'_, Response<Bytes>> {
    if !request.headers().contains_key("x-amz-target") {
        return async { response(400, "text/xml", QUERY_PROTOCOL.into()) }.boxed_local();
    }
    let admitted = admit(request, client);
    Box::pin(async move {
        let result = async {
            let (name, call, input) = admitted?;
            operation(&name, &call, input)?.await
        };
        match result.await {
            Ok(output) => response(200, JSON, output.to_string()),
            Err(error) => failure(&error),
        }
    })
}

/// Authenticates and parses a request. Also returns the name of its operation.
fn admit(request: Request, client: &Client) -> Result<(String, Call, Input)> {
    let (head, body) = request.into_parts();
    let body = body.map_err(Error::invalid)?;
    let authorization = Authorization::parse(&head);
    let region = authorization.as_ref().map_or("us-east-1", |it| it.region).to_owned();
    let session = authenticate(authorization, &head, &body, client);
    let session = session.inspect_err(|error| client.note_failure(&error.message))?;
    let name = header(&head, "x-amz-target").strip_prefix("AmazonSQS.").unwrap_or_default();
    let is_secure = client.has_tls() || header(&head, "x-forwarded-proto") == "https";
    let endpoint = format!("http{}://{}", if is_secure { "s" } else { "" }, header(&head, "host"));
    let call = Call { session, endpoint, region, now_ms: client.now_ms() };
    Ok((name.into(), call, Input::parse(&body)?))
}

fn authenticate(
    authorization: Result<Authorization<'_>>,
    head: &Parts,
    body: &[u8],
    client: &Client,
) -> Result<Session> {
    let unknown = match authorization.map(|it| (client.access_key(it.key_id), it)) {
        Ok((Some((user, secret)), authorization)) => {
            authorization.verify(&secret, head, body, client.now_ms())?;
            return Ok(client.session(&user));
        }
        Ok((None, _)) => Kind::InvalidClientTokenId
            .error("The access key does not exist. Create one with `synod access-key create`."),
        Err(error) => error,
    };
    // Any web page could point its own host name at this port.
    let is_of_browser = head.headers.contains_key("origin");
    client.anonymous_session().filter(|_| !is_of_browser).ok_or(unknown)
}

fn operation<'a>(
    name: &str,
    call: &'a Call,
    input: Input,
) -> Result<LocalBoxFuture<'a, Result<Value>>> {
    let is_batch = name.ends_with("Batch");
    let unsupported = |advice| {
        Kind::UnsupportedOperation.error(format!("Synod does not support {name}. {advice}"))
    };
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
        "AddPermission" | "RemovePermission" => return Err(unsupported("Use `synod acl`.")),
        "StartMessageMoveTask" | "CancelMessageMoveTask" | "ListMessageMoveTasks" => {
            return Err(unsupported("Use `synod queue redrive`."));
        }
        _ => return Err(Kind::InvalidAction.error("X-Amz-Target names no operation of SQS.")),
    })
}

fn failure(Error { kind, message }: &Error) -> Response<Bytes> {
    let body = json!({"__type": format!("com.amazonaws.sqs#{kind:?}"), "message": message});
    let mut response = response(kind.status(), JSON, body.to_string());
    let fault = if kind.is_senders_fault() { "Sender" } else { "Receiver" };
    set(&mut response, "x-amzn-query-error", &format!("{};{fault}", kind.query_code()));
    response
}

fn response(status: u16, content_type: &str, body: String) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status.try_into().unwrap_or_default();
    set(&mut response, "content-type", content_type);
    set(&mut response, "x-amzn-requestid", &hex(&synod_server::random_id().unwrap_or_default()));
    response
}

fn set(response: &mut Response<Bytes>, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}
