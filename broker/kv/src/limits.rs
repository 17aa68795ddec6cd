//! Fixed limits of the KV store, which are not configurable.

/// Largest request, as in etcd.
pub const REQUEST_SIZE: usize = 1536 << 10;

/// Most comparisons, and operations in each branch, of a transaction, as in etcd.
pub const TXN_OPERATIONS: usize = 128;

/// Shortest lease in seconds, as in etcd: a change of leader fits into it.
pub const MIN_TTL: i64 = 2;

/// Longest lease in seconds, as in etcd.
pub const MAX_TTL: i64 = 9_000_000_000;

/// What a version of a key, a lease or a watch counts for beside its bytes.
pub const ENTRY_SIZE: u64 = 256;

/// What the versions of one revision may count for. They are applied in one turn of a shard.
pub const REVISION_SIZE: u64 = 20 << 20;

/// Most bytes of an answer.
pub const ANSWER_SIZE: usize = 64 << 20;

/// Bytes that the numbers of a version take in an answer, at most.
pub const NUMBERS_SIZE: usize = 64;

/// Keys that a read looks at on the shard. A longer one is left to another thread.
pub const BRIEF_READ_KEYS: usize = 2_000;

/// Keys that a read may look at there: some seconds' worth.
pub const LONG_READ_KEYS: usize = 50_000_000;

/// Keys that a transaction which writes may look at: everybody else waits for it.
pub const TXN_READ_KEYS: usize = 500_000;

/// So many keys are looked at in the time that it takes to find one place in all tables.
pub const SEEK_KEYS: usize = 16;

/// A page of changes ends with the revision that makes it this large.
pub const PAGE_SIZE: usize = 256 << 10;

/// A page of a large range ends when its unchanged or its changed keys count for this much.
pub const RANGE_PAGE_SIZE: u64 = 1 << 20;

/// How long the question for changes waits for one.
pub const POLL_MS: u64 = 500;

/// Records that expiry proposes at a time, so that requests come in between.
pub const CHORE_RECORDS: usize = 32;

/// Least and most versions that are swept at a time.
pub const SWEPT_VERSIONS: (usize, usize) = (512, 16_384);

/// Leases that a new leader sets timers for in one tick.
pub const ADOPTED_LEASES: usize = 20_000;

/// Time without renewal after which what is left of a lease is logged for the next leader.
pub const CHECKPOINT_MS: u64 = 60_000;

/// Leases in one part of a snapshot.
pub const SNAPSHOT_LEASES: usize = 4_096;

/// Highest revision that a restore accepts. It leaves space for any number of writes.
pub const MAX_REVISION: i64 = 1 << 62;

/// Largest request of a restore: the largest key and value that could be put, with their numbers.
pub const RESTORE_REQUEST_SIZE: usize = REQUEST_SIZE + 1024;

/// Most quotas: each write is held against all.
pub const QUOTAS: usize = 256;

/// Longest prefix of a quota.
pub const QUOTA_PREFIX_SIZE: usize = 1024;

/// Bytes of the latest changes that a broker keeps for its watches.
pub const RECENT_SIZE: usize = 16 << 20;

/// What the watches of a broker may count for.
pub const WATCHES_SIZE: u64 = 128 << 20;

const _: () = assert!(REVISION_SIZE as usize + PAGE_SIZE < ANSWER_SIZE);
const _: () =
    assert!(2 * REVISION_SIZE as usize + (1 << 20) < synod_cluster::limits::DECOMPRESSED_SIZE);
