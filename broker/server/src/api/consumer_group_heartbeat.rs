//! ConsumerGroupHeartbeat: the newer group protocol (KIP-848) is not served.
//!
//! It is listed all the same, as Kafka does with that protocol off: librdkafka waits for ever for a
//! broker that lists it.

use synod_wire::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use synod_wire::{ErrorCode, RequestHeader, Str};

use crate::context::Context;

pub(super) async fn handle(
    _: &Context,
    _: &RequestHeader,
    _: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        error_message: Some(Str::from_static(
            "The consumer group protocol is not supported; use group.protocol=classic.",
        )),
        ..ConsumerGroupHeartbeatResponse::default()
    }
}
