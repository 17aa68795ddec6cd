//! The produce requests of one process, from the server's admission to their responses.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, TryRecvError};
use std::task::{Poll, Waker};

use synod_cluster::reply::Reply;
use synod_replica::partition::{AppendItem, AppendOutcome, AppendReply, AppendRequest};
use synod_server::simulation::Admission;

use crate::workloads::request::{Answered, Produce};

/// As much below the server's as simulated batches are below real ones.
const MIN_WINDOW_SIZE: u64 = 16 << 10;

#[derive(Debug)]
pub(crate) struct ProduceRequests {
    admission: Arc<Admission>,
    now_ms: Arc<AtomicU64>,
    /// For each producer, the requests that its connection has not read yet.
    unread: BTreeMap<usize, VecDeque<Produce>>,
    admitted: Vec<(Produce, mpsc::Receiver<Vec<AppendOutcome>>)>,
}

impl ProduceRequests {
    pub(crate) fn new() -> ProduceRequests {
        let now_ms = Arc::<AtomicU64>::default();
        let clock = now_ms.clone();
        let admission = Admission::new(MIN_WINDOW_SIZE..=u64::MAX, move || clock.load(Relaxed));
        ProduceRequests { admission, now_ms, unread: BTreeMap::new(), admitted: Vec::new() }
    }

    pub(crate) fn set_time(&self, now_ms: u64) {
        self.now_ms.store(now_ms, Relaxed);
    }

    pub(crate) fn receive(&mut self, produce: Produce) {
        self.unread.entry(produce.producer).or_default().push_back(produce);
    }

    /// The next request that is admitted now.
    pub(crate) fn poll_admitted(&mut self) -> Option<AppendRequest> {
        let (produce, permit) = self.unread.iter_mut().find_map(|(producer, requests)| {
            let size = requests.front()?.batch.size() as u64;
            match self.admission.poll_admit(*producer as u64, size, Waker::noop()) {
                Poll::Ready(permit) => Some((requests.pop_front()?, permit)),
                Poll::Pending => None,
            }
        })?;
        let (reply, answer) = Reply::channel();
        let request = AppendRequest {
            items: vec![AppendItem::new(produce.key, produce.batch.clone())],
            acks: produce.acks,
            reply: AppendReply::Outcomes(reply),
            share: Arc::new((produce.share.clone(), permit)),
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
        self.admitted.iter().map(|(produce, _)| produce).chain(self.unread.values().flatten())
    }
}
