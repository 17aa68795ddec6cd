//! The events of a simulation.

use synod_log::key::PartitionKey;

use crate::cluster::process::{Input, Packet};
use crate::faults::fault_injection::Undo;
use crate::workloads::request::Answered;

/// What can happen.
#[derive(Debug)]
pub(crate) enum Event {
    /// Something reaches a broker; with a pid, only that process.
    Input {
        broker: usize,
        pid: Option<u64>,
        input: Input,
    },
    /// A packet reaches a broker once more, if the network is still at fault.
    Replay {
        broker: usize,
        route: crate::cluster::process::Route,
        packet: Packet,
    },
    /// A broker goes on after a pause or a long turn.
    Wake {
        broker: usize,
    },
    Start {
        broker: usize,
    },
    /// A broker without a cluster looks for the others.
    Form {
        broker: usize,
        pid: u64,
    },
    /// Somebody creates and deletes topics.
    Administer,
    /// A broker's timer, by the process it belongs to.
    Tick {
        broker: usize,
        pid: u64,
    },
    Heartbeat {
        broker: usize,
        pid: u64,
    },
    Control,
    Fault(usize),
    Undo(Undo),
    /// A broker hears that its disk is an older copy: somebody knows a later start.
    Outdated {
        broker: usize,
        pid: u64,
        start: u64,
    },
    /// A producer may send.
    Send(usize),
    /// A producer tries a batch again.
    Retry {
        producer: usize,
        id: u64,
    },
    Answer(Answered),
    Fetch(usize),
    /// A member of a group acts.
    Consume(usize),
    /// A member of the consumer group (KIP-848) acts.
    Reconcile(usize),
    /// A producer with a transactional id acts.
    Transact(usize),
    /// A producer that behaves as a third-party library acts.
    ThirdParty(usize),
    /// A writer of the compacted topic or of the jobs acts.
    SetKeys(PartitionKey, usize),
    /// A member of a share group acts.
    Work(usize),
    /// A queue client without a session acts.
    Receive(usize),
    /// A reader of the compacted topic acts.
    ReadKeys(usize),
    /// The clients of the store of keys act.
    UseKv,
    /// The clients of the schema registry act.
    UseSchemas,
    /// A mirror's source, operator and clients act.
    Mirror,
    /// A request reaches the object store.
    Store(Box<crate::workloads::archive::store::Request>),
    Trim,
    Heal,
    /// Time for a step of the liveness phase.
    CheckLiveness,
}
