//! Sans-IO multi-Paxos over a prefix log: the consensus core of Synod.
//!
//! A [`Replica`] is proposer, acceptor and learner of one partition on one node: a pure,
//! synchronous state machine without IO, clocks, threads or ambient randomness. `handle_*` methods
//! take inputs, [`poll_output`](Replica::poll_output) yields the actions to perform. The same code
//! runs in the broker, in the simulator and under the model checker; it is `Clone + Eq + Hash`.
//!
//! The log is a sequence of batches `[start, end)` in *record offsets*. There are no no-op entries:
//! user offsets are dense. The core knows a batch as a [`Batch`] descriptor only; the payload is
//! sent alongside the messages, located by offset range.
//!
//! # How agreement is reached
//!
//! *Phase 1.* A leader assignment names a [`Ballot`]. The candidate persists its own promise for
//! it, asks all replicas for a [`Promise`], and, with a quorum of them, adopts the *whole* log of
//! the promiser with the greatest `(accepted_ballot, durable_end)`: it truncates its diverging
//! suffix, copies the missing batches, and records that its log is accepted under the new ballot.
//! Then it leads, and makes every follower do the same by [`Adopt`].
//!
//! *Phase 2.* Proposals are appended, sent by pipelined [`Accept`]s, and decided once a quorum has
//! them synced *under this ballot*. The adopted log counts the same way: a new leader is
//! [ready](Role::Leader) only when that is decided under its ballot.
//!
//! *Reads.* A superseded leader may not know that it is superseded. Before it serves a read from
//! its decided log, it asks the voters to [`Confirm`] that they have promised no higher ballot. If
//! a quorum confirms, no later leader had decided anything when the request was sent. No clock is
//! involved.
//!
//! *Deletion.* The deleted end, below which all records are deleted, only grows. A quorum must
//! persist it before a deletion is acknowledged. Promises report it to every later leader, which
//! does not serve until a quorum has persisted the greatest reported value.
//!
//! A round is promised to one node once, so a round has one leader; a leader never resumes a ballot
//! after a restart. Therefore `(round, offset)` uniquely identifies a batch, and replicas compare
//! logs by their round histories alone ([`RoundStart`]).
//!
//! # The contract with the caller
//!
//! 1. **Drain** [`poll_output`](Replica::poll_output) after every input, before the next one: the
//!    payload of an [`Output::Append`] is the payload of the message or the proposals that were
//!    just passed in, or a suffix of it.
//! 2. **Writes are one ordered stream.** [`Promise`](Output::Promise), [`Append`](Output::Append),
//!    [`Truncate`](Output::Truncate) and [`RestartLog`](Output::RestartLog) become durable in the
//!    order of their [`WriteId`]s: no write may be durable while an earlier one is not. Consecutive
//!    appends may be written and synced together; between a log write and a promise, in either
//!    order, the first has to be synced before the second starts. Reporting in order is not enough:
//!    a promise that is durable before the log that it describes loses chosen batches in a crash.
//! 3. **Report** [`handle_written`](Replica::handle_written) only after the sync returned Ok. One
//!    report covers all earlier writes. A failed write or sync is never retried: end the
//!    incarnation.
//! 4. **Hold back** a [`Send`](Output::Send) until its `after` is written. Messages may otherwise
//!    be lost, duplicated and reordered arbitrarily, even across restarts.
//! 5. **Durability mark.** Persist an offset up to which the log is known to be synced. It may be
//!    raised at any time; only `Truncate` lowers it, and no later than the truncation itself. If
//!    the readable log ends below the mark after a restart, batches were lost to corruption: set
//!    [`Durable::faulty_end`] to the mark. The replica then reports the lost range as possibly
//!    accepted.
//! 6. **Reads** return descriptors of whole batches from the local log, including appended batches
//!    that are not synced yet.
//! 7. **Trim** the head of the log at a batch boundary at or below
//!    [`decided_end`](Replica::decided_end), and call [`handle_trimmed`](Replica::handle_trimmed).
//!    The runtime itself handles a log start offset in the middle of a batch. A deletion that
//!    clients can observe goes through [`handle_delete`](Replica::handle_delete) first.
//! 8. **Leader assignments.** Rounds are never reused, and a set changes through a
//!    [joint](ReplicaSet::joint) one: the new set alone is assigned only after a leader of the
//!    joint ballot was ready. A rejected ballot is [stale](LeaderAssignmentError::Stale); assign a
//!    higher round. Safety does not depend on accurate failure detection.
//! 9. **Ticks** resend unacknowledged messages and measure the leader's contact with a quorum. The
//!    core never reads a clock. If heartbeats per partition cost too much, set
//!    [`heartbeat_ticks`](ReplicaConfig::heartbeat_ticks) to 0 and report contact between nodes by
//!    [`handle_contact`](Replica::handle_contact).
//! 10. **Identity.** A node that lost its disk is a new node: it must not vote under its old id.
//!     If a rollback of a disk goes unnoticed, a replica that has the lost batches reports
//!     [`InputError::Diverged`], and must be stopped. [`Durable::protected_end`] extends that
//!     protection over restarts.
//!
//! # The main loop
//!
//! ```text
//! loop {
//!     match next_event() {
//!         Message(from, message)  => replica.handle_message(from, message),
//!         Assigned(ballot, set)   => replica.handle_leader_assigned(ballot, set),
//!         Propose(batches)        => replica.handle_propose(&batches), // answered when decided
//!         Written(write)          => { replica.handle_written(write); outbox.release(write) }
//!         Tick                    => replica.handle_tick(),
//!     }
//!     while let Some(output) = replica.poll_output() {
//!         match output {
//!             Promise { .. } | Append { .. } | Truncate { .. } | RestartLog { .. } =>
//!                 stream.submit(output),
//!             Send { to, message, after } => outbox.send(to, message, after), // with its payload
//!             Read { read, from, end, max_size } =>
//!                 replica.handle_read(read, log.descriptors(from, end, max_size)),
//!             Decided { end }             => { answer_producers(end); wake_consumers(end) }
//!             Delete { end }              => journal.note_deleted(end), // then handle_deleted
//!             RoleChanged { role, ballot } => publish(role, ballot),
//!         }
//!     }
//! }
//! ```
//!
//! When a leader steps down, the outcome of its undecided proposals is unknown: they may be decided
//! under a later ballot, at the same offsets. Report them as unknown, not as failed.
//!
//! # Glossary
//!
//! | word | meaning |
//! |---|---|
//! | ballot, round | a totally ordered attempt to lead; its number, Kafka's leader epoch |
//! | persisted promise | the journal record behind a [`Promise`] message |
//! | accepted ballot | the ballot under which a replica accepted its *whole* log |
//! | chosen / decided | a quorum accepted it under one ballot / this replica knows so |
//! | `*_end` | exclusive: first offset not accepted, not synced, not decided |
//! | adopted end | end of a leader's log as it came out of phase 1 |
//! | faulty | between a log's readable end and its durability mark: maybe accepted |
//! | surely never accepted | offsets beyond both the readable end and the durability mark |
//! | observer | a replica that receives the log but does not vote |
//! | learner | the part of every replica that learns what is decided |
//!
//! Invariants of one replica, asserted by [`check`](Replica::check) after every input:
//!
//! ```text
//! log_start ≤ decided_end ≤ log_end < faulty_end (if any)     durable_end ≤ log_end
//! accepted_ballot ≤ promised      synced promise ≤ promised         newest round ≤ promised.round
//! leader: ballot = promised = accepted_ballot;  adopted_end ≤ decided_end once it is ready
//! ```
//!
//! # How it is tested
//!
//! * `cargo test -p synod-paxos`: every handler one message at a time; golden transcripts
//!   (`TEST_REWRITE=1` regenerates them); invalid messages; random schedules of loss, duplication,
//!   reordering, network partitions, crashes, corruption, trimming and reassignments, after which
//!   the cluster has to make progress (`TEST_SEEDS=n` runs more of them,
//!   `TEST_SEED=n TEST_TRACE=1` one of them); every planted bug is found by those within 1,000
//!   seeds.
//! * `.ci/test slow model::` and `.ci/test long model::`: exhaustive within bounds: three replicas,
//!   competing ballots, two batches, loss, reordering, a crash, corruption. `model::large` has
//!   larger bounds.
//!
//! # Limits
//!
//! * A [`Promise`] contains the round history of the undecided tail, with one entry for each round
//!   that has batches there. A replica that persisted no decided end sends the history of its whole
//!   log.
//! * Everything after the first unreadable batch counts as faulty although it may be readable. If
//!   several replicas are corrupt at different places, a candidate waits until the runtime has
//!   restored enough of their logs and begun new incarnations with them.
//! * A candidate takes the missing suffix from one promiser; if that one dies in the middle, the
//!   candidate gives up and another round has to be assigned.
//!
//! # A worked example
//!
//! One voter, every step by hand:
//!
//! ```
//! use synod_paxos::*;
//!
//! let node = NodeId(1);
//! let mut replica = Replica::new(ReplicaConfig::new(node), Durable::default());
//! replica.handle_leader_assigned(Ballot::new(1, node), ReplicaSet::new(&[node]))?;
//! assert!(matches!(replica.poll_output(), Some(Output::Promise { write: WriteId(1), .. })));
//!
//! replica.handle_written(WriteId(1)); // its own promise is a quorum: it adopts its own log
//! replica.handle_written(WriteId(2)); // and has accepted that under ballot 1
//! assert_eq!(replica.role(), Role::Leader { ready: true, quorum: true });
//!
//! let batch = Proposal { count: 10, size: 1_000, checksum: 0 };
//! assert_eq!(replica.handle_propose(&[batch])?, 0..10);
//! assert_eq!(replica.decided_end(), 0);
//! replica.handle_written(WriteId(3)); // the append is synced
//! assert_eq!(replica.decided_end(), 10);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Three voters in memory, with disks that sync at once and a network that loses nothing:
//!
//! ```
//! use std::collections::VecDeque;
//! use synod_paxos::*;
//!
//! let nodes = [NodeId(0), NodeId(1), NodeId(2)];
//! let mut replicas = nodes.map(|node| Replica::new(ReplicaConfig::new(node), Durable::default()));
//! let mut network = VecDeque::new();
//!
//! // Executes a replica's outputs. Writes are durable at once here, so no message has to wait.
//! fn drain(replica: &mut Replica, network: &mut VecDeque<(NodeId, NodeId, Message)>) {
//!     let from = replica.node();
//!     while let Some(output) = replica.poll_output() {
//!         match output {
//!             Output::Promise { write, .. } | Output::Append { write, .. } => {
//!                 replica.handle_written(write)
//!             }
//!             Output::Send { to, message, .. } => network.push_back((from, to, message)),
//!             _ => {}
//!         }
//!     }
//! }
//!
//! replicas[0].handle_leader_assigned(Ballot::new(1, nodes[0]), ReplicaSet::new(&nodes))?;
//! let mut proposed = false;
//! loop {
//!     drain(&mut replicas[0], &mut network);
//!     if !proposed && replicas[0].role() == (Role::Leader { ready: true, quorum: true }) {
//!         proposed = true;
//!         let batch = Proposal { count: 3, size: 300, checksum: 7 };
//!         assert_eq!(replicas[0].handle_propose(&[batch, batch])?, 0..6);
//!         continue;
//!     }
//!     let Some((from, to, message)) = network.pop_front() else { break };
//!     let receiver = &mut replicas[to.0 as usize];
//!     receiver.handle_message(from, message)?;
//!     drain(receiver, &mut network);
//! }
//! assert!(replicas.iter().all(|replica| replica.decided_end() == 6));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod acceptor;
mod ballot;
mod batch;
mod config;
mod core;
mod election;
mod error;
mod grants;
mod history;
mod learner;
mod message;
mod output;
mod planted;
mod prefix_log;
mod proposer;
mod replica;
mod replica_set;
mod write_stream;

pub use ballot::{Ballot, NodeId};
pub use batch::{Batch, Proposal};
pub use config::{Durable, MAX_VOTERS, ReplicaConfig};
pub use election::{Election, ElectionConfig, ElectionOutput, Heartbeat};
pub use error::{InputError, LeaderAssignmentError, ProposeError};
pub use grants::FeedStatus;
pub use history::RoundStart;
pub use message::{
    Accept, Accepted, Adopt, Confirm, Confirmed, Copied, Decide, Delete, Deleted, Entries, Learn,
    Learned, Message, Nack, Prepare, Promise, Read,
};
pub use output::{Output, ReadId, Role, WriteId};
#[cfg(feature = "planted-bugs")]
pub use planted::PlantedBug;
pub use proposer::FollowerStatus;
pub use replica::Replica;
pub use replica_set::ReplicaSet;
