//! The produce requests of one process, from the server's admission to their responses.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, TryRecvError};
use std::task::Waker;

use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;
use synod_replica::partition::{
    AppendItem, AppendOutcome, AppendReply, AppendRequest, ReplicaSets,
};
use synod_server::simulation::{Admission, Ticket};

use crate::workloads::request::{Answered, Produce};

/// As much below the server's as simulated batches are below real ones.
const MIN_WINDOW_SIZE: u64 = 16 << 10;

#[derive(Debug)]
pub(crate) struct ProduceRequests {
    admission: Arc<Admission>,
    now_ms: Arc<AtomicU64>,
    /// By producer.
    connections: BTreeMap<usize, Connection>,
    admitted: Vec<(Produce, mpsc::Receiver<Vec<AppendOutcome>>)>,
}

#[derive(Debug, Default)]
struct Connection {
    unread: VecDeque<Produce>,
    /// That of the first unread request.
    ticket: Option<Ticket>,
    replica_sets: ReplicaSets,
}

impl ProduceRequests {
    pub(crate) fn new() -> ProduceRequests {
        let now_ms = Arc::<AtomicU64>::default();
        let clock = now_ms.clone();
        let admission = Admission::new(MIN_WINDOW_SIZE..=u64::MAX, move || clock.load(Relaxed));
        ProduceRequests { admission, now_ms, connections: BTreeMap::new(), admitted: Vec::new() }
    }

    pub(crate) fn set_time(&self, now_ms: u64) {
        self.now_ms.store(now_ms, Relaxed);
    }

    pub(crate) fn set_round_trip(&self, round_trip_ms: u64) {
        self.admission.set_round_trip(round_trip_ms);
    }

    pub(crate) fn receive(&mut self, produce: Produce) {
        self.connections.entry(produce.producer).or_default().unread.push_back(produce);
    }

    /// The next request that is admitted now.
    pub(crate) fn poll_admitted(
        &mut self,
        replica_sets: impl Fn(PartitionKey) -> ReplicaSets,
    ) -> Option<AppendRequest> {
        let connection = self.connections.iter_mut().find_map(|(producer, connection)| {
            let size = connection.unread.front()?.batch.size() as u64;
            let new = || self.admission.ticket(*producer as u64, connection.replica_sets, size);
            let admitted = connection.ticket.get_or_insert_with(new).poll_admit(Waker::noop());
            admitted.is_ready().then_some(connection)
        })?;
        let produce = connection.unread.pop_front()?;
        connection.replica_sets = connection.replica_sets.with(replica_sets(produce.key));
        let (unsynced, undecided) = connection.ticket.take()?.begin(connection.replica_sets);
        let item = AppendItem::new(produce.key, produce.batch.clone());
        let (reply, answer) = Reply::channel();
        let request = AppendRequest {
            items: vec![AppendItem { disk_share: Some(unsynced), ..item }],
            acks: produce.acks,
            reply: AppendReply::Outcomes(reply),
            share: Arc::new((produce.share.clone(), undecided)),
        };
        self.admitted.push((produce, answer));
        Some(request)
    }

    /// The requests that got a response, and those that were dropped without one.
    pub(crate) fn take_answers(&mut self) -> Vec<Answered> {
        let mut answers = Vec::new();
        self.admitted.retain(|(produce, answer)| {
            let outcome = match answer.try_recv() {
                Ok(outcomes) => outcomes.into_iter().next(),
                Err(TryRecvError::Empty) => return true,
                Err(TryRecvError::Disconnected) => None,
            };
            answers.push(Answered { produce: produce.clone(), outcome });
            false
        });
        answers
    }

    pub(crate) fn unanswered(&self) -> impl Iterator<Item = &Produce> {
        let unread = self.connections.values().flat_map(|connection| &connection.unread);
        self.admitted.iter().map(|(produce, _)| produce).chain(unread)
    }
}
