//! Three regions, with packet loss and narrow links. Distance is no fault, so no leader changes.

use synod_cluster::controller::Ask;
use synod_cluster::controller::request::Operate;
use synod_wire::messages::operate_cluster::ClusterOperation;

use super::run_scenario;
use crate::agenda::{MS, SECOND};
use crate::cluster::network::ROUND_TRIPS;
use crate::cluster::process::node;
use crate::faults::plan::{Fault, around};
use crate::options::Options;
use crate::workloads::clients::key_of;
use crate::world::World;

const BROKER_COUNT: usize = 3;

fn light_load() -> Options {
    let mut options = Options::calm(BROKER_COUNT, BROKER_COUNT);
    options.is_lean = true;
    options.load.producer_count = 6;
    options.load.pause = (10 * MS, 50 * MS);
    options
}

impl World {
    /// Moves the brokers apart in steps, as no real distance appears from one packet to the next.
    fn move_apart(&mut self, loss_percent: u64) {
        self.run_until(self.now + 2 * SECOND).unwrap();
        for (one, other, round_trip) in ROUND_TRIPS {
            self.network.separate(one, other, round_trip, loss_percent);
            self.run_until(self.now + SECOND).unwrap();
        }
    }

    fn has_lagging_replica(&self) -> bool {
        let processes = self.machines.iter().filter_map(|machine| machine.process.as_ref());
        let mut replicas = processes.flat_map(|process| process.shard.replicas());
        replicas.any(|replica| !replica.view().lagging().is_empty())
    }
}

#[test]
fn far_followers_stay_in_sync_under_load_and_only_the_nearest_delays_a_producer() {
    run_scenario(&light_load(), |world| {
        let rounds = world.controller.rounds();
        world.move_apart(0);
        for partition in 0..world.options.partition_count as u32 {
            let nearest = [70 * MS, 70 * MS, 140 * MS][world.leader(key_of(partition)).unwrap()];
            // The other follower is at least 60 ms farther.
            let latency = world.probe_latency(partition);
            assert!((nearest..nearest + 50 * MS).contains(&latency), "{latency} µs");
            assert!(!world.has_lagging_replica());
        }
        assert_eq!(world.controller.rounds(), rounds);
    });
}

#[test]
#[ignore = "slow: only computes"]
fn packet_loss_between_regions_changes_no_leader() {
    let mut options = light_load();
    options.load.pause = (200 * MS, 400 * MS);
    run_scenario(&options, |world| {
        let rounds = world.controller.rounds();
        world.move_apart(1);
        world.run_until(world.now + 60 * SECOND).unwrap();
        assert_eq!(world.controller.rounds(), rounds);
    });
}

#[test]
fn batch_that_needs_five_seconds_on_the_link_is_written_and_changes_no_leader() {
    run_scenario(&Options::calm(BROKER_COUNT, BROKER_COUNT), |world| {
        let rounds = world.controller.rounds();
        world.move_apart(0);
        let links = (0..BROKER_COUNT).flat_map(|broker| around(BROKER_COUNT, broker)).collect();
        world.strike(Fault::NarrowLinks { links, rate: 10_000, lasts: 30 * SECOND });
        let usual = std::mem::replace(&mut world.options.load.record_size, (50_000, 50_000));
        let began = world.now;
        let probe = world.clients.add_probe(key_of(0));
        world.send(probe);
        world.options.load.record_size = usual;
        // The simulated client gives up sooner, and sends the batch again.
        let leader = (world.leader(key_of(0)).unwrap(), key_of(0));
        world.reach_replica(leader, "the batch is decided", |it| it.view().high_watermark() > 0);
        assert!(world.now - began >= 5 * SECOND);
        assert_eq!(world.controller.rounds(), rounds);
    });
}

/// With one message for each round trip, the copy would take at least 14 s.
#[test]
fn copy_to_a_far_region_has_many_messages_in_flight() {
    let mut options = Options::calm(BROKER_COUNT, 1);
    options.tuning.tight = true;
    options.load.record_size = (2_000, 2_000);
    run_scenario(&options, |world| {
        world.settle();
        for _ in 0..100 {
            let probe = world.clients.add_probe(key_of(0));
            world.send(probe);
            world.reach("it is acknowledged", |it| it.clients.probes[&probe].is_some());
        }
        world.move_apart(0);
        let leader = world.leader(key_of(0)).unwrap();
        let far = if leader == 2 { 0 } else { 2 };
        let began = world.now;
        world.reassign(&[leader, far]);
        assert!(world.replica(far, key_of(0)).unwrap().view().log().size() >= 200_000);
        assert!(world.now - began < 4 * SECOND, "{} µs", world.now - began);
    });
}

#[test]
fn dead_leader_is_followed_by_the_complete_replica_although_its_broker_is_in_maintenance() {
    run_scenario(&Options::calm(BROKER_COUNT, BROKER_COUNT), |world| {
        world.run_until(world.now + 2 * SECOND).unwrap();
        assert!(!world.has_lagging_replica());
        let key = key_of(0);
        let leader = world.leader(key).unwrap();
        let [lagging, complete] = [1, 2].map(|it| (leader + it) % BROKER_COUNT);
        let maintenance = ClusterOperation::BeginMaintenance(complete as i32 + 1);
        world.ask(Ask::Operate(Operate::new(maintenance, false)));
        let links = vec![(leader, lagging)];
        world.strike(Fault::NarrowLinks { links, rate: 10_000, lasts: 30 * SECOND });
        world.options.load.record_size = (50_000, 50_000);
        let probe = world.clients.add_probe(key);
        world.send(probe);
        world.reach_replica((leader, key), "a follower lags", |it| {
            it.view().high_watermark() > 0 && it.view().lagging().contains(&node(lagging))
        });
        world.run_until(world.now + 200 * MS).unwrap();
        let assigned = |it: &World| it.controller.get(key).unwrap().ballot.node;
        world.end(leader, true, None);
        world.reach("it is replaced", |it| assigned(it) != node(leader));
        assert_eq!(assigned(world), node(complete));
    });
}
