//! A machine is rolled back to a snapshot, while the only broker that could notice is away.
//!
//! The rolled-back broker and a lagging one form a majority without acknowledged records. No
//! protocol can prevent that, so the invariants end there. The *witness*, which has the records,
//! must stop and keep them when it returns, and the other two must continue.

use std::sync::Arc;

use synod_log::key::PartitionKey;
use synod_log::{Log, LogConfig};
use synod_replica::metadata_quorum::METADATA_KEY;

use crate::agenda::SECOND;
use crate::cluster::controller::Controller;
use crate::faults::plan::around;
use crate::options::Options;
use crate::workloads::clients::key_of;
use crate::world::World;

const ROLES: [[usize; 3]; 6] = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];

#[derive(Clone, Copy, Debug)]
struct Rollback {
    /// The broker that is rolled back, the witness, and the lagging broker.
    roles: [usize; 3],
    /// The metadata changes after the snapshot, so that its log has two histories too.
    changes_metadata: bool,
    /// The witness loses power. Otherwise it is cut off, and keeps its memory.
    restarts_witness: bool,
}

impl World {
    fn write_records(&mut self, count: usize) {
        for _ in 0..count {
            let probe = self.clients.add_probe(key_of(0));
            self.send(probe);
            self.reach("a record is acknowledged", |it| it.clients.probes[&probe].is_some());
        }
        self.run_until(self.now + 3 * SECOND).unwrap();
    }

    /// The batches of a running broker's replica that would survive a power loss.
    fn stored_batches(&self, broker: usize, key: PartitionKey) -> Vec<u8> {
        let machine = &self.machines[broker];
        let path = machine.process.as_ref().unwrap().data_dir.partition_path(key);
        let disk = Arc::new(machine.storage.fork(0));
        let (log, _) = Log::open(disk, &path, LogConfig::default(), 0).unwrap();
        log.view().read(0, usize::MAX, true, log.end()).unwrap().batches.concat()
    }

    fn diverged(&self, broker: usize) -> Vec<PartitionKey> {
        let replicas = self.machines[broker].process.iter().flat_map(|it| it.shard.replicas());
        replicas.filter(|it| it.has_diverged()).map(|it| it.key()).collect()
    }
}

impl Rollback {
    fn run(self, seed: u64) {
        println!("seed {seed}: {self:?}");
        let [rolled_back, witness, lagging] = self.roles;
        let options = Options { partition_count: 1, ..Options::calm(3, 3) };
        let mut world = World::of(seed, options, Vec::new(), None, false);
        world.reach("the topic exists", |it| it.leader(key_of(0)).is_some());
        world.write_records(1);
        if !self.changes_metadata {
            world.end(lagging, false, None);
            world.write_records(1);
        }
        let snapshot = world.machines[rolled_back].storage.fork(seed);
        world.end(lagging, false, None);
        world.write_records(3);
        let acknowledged = world.stored_batches(witness, key_of(0));

        match self.restarts_witness {
            true => world.end(witness, true, None),
            false => world.network.cut(&around(3, witness)),
        }
        world.end(rolled_back, true, None);
        world.machines[rolled_back].storage = Arc::new(snapshot);
        world.options.has_two_histories = true;
        world.controller = Controller::default();
        world.start(rolled_back).and_then(|()| world.start(lagging)).unwrap();
        world.run_until(world.now + 5 * SECOND).unwrap();
        // The second history is shorter than the first, or longer.
        world.write_records(5 * (seed as usize % 2));

        world.network.restore(&around(3, witness));
        world.start(witness).unwrap();
        world.reach("the witness has stopped a replica", |it| !it.diverged(witness).is_empty());
        world.write_records(1);
        assert_eq!(world.diverged(witness).contains(&METADATA_KEY), self.changes_metadata);
        assert_eq!([world.diverged(rolled_back), world.diverged(lagging)].concat(), []);
        assert!(world.stored_batches(witness, key_of(0)) == acknowledged, "the records are kept");
    }
}

fn run_in_all_roles(changes_metadata: bool, restarts_witness: bool) {
    for (seed, roles) in (0..).zip(ROLES) {
        Rollback { roles, changes_metadata, restarts_witness }.run(seed);
    }
}

#[test]
fn restarted_witness_keeps_the_records_that_a_rollback_has_lost() {
    run_in_all_roles(false, true);
}

#[test]
fn restarted_witness_stops_its_metadata_log_if_a_rollback_has_lost_metadata() {
    run_in_all_roles(true, true);
}

#[test]
fn running_witness_keeps_the_records_that_a_rollback_has_lost() {
    run_in_all_roles(false, false);
    run_in_all_roles(true, false);
}
