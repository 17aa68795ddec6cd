//! Producers offer several times what the disks or the links can take.

use super::run_scenario;
use crate::agenda::{MS, Micros, SECOND};
use crate::faults::plan::{Fault, around};
use crate::options::Options;
use crate::workloads::clients::key_of;
use crate::world::World;

const BROKER_COUNT: usize = 3;
const DURATION: Micros = 8 * SECOND;

/// About 4 MB/s, of which the producers can have more than a megabyte in flight.
fn heavy_load() -> Options {
    let mut options = Options::calm(BROKER_COUNT, BROKER_COUNT);
    options.is_lean = true;
    options.load.producer_count = 40;
    options.load.pause = (50 * MS, 150 * MS);
    options.load.record_size = (4_000, 4_000);
    options
}

impl World {
    /// The time that a small record of a new producer takes.
    pub(super) fn probe_latency(&mut self, partition: u32) -> Micros {
        let began = self.now;
        let usual = std::mem::replace(&mut self.options.load.record_size, (10, 10));
        let probe = self.clients.add_probe(key_of(partition));
        self.send(probe);
        self.options.load.record_size = usual;
        self.reach("the probe is acknowledged", |world| world.clients.probes[&probe].is_some());
        self.now - began
    }

    /// The bytes in a broker's logs, and those of them that are not synced.
    fn log_sizes(&self, broker: usize) -> (u64, u64) {
        let replicas = || self.machines[broker].process.as_ref().unwrap().shard.replicas();
        let unsynced = replicas().map(|it| it.view().log().size_from(it.log().durable_end()));
        (replicas().map(|it| it.view().log().size()).sum(), unsynced.sum())
    }
}

#[test]
#[ignore = "slow: only computes"]
fn overload_changes_no_leader_and_hardly_delays_a_quiet_producer() {
    const RATE: u64 = 900_000;
    let brokers = Vec::from_iter(0..BROKER_COUNT);
    let links = brokers.iter().flat_map(|broker| around(BROKER_COUNT, *broker)).collect();
    let limits = [
        Fault::NarrowDisks { brokers, rate: RATE, lasts: DURATION },
        Fault::NarrowLinks { links, rate: RATE / 3, lasts: DURATION },
    ];
    for limit in limits {
        run_scenario(&heavy_load(), |world| {
            // The limit hits producers that run at full speed.
            world.run_until(world.now + SECOND).unwrap();
            let rounds = world.controller.rounds();
            let (size_before, _) = world.log_sizes(0);
            let end = world.now + DURATION;
            world.strike(limit.clone());
            world.run_until(world.now + 2 * SECOND).unwrap();
            for partition in 0..world.options.partition_count as u32 {
                let latency = world.probe_latency(partition);
                assert!(latency < 800 * MS, "{limit:?}: {latency} µs");
            }
            while world.now + SECOND < end {
                world.run_until(world.now + SECOND).unwrap();
            }
            world.run_until(end - MS).unwrap();
            let rate = (world.log_sizes(0).0 - size_before) * SECOND / DURATION;
            assert!((RATE * 9 / 10..RATE * 3 / 2).contains(&rate), "{limit:?}: {rate} B/s");
            assert_eq!(world.controller.rounds(), rounds, "{limit:?}");
        });
    }
}

#[test]
#[ignore = "slow: only computes"]
fn leader_with_a_much_slower_disk_or_much_narrower_links_hands_over_once() {
    let lasts = 30 * SECOND;
    for has_slow_disk in [true, false] {
        run_scenario(&Options { partition_count: 1, ..heavy_load() }, |world| {
            world.run_until(world.now + 2 * SECOND).unwrap();
            let slow = world.leader(key_of(0)).unwrap();
            let round = world.controller.rounds()[&key_of(0)];
            world.strike(match has_slow_disk {
                true => Fault::NarrowDisks { brokers: vec![slow], rate: 400_000, lasts },
                false => {
                    Fault::NarrowLinks { links: around(BROKER_COUNT, slow), rate: 10_000, lasts }
                }
            });
            world.fault_count += 1;
            world.run_until(world.now + 10 * SECOND).unwrap();
            assert_ne!(world.leader(key_of(0)), Some(slow), "disk: {has_slow_disk}");
            world.run_until(world.now + 3 * SECOND).unwrap();
            assert!(world.probe_latency(0) < 100 * MS, "disk: {has_slow_disk}");
            assert_eq!(world.controller.rounds()[&key_of(0)], round + 1, "disk: {has_slow_disk}");
        });
    }
}

#[test]
#[ignore = "slow: only computes"]
fn follower_with_a_narrow_disk_holds_little_and_does_not_slow_the_majority() {
    run_scenario(&Options { partition_count: 1, ..heavy_load() }, |world| {
        let leader = world.leader(key_of(0)).unwrap();
        let follower = (leader + 1) % BROKER_COUNT;
        world.strike(Fault::NarrowDisks {
            brokers: vec![follower],
            rate: 1_500_000,
            lasts: DURATION,
        });
        for _ in 0..DURATION / (100 * MS) - 1 {
            world.run_until(world.now + 100 * MS).unwrap();
            let (_, unsynced_size) = world.log_sizes(follower);
            assert!(unsynced_size < 4_000_000, "{unsynced_size} bytes");
        }
        assert!(world.log_sizes(leader).0 > 28_000_000, "{:?}", world.log_sizes(leader));
    });
}
