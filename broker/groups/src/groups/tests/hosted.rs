//! The coordinator on a replica of its log.

use std::sync::Arc;

use synod_cluster::config::GroupConfig;
use synod_cluster::reply::Reply;
use synod_cluster::state_log::Now;
use synod_replica::calls::Port;
use synod_replica::host::{Hosts, Kind};
use synod_replica::partition::lone::KEY;
use synod_replica::testing::cluster::Cluster;
use synod_replica::testing::image;

use crate::groups::request::{Join, Protocol};
use crate::groups::{Coordinator, GroupRequest, OFFSETS_TOPIC, Shown};

#[test]
fn request_that_waits_for_a_service_timer_completes_when_it_fires() {
    let initial_rebalance_delay = std::time::Duration::from_millis(123);
    let config = Arc::new(GroupConfig { initial_rebalance_delay, ..GroupConfig::default() });
    let coordinate =
        move |_, log| Coordinator::new(log, config.clone(), Arc::default(), Shown::default());
    let mut hosts = Hosts::new(vec![Kind::new(OFFSETS_TOPIC, coordinate)], Port::detached());
    hosts.follow(&image(OFFSETS_TOPIC).into(), |key| key == KEY);
    let mut cluster = Cluster::led();
    let node = cluster.node(1);
    let now = Now { mono_ms: 1_000, ..Now::default() };
    hosts.step(&mut node.partition, now, &mut node.effects).expect("log");
    let join = Join {
        group: "g".into(),
        new_member: "m".into(),
        session_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![Protocol { name: "range".into(), ..Protocol::default() }],
        ..Join::default()
    };
    let (reply, answer) = Reply::channel();
    let join = Box::new(GroupRequest::Join(Box::new(join), reply));
    hosts.handle(KEY, join, &mut node.partition, now);

    assert_eq!(hosts.next_timer_ms(), Some(1_123));
    hosts.handle_tick(Now { mono_ms: 1_122, ..now });
    assert!(answer.try_recv().is_err());
    hosts.handle_tick(Now { mono_ms: 1_123, ..now });
    assert!(answer.try_recv().is_ok());
}
