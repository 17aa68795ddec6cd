//! Random schedules of replica events and faults, checked after all faults are healed.
//!
//! `TEST_SEEDS=n` runs `n` seeds, and `TEST_SEED=n` runs only seed `n`.

use crate::testing::each_seed;
use synod_log::random::Random;

use super::*;
use crate::testing::cluster::Cluster;
use crate::testing::cluster::Node;
use crate::testing::cluster::Producer;

fn act(cluster: &mut Cluster, producer: &mut Producer, random: &mut Random, count: &mut u32) {
    if random.index(100) >= 15 {
        return strike(cluster, random);
    }
    let leads = |node: &&mut Node| node.partition.as_ref().is_some_and(Partition::is_ready);
    if let Some(leader) = cluster.nodes.iter_mut().find(leads) {
        *count += 1;
        producer.send(leader, format!("value {count}"));
    }
}

/// Applies one random event: a message delivery, a disk operation, a tick, a leader assignment, or
/// the start or end of a fault.
pub(crate) fn strike(cluster: &mut Cluster, random: &mut Random) {
    let at = random.index(3);
    match random.index(85) {
        0..25 => {
            cluster.collect();
            if !cluster.in_flight.is_empty() {
                let place = random.index(cluster.in_flight.len());
                let (from, outgoing) = cluster.in_flight.swap_remove(place);
                match random.index(10) {
                    0 => {}
                    1 => cluster.in_flight.push((from, outgoing.clone())),
                    _ => cluster.deliver(from, outgoing),
                }
            }
        }
        25..40 => cluster.deliver_all(),
        40..55 => cluster.nodes[at].sync(),
        55..70 => cluster.nodes[at].write_journal(),
        70..74 => cluster.tick(),
        74..77 => {
            let id = u32::try_from(at + 1).expect("small");
            if cluster.nodes[at].partition.is_some() {
                cluster.assign_leader(id);
            }
        }
        77..79 => {
            if cluster.nodes[at].is_up() {
                cluster.nodes[at].crash();
            }
        }
        79..82 => {
            if !cluster.nodes[at].is_up() {
                cluster.nodes[at].storage.set_capacity(None);
                cluster.nodes[at].start();
            }
        }
        82 => cluster.nodes[at].storage.set_capacity(Some(0)),
        83 => {
            cluster.nodes[at].storage.set_capacity(None);
            if cluster.nodes[at].is_up() {
                cluster.nodes[at].reopen();
            }
        }
        _ => match cluster.cut.pop() {
            Some(_) => {}
            None => cluster.cut.push(NodeId(u32::try_from(at + 1).expect("small"))),
        },
    }
}

/// Ends all faults, assigns a random leader, and returns its id once it is ready.
pub(crate) fn heal(cluster: &mut Cluster, random: &mut Random) -> u32 {
    cluster.cut.clear();
    for node in &mut cluster.nodes {
        node.storage.set_capacity(None);
        if !node.is_up() {
            node.start();
        }
    }
    cluster.run(3);
    let leader = u32::try_from(random.index(3) + 1).expect("small");
    cluster.assign_leader(leader);
    cluster.run(60);
    assert!(cluster.partition(leader).is_ready(), "no leader after the faults ended");
    leader
}

fn run_seed(seed: u64) {
    let mut random = Random::new(seed);
    let (mut cluster, mut producer, mut count) = (Cluster::led(), Producer::default(), 0);
    for _ in 0..400 {
        act(&mut cluster, &mut producer, &mut random, &mut count);
        producer.hear();
    }
    let leader = heal(&mut cluster, &mut random);
    producer.send(cluster.node(leader), "the last".into());
    cluster.run(10);
    producer.hear();
    assert!(producer.acked.contains_key("the last"), "append failed after the faults ended");
    let ends: Vec<u64> = cluster
        .nodes
        .iter()
        .filter_map(|node| Some(node.partition.as_ref()?.decided_end()))
        .collect();
    assert!(ends.len() == 3 && ends.iter().all(|end| *end == ends[0]), "{ends:?}");
    cluster.assert_equal();
    cluster.nodes.iter().for_each(|node: &Node| producer.check(node));
}

#[test]
fn nothing_acknowledged_is_lost_in_any_order_of_events() {
    each_seed(60, run_seed);
}
