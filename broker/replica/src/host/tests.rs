//! Services over three replicas on simulated disks, in any order of events.
//!
//! `TEST_SEEDS=n` runs `n` schedules, and `TEST_SEED=n` runs only seed `n`.

pub(crate) mod counters;

use std::sync::mpsc;

use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Now, Unserved, set_small_log_size};
use synod_log::random::Random;
use synod_paxos::NodeId;

use self::counters::{Add, Refusal, kind};
use super::Hosts;
use crate::calls::Port;
use crate::partition::tests::KEY;
use crate::partition::tests::schedules::{heal, strike};
use crate::testing::cluster::Cluster;
use crate::testing::image;

fn hosts() -> Hosts {
    let mut hosts = Hosts::new(vec![kind("counters")], Port::detached());
    hosts.follow(&image("counters").into(), |key| key == KEY);
    hosts
}

type Answer = mpsc::Receiver<Result<u64, Refusal>>;

/// Three brokers that serve counters.
struct World {
    cluster: Cluster,
    hosts: Vec<Hosts>,
    now: Now,
}

impl World {
    fn new() -> World {
        let hosts = (0..3).map(|_| hosts()).collect();
        World { cluster: Cluster::led(), hosts, now: Now::default() }
    }

    /// What each broker does at the end of a turn.
    fn step(&mut self) {
        for (node, hosts) in self.cluster.nodes.iter_mut().zip(&mut self.hosts) {
            if !node.is_up() {
                *hosts = self::hosts();
                continue;
            }
            hosts.step(&mut node.partition, self.now, &mut node.effects).expect("log");
            for (key, load) in hosts.take_loads() {
                hosts.handle_loaded(key, load.run());
            }
        }
    }

    fn maintain(&mut self) {
        for (node, hosts) in self.cluster.nodes.iter_mut().zip(&mut self.hosts) {
            hosts.maintain(&mut node.partition, self.now, &mut node.effects).expect("log");
        }
    }

    /// Lets all come to rest, several times over: answers lead to new proposals.
    fn quiesce(&mut self) {
        for _ in 0..20 {
            self.step();
            self.cluster.run(1);
            self.maintain();
        }
    }

    fn add(&mut self, broker: usize, name: &str, by: u64) -> Answer {
        let (reply, answer) = Reply::channel();
        let request = Box::new(Add { name: name.into(), by, reply });
        let partition = &mut self.cluster.nodes[broker].partition;
        self.hosts[broker].handle(KEY, request, partition, self.now);
        answer
    }

    fn answered(&mut self, broker: usize, name: &str, by: u64) -> Result<u64, Refusal> {
        self.quiesce();
        let answer = self.add(broker, name, by);
        self.quiesce();
        answer.try_recv().expect("answered")
    }

    fn log_starts(&self) -> Vec<u64> {
        let nodes = self.cluster.nodes.iter().filter_map(|node| node.partition.as_ref());
        nodes.map(|partition| partition.view().log().start()).collect()
    }
}

#[test]
fn next_leader_continues_from_the_state_of_the_previous_one() {
    let mut world = World::new();
    let early = world.add(0, "a", 1);
    assert!(early.try_recv().is_err(), "it waits until the service begins");
    assert_eq!(world.answered(0, "a", 1), Ok(2));
    assert_eq!(early.try_recv().expect("told"), Ok(1));
    assert_eq!(world.answered(0, "a", 3), Ok(5));
    assert_eq!(world.answered(1, "a", 1), Err(Refusal::Unserved(Unserved::NotLeading)));
    world.cluster.assign_leader(2);
    let early = world.add(1, "a", 0);
    assert!(early.try_recv().is_err(), "it waits until this one leads");
    assert_eq!(world.answered(1, "a", 1), Ok(6));
    assert_eq!(early.try_recv().expect("told"), Ok(5));
    assert_eq!(world.answered(0, "a", 1), Err(Refusal::Unserved(Unserved::NotLeading)));
    world.cluster.nodes[1].crash();
    world.cluster.assign_leader(3);
    assert_eq!(world.answered(2, "a", 0), Ok(6));
}

#[test]
fn snapshots_keep_the_log_short_and_an_absent_replica_catches_up_from_one() {
    set_small_log_size(2_000);
    let mut world = World::new();
    for name in ["x", "y", "z"] {
        assert_eq!(world.answered(0, name, 7), Ok(7));
    }
    world.cluster.nodes[2].crash();
    for count in 1..=300 {
        assert_eq!(world.answered(0, "a", 1), Ok(count));
    }
    let starts = world.log_starts();
    assert!(starts.len() == 2 && starts.iter().all(|start| *start > 100), "{starts:?}");
    world.cluster.nodes[2].start();
    world.cluster.assign_leader(1);
    world.quiesce();
    world.cluster.assign_leader(3);
    assert_eq!(world.answered(2, "a", 0), Ok(300));
    for name in ["x", "y", "z"] {
        assert_eq!(world.answered(2, name, 0), Ok(7), "{name} was in the snapshots alone");
    }
}

/// What was asked of one counter, one at a time added and sometimes only read.
#[derive(Default)]
struct History {
    /// Requests in flight, each with the greatest sum that was told before it was made.
    due: Vec<(u64, u64, Answer)>,
    told: u64,
    added: u64,
    unknown: u64,
}

impl History {
    fn hear(&mut self) {
        for (by, told_before, answer) in std::mem::take(&mut self.due) {
            match answer.try_recv() {
                Err(mpsc::TryRecvError::Empty) => {
                    self.due.push((by, told_before, answer));
                }
                Ok(Ok(sum)) => {
                    assert!(sum >= told_before + by, "{sum} after {told_before} and {by} more");
                    self.told = self.told.max(sum);
                    self.added += by;
                }
                // Whoever had it has crashed, or cannot tell.
                Ok(Err(Refusal::NotDone(synod_cluster::state_log::NotDone::Unknown))) | Err(_) => {
                    self.unknown += by;
                }
                Ok(Err(_)) => {}
            }
        }
    }
}

fn run_seed(seed: u64) {
    set_small_log_size(1_000);
    let mut random = Random::new(seed);
    let (mut world, mut history) = (World::new(), History::default());
    for _ in 0..600 {
        match random.index(10) {
            0..3 => {
                let (broker, by) = (random.index(3), u64::from(random.index(4) > 0));
                let answer = world.add(broker, "a", by);
                history.due.push((by, history.told, answer));
            }
            3 => world.maintain(),
            _ => strike(&mut world.cluster, &mut random),
        }
        if random.index(3) > 0 {
            world.step();
        }
        history.hear();
    }
    let leader = heal(&mut world.cluster, &mut random);
    let sum = world.answered(leader as usize - 1, "a", 0).expect("it leads");
    history.hear();
    let possible = history.added..=history.added + history.unknown;
    assert!(possible.contains(&sum), "{sum} is none of {possible:?}");
    assert!(history.due.is_empty(), "somebody waits for ever");
    assert_eq!(world.cluster.nodes[0].id, NodeId(1));
}

#[test]
fn responses_stay_valid_in_any_order_of_events() {
    crate::testing::each_seed(60, run_seed);
}
