//! Leaders in the racks that a topic or the cluster names.

use super::failover::Net;
use super::protection::{request, send};
use super::*;
use crate::controller::request::{ConfigResource, LedPartition, ReturnLeadership};
use crate::controller::return_leadership;
use crate::failure_detection::link_history::CALM_TICKS;

/// Brokers 1 to 3 in the racks r1 to r3, with the cluster's setting.
fn net(default: &str) -> Net {
    let mut net = Net::of(3);
    for broker in 1..=3 {
        let rack = Some(format!("r{broker}"));
        let registration = RegisterBroker { rack, ..registration(broker, 2) };
        for request in [
            registration.clone(),
            RegisterBroker { incarnation: IncarnationId([1; 16]), ..registration },
        ] {
            net.cluster.take(register_broker(&net.cluster.image, &request).0);
        }
    }
    let setting = format!("synod.leader.racks={default}");
    send(&mut net.cluster, request(ConfigResource::AllBrokers, &setting)).unwrap();
    net.pass(CALM_TICKS);
    net
}

fn nominate(net: &mut Net) {
    let topic = net.cluster.image.topic("t").unwrap().id;
    let partitions = vec![LedPartition { topic, partition: 0, round: net.round() }];
    let request = ReturnLeadership { broker: BrokerId(net.leader()), partitions };
    net.cluster.take(return_leadership(&net.cluster.image, &request, &net.connectivity).0);
}

#[test]
fn leader_begins_in_the_first_rack_fails_over_to_the_second_and_returns() {
    let mut net = net("r3,r1").with_partition(&[2, 1, 3]);
    assert_eq!(net.leader(), 3);
    net.kill(3);
    net.pass(40);
    nominate(&mut net);
    assert_eq!(net.leader(), 1);
    net.heal();
    net.pass(2 * CALM_TICKS);
    nominate(&mut net);
    assert_eq!(net.leader(), 3);
}

#[test]
fn topic_overrides_the_cluster_and_racks_without_a_replica_are_skipped() {
    for (setting, leader) in
        [("leader.racks", 3), ("leader.racks=typo,r1", 1), ("leader.racks=", 2)]
    {
        let mut net = net("r3").with_partition(&[2, 1, 3]);
        send(&mut net.cluster, request(ConfigResource::Topic("t".into()), setting)).unwrap();
        nominate(&mut net);
        assert_eq!(net.leader(), leader, "{setting}");
    }
}

#[test]
fn one_broker_cannot_have_its_own_default() {
    let change = request(ConfigResource::Broker(BrokerId(1)), "synod.leader.racks=r1");
    assert!(send(&mut net("").cluster, change).unwrap_err().contains("whole cluster"));
}
