//! Leadership does not go to a lagging replica while another one could serve at once.

use super::replicas::{advance, change};
use super::{failover::Net, *};
use crate::controller::request::ShutDown;
use crate::controller::{relieve, shut_down};
use crate::failure_detection::lagging::{LagReports, LaggingReplica};
use crate::failure_detection::link_history::CALM_TICKS;
use crate::metadata::cordon::{MAINTENANCE, flag};
use crate::metadata::record::ConfigScope;

/// Broker 1 is the controller, 2 leads, and 3 is next in line.
fn net() -> Net {
    let mut net = Net::of(5).with_partition(&[2, 3, 4]);
    net.pass(CALM_TICKS);
    net
}

fn report(net: &mut Net, partition: u32, brokers: &[u32]) {
    let key = net.cluster.image.topic_id("t").unwrap().partition(partition);
    let replicas = brokers.iter().map(|id| LaggingReplica::new(BrokerId(*id), key));
    net.connectivity.lagging = LagReports(vec![std::sync::Arc::new(replicas.collect())]);
}

fn begin_maintenance(net: &mut Net, broker: u32) {
    net.cluster.take(vec![flag(ConfigScope::Broker(BrokerId(broker)), MAINTENANCE, true)]);
}

fn leader_after_failover(mut net: Net) -> u32 {
    net.kill(2);
    net.pass(12);
    net.leader()
}

#[test]
fn failover_passes_over_a_replica_that_lags_in_this_partition() {
    let cases: [(u32, &[u32], u32); 4] = [(0, &[], 3), (0, &[3], 4), (1, &[3], 3), (0, &[3, 4], 3)];
    for (partition, lagging, successor) in cases {
        let mut net = net();
        report(&mut net, partition, lagging);
        assert_eq!(leader_after_failover(net), successor, "{lagging:?} in {partition}");
    }
}

#[test]
fn failover_takes_a_broker_in_maintenance_before_a_lagging_replica() {
    let mut net = net();
    begin_maintenance(&mut net, 4);
    report(&mut net, 0, &[3]);
    assert_eq!(leader_after_failover(net), 4);
}

#[test]
fn maintenance_waits_for_a_successor_to_catch_up() {
    let mut net = net();
    begin_maintenance(&mut net, 2);
    for (lagging, leader) in [(&[3, 4][..], 2), (&[3], 4)] {
        report(&mut net, 0, lagging);
        let records = relieve(&net.cluster.image, BrokerId(2), &net.connectivity);
        net.cluster.take(records);
        assert_eq!(net.leader(), leader, "{lagging:?}");
    }
}

#[test]
fn stopping_broker_does_not_wait_for_that_even_in_maintenance() {
    let mut net = net();
    begin_maintenance(&mut net, 2);
    report(&mut net, 0, &[3, 4]);
    let request = ShutDown { broker: BrokerId(2), incarnation: IncarnationId([1; 16]) };
    let (records, _) = shut_down(&net.cluster.image, &request, &net.connectivity);
    net.cluster.take(records);
    assert_eq!(net.leader(), 3);
}

#[test]
fn reassignment_trusts_an_added_replica_and_passes_over_a_lagging_one() {
    for (target, lagging) in [([3, 5, 4], [3, 4]), ([5, 3, 4], [5, 4])] {
        let mut net = net();
        assert_eq!(change(&mut net, Some(&target)), None);
        report(&mut net, 0, &lagging);
        advance(&mut net);
        assert_eq!(net.leader(), 5, "{target:?}");
    }
}
