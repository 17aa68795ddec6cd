//! A run across three regions: an operator's routine work instead of faults.

use std::time::Duration;

use synod_broker::local_cluster::proxy::Link;

use super::register::Register;
use super::{INPUT, PARTITIONS};
use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};

const ROUND_TRIPS_MS: [(u32, u32, u64); 3] = [(1, 2, 70), (2, 3, 140), (1, 3, 200)];

pub(super) fn spread(cluster: &TestCluster) {
    for (one, other, round_trip) in ROUND_TRIPS_MS {
        let one_way = Duration::from_millis(round_trip / 2);
        cluster.links().set_both(one, other, Link::Slow(one_way));
    }
}

/// Restarts one broker after the other, and moves a topic off the farthest one and back.
pub(super) fn operate(cluster: &mut TestCluster, register: &Register) -> String {
    for node in cluster.nodes() {
        register.routes().remove(node);
        assert!(cluster.stop(node, WAIT_TIMEOUT).is_some_and(|status| status.success()));
        cluster.restart(node);
        register.routes().add(cluster, node);
        cluster.run("cluster health --wait=60");
    }
    for brokers in ["1,2", "3,1,2"] {
        for partition in 0..PARTITIONS {
            cluster.run(&format!("topic move {INPUT} -p {partition} --to {brokers} --wait=60"));
        }
    }
    cluster.run("cluster health --wait=60");
    "rolling restart and reassignment across regions".to_string()
}
