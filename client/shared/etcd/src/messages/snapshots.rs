//! Synod-specific messages that save and restore snapshots of the KV store.

use bytes::Bytes;

use super::{Empty, Header, KeyValue, Quota, Text};

crate::messages! {
    /// The default begins a snapshot. Each part has the request for the next.
    SnapshotRequest {
        1 revision: i64,
        /// `None`: all leases have been sent.
        2 next_lease: Option<i64>,
        3 next_key: Bytes,
    }
    SnapshotLease { 1 id: i64 = "ID", 2 ttl: i64 = "TTL" }
    /// Quotas come first, then leases, then the keys as they were at the revision in the header.
    SnapshotPart {
        1 header: Header,
        2 quotas: Vec<Quota>,
        3 leases: Vec<SnapshotLease>,
        4 kvs: Vec<KeyValue>,
        5 next: Option<SnapshotRequest>,
    }

    /// One step of the restore with this random id. Each step may be repeated.
    RestoreRequest { 1 id: u64, 2 step: RestoreStep }
    /// Closes the store and removes some of its contents. To be repeated until `is_cleared`.
    RestoreClear {
        /// The id of the store's last restore, so that a delayed request cannot begin another.
        1 previous_id: u64,
        /// Whether the store may have keys or leases.
        2 replace: bool,
        /// Of the snapshot.
        3 revision: i64,
        /// Its keys and leases.
        4 entry_count: u64,
        /// Bytes of its keys and values.
        5 size: u64,
    }
    RestoreLoad {
        1 quotas: Vec<Quota>,
        2 leases: Vec<SnapshotLease>,
        3 kvs: Vec<KeyValue>,
        /// Keys of locks, oldest first. They get new revisions, and so new fencing tokens.
        4 locks: Vec<KeyValue>,
    }
    /// Opens the store again, if it has this many keys.
    RestoreFinish { 1 key_count: u64 }
    RestoreResponse {
        1 header: Header,
        /// Of the store's last restore.
        2 id: u64,
        3 is_cleared: bool,
        /// The `fence.lock` of every topic; only for `inspect`.
        4 fenced_locks: Vec<Text>,
    }
}

crate::one_of! {
    RestoreStep {
        1 inspect: Inspect(Empty),
        2 clear: Clear(RestoreClear),
        3 load: Load(RestoreLoad),
        4 finish: Finish(RestoreFinish),
    }
}
