//! Clients of the KV store, with Jepsen's workloads: register, set, append, watch and lock.
//!
//! Each client is a future that is polled every few milliseconds of simulated time, so its code is
//! sequential. It accesses the simulation only through the [`Stage`].

mod client;
mod locks;
mod registers;
mod watches;

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use synod_log::key::PartitionKey;

use self::client::{Client, Sent, Stage};
use crate::agenda::MS;
use crate::checks::violation::Checked;
use crate::cluster::process::Input;
use crate::world::{Event, World};
use synod_kv::KV_TOPIC;

pub(crate) const STORE_KEY: PartitionKey =
    PartitionKey { topic: *b"keys and leases!", partition: 0 };
pub(crate) const FENCED_KEY: PartitionKey =
    PartitionKey { topic: *b"fenced by a lock", partition: 0 };
pub(crate) const FENCED_TOPIC: &str = "fenced";
pub(crate) const LOCK: &str = "lock";

/// The topics of these clients.
pub(crate) const KV_TOPICS: [(PartitionKey, &str); 2] =
    [(STORE_KEY, KV_TOPIC), (FENCED_KEY, FENCED_TOPIC)];

/// All clients of the store.
pub(crate) struct Kv {
    stage: Rc<RefCell<Stage>>,
    clients: Vec<LocalBoxFuture<'static, Checked>>,
}

impl Kv {
    pub(crate) fn new(seed: u64) -> Kv {
        Kv { stage: Rc::new(RefCell::new(Stage::new(seed))), clients: Vec::new() }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.clients.is_empty()
    }
}

impl World {
    /// Has all clients of the store begin.
    pub(crate) fn begin_kv(&mut self) {
        let Kv { stage, clients } = &mut self.kv;
        let client = || Client::new(stage.clone());
        let brokers = Rc::<watches::Brokers>::default();
        for index in 0..brokers.len() {
            clients.push(watches::feed(client(), brokers.clone(), index).boxed_local());
        }
        for _ in 0..3 {
            clients.push(registers::write(client()).boxed_local());
            clients.push(watches::watch(client(), brokers.clone()).boxed_local());
            clients.push(locks::contend(client()).boxed_local());
        }
        clients.push(registers::compact(client()).boxed_local());
        // A lone replica that could not read its log serves no more in that round.
        clients.push(registers::read(client(), self.options.replica_count > 1).boxed_local());
        self.agenda.add(self.now, Event::UseKv);
    }

    /// Lets each client go on, and sends what they ask.
    pub(crate) fn use_kv(&mut self) -> Checked {
        let fenced = self.leader(FENCED_KEY).and_then(|broker| {
            Some((
                broker,
                self.machines[broker].process.as_ref()?.replica(FENCED_KEY)?.view().clone(),
            ))
        });
        let mut stage = self.kv.stage.borrow_mut();
        (stage.now, stage.is_over) = (self.now, self.clients.quiet);
        (stage.leader, stage.fenced) = (self.leader(STORE_KEY).unwrap_or(0), fenced);
        stage.broker_count = self.machines.len();
        drop(stage);
        for mut client in std::mem::take(&mut self.kv.clients) {
            match client.poll_unpin(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(checked) => checked?,
                Poll::Pending => self.kv.clients.push(client),
            }
        }
        let sent = std::mem::take(&mut self.kv.stage.borrow_mut().sent);
        for (broker, sent) in sent {
            let input = match sent {
                Sent::Append(item, reply) => {
                    self.append(broker, item, reply);
                    continue;
                }
                Sent::Ask(request) => Input::Serve(STORE_KEY, request),
                Sent::Forward(ask, reply) => Input::Forward(ask, reply),
            };
            self.trace.say(self.now, format_args!("to n{}: {input:?}", broker + 1));
            let at = self.now + self.random.range(100, MS);
            self.agenda.add(at, Event::Input { broker, pid: None, input });
        }
        if !self.kv.is_done() {
            self.agenda.add(self.now + 3 * MS, Event::UseKv);
        }
        Ok(())
    }

    /// Holds all that the clients were told against the store's log.
    pub(crate) fn check_kv(&self) -> Checked {
        let log = self.invariants.compaction.get(&STORE_KEY).and_then(|log| log.all_values());
        log.map_or(Ok(()), |log| self.kv.stage.borrow().told.check(log))
    }
}

impl fmt::Debug for Kv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Kv({} clients)", self.clients.len())
    }
}
