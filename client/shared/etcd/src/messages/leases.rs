//! Leases. Times are in seconds.

use bytes::Bytes;

use super::Header;

crate::messages! {
    LeaseGrantRequest { 1 ttl: i64 = "TTL", 2 id: i64 = "ID" }
    LeaseRevokeRequest { 1 id: i64 = "ID" }
    LeaseKeepAliveRequest { 1 id: i64 = "ID" }
    LeaseTimeToLiveRequest { 1 id: i64 = "ID", 2 keys: bool }

    /// Answers a grant, a renewal (`ttl` 0: the lease is gone) and the question for the time to
    /// live (-1). Only the last has `granted_ttl` and `keys`.
    LeaseResponse {
        1 header: Header,
        2 id: i64 = "ID",
        3 ttl: i64 = "TTL",
        4 granted_ttl: i64 = "grantedTTL",
        5 keys: Vec<Bytes>,
    }

    LeaseLeasesRequest {}
    LeaseStatus { 1 id: i64 = "ID" }
    LeaseLeasesResponse { 1 header: Header, 2 leases: Vec<LeaseStatus> }
}
