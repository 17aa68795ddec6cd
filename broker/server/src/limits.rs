//! Every bound of the broker that is not a setting, in one place.
//!
//! Bounds that an operator may want to move (frame size, byte budget, connections) are settings and
//! live in the configuration; what stands here follows from the protocol or from this code's shape.

use std::time::Duration;

pub(crate) use synod_node::limits::*;

/// Bytes of a request that may arrive before the global budget is asked for memory.
///
/// A request that is not larger than this never waits for the budget while it arrives, so a client
/// must really send this much, in this request or the one before, to hold a share of the budget.
pub(crate) const FREE_FRAME_SIZE: usize = 64 << 10;

/// How long a request may take from its first byte to its last.
pub(crate) const FRAME_READ_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a request that others wait for may be without a new byte.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The same for one that had waited that long itself before it was read.
pub(crate) const STALL_GRACE: Duration = Duration::from_millis(500);

const _: () = assert!(STALL_TIMEOUT.as_millis() < FRAME_READ_TIMEOUT.as_millis());
const _: () = assert!(STALL_GRACE.as_millis() < STALL_TIMEOUT.as_millis());

/// Requests of one connection that may be in flight at once.
///
/// Clients keep five in flight by default; a connection beyond this bound is simply not read
/// until an answer has left.
pub(crate) const PIPELINE_DEPTH: usize = 64;

/// Connections in one response to `synod cluster connections`.
pub(crate) const CONNECTIONS_PER_PAGE: usize = 250;

/// Bytes of ready responses that are joined into one vectored write.
pub(crate) const WRITE_BATCH_SIZE: usize = 1 << 20;

/// Bytes of a large transfer that are read from a socket, or written to one, before others on the
/// same thread have their turn.
pub(crate) const TRANSFER_TURN_SIZE: usize = 512 << 10;

/// Bytes of one write to a socket. Batches of up to 1,000,000 bytes, which Kafka's clients write,
/// go out whole: readers would wake twice for two halves, which costs a tenth of a fetch.
pub(crate) const SOCKET_WRITE_SIZE: usize = 1 << 20;

/// Slices handed to the kernel in one vectored write (Linux takes at most 1,024).
pub(crate) const WRITE_SLICES: usize = 128;

/// Bytes read ahead of a client that asks for what is not in memory.
pub(crate) const COLD_READ_AHEAD: usize = 8 << 20;

/// Requests that wait in one shard's inbox before connections are held back.
pub(crate) const SHARD_INBOX: usize = 1024;

/// Requests that a shard takes from its inbox in one turn of its loop.
pub(crate) const SHARD_TURN: usize = 256;

/// It takes no more once they hold this many messages of other brokers' replicas.
pub(crate) const SHARD_TURN_MESSAGES: usize = 1024;

/// After turns of this length together, a shard's loop lets the other tasks of its thread run.
pub(crate) const SHARD_TIME_SLICE: Duration = Duration::from_millis(5);

/// Time for which a task may keep a shard's thread from all others without being counted.
pub(crate) const LONG_TURN: Duration = Duration::from_millis(1);

/// How long a stopping broker waits for connections and shards before it exits anyway.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// Syncs that take no longer may be done on a shard's own thread.
pub(crate) const QUICK_SYNC: Duration = Duration::from_micros(300);

/// If no sync is quicker than this, the syncs of a log may overlap.
pub(crate) const SLOW_SYNC: Duration = Duration::from_millis(1);

/// Most bytes that a sync may have to move to the device for it to be done there.
pub(crate) const QUICK_SYNC_SIZE: usize = 128 << 10;

const _: () = assert!(SHARD_TURN <= SHARD_INBOX);
const _: () = assert!(WRITE_SLICES <= 1024);

/// How long a stopping broker waits until its leaderships are moved to others.
pub(crate) const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);

/// Added to [`HAND_OVER_TIMEOUT`] for each partition that the broker leads.
pub(crate) const HAND_OVER_TIME_PER_PARTITION: Duration = Duration::from_micros(500);

/// The limit of that sum.
pub(crate) const MAX_HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

// Docker kills a container ten seconds after it has asked it to stop.
const _: () = assert!(MAX_HAND_OVER_TIMEOUT.as_secs() + STOP_TIMEOUT.as_secs() < 10);

/// Silence after which operators are told that a broker is gone. Longer than what makes others lead
/// in its place: that costs little if it was wrong.
pub(crate) const GONE_AFTER: Duration = Duration::from_secs(2);

/// Requests that wait in the controller's inbox.
pub(crate) const CONTROLLER_INBOX: usize = 256;

/// How long a start may take until all partitions are in service.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Threads for work that waits and is no shard's, such as finding the lag of groups.
pub(crate) const BLOCKING_THREADS: usize = 16;

/// How long an answer about new topics waits until they can be used.
pub(crate) const CARRY_OUT_TIMEOUT: Duration = Duration::from_secs(5);

/// Largest header of a frame between brokers. The longest are requests to the controller and its
/// answers ([`CONTROL_BODY_SIZE`]); lists of batches take less: at some 70 bytes for the smallest
/// batch, a message of [`REPLICA_MESSAGE_SIZE`] describes about 60,000 of them.
pub(crate) const PEER_HEADER_SIZE: usize = 12 << 20;

/// Largest payload of a frame between brokers.
pub(crate) const PEER_PAYLOAD_SIZE: usize =
    REPLICA_MESSAGE_SIZE + PRODUCERS_SIZE + FRAME_SIZE_CEILING;

/// Batches of a peer's message whose checksums a shard's thread may take itself: less than a
/// millisecond's work.
pub(crate) const BRIEF_CHECK_SIZE: usize = 2 << 20;

/// Messages for one peer are joined into a frame until they take this much.
pub(crate) const PEER_PACK_SIZE: usize = 1 << 20;

/// Largest frame before a connection between brokers is introduced.
pub(crate) const HELLO_FRAME_SIZE: usize = 24 << 10;

/// Messages that wait for one connection to a peer; more are dropped.
pub(crate) const LINK_QUEUE_COUNT: usize = 16 << 10;

/// Bytes that wait for one connection to a peer, exceeded by at most one message. What a leader has
/// in flight to one follower is bounded by the core's window, so this holds for several leaders.
pub(crate) const LINK_QUEUE_SIZE: usize = 128 << 20;

/// Bytes received on one connection and not processed yet; beyond it the socket is not read.
pub(crate) const PEER_RECEIVED_SIZE: u32 = 32 << 20;

const _: () = assert!(REPLICA_MESSAGE_SIZE / 64 * 40 < PEER_HEADER_SIZE);
const _: () = assert!(PEER_HEADER_SIZE + PEER_PAYLOAD_SIZE < u32::MAX as usize);
const _: () = assert!(CONTROL_BODY_SIZE + PEER_PACK_SIZE < PEER_HEADER_SIZE);
const _: () = assert!(HELLO_FRAME_SIZE < FREE_FRAME_SIZE);
const _: () = assert!(PEER_PACK_SIZE <= LINK_QUEUE_SIZE);

/// How long clients are told of a broker that was lost: longer than they take to find the next
/// leaders.
pub(crate) const ABSENCE_TOLD: Duration = Duration::from_secs(10);

/// How long after the connection to a leader broke an answer that would name it waits for the next
/// one: longer than a failover takes.
pub(crate) const LEADER_DOUBT: Duration = Duration::from_millis(800);

/// By how much a leader's clients may hear of its end before its peers do: a process that dies
/// closes one connection after the other. Answers that name it wait that long for the news.
pub(crate) const NEWS_DELAY: Duration = Duration::from_millis(10);

/// How long a connection is rejected without [`NEWS_DELAY`] once that has not brought it a leader.
/// Otherwise the delays of all its partitions and requests would add up.
pub(crate) const MISDIRECTED_PERIOD: Duration = Duration::from_secs(1);

/// How long connecting to one IP address of a peer may take.
pub(crate) const DIAL_TIMEOUT: Duration = Duration::from_millis(1000);

/// After this time without a connection, a peer's next IP address is tried as well.
pub(crate) const DIAL_STAGGER: Duration = Duration::from_millis(200);

/// How long the other side's introduction may take, on both sides. It covers the dial by which the
/// other side may verify this one.
pub(crate) const HELLO_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a broker tries to reach one that asks to join. The response has to leave in time.
pub(crate) const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(2);

const _: () = assert!(DIAL_BACK_TIMEOUT.as_millis() < HELLO_TIMEOUT.as_millis());

/// First and longest pause between two dials of one link.
pub(crate) const DIAL_PAUSE: Duration = Duration::from_millis(25);
pub(crate) const DIAL_PAUSE_LIMIT: Duration = Duration::from_millis(500);

/// How long a connection to a peer may take no byte before it is given up.
pub(crate) const PEER_STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Time between two keepalives from the reading side of a connection between brokers; the silence
/// after which its dialer gives it up. Longer than the silence after which a broker counts as gone:
/// a connection is not to blame for that.
pub(crate) const PEER_PING_INTERVAL: Duration = Duration::from_millis(300);
pub(crate) const PEER_PING_TIMEOUT: Duration = Duration::from_millis(1500);

const _: () = assert!(PEER_PING_TIMEOUT.as_millis() >= 4 * PEER_PING_INTERVAL.as_millis());

/// A silent connection between brokers is probed after this time, and this often.
pub(crate) const PEER_KEEPALIVE: Duration = Duration::from_secs(1);
pub(crate) const PEER_KEEPALIVE_PROBES: u32 = 4;

/// Connections to the peer port that may be without introduction at once.
pub(crate) const UNAUTHENTICATED_PEERS: usize = 64;

/// The same warning about the same peer is logged this often.
pub(crate) const REPEATED_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Control messages received and not yet processed, over all peers.
pub(crate) const CONTROL_RECEIVED: usize = 256;

/// Calls of other brokers, and answers to this one's, that were received and not yet taken up;
/// beyond that their connections are not read.
pub(crate) const CALLS_RECEIVED: usize = 1024;

/// Questions and answers about lag received and not yet processed, over all peers; more are
/// dropped.
pub(crate) const LAGS_RECEIVED: usize = 64;

/// Places about which one broker asks the others at a time; the lag of the rest is not known.
pub(crate) const LAG_PLACES: usize = 10_000;

/// Time between two such questions, and how long an answer counts.
pub(crate) const LAG_INTERVAL: Duration = Duration::from_secs(5);
pub(crate) const LAG_MAX_AGE: Duration = Duration::from_secs(20);

const _: () = assert!(LAG_PLACES * 64 < PEER_HEADER_SIZE);

/// Most topics or partitions that a response is built for on a shard's thread: a few milliseconds.
pub(crate) const INLINE_LISTING_COUNT: usize = 1000;

/// Time between two times that a broker tells the others which replicas lag, and how long it
/// counts.
pub(crate) const ISR_REPORT_INTERVAL: Duration = Duration::from_millis(500);
pub(crate) const ISR_REPORT_MAX_AGE: Duration = Duration::from_secs(3);

/// Both are so many times as long in a cluster of that size: all tell all.
pub(crate) fn isr_report_factor(brokers: usize) -> u32 {
    1 + (brokers / 50) as u32
}

/// For how long a replica may be out of sync before its broker says that it is not well.
pub(crate) const LAG_TIMEOUT: Duration = Duration::from_secs(5);

const _: () = assert!(LAG_TIMEOUT.as_millis() > ISR_REPORT_MAX_AGE.as_millis());

/// Replicas of one broker that are named then; of more, all of that broker's count as lagging.
pub(crate) const LAGGING_TOLD: usize = 1000;

const _: () = assert!(DIAL_TIMEOUT.as_millis() < HELLO_TIMEOUT.as_millis());
const _: () = assert!(DIAL_PAUSE.as_millis() < DIAL_PAUSE_LIMIT.as_millis());

/// Pause between two rounds of dials while a cluster forms.
pub(crate) const FORMATION_ROUND: Duration = Duration::from_millis(100);

/// How often a broker that waits for its cluster to form says so.
pub(crate) const FORMATION_REPORT: Duration = Duration::from_secs(5);

/// How long another broker may be found at this one's address before that is an error. By then
/// everybody has dialed again.
pub(crate) const FORMATION_TIMEOUT: Duration = Duration::from_secs(10);

const _: () = assert!(FORMATION_TIMEOUT.as_millis() > 2 * HELLO_TIMEOUT.as_millis());

/// How often a broker that waits for others says so.
pub(crate) const WAITING_WARNING: Duration = Duration::from_secs(10);

/// Bytes that are encrypted for one write to a socket, or read from one to be decrypted: few system
/// calls, and all of it stays in the processor's cache.
pub(crate) const TLS_TRANSFER_SIZE: usize = 256 << 10;

/// Clients that may be in their handshakes of TLS and SASL at once.
pub(crate) const UNAUTHENTICATED_CLIENTS: usize = 1024;

/// Largest request of a client that has not logged in: it holds none of the budget as it arrives.
pub(crate) const LOGIN_FRAME_SIZE: usize = FREE_FRAME_SIZE;

/// A failed login is answered so long after it arrived, whatever was wrong with it.
pub(crate) const LOGIN_FAILURE_DELAY: Duration = Duration::from_millis(100);

/// Time between two looks at the files with certificates, keys and tokens.
pub(crate) const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Largest such file, and largest set of an issuer's keys.
pub(crate) const SECURITY_FILE_SIZE: usize = 4 << 20;
