//! The round trips from this broker to the others.
//!
//! The request is the operation `"round_trips"` of OperateCluster. The response is a list of
//! `[broker, microseconds]`, without the brokers that were never measured.

use crate::api::operations::{Request, Response};

pub(crate) async fn handle(Request { context, .. }: Request<'_>) -> Response {
    let image = context.image();
    let measured = image.brokers().filter_map(|other| {
        Some((other.id.as_wire(), context.broker().round_trip(other.id)?.as_micros() as u64))
    });
    Ok(serde_json::to_vec(&Vec::from_iter(measured)).unwrap_or_default().into())
}
