//! The operations of a simulated KV client: send a request, produce, sleep, get random numbers.

use std::cell::{Cell, RefCell, RefMut};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::task::Poll;

use synod_etcd::Error;

use crate::agenda::{MS, Micros};
use crate::invariants::s24_keys::Told;
use synod_cluster::reply::Reply;
use synod_kv::{Answer, Ask, KvRequest, Outcome};
use synod_log::random::Random;
use synod_replica::partition::{AppendItem, AppendOutcome, PartitionView};

/// How long a client waits for an answer.
const TIMEOUT: Micros = 1_500 * MS;

/// What all clients share with the world.
pub(super) struct Stage {
    pub(super) now: Micros,
    /// Clients are to come to an end.
    pub(super) is_over: bool,
    /// The broker that is assigned to lead the store.
    pub(super) leader: usize,
    pub(super) broker_count: usize,
    /// The leader of the fenced topic, and its replica.
    pub(super) fenced: Option<(usize, Arc<PartitionView>)>,
    /// By broker.
    pub(super) sent: Vec<(usize, Sent)>,
    pub(super) told: Told,
    random: Random,
    last_number: i64,
}

pub(super) enum Sent {
    Ask(Box<KvRequest>),
    Forward(Box<Ask>, Reply<Answer>),
    Append(AppendItem, Reply<Vec<AppendOutcome>>),
}

impl Stage {
    pub(super) fn new(seed: u64) -> Stage {
        let (sent, told, random) = (Vec::new(), Told::default(), Random::of(seed, 20));
        Stage {
            now: 0,
            is_over: false,
            leader: 0,
            broker_count: 1,
            fenced: None,
            sent,
            told,
            random,
            last_number: 0,
        }
    }
}

pub(super) struct Client {
    stage: Rc<RefCell<Stage>>,
    /// It stays with a broker that answers, whoever has been assigned since.
    broker: Cell<Option<usize>>,
}

impl Client {
    pub(super) fn new(stage: Rc<RefCell<Stage>>) -> Client {
        Client { stage, broker: Cell::new(None) }
    }

    pub(super) fn stage(&self) -> RefMut<'_, Stage> {
        self.stage.borrow_mut()
    }

    pub(super) fn now(&self) -> Micros {
        self.stage().now
    }

    pub(super) fn below(&self, limit: u64) -> u64 {
        self.stage().random.below(limit)
    }

    pub(super) fn chance(&self, percent: u64) -> bool {
        self.stage().random.chance(percent)
    }

    /// A number that nobody has had.
    pub(super) fn unique(&self) -> i64 {
        self.stage().last_number += 1;
        self.stage().last_number
    }

    /// Sleeps for up to so many milliseconds. False if the client is to end.
    pub(super) async fn rest(&self, most_ms: u64) -> bool {
        let end = self.now() + self.below(most_ms * MS);
        poll_fn(|_| if self.now() > end { Poll::Ready(()) } else { Poll::Pending }).await;
        !self.stage().is_over
    }

    /// Asks once: by way of any broker, or directly a broker that it takes for the leader.
    pub(super) async fn ask<R>(&self, ask: impl Into<Ask>) -> Result<R, Error>
    where
        Option<R>: From<Answer>,
    {
        if self.chance(30) {
            let count = self.stage().broker_count as u64;
            let forward = |reply| Sent::Forward(Box::new(ask.into()), reply);
            let sent = self.send(self.below(count) as usize, forward);
            return sent.await.ok_or(Error::TIMED_OUT)?.into_result();
        }
        let broker = self.broker.take().unwrap_or(self.stage().leader);
        let sent =
            self.send(broker, |reply| Sent::Ask(Box::new(KvRequest { ask: ask.into(), reply })));
        let response =
            sent.await.map(Outcome::into_answer).ok_or(Error::TIMED_OUT)?.into_result()?;
        self.broker.set(Some(broker));
        Ok(response)
    }

    pub(super) async fn send<T: Send + 'static>(
        &self,
        broker: usize,
        request: impl FnOnce(Reply<T>) -> Sent,
    ) -> Option<T> {
        let ((reply, answer), deadline) = (Reply::channel(), self.now() + self.below(TIMEOUT));
        self.stage().sent.push((broker, request(reply)));
        poll_fn(|_| match answer.try_recv() {
            Err(mpsc::TryRecvError::Empty) if self.now() <= deadline => Poll::Pending,
            answer => Poll::Ready(answer.ok()),
        })
        .await
    }
}
