//! The broker's fixed limits and timeouts.
//!
//! Limits that an operator may want to change (frame size, memory budget, connections) are settings
//! in the configuration. The ones here follow from the protocol or the implementation.

use std::time::Duration;

pub(crate) use synod_cluster::limits::*;

/// Bytes of a request that are read before it reserves memory from the global budget.
///
/// A request that is not larger than this never waits for the budget while it arrives, so a client
/// must really send this much, in this request or the one before, to hold a share of the budget.
pub(crate) const FREE_FRAME_SIZE: usize = 64 << 10;

/// How long a request may take from its first byte to its last.
pub(crate) const FRAME_READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Read timeout for a partial request whose memory other requests need.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Minimum of that timeout, for a request that has itself waited long for memory.
pub(crate) const STALL_GRACE: Duration = Duration::from_millis(500);

const _: () = assert!(STALL_TIMEOUT.as_millis() < FRAME_READ_TIMEOUT.as_millis());
const _: () = assert!(STALL_GRACE.as_millis() < STALL_TIMEOUT.as_millis());

/// Requests of one connection that may be in flight at once.
///
/// Clients keep five in flight by default. A connection at this limit is not read until a response
/// has been sent.
pub(crate) const PIPELINE_DEPTH: usize = 64;

/// Connections in one response to `synod cluster connections`.
pub(crate) const CONNECTIONS_PER_PAGE: usize = 250;

/// Bytes of ready responses that are joined into one vectored write.
pub(crate) const WRITE_BATCH_SIZE: usize = 1 << 20;

/// Bytes that a large transfer reads or writes before it yields to the thread's other tasks.
pub(crate) const TRANSFER_TURN_SIZE: usize = 512 << 10;

/// Maximum size of one socket write. It fits the batches of up to 1,000,000 bytes that Kafka's
/// clients produce. Splitting one would wake the reader twice, which adds 10 % to the cost of a
/// fetch.
pub(crate) const SOCKET_WRITE_SIZE: usize = 1 << 20;

/// Slices handed to the kernel in one vectored write (Linux takes at most 1,024).
pub(crate) const WRITE_SLICES: usize = 128;

/// How far a consumer of a backlog is read ahead of. Linux caps a prefetch at one request.
pub(crate) const COLD_READ_AHEAD: usize = 3 << 20;

/// Capacity of a shard's inbox. Connections wait when it is full.
pub(crate) const SHARD_INBOX: usize = 1024;

/// Most requests that a shard takes from its inbox in one turn (event loop iteration).
pub(crate) const SHARD_TURN: usize = 256;

/// A turn stops taking input once it has this many replication messages from other brokers.
pub(crate) const SHARD_TURN_MESSAGES: usize = 1024;

/// Time after which a shard's event loop, or all its client connections together, yield to the
/// thread's other tasks.
pub(crate) const SHARD_TIME_SLICE: Duration = Duration::from_millis(5);

/// A task that runs this long on a shard's thread without yielding is recorded in the metrics.
pub(crate) const LONG_TURN: Duration = Duration::from_millis(1);

/// How long a stopping broker waits for connections and shards before it exits anyway.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(3);

const _: () = assert!(SHARD_TURN <= SHARD_INBOX);
const _: () = assert!(WRITE_SLICES <= 1024);

/// How long a stopping broker waits until its leaderships are moved to others.
pub(crate) const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);

/// Added to [`HAND_OVER_TIMEOUT`] for each partition that the broker leads.
pub(crate) const HAND_OVER_TIME_PER_PARTITION: Duration = Duration::from_micros(500);

/// Upper limit on the total timeout for handing over leaderships.
pub(crate) const MAX_HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

/// How much of that timeout a stopping broker spends serving its clients after the handover.
///
/// In a rolling restart, a client that loses this broker before it has connected to the new leader
/// has seen every broker fail. It then bootstraps again, which can deadlock librdkafka 2.16.
pub(crate) const CLIENT_MOVE_TIME: Duration = Duration::from_millis(500);

// Docker kills a container ten seconds after it has asked it to stop.
const _: () = assert!(MAX_HAND_OVER_TIMEOUT.as_secs() + STOP_TIMEOUT.as_secs() < 10);

/// Time without a heartbeat after which a broker is reported as down. It is longer than the
/// failover timeout, because an unnecessary failover is cheap.
pub(crate) const GONE_AFTER: Duration = Duration::from_secs(2);

/// Capacity of the controller's inbox.
pub(crate) const CONTROLLER_INBOX: usize = 256;

/// How long startup may take until all partitions are in service.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Threads for blocking work outside the shards, such as computing consumer lag.
pub(crate) const BLOCKING_THREADS: usize = 16;

/// How long a response waits for newly created topics to become usable.
pub(crate) const CARRY_OUT_TIMEOUT: Duration = Duration::from_secs(5);

/// Largest header of a frame between brokers. The longest are requests to the controller and its
/// responses ([`CONTROL_BODY_SIZE`]); lists of batches take less: at some 70 bytes for the smallest
/// batch, a message of [`REPLICA_MESSAGE_SIZE`] describes about 60,000 of them.
pub(crate) const PEER_HEADER_SIZE: usize = 12 << 20;

/// Largest payload of a frame between brokers.
pub(crate) const PEER_PAYLOAD_SIZE: usize =
    REPLICA_MESSAGE_SIZE + PRODUCERS_SIZE + FRAME_SIZE_CEILING;

/// Largest payload of a peer's message whose checksums are verified on the shard's thread. This
/// takes less than a millisecond.
pub(crate) const BRIEF_CHECK_SIZE: usize = 2 << 20;

/// Messages for one peer are packed into a frame until it reaches this size.
pub(crate) const PEER_PACK_SIZE: usize = 1 << 20;

/// Largest frame on a connection between brokers before the handshake is complete.
pub(crate) const HELLO_FRAME_SIZE: usize = 24 << 10;

/// Most messages queued for one connection to a peer; further ones are dropped.
pub(crate) const LINK_QUEUE_COUNT: usize = 16 << 10;

/// Most bytes queued for one connection to a peer, exceeded by at most one message. The Paxos
/// window limits a leader's bytes in flight to one follower, so this is enough for several leaders.
pub(crate) const LINK_QUEUE_SIZE: usize = 128 << 20;

/// Bytes received on one connection and not processed yet; beyond it the socket is not read.
pub(crate) const PEER_RECEIVED_SIZE: u32 = 32 << 20;

const _: () = assert!(REPLICA_MESSAGE_SIZE / 64 * 40 < PEER_HEADER_SIZE);
const _: () = assert!(PEER_HEADER_SIZE + PEER_PAYLOAD_SIZE < u32::MAX as usize);
const _: () = assert!(CONTROL_BODY_SIZE + PEER_PACK_SIZE < PEER_HEADER_SIZE);
const _: () = assert!(HELLO_FRAME_SIZE < FREE_FRAME_SIZE);
const _: () = assert!(PEER_PACK_SIZE <= LINK_QUEUE_SIZE);

/// How long Metadata responses to librdkafka still list a lost broker. It is longer than clients
/// need to find the new leaders.
pub(crate) const ABSENCE_TOLD: Duration = Duration::from_secs(10);

/// After the connection to a leader breaks, responses that would name it wait this long for a new
/// leader. It is longer than a failover takes.
pub(crate) const LEADER_DOUBT: Duration = Duration::from_millis(800);

/// How much earlier clients may notice a leader's crash than its peers do, because a dying process
/// closes its connections one by one. Responses that name the leader wait this long.
pub(crate) const NEWS_DELAY: Duration = Duration::from_millis(10);

/// How long a connection's requests skip [`NEWS_DELAY`] after one wait did not make this broker the
/// leader. Otherwise the delays of all its partitions and requests would add up.
pub(crate) const MISDIRECTED_PERIOD: Duration = Duration::from_secs(1);

/// How long connecting to one IP address of a peer may take.
pub(crate) const DIAL_TIMEOUT: Duration = Duration::from_millis(1000);

/// After this time without a connection, a peer's next IP address is tried as well.
pub(crate) const DIAL_STAGGER: Duration = Duration::from_millis(200);

/// Timeout of the handshake between brokers, on both sides. It includes the time for the peer to
/// connect back and verify this broker.
pub(crate) const HELLO_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout for connecting back to a joining broker. The response must be sent within
/// [`HELLO_TIMEOUT`].
pub(crate) const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(2);

const _: () = assert!(DIAL_BACK_TIMEOUT.as_millis() < HELLO_TIMEOUT.as_millis());

/// Initial and maximum backoff between a link's connection attempts.
pub(crate) const DIAL_PAUSE: Duration = Duration::from_millis(25);
pub(crate) const DIAL_PAUSE_LIMIT: Duration = Duration::from_millis(500);

/// A connection to a peer is closed if no byte of a frame arrives for this long.
pub(crate) const PEER_STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval of the keepalives from the reading side of a connection between brokers, and the time
/// without one after which the dialer closes it. The timeout is longer than that of failure
/// detection, so that a closed connection is not the cause of a failover.
pub(crate) const PEER_PING_INTERVAL: Duration = Duration::from_millis(300);
pub(crate) const PEER_PING_TIMEOUT: Duration = Duration::from_millis(1500);

const _: () = assert!(PEER_PING_TIMEOUT.as_millis() >= 4 * PEER_PING_INTERVAL.as_millis());

/// Idle time and probe interval of TCP keepalive on connections between brokers.
pub(crate) const PEER_KEEPALIVE: Duration = Duration::from_secs(1);
pub(crate) const PEER_KEEPALIVE_PROBES: u32 = 4;

/// Most connections to the peer port that have not completed the handshake.
pub(crate) const UNAUTHENTICATED_PEERS: usize = 64;

/// Minimum interval between identical warnings about one peer.
pub(crate) const REPEATED_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Control messages received and not yet processed, over all peers.
pub(crate) const CONTROL_RECEIVED: usize = 256;

/// Most unprocessed calls and call responses from other brokers. At this limit their connections
/// are not read.
pub(crate) const CALLS_RECEIVED: usize = 1024;

/// Most unprocessed consumer lag requests and responses from all peers; further ones are dropped.
pub(crate) const LAGS_RECEIVED: usize = 64;

/// Most committed offsets in one round of lag requests. The lag of the rest is unknown.
pub(crate) const LAG_PLACES: usize = 10_000;

/// Interval between lag requests, and how long a response stays valid.
pub(crate) const LAG_INTERVAL: Duration = Duration::from_secs(5);
pub(crate) const LAG_MAX_AGE: Duration = Duration::from_secs(20);

const _: () = assert!(LAG_PLACES * 64 < PEER_HEADER_SIZE);

/// Most topics or partitions that a response is built for on a shard's thread: a few milliseconds.
pub(crate) const INLINE_LISTING_COUNT: usize = 1000;

/// Interval between a broker's ISR reports, and how long a report stays valid.
pub(crate) const ISR_REPORT_INTERVAL: Duration = Duration::from_millis(500);
pub(crate) const ISR_REPORT_MAX_AGE: Duration = Duration::from_secs(3);

/// Scales both durations with the cluster's size, because every broker reports to all others.
pub(crate) fn isr_report_factor(brokers: usize) -> u32 {
    1 + (brokers / 50) as u32
}

/// How long a replica may be out of sync before its broker reports itself as unhealthy.
pub(crate) const LAG_TIMEOUT: Duration = Duration::from_secs(5);

const _: () = assert!(LAG_TIMEOUT.as_millis() > ISR_REPORT_MAX_AGE.as_millis());

/// Most lagging replicas of one broker that an ISR report lists. With more, all replicas of that
/// broker count as lagging.
pub(crate) const LAGGING_TOLD: usize = 1000;

const _: () = assert!(DIAL_TIMEOUT.as_millis() < HELLO_TIMEOUT.as_millis());
const _: () = assert!(DIAL_PAUSE.as_millis() < DIAL_PAUSE_LIMIT.as_millis());

/// How long a broker waits before it forms a cluster: the members of an existing one dial it at
/// least once in that time.
pub(crate) const CALLER_WAIT: Duration = DIAL_TIMEOUT.saturating_add(DIAL_PAUSE_LIMIT);

/// Pause between rounds of connection attempts during cluster formation.
pub(crate) const FORMATION_ROUND: Duration = Duration::from_millis(100);

/// Interval of the log message while a broker waits for its cluster to form.
pub(crate) const FORMATION_REPORT: Duration = Duration::from_secs(5);

/// How long peers may report another broker at this one's address before formation fails. By then
/// every peer has reconnected.
pub(crate) const FORMATION_TIMEOUT: Duration = Duration::from_secs(10);

const _: () = assert!(FORMATION_TIMEOUT.as_millis() > 2 * HELLO_TIMEOUT.as_millis());

/// Interval of the warning while a starting broker waits for a majority.
pub(crate) const WAITING_WARNING: Duration = Duration::from_secs(10);

/// Bytes encrypted per socket write, or read per socket read for decryption. Large enough to need
/// few system calls, and small enough for the CPU cache.
pub(crate) const TLS_TRANSFER_SIZE: usize = 256 << 10;

/// Most clients that may be in a TLS or SASL handshake at once.
pub(crate) const UNAUTHENTICATED_CLIENTS: usize = 1024;

/// Largest request before authentication. It is small enough to need no budget while it arrives.
pub(crate) const LOGIN_FRAME_SIZE: usize = FREE_FRAME_SIZE;

/// Time from the arrival of a failed authentication to its response, regardless of the cause.
pub(crate) const LOGIN_FAILURE_DELAY: Duration = Duration::from_millis(100);

/// Interval for checking certificate, key and token files for changes.
pub(crate) const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum size of such a file, and of an issuer's key set (JWKS).
pub(crate) const SECURITY_FILE_SIZE: usize = 4 << 20;
