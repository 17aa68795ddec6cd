//! A Range response that is too large to hold in memory: one message, sent a page at a time.
//!
//! Kubernetes lists 10,000 objects per request, whatever their size. A short response with `more`
//! would be simpler, but a client that stops at fewer keys than its limit would silently miss some.

use synod_etcd::Error;
use synod_etcd::frame::{MESSAGE_SIZE, grpc_prefix};
use synod_etcd::json::Json;
use synod_etcd::messages::{KeyValue, RangeRequest, RangeResponse, SortOrder, SortTarget};
use synod_etcd::protobuf::{Field, Message};
use synod_kv::{Outline, OutlineRequest, Page, PageRequest};

use super::exchange::{Encoding, Exchange, HttpResponse, Responses};
use super::members;

/// The number of the field `kvs` in a `RangeResponse`.
const KVS: u64 = 2;

/// Only a range in key order has pages.
pub(super) fn is_pageable(request: &RangeRequest) -> bool {
    request.sort_target == SortTarget::Key && request.sort_order != SortOrder::Descend
}

pub(super) async fn respond(
    exchange: &Exchange,
    mut range: RangeRequest,
) -> Result<HttpResponse, Error> {
    let port = exchange.port();
    let Outline { mut response, key_count, size } =
        match port.ask(OutlineRequest { range: range.clone() }).await {
            // The leader is of an earlier release.
            Err(error) if error == Error::UNKNOWN_METHOD => Err(Error::ANSWER_TOO_LARGE),
            outline => outline,
        }?;
    members::sign(&port.broker, &mut response.header);
    if range.revision <= 0 {
        range.revision = response.header.revision;
    }
    let head = head(exchange.encoding, &response, size)?;
    Ok(exchange.stream(|responses| async move {
        let sent = send(&responses, head, range, key_count).await;
        sent.inspect_err(|error| responses.exchange.log_failure("Range", error))
    }))
}

/// The response up to its first key. In both encodings the order of fields is free.
fn head(encoding: Encoding, response: &RangeResponse, keys_size: u64) -> Result<Vec<u8>, Error> {
    let fields = response.encode();
    let size = fields.len() as u64 + keys_size;
    match encoding {
        _ if size > MESSAGE_SIZE as u64 => Err(Error::ANSWER_TOO_LARGE),
        Encoding::Grpc => Ok([grpc_prefix(size as u32), fields].concat()),
        Encoding::Json => {
            let mut text = response.to_json();
            text.pop();
            Ok((text + r#","kvs":["#).into_bytes())
        }
    }
}

async fn send(
    responses: &Responses,
    head: Vec<u8>,
    mut range: RangeRequest,
    key_count: u64,
) -> Result<(), Error> {
    let (port, encoding) = (responses.exchange.port(), responses.exchange.encoding);
    responses.send_piece(head).await?;
    let mut left = key_count as usize;
    while left > 0 {
        let Page { mut kvs, next_key } =
            port.read_with_retries(PageRequest { range: range.clone() }).await?;
        kvs.truncate(left);
        left -= kvs.len();
        responses.send_piece(encode(encoding, &kvs, left == 0)).await?;
        if left > 0 {
            range.key = next_key.ok_or(Error::UNREADABLE)?;
        }
    }
    if encoding == Encoding::Json {
        responses.send_piece(b"]}".into()).await?;
    }
    Ok(())
}

fn encode(encoding: Encoding, kvs: &[KeyValue], is_last: bool) -> Vec<u8> {
    match encoding {
        Encoding::Grpc => {
            let mut bytes = Vec::new();
            kvs.iter().for_each(|kv| kv.put(KVS, &mut bytes));
            bytes
        }
        Encoding::Json => {
            let mut text: String = kvs.iter().map(|kv| kv.to_json() + ",").collect();
            text.truncate(text.len().saturating_sub(is_last.into()));
            text.into_bytes()
        }
    }
}
