//! Bounds of what a broker decides that are no settings, in one place.

use std::time::Duration;

/// Fetch sessions kept for incremental fetches (KIP-227's default for a broker).
pub const FETCH_SESSIONS: usize = 1000;

/// Most bytes of batches that a sync may leave to the shard's WAL, where they are written a second
/// time: what Kafka's Java client has in flight to one partition.
pub const WAL_APPEND_MAX_SIZE: u32 = 80 << 10;

/// For how many batches a shard keeps its list allocated between turns.
pub(crate) const KEPT_APPENDS: usize = 1024;

/// From this size on, a turn's only sync waits for the WAL's next round if one is in flight. Such
/// batches come from a busy producer, so the device's time counts for more than their latency.
pub const WAL_WAIT_MIN_SIZE: usize = 8 << 10;

/// A shard's tick: what the replicas of the metadata group count in.
pub const REPLICA_TICK: Duration = Duration::from_millis(50);

/// Ticks of a shard between two ticks of its data partitions' replicas.
pub const DATA_TICKS: u32 = 2;

/// Ticks of a data partition's replica after which a leader that heard of no quorum stops taking
/// batches, and a candidate without promises gives its assignment back.
pub const CHECK_QUORUM_TICKS: u32 = 15;

/// Ticks of a replica after which an unanswered message is repeated.
pub const RESEND_TICKS: u32 = 2;

/// Ticks of a replica between its requests for copies of a corrupt batch.
pub const REPAIR_TICKS: u64 = 5;

/// Ticks of a data partition's replica between two probes of a follower that seems to lack nothing:
/// 10 s.
pub const PROBE_TICKS: u32 = 100;

/// Ticks of a replica without a heartbeat of a broker, after which the idle leaders of its
/// followers are ticked again. They notice the silence so much later than other leaders.
pub const IDLE_SILENCE_TICKS: u32 = 3;

/// Ticks for which a follower may lag before it no longer counts as in sync.
pub const IN_SYNC_LAG_TICKS: u32 = 100;

/// Ticks that a request for new partitions waits for the leader that was assigned here.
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

/// Messages of one partition that wait for its disk; what comes beyond is lost, and repeated later.
pub const HELD_MESSAGES: usize = 4096;

/// Ticks of a shard between two looks at retention, segment age and background work of its
/// partitions: a second.
pub const MAINTENANCE_TICKS: u32 = 20;

/// Idle partitions that a shard looks at each time.
pub const IDLE_CHECKS: usize = 500;

/// Partitions that a shard ticks, checks, or updates from the metadata in one turn.
pub const PARTITIONS_PER_TURN: usize = 256;

/// Largest decompressed size of a batch, in bytes: many times what any client batches, and little
/// enough for several at once.
pub const DECOMPRESSED_SIZE: usize = 64 << 20;

/// About how many bytes of batches compaction goes over in one step.
pub const COMPACTION_STEP_SIZE: usize = 4 << 20;

/// Largest segment of the topics that hold the broker's own state. Compaction leaves the active one
/// to whoever coordinates next, and clients wait until that is read.
pub const INTERNAL_SEGMENT_SIZE: u32 = 8 << 20;

/// Time after a failed compaction before the next one begins: Kafka's `log.cleaner.backoff.ms`.
pub const COMPACTION_BACKOFF: Duration = Duration::from_secs(15);

/// Time between two requests of a shard to the controller to assign other leaders.
pub const RESIGN_INTERVAL: Duration = Duration::from_millis(300);

/// Ticks of a replica for which a preferred leader must have kept up before it is offered its
/// partition: 5 s, so that one that comes and goes does not take leadership with it each time.
pub const NOMINATION_TICKS: u32 = 50;

/// Free space in bytes from which on a replica that found the disk full is tried again.
pub const REOPEN_FREE_SIZE: u64 = 4 << 20;

const _: () = assert!(RESEND_TICKS * 3 < CHECK_QUORUM_TICKS);
const _: () = assert!(CHECK_QUORUM_TICKS < IN_SYNC_LAG_TICKS);

/// Ticks between two heartbeats of a broker to each other broker: 100 ms.
pub const HEARTBEAT_TICKS: u32 = 2;

/// Ticks of silence after which a broker counts as gone: 500 ms.
pub const BROKER_TIMEOUT_TICKS: u32 = 10;

/// Ticks after which a leader of the metadata group that got no answers from a majority stops
/// taking records. Longer than the silence that makes others stand for election.
pub const METADATA_CHECK_QUORUM_TICKS: u32 = 12;

const _: () = assert!(BROKER_TIMEOUT_TICKS >= 3 * HEARTBEAT_TICKS);
const _: () = assert!(METADATA_CHECK_QUORUM_TICKS > BROKER_TIMEOUT_TICKS);

/// Threads of one shard for work that waits for the device: opening files, cold reads.
pub const SHARD_BLOCKING_THREADS: usize = 4;

/// Partitions whose files one thread opens before it tells of them.
pub const MOST_OPENED: usize = 256;

/// Topics that one request to the controller creates or deletes, if a client names more.
pub const TOPICS_PER_CHANGE: usize = 50;

/// Most records in one submission to the journal, which takes 1 MiB at a time: 28,339 of the
/// longest kind. One turn can have a promise for every partition.
pub const JOURNAL_SUBMISSION: usize = 16 << 10;

/// Time between two checks of a sealed segment by one shard: with segments of 1 GiB a slow read of
/// some 17 MB/s.
pub const SCRUB_INTERVAL: Duration = Duration::from_secs(60);

/// Most bytes of batches in one message between replicas, exceeded by at most one batch: the core's
/// `message_size`.
pub const REPLICA_MESSAGE_SIZE: usize = 4 << 20;

/// Most bytes that a replica tells of producers to one that begins its log again: at least twenty
/// thousand of them.
pub const PRODUCERS_SIZE: usize = 4 << 20;

const _: () = assert!(PRODUCERS_SIZE <= REPLICA_MESSAGE_SIZE);

/// Largest request to the controller, and largest answer, that is sent to another broker. The most
/// partitions that one request may create (10,000), each in a topic of its own with a name of 249
/// bytes, take about 5 MB with the answer's description of each.
pub const CONTROL_BODY_SIZE: usize = 8 << 20;

/// Partitions of which a shard speaks in one request to the controller; the rest comes later.
pub const LEADERSHIP_REQUEST_PARTITIONS: usize = 16 << 10;

const _: () = assert!(LEADERSHIP_REQUEST_PARTITIONS * 128 < CONTROL_BODY_SIZE);

/// Ticks of a replica after which a follower that lags is told of: 500 ms.
pub const LAGGING_TICKS: u32 = 5;

const _: () = assert!(LAGGING_TICKS < IN_SYNC_LAG_TICKS);

/// Ticks of a replica for which a consumer may stay with the follower that its leader sent it to:
/// half an hour. Even the clients with the longest timeouts ask the leader again by then.
pub const READERS_TICKS: u64 = 18_000;

/// Largest request frame that can be configured. A batch is never larger than the request that
/// brought it.
pub const FRAME_SIZE_CEILING: usize = 1 << 30;
