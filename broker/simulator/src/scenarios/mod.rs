//! Scripted scenarios for cases that random faults rarely produce.
//!
//! A seed reproduces a failure only at its own commit. A scenario instead waits for each state
//! that it needs with [`World::reach`], and fails if that state does not occur. It runs with
//! several seeds, so that it cannot depend on one order of events.

mod metadata;
mod overload;
mod partial_outage;
mod regions;
mod rollback;
mod storage;

use synod_log::key::PartitionKey;
use synod_replica::partition::Partition;

use crate::agenda::{Micros, SECOND};
use crate::options::Options;
use crate::workloads::clients::key_of;
use crate::world::World;

const SEED_COUNT: u64 = 3;

/// The simulated time within which a scenario must reach its next state.
const TIMEOUT: Micros = 30 * SECOND;

/// Runs a script on a new cluster for each seed. Then all faults end, and the cluster must recover.
pub(crate) fn run_scenario(options: &Options, script: impl Fn(&mut World)) {
    for seed in 0..SEED_COUNT {
        println!("seed {seed}");
        let mut world = World::of(seed, options.clone(), Vec::new(), None, false);
        world.reach("the first topic exists", |it| it.leader(key_of(0)).is_some());
        script(&mut world);
        world.heal();
        world.reach("the cluster has recovered", |it| it.is_over);
    }
}

impl World {
    /// Runs until the condition holds. Panics on a violation or after [`TIMEOUT`].
    #[track_caller]
    pub(crate) fn reach(&mut self, state: &str, is_reached: impl Fn(&World) -> bool) {
        let deadline = self.now + TIMEOUT;
        while !is_reached(self) {
            assert!(self.now < deadline, "not reached: {state}\n{}", self.describe());
            if let Err(violation) = self.step() {
                panic!("while waiting until {state}: {violation}");
            }
        }
    }

    fn replica(&self, broker: usize, key: PartitionKey) -> Option<&Partition> {
        self.machines[broker].process.as_ref()?.replica(key)
    }

    /// Runs until a broker's replica is open and meets the condition.
    #[track_caller]
    fn reach_replica(
        &mut self,
        (broker, key): (usize, PartitionKey),
        state: &str,
        is_reached: impl Fn(&Partition) -> bool,
    ) -> &Partition {
        self.reach(state, |it| it.replica(broker, key).is_some_and(&is_reached));
        self.replica(broker, key).expect("the replica is open")
    }
}
