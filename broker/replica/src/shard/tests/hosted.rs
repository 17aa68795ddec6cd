//! Which replicated services a turn steps. No tick passes unless a test says so.

use std::collections::BTreeSet;
use std::sync::Mutex;

use synod_cluster::state_log::{Request, Service, StateLog, Unserved};

use super::idle::Driven;
use super::*;
use crate::calls::Caller;
use crate::host::TopicService;
use crate::host::tests::counters::Counters;

const OTHER: PartitionKey = PartitionKey { partition: KEY.partition + 1, ..KEY };

type Stepped = Arc<Mutex<BTreeSet<PartitionKey>>>;

#[derive(Debug)]
struct Probe {
    key: PartitionKey,
    log: StateLog<Counters>,
    stepped: Stepped,
    caller: Option<Caller<Reply<()>>>,
    timer_ms: Option<u64>,
}

#[derive(Debug)]
enum Order {
    Write(Reply<bool>),
    /// Responds with a channel for sending the service an event. The event is itself a reply, which
    /// the service sends when it receives it.
    Listen(Reply<Reply<Reply<()>>>),
    Timer(Option<u64>),
}

impl Request for Order {
    fn refuse(self: Box<Self>, _: Unserved) {}
}

impl Service for Probe {
    type State = Counters;

    fn log(&self) -> &StateLog<Counters> {
        &self.log
    }

    fn log_mut(&mut self) -> &mut StateLog<Counters> {
        &mut self.log
    }

    fn begin(&mut self, _: u32, _: Now) {}

    fn end(&mut self) {}
}

impl TopicService for Probe {
    type Request = Order;

    fn connect(&mut self, port: Port) {
        self.caller = Some(Caller::new(port));
    }

    fn step(&mut self, _: Now) {
        self.stepped.lock().unwrap().insert(self.key);
        self.caller.iter().filter_map(Caller::poll).for_each(|reply| reply.send(()));
    }

    fn handle(&mut self, order: Order, _: Now) {
        match order {
            Order::Write(reply) => {
                let write = |_: &Counters| (vec![("a".to_owned(), 1)], ());
                self.log.submit(write, |outcome| reply.send(outcome.is_ok()));
            }
            Order::Listen(reply) => reply.send(self.caller.as_ref().unwrap().reply(|it| it)),
            Order::Timer(at_ms) => self.timer_ms = at_ms,
        }
    }

    fn next_timer_ms(&self) -> Option<u64> {
        self.timer_ms
    }

    fn stop(self, _: Unserved) {}
}

/// A shard with the services of [`KEY`] and [`OTHER`].
struct World {
    driven: Driven,
    stepped: Stepped,
}

impl World {
    fn new() -> World {
        let (mut shard, stepped) = (shard(), Stepped::default());
        let shared = stepped.clone();
        let probe = move |key, log| Probe {
            key,
            log,
            stepped: shared.clone(),
            caller: None,
            timer_ms: None,
        };
        shard.hosts = Hosts::new(vec![Kind::new("t", probe)], Port::new(shard.calls().clone(), 0));
        let mut world = World { driven: Driven::of(shard, 2), stepped };
        assert_eq!(world.run_turns(), [KEY, OTHER]);
        world
    }

    /// Runs a few turns that finish no sync. Returns the services stepped since the last call.
    fn run_turns(&mut self) -> Vec<PartitionKey> {
        (0..3).for_each(|_| self.driven.shard.end_turn(Now::default()).unwrap());
        std::mem::take(&mut *self.stepped.lock().unwrap()).into_iter().collect()
    }

    fn order(&mut self, key: PartitionKey, order: Order) {
        self.driven.shard.calls().serve(key, order);
        assert_eq!(self.run_turns(), [key]);
    }
}

#[test]
fn a_turn_without_input_steps_no_service_and_a_tick_steps_all() {
    let mut world = World::new();
    assert_eq!(world.run_turns(), []);
    world.driven.shard.handle_tick(Now::default(), &|_, _| false).unwrap();
    assert_eq!(world.run_turns(), [KEY, OTHER]);
}

#[test]
fn sync_that_completes_in_a_later_turn_releases_the_response() {
    let (mut world, (reply, response)) = (World::new(), Reply::channel());
    world.order(OTHER, Order::Write(reply));
    assert!(response.try_recv().is_err());
    world.driven.settle();
    assert_eq!((response.try_recv(), world.run_turns()), (Ok(true), vec![OTHER]));
}

#[test]
fn the_result_of_a_call_reaches_an_idle_service_in_the_next_turn() {
    let (mut world, (reply, listener)) = (World::new(), Reply::channel());
    world.order(KEY, Order::Listen(reply));
    let (event, seen) = Reply::channel();
    listener.try_recv().unwrap().send(event);
    world.driven.shard.end_turn(Now::default()).unwrap();
    assert_eq!(seen.try_recv(), Ok(()));
}

#[test]
fn the_next_timer_includes_the_services_that_were_not_stepped() {
    let mut world = World::new();
    let timers = [(KEY, Some(5)), (OTHER, Some(9)), (KEY, None), (OTHER, None)].map(|(key, at)| {
        world.order(key, Order::Timer(at));
        world.driven.shard.next_timer_ms()
    });
    assert_eq!(timers, [Some(5), Some(5), Some(9), None]);
}
