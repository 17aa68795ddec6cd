//! Partial outages: clients must keep writing and reading while one broker stays degraded.
//!
//! The simulated clients find leaders by themselves. How real ones are made to look for them is
//! tested against live brokers.

use crate::agenda::{Micros, SECOND};
use crate::checks::violation::{Checked, demand};
use crate::faults::plan::{Fault, around};
use crate::options::Options;
use crate::workloads::clients::key_of;
use crate::world::World;

const PROGRESS: &str = "liveness: clients write and read";
const BROKER_COUNT: usize = 3;

/// The time in which every partition must take a record, and every consumer must read one.
const LIMIT: Micros = 8 * SECOND;

fn quiet_cluster(seed: u64, replica_count: usize) -> World {
    let mut options = Options::calm(BROKER_COUNT, replica_count);
    options.load.consumer_count = options.partition_count;
    // A full disk must reject the first record, whatever space is allocated ahead.
    options.tuning.segment_size = 4_096;
    options.load.record_size = (5_000, 5_000);
    let mut world = World::of(seed, options, Vec::new(), None, false);
    assert_eq!(world.run_until(10 * SECOND).and(world.check_progress()), Ok(()));
    world
}

impl World {
    fn check_progress(&mut self) -> Checked {
        let before = self.clients.positions();
        for partition in 0..self.options.partition_count as u32 {
            let probe = self.clients.add_probe(key_of(partition));
            self.send(probe);
        }
        self.run_until(self.now + LIMIT)?;
        let has_written = self.clients.probes.values().all(Option::is_some);
        let has_read = self.clients.positions().iter().zip(&before).all(|(now, then)| now > then);
        demand(PROGRESS, has_written && has_read, || self.describe())
    }
}

#[test]
#[ignore = "slow: only computes"]
fn clients_make_progress_while_one_broker_has_a_bad_disk_or_no_peers() {
    // Each broker in turn, so that one of them is the controller.
    for (broker, replica_count) in (0..BROKER_COUNT).flat_map(|it| [(it, 2), (it, 3)]) {
        let (lasts, links) = (2 * LIMIT + SECOND, around(BROKER_COUNT, broker));
        let (outgoing, incoming) = links.iter().partition(|(from, _)| *from == broker);
        let disks = [
            Fault::HungDisk { broker, lasts },
            Fault::DiskFull { broker, lasts },
            Fault::SlowDisk { broker, factor: 1_000, lasts },
        ];
        let cuts = [links, outgoing, incoming].map(|links| Fault::Cut { links, lasts });
        for fault in disks.into_iter().chain(cuts) {
            let mut world = quiet_cluster(1, replica_count);
            world.strike(fault.clone());
            for period in ["at first", "later", "while it ends"] {
                if let Err(violation) = world.check_progress() {
                    panic!("{replica_count} replicas, {fault:?}, {period}: {violation}");
                }
            }
        }
    }
}

#[test]
fn leader_whose_large_packets_are_lost_is_replaced_and_does_not_lead_again_soon() {
    for broker in 0..BROKER_COUNT {
        let both = around(BROKER_COUNT, broker);
        let outgoing = both.iter().copied().filter(|(from, _)| *from == broker).collect();
        for links in [both, outgoing] {
            let mut world = quiet_cluster(1, 3);
            world.strike(Fault::LargePacketsLost { links, lasts: 10 * LIMIT });
            assert_eq!(world.check_progress(), Ok(()));
            let rounds = world.controller.rounds();
            (0..4).for_each(|_| assert_eq!(world.check_progress(), Ok(())));
            assert_eq!(world.controller.rounds(), rounds);
        }
    }
}

#[test]
fn leader_stays_while_the_disks_of_both_followers_are_full() {
    let mut world = quiet_cluster(1, 3);
    let leader = world.leader(key_of(0)).unwrap();
    let round = world.controller.rounds()[&key_of(0)];
    for broker in (0..BROKER_COUNT).filter(|broker| *broker != leader) {
        world.strike(Fault::DiskFull { broker, lasts: 2 * LIMIT });
    }
    assert_eq!(world.check_progress().map_err(|it| it.invariant), Err(PROGRESS));
    assert_eq!(world.controller.rounds()[&key_of(0)], round);
}

#[test]
fn leader_stays_if_one_follower_is_down_and_the_disk_of_the_other_hangs_for_a_moment() {
    let mut world = quiet_cluster(1, 3);
    let leader = world.leader(key_of(0)).unwrap();
    world.strike(Fault::Kill { broker: (leader + 1) % BROKER_COUNT, down: 4 * LIMIT });
    assert_eq!(world.check_progress(), Ok(()));
    let rounds = world.controller.rounds();
    world.strike(Fault::HungDisk { broker: (leader + 2) % BROKER_COUNT, lasts: 4 * SECOND });
    assert_eq!(world.check_progress(), Ok(()));
    assert_eq!(world.controller.rounds(), rounds);
}

#[test]
fn disks_that_hang_or_fill_together_change_no_leader() {
    let lasts = LIMIT + SECOND;
    for is_hung in [true, false] {
        let mut world = quiet_cluster(1, 3);
        let rounds = world.controller.rounds();
        for broker in 0..BROKER_COUNT {
            world.strike(match is_hung {
                true => Fault::HungDisk { broker, lasts },
                false => Fault::DiskFull { broker, lasts },
            });
        }
        assert_eq!(world.check_progress().map_err(|it| it.invariant), Err(PROGRESS));
        assert_eq!(world.check_progress(), Ok(()));
        assert_eq!(world.controller.rounds(), rounds, "hung: {is_hung}");
    }
}
