//! Locks and elections.

use bytes::Bytes;

use super::{Header, KeyValue};

crate::messages! {
    LockRequest { 1 name: Bytes, 2 lease: i64 }
    LockResponse { 1 header: Header, 2 key: Bytes }
    UnlockRequest { 1 key: Bytes }

    /// `rev` is the revision that created the key: the fencing token.
    LeaderKey { 1 name: Bytes, 2 key: Bytes, 3 rev: i64, 4 lease: i64 }
    CampaignRequest { 1 name: Bytes, 2 lease: i64, 3 value: Bytes }
    CampaignResponse { 1 header: Header, 2 leader: LeaderKey }
    ProclaimRequest { 1 leader: Option<LeaderKey>, 2 value: Bytes }
    ResignRequest { 1 leader: Option<LeaderKey> }
    LeaderRequest { 1 name: Bytes }
    LeaderResponse { 1 header: Header, 2 kv: KeyValue }
}
