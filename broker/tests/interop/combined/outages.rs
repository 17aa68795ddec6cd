//! Faults of one broker's disk, clock or links. Each lasts until every workload has advanced on
//! every partition despite it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use synod_broker::demo::workload::connect;
use synod_client::admin::Admin;
use synod_client::cluster::TopicPartition;
use synod_log::random::Random;
use tokio::time::{sleep, timeout};

use super::driver::Driver;
use super::register::Register;
use super::{CLIENTS, INPUT, PARTITIONS, queue, schedule};
use crate::chaos::cluster::{LOOK_PAUSE, TestCluster, WAIT_TIMEOUT};
use crate::chaos::faults::Fault;
use crate::chaos::variable;
use crate::support::queues::start_offset;

/// Progress in this first part of a fault does not count: it may stem from earlier requests.
const ONSET: Duration = Duration::from_secs(2);

/// A broker that is cut off does not redirect admin clients, so the test then starts a new one.
const LOOK_TIMEOUT: Duration = Duration::from_secs(5);

/// Injects different faults, one after the other, and leaves a healthy cluster. Returns them.
pub(super) async fn inject(
    cluster: &mut TestCluster,
    register: &Register,
    drivers: &mut [Driver],
    random: &mut Random,
) -> Vec<Fault> {
    let faults =
        Fault::ALL.into_iter().cycle().skip(random.below(Fault::ALL.len() as u64) as usize);
    let faults: Vec<_> = faults.take(variable("TEST_COMBINED_OUTAGES", 2) as usize).collect();
    wait_for_progress(&cluster.bootstrap(), register, drivers).await;
    for fault in faults.iter().copied() {
        let (node, started) = (1 + random.below(3) as u32, Instant::now());
        println!("{fault:?} on broker {node}");
        if fault == Fault::FailingDisk {
            register.routes().remove(node);
        }
        cluster.inject(node, fault);
        sleep(ONSET).await;
        if fault == Fault::FailingDisk {
            cluster.until("the broker exits", |it| !it.is_running(node));
            cluster.repair(node);
            cluster.restart(node);
            register.routes().add(cluster, node);
        }
        let mut healthy = cluster.bootstrap();
        healthy.remove(node as usize - 1);
        wait_for_progress(&healthy, register, drivers).await;
        println!("FIGURE {fault:?}: all workloads have advanced after {:.1?}", started.elapsed());
        cluster.repair(node);
        cluster.run("cluster health --wait=60");
    }
    faults
}

async fn wait_for_progress(brokers: &[String], register: &Register, drivers: &mut [Driver]) {
    let (started, mut first) = (Instant::now(), BTreeMap::new());
    loop {
        let Ok(mut stalled) = timeout(LOOK_TIMEOUT, positions(brokers, register)).await else {
            assert!(started.elapsed() < WAIT_TIMEOUT, "the coordinators do not respond");
            continue;
        };
        stalled.retain(|(key, at)| at.is_none_or(|at| at <= *first.entry(*key).or_insert(at)));
        if stalled.is_empty() {
            return;
        }
        drivers.iter_mut().for_each(Driver::assert_is_running);
        assert!(started.elapsed() < WAIT_TIMEOUT, "no progress: {stalled:?}");
        sleep(20 * LOOK_PAUSE).await;
    }
}

/// How far each workload's clients have come in each partition, if a coordinator reports it.
async fn positions(
    brokers: &[String],
    register: &Register,
) -> Vec<((&'static str, i32), Option<i64>)> {
    let admin = &Admin::new(connect(brokers, "progress").await.expect("a healthy broker"));
    let mut positions = vec![(("register", 0), Some(register.version()))];
    let groups = CLIENTS.map(|it| it.name()).into_iter().chain([schedule::GROUP]);
    let read = async |group| (group, admin.group_offsets_now(group).await.unwrap_or_default());
    let all_offsets = futures_util::future::join_all(groups.map(read)).await;
    for index in 0..PARTITIONS {
        for (group, offsets) in &all_offsets {
            let committed = offsets.iter().find(|(at, _)| at.partition == index);
            positions.push(((*group, index), committed.map(|(_, it)| it.offset)));
        }
        let start = start_offset(admin, queue::GROUP, &TopicPartition::new(INPUT, index)).await;
        positions.push(((queue::GROUP, index), start));
    }
    positions
}
