//! Scripted runs for situations that random faults rarely produce.

use super::JOBS_KEY;
use super::worker::Worker;
use crate::agenda::SECOND;
use crate::bugs::bug::{Bug, Plant};
use crate::checks::violation::{Checked, Violation};
use crate::faults::plan::around;
use crate::options::Options;
use crate::workloads::flags::Workload;
use crate::world::{Event, World};

/// Three brokers without faults.
fn calm_world(seed: u64, bug: Option<Bug>) -> World {
    let workload = Workload { queues: true, ..Workload::GOVERNED };
    let options = Options { workload, ..Options::calm(3, 3) };
    World::of(seed, options, Vec::new(), bug, false)
}

impl World {
    fn stop_workers(&mut self) {
        self.agenda.retain(|event| !matches!(event, Event::Work(_)));
    }

    fn start_worker(&mut self, index: usize, worker: Worker) {
        self.queues.workers[index] = worker;
        self.agenda.add(self.now, Event::Work(index));
    }
}

/// A leader with a backlog is cut off. Its successor confirms acknowledgements of that backlog, and
/// then a worker fetches from the old leader.
pub(crate) fn fetch_from_deposed_leader(bug: Option<Bug>) -> Checked {
    let _plant = Plant::new(bug);
    let mut world = calm_world(1, bug);
    // Every record ends with a confirmed acknowledgement, and none at the delivery limit.
    let group = &mut world.queues.groups[0];
    (group.has_dead_letters, group.delivery_limit) = (false, 200);
    world.run_until(3 * SECOND)?;
    world.stop_workers();
    // From now on, workers neither stall nor crash.
    world.healed_at = Some(world.now);
    world.run_until(5 * SECOND)?;
    let old = world.leader(JOBS_KEY).ok_or_else(|| Violation::new("simulator", "no leader"))?;
    world.network.cut(&around(3, old));
    world.run_until(8 * SECOND)?;
    world.start_worker(0, Worker::new(0, JOBS_KEY));
    world.run_until(10 * SECOND)?;
    world.start_worker(1, Worker::new(0, JOBS_KEY).with_session(old, world.pid(old)));
    world.run_until(11 * SECOND)
}

#[cfg(test)]
mod tests {
    use super::super::{DEAD_KEY, JOBS_TOPIC, Ledger};
    use super::*;
    use crate::agenda::{MS, Micros};
    use crate::faults::plan::Fault;

    #[test]
    fn deposed_leader_delivers_finished_records_only_with_the_planted_bug() {
        assert_eq!(fetch_from_deposed_leader(None), Ok(()));
        let violation = fetch_from_deposed_leader(Bug::by_name("delivery-unconfirmed"));
        let expected = "S26 no delivery after a confirmed acknowledgement";
        assert_eq!(violation.map_err(|it| it.invariant), Err(expected));
    }

    #[test]
    fn dead_letters_are_written_after_a_restart_without_any_fetch() {
        let mut world = calm_world(1, None);
        world.queues.dead_topic_due = Micros::MAX;
        world.queues.groups[0].has_dead_letters = true;
        world.reach("the groups are configured", |it| !it.queues.workers.is_empty());
        world.queues.workers.iter_mut().for_each(|it| it.rejects_all = true);
        let rejected = |world: &World| {
            world.invariants.queues.get(&(0, JOBS_KEY)).map(Ledger::rejected).unwrap_or_default()
        };
        world.reach("a rejection is confirmed", |it| !rejected(it).is_empty());
        world.stop_workers();
        assert_eq!(world.leader(DEAD_KEY), None, "the dead-letter topic is still missing");

        world.strike(Fault::Blackout { down: 100 * MS });
        world.queues.dead_topic_due = 0;
        world.reach("the rejected records are dead-lettered", |world| {
            let dead =
                world.read_log(DEAD_KEY).and_then(|it| it.dead_offsets("queue 0", JOBS_TOPIC));
            dead.is_ok_and(|dead| rejected(world).is_subset(&dead))
        });
    }
}
