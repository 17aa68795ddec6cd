//! The broker's fixed limits and intervals, which are not configurable.

use std::time::Duration;

/// The replicas of a topic without a factor of its own, in a cluster that has the brokers for them.
pub const DEFAULT_REPLICAS: usize = 3;

/// Fetch sessions kept for incremental fetches (KIP-227's default for a broker).
pub const FETCH_SESSIONS: usize = 1000;

/// The [operation size](synod_log::MIN_OPERATION_SIZE) of a device that has bandwidth to spare, and
/// so the largest sync of a replicated partition that uses the WAL. Kafka's Java client has this
/// much in flight to one partition.
pub const WAL_APPEND_MAX_SIZE: u32 = 80 << 10;

/// Capacity, in batches, that a shard's append queue keeps between turns.
pub const KEPT_APPENDS: usize = 1024;

/// Duration of a shard tick, which is also the tick of the metadata group's replicas.
pub const REPLICA_TICK: Duration = Duration::from_millis(50);

/// Ticks of a shard between two ticks of its data partitions' replicas.
pub const DATA_TICKS: u32 = 2;

/// Data replica ticks after which a leader without contact to a quorum stops accepting batches, and
/// a candidate without a quorum of promises resigns.
pub const CHECK_QUORUM_TICKS: u32 = 15;

/// Ticks of a replica after which an unanswered message is repeated.
pub const RESEND_TICKS: u32 = 2;

/// Ticks of a replica between its requests for copies of a corrupt batch.
pub const REPAIR_TICKS: u64 = 5;

/// Data replica ticks between two probes of a follower that appears to be caught up: 10 s.
pub const PROBE_TICKS: u32 = 100;

/// Replica ticks without a heartbeat from a broker, after which idle leaders with a follower on it
/// are activated. They detect the silence this much later than active leaders.
pub const IDLE_SILENCE_TICKS: u32 = 3;

/// Ticks for which a follower may lag before it no longer counts as in sync.
pub const IN_SYNC_LAG_TICKS: u32 = 100;

/// Replica ticks for which requests wait for a newly assigned local leader to become ready.
pub const TAKE_OVER_TICKS: u32 = 20;

/// Ticks for which a former leader keeps its producers waiting for the next round's decision: 5 s.
pub const OUTCOME_TICKS: u32 = 50;

/// Producers whose rejected batches a partition remembers. Others may need one more retry.
pub const REJECTED_PRODUCERS: usize = 128;

/// Milliseconds for which a leader waits for the retry of a rejected batch: librdkafka's default
/// delivery timeout, which is longer than Java's.
pub const REJECTION_MS: u64 = 300_000;

/// Milliseconds for which requests of a closed connection, or to a former leader, may be in flight.
pub const LATE_REQUEST_MS: u64 = 5_000;

/// Maximum messages per partition that wait for the disk. Further ones are dropped and resent.
pub const HELD_MESSAGES: usize = 4096;

/// Shard ticks between two periodic checks of retention, segment age and background work: 1 s.
pub const MAINTENANCE_TICKS: u32 = 20;

/// Number of idle partitions that each periodic check visits.
pub const IDLE_CHECKS: usize = 500;

/// Partitions that a shard ticks, checks, or updates from the metadata in one turn.
pub const PARTITIONS_PER_TURN: usize = 256;

/// Maximum decompressed size of a batch, in bytes: far above any client's batch size, but small
/// enough to hold several in memory.
pub const DECOMPRESSED_SIZE: usize = 64 << 20;

/// Approximate bytes of batches that one compaction step processes.
pub const COMPACTION_STEP_SIZE: usize = 4 << 20;

/// Maximum segment size of internal topics. The active segment is not compacted, so the next
/// coordinator has to replay all of it while clients wait.
pub const INTERNAL_SEGMENT_SIZE: u32 = 8 << 20;

/// Time after a failed compaction before the next one begins: Kafka's `log.cleaner.backoff.ms`.
pub const COMPACTION_BACKOFF: Duration = Duration::from_secs(15);

/// Time between two requests of a shard to the controller to assign other leaders.
pub const RESIGN_INTERVAL: Duration = Duration::from_millis(300);

/// Replica ticks for which a preferred leader must be caught up before leadership returns to it: 5
/// s, so that a flapping broker does not move the leadership each time.
pub const NOMINATION_TICKS: u32 = 50;

/// Free bytes required before a replica that stopped on a full disk is reopened.
pub const REOPEN_FREE_SIZE: u64 = 4 << 20;

const _: () = assert!(RESEND_TICKS * 3 < CHECK_QUORUM_TICKS);
const _: () = assert!(CHECK_QUORUM_TICKS < IN_SYNC_LAG_TICKS);

/// The longest round trip between brokers that timeouts and windows allow for. A longer one is
/// caused by a fault or a queue, which must not stretch them further.
pub const MAX_ROUND_TRIP_MS: u64 = 400;

/// A write of a replicated state that has been in flight for this long is followed by the next one.
pub const OVERLAP_MS: u64 = 25;

/// Most such writes in flight. They span the longest round trip.
pub const MAX_OVERLAP_COUNT: usize = (MAX_ROUND_TRIP_MS / OVERLAP_MS) as usize;

/// Ticks between two heartbeats of a broker to each other broker: 100 ms.
pub const HEARTBEAT_TICKS: u32 = 2;

/// Ticks of silence after which a broker counts as down: 500 ms.
pub const BROKER_TIMEOUT_TICKS: u32 = 10;

/// Ticks without responses from a majority after which the metadata group's leader stops accepting
/// records. Longer than the timeout after which the other brokers start an election.
pub const METADATA_CHECK_QUORUM_TICKS: u32 = 12;

/// What both timeouts grow by with distance. TCP holds back all later heartbeats until it has
/// repeated a lost one, which takes a round trip; this allows for two losses in a row. It is zero
/// on one site.
#[must_use]
pub fn retransmission_ticks(round_trip_ms: u64) -> u32 {
    (2 * round_trip_ms.min(MAX_ROUND_TRIP_MS) / REPLICA_TICK.as_millis() as u64) as u32
}

const _: () = assert!(BROKER_TIMEOUT_TICKS >= 3 * HEARTBEAT_TICKS);
const _: () = assert!(METADATA_CHECK_QUORUM_TICKS > BROKER_TIMEOUT_TICKS);

/// Threads of one shard for work that waits for the device: opening files, cold reads.
pub const SHARD_BLOCKING_THREADS: usize = 4;

/// Maximum number of partitions that one thread opens before it returns the results.
pub const MOST_OPENED: usize = 256;

/// Topics that one request to the controller creates or deletes, if a client names more.
pub const TOPICS_PER_CHANGE: usize = 50;

/// Maximum records per journal submission. The journal accepts 1 MiB at a time, or 28,339 of the
/// largest records, and one turn can produce a promise for every partition.
pub const JOURNAL_SUBMISSION: usize = 16 << 10;

/// Time between two segment scrubs of one shard. With 1 GiB segments that averages about 17 MB/s.
pub const SCRUB_INTERVAL: Duration = Duration::from_secs(60);

/// Maximum bytes of batches in one message between replicas, exceeded by at most one batch: the
/// core's `message_size`.
pub const REPLICA_MESSAGE_SIZE: usize = 4 << 20;

/// The bytes that may be in flight from a broker's clients, and to each of its followers, however
/// long they take.
pub const MIN_WINDOW_SIZE: u64 = 1 << 20;

/// Maximum size of the producer snapshot sent to a replica that restarts its log. It fits at least
/// 20,000 producers.
pub const PRODUCERS_SIZE: usize = 4 << 20;

const _: () = assert!(PRODUCERS_SIZE <= REPLICA_MESSAGE_SIZE);

/// Maximum size of a controller request or response between brokers. The worst case is about 5 MB,
/// including the response's descriptions: 10,000 new partitions (the limit per request), each in
/// its own topic with a 249-byte name.
pub const CONTROL_BODY_SIZE: usize = 8 << 20;

/// Maximum partitions in one request from a shard to the controller. The rest are sent later.
pub const LEADERSHIP_REQUEST_PARTITIONS: usize = 16 << 10;

const _: () = assert!(LEADERSHIP_REQUEST_PARTITIONS * 128 < CONTROL_BODY_SIZE);

/// A follower that lacks a batch of this age is reported as lagging: 1 s, which is more than the
/// longest round trip between regions and a slow sync together.
pub const LAGGING_TICKS: u32 = 10;

const _: () = assert!(LAGGING_TICKS < IN_SYNC_LAG_TICKS);

/// Ticks of a replica for which a consumer may stay with the follower that its leader sent it to:
/// half an hour. Even the clients with the longest timeouts ask the leader again by then.
pub const READERS_TICKS: u64 = 18_000;

/// Largest request frame that can be configured. A batch is never larger than the request that
/// contained it.
pub const FRAME_SIZE_CEILING: usize = 1 << 30;
