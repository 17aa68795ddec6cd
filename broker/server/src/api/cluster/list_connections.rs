//! One page of this broker's client connections.
//!
//! The request is an operation of OperateCluster, `{"list_connections": {"first": 0}}`. A broker
//! rejects an unknown operation with an error, but closes the connection on an unknown API.

use std::time::Instant;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::api::operations::{Request, Response};
use crate::context::Context;
use crate::limits::CONNECTIONS_PER_PAGE;
use crate::open_connections::Listed;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Query {
    ListConnections { first: u64 },
}

#[derive(Serialize)]
struct Page<'a> {
    connections: Vec<Listed<'a>>,
    /// The value of `first` for the next page, if there is one.
    next: Option<u64>,
}

pub(crate) async fn handle(request: Request<'_>) -> Response {
    Ok(page(request.context, request.parse()?))
}

pub(crate) fn page(context: &Context, Query::ListConnections { first }: Query) -> Bytes {
    let clients = context.broker().open_connections().page(first, CONNECTIONS_PER_PAGE + 1);
    let now = Instant::now();
    let page = Page {
        connections: clients.iter().take(CONNECTIONS_PER_PAGE).map(|it| it.listed(now)).collect(),
        next: clients.get(CONNECTIONS_PER_PAGE).map(|it| it.number),
    };
    serde_json::to_vec(&page).unwrap_or_default().into()
}
