//! Watches.

use bytes::Bytes;

use super::{Empty, Header, KeyValue, Text};
use crate::schema::enums;

enums! {
    EventType { 0 Put "PUT", 1 Delete "DELETE" }
    Filter { 0 NoPut "NOPUT", 1 NoDelete "NODELETE" }
}

crate::one_of! {
    WatchRequest {
        1 create_request: Create(WatchCreateRequest),
        2 cancel_request: Cancel(WatchCancelRequest),
        3 progress_request: Progress(Empty),
    }
}

crate::messages! {
    WatchCreateRequest {
        1 key: Bytes,
        2 range_end: Bytes,
        3 start_revision: i64,
        4 progress_notify: bool,
        5 filters: Vec<Filter>,
        6 prev_kv: bool,
        7 watch_id: i64,
        8 fragment: bool,
    }
    WatchCancelRequest { 1 watch_id: i64 }

    Event { 1 kind: EventType = "type", 2 kv: KeyValue, 3 prev_kv: Option<KeyValue> }
    WatchResponse {
        1 header: Header,
        2 watch_id: i64,
        3 created: bool,
        4 canceled: bool,
        5 compact_revision: i64,
        6 cancel_reason: Text,
        7 fragment: bool,
        11 events: Vec<Event>,
    }
}
