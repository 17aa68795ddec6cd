//! Scenarios with corrupt, trimmed, removed and restored logs.

use synod_cluster::controller::Ask;
use synod_cluster::controller::request::{ChangeReplicas, NewReplicas};
use synod_log::batch::HEADER_SIZE;
use synod_log::key::PartitionKey;
use synod_replica::partition::Partition;

use super::run_scenario;
use crate::agenda::{MS, SECOND};
use crate::cluster::process::{Input, node};
use crate::faults::corruption::{Stored, stored};
use crate::faults::plan::Fault;
use crate::options::Options;
use crate::workloads::clients::key_of;
use crate::world::World;

const KEY: PartitionKey = key_of(0);

/// One partition with a replica on every broker, and a producer whose records span several sectors.
fn one_partition(broker_count: usize) -> Options {
    let mut options = Options { partition_count: 1, ..Options::calm(broker_count, broker_count) };
    options.load.producer_count = 1;
    options.load.pause = (10 * MS, 20 * MS);
    options.load.record_size = (2_000, 2_000);
    options
}

fn is_faulty(partition: &Partition) -> bool {
    partition.replica().faulty_end().is_some()
}

impl World {
    /// The durability mark in a running broker's journal.
    fn mark(&self, broker: usize) -> u64 {
        self.machines[broker].process.as_ref().map_or(0, |it| it.journal.partition(KEY).mark)
    }

    /// Runs until every replica has some batches below its mark, and returns the leader.
    fn write_batches(&mut self) -> usize {
        let count = self.machines.len();
        self.reach("all replicas have batches", |it| (0..count).all(|at| it.mark(at) >= 30));
        self.leader(KEY).unwrap()
    }

    fn delete_records(&mut self, leader: usize, before: u64) {
        self.invariants.deletion.allow(KEY, before);
        self.turn(leader, vec![Input::Delete(KEY, Some(before))]).unwrap();
        self.reach_replica((leader, KEY), "the log is trimmed", |it| it.log().start() == before);
    }

    pub(super) fn reassign(&mut self, brokers: &[usize]) {
        let replicas = Some(brokers.iter().map(|it| *it as i32 + 1).collect());
        let partitions = vec![NewReplicas { topic: "lasting".into(), partition: 0, replicas }];
        self.ask(Ask::ChangeReplicas(ChangeReplicas { partitions, may_change_count: true }));
        self.reach("the reassignment has begun", |it| it.controller.is_moving());
        self.reach("the reassignment is complete", |it| !it.controller.is_moving());
    }

    /// The batches below the mark on a broker's disk.
    fn marked_batches(&self, broker: usize) -> Vec<Stored> {
        let machine = &self.machines[broker];
        stored(&machine.storage, KEY, machine.journaled(KEY).unwrap().0)
    }

    /// Registers a batch as corrupt with the invariants.
    fn expect_corrupt(&mut self, broker: usize, batch: &Stored) {
        let (mark, accepted) = self.machines[broker].journaled(KEY).unwrap();
        self.invariants.corruption.note(node(broker), KEY, batch.base, mark, accepted);
    }

    fn erase_header(&mut self, broker: usize, batch: &Stored) {
        let disk = &self.machines[broker].storage;
        disk.overwrite(&batch.path, batch.position, &[0; HEADER_SIZE]).unwrap();
        self.expect_corrupt(broker, batch);
    }
}

/// No peer has a batch that begins at such a log start, so a repair in place is impossible.
#[test]
fn log_that_starts_inside_a_corrupt_batch_is_replicated_again() {
    run_scenario(&one_partition(3), |world| {
        let leader = world.write_batches();
        world.clients.quiet = true;
        let mut batches = world.marked_batches(leader).into_iter();
        let first = batches.find(|it| it.header.offset_count() > 1).unwrap();
        world.delete_records(leader, first.base + 1);
        // A background job makes the new start durable.
        world.run_until(world.now + SECOND).unwrap();
        world.strike(Fault::PowerLoss { broker: leader, down: 20 * MS });
        world.erase_header(leader, &first);
        let log = world.reach_replica((leader, KEY), "the replica is faulty", is_faulty).log();
        assert_eq!((log.start(), log.end()), (0, 0), "the old log is moved aside");
    });
}

#[test]
fn unreadable_batch_does_not_hide_synced_batches_beyond_the_mark() {
    run_scenario(&one_partition(3), |world| {
        let broker = (world.write_batches() + 1) % 3;
        let synced_end = |world: &World| world.replica(broker, KEY).unwrap().log().durable_end();
        world.reach("the mark lags and is not being written", |world| {
            let journal = &world.machines[broker].process.as_ref().unwrap().journal;
            world.mark(broker) < synced_end(world) && !journal.is_busy()
        });
        let synced_end = synced_end(world);
        world.strike(Fault::PowerLoss { broker, down: 20 * MS });
        let last = world.marked_batches(broker).pop().unwrap();
        assert!(last.header.end_offset() < synced_end, "the mark still lags");
        let middle = last.position + last.size / 2;
        world.machines[broker].storage.set_unreadable(&last.path, middle..middle + 1).unwrap();
        world.expect_corrupt(broker, &last);
        let core = world.reach_replica((broker, KEY), "the replica is faulty", is_faulty).replica();
        assert_eq!(core.log_end(), last.base, "the batches before it are readable");
        assert!(core.faulty_end() >= Some(synced_end), "the batches after it are claimed");
    });
}

#[test]
fn leader_that_reopens_its_corrupt_log_resigns_to_the_controller() {
    run_scenario(&one_partition(3), |world| {
        let leader = world.write_batches();
        let (pid, rounds) = (world.pid(leader), world.controller.rounds());
        let batch = world.marked_batches(leader).swap_remove(1);
        world.erase_header(leader, &batch);
        world.reach_replica((leader, KEY), "the replica is faulty", is_faulty);
        world.reach("the metadata has a new round", |world| {
            world.controller.image().partitions().any(|(key, it)| it.round > rounds[&key])
        });
        assert_eq!(world.pid(leader), pid, "the broker did not restart");
    });
}

#[test]
fn deleting_records_that_are_durable_only_in_the_wal_raises_the_mark() {
    let mut options = one_partition(1);
    options.workload.wal = true;
    options.load.record_size = (10, 10);
    run_scenario(&options, |world| {
        let is_only_in_wal = |it: &Partition| {
            it.decided_end() == it.log().end() && it.log().segment_synced_end() < it.decided_end()
        };
        let end = world
            .reach_replica((0, KEY), "a batch is only in the WAL", is_only_in_wal)
            .decided_end();
        world.clients.quiet = true;
        assert!(world.mark(0) < end);
        world.delete_records(0, end);
        world.reach("the mark is raised", |it| it.mark(0) >= end);
    });
}

/// The disk is fast enough for both, but its share for background work is not.
#[test]
fn two_followers_catch_up_from_a_slow_disk_while_a_client_writes() {
    let mut options = Options { drops_page_cache: true, ..one_partition(5) };
    (options.tuning.tight, options.tuning.segment_size) = (true, 2_000);
    (options.load.record_size, options.load.pause) = ((20, 20), (3 * MS, 6 * MS));
    options.device.background = (9 * MS, 11 * MS);
    run_scenario(&options, |world| {
        let leader = world.write_batches();
        let followers = [1, 2].map(|it| (leader + it) % 5);
        for (broker, down) in followers.into_iter().zip([2 * SECOND, 3 * SECOND]) {
            world.strike(Fault::PowerLoss { broker, down });
        }
        world.reach("both have caught up", |world| {
            let end = |broker| world.replica(broker, KEY).map(|it| it.log().end());
            followers.iter().all(|it| end(*it) == end(leader))
        });
        assert!(!world.clients.quiet, "the client still writes");
    });
}

/// A leader may still count the last vote of a replica that is closed.
#[test]
fn votes_of_a_removed_replica_stay_known_to_the_invariants() {
    run_scenario(&one_partition(3), |world| {
        let leader = world.write_batches();
        let removed = (leader + 1) % 3;
        let mark = world.mark(removed);
        world.reassign(&[leader]);
        world.reach("the replica is closed", |it| it.replica(removed, KEY).is_none());
        assert!(world.machines[removed].held(node(removed), KEY).durable_end >= mark);
    });
}

/// A broker whose metadata lags can promise a round before it reads of its earlier removal.
#[test]
fn open_replica_is_not_removed_by_metadata_older_than_its_promise() {
    run_scenario(&one_partition(3), |world| {
        let leader = world.write_batches();
        let broker = (leader + 1) % 3;
        world.reassign(&[leader]);
        let (removal, round) = (world.controller.image().clone(), world.controller.rounds()[&KEY]);
        world.reassign(&[leader, broker]);
        world.reach_replica((broker, KEY), "a later round is promised", |it| {
            it.replica().promised().round > round
        });
        let process = world.machines[broker].process.as_mut().unwrap();
        for image in [removal, process.image()] {
            process.shard.handle_image(&image).unwrap();
            assert!(process.replica(KEY).is_some_and(|it| !it.has_ended()));
        }
    });
}

/// Invariant S20 checks meanwhile that no vote of the copy reaches a peer.
#[test]
fn broker_on_an_older_copy_of_its_disk_is_stopped_by_its_peers() {
    run_scenario(&one_partition(3), |world| {
        let broker = world.write_batches();
        world.strike(Fault::OlderCopy { broker, lasts: 2 * SECOND });
        let has_copy = |world: &World| world.machines[broker].put_aside.is_some();
        world.reach("the broker runs on the copy", |it| has_copy(it) && it.pid(broker).is_some());
        world.reach("the broker has stopped", |it| has_copy(it) && it.pid(broker).is_none());
        world.reach("the newest disk is back", |it| !has_copy(it));
    });
}
