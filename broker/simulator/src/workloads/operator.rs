//! A simulated operator that drains, replaces, removes and upgrades brokers, even at unsafe times.

use std::sync::Arc;

use synod_cluster::controller::request::Operate;
use synod_cluster::controller::{Ask, ControllerRequest};
use synod_cluster::metadata::{BASE_LEVEL, BrokerId, LEVEL};
use synod_log::MemoryStorage;
use synod_wire::messages::operate_cluster::ClusterOperation as Operation;

use crate::agenda::{MS, SECOND};
use crate::checks::violation::{Violation, demand};
use crate::cluster::process::{machine_of, node};
use crate::faults::plan::FaultKind;
use crate::options::Options;
use crate::workloads::flags::Workload;
use crate::world::{Event, World};

impl World {
    /// One look at the cluster.
    pub(crate) fn operate(&mut self) {
        let image = self.controller.image().clone();
        for broker in 0..self.machines.len() {
            let machine = &self.machines[broker];
            // A released directory goes on for a while, unless it hears of that.
            let is_released =
                image.membership().is_some_and(|it| it.released.contains(&BrokerId(machine.id.0)));
            if is_released
                && machine.identity.is_some()
                && machine.put_aside.is_none()
                && self.random.chance(10)
            {
                self.exchange_disk(broker);
            }
        }
        let broker = self.random.index(self.machines.len());
        let is_overdue = self.now > self.options.horizon;
        let operation = match self.healed_at {
            Some(_) => self.repair(broker),
            None if !self.controller.has_topic("lasting") => None,
            None if !is_overdue && !self.random.chance(25) => None,
            None if image.version() < LEVEL => self.upgrade(broker),
            None if is_overdue => self.move_a_vote(broker),
            None => self.whim(broker),
        };
        if let Some(operation) = operation {
            self.trace.say(self.now, format_args!("operator: {operation:?}"));
            let ask = Ask::Operate(Operate::new(operation, false));
            self.hand_in(ControllerRequest::new(ask).0);
        }
    }

    fn whim(&mut self, broker: usize) -> Option<Operation> {
        let (id, image) = (broker as i32 + 1, self.controller.image());
        let lost = image.brokers().find(|it| it.lost && self.may_lose_disks());
        let lost = lost.map(|it| it.id.as_wire());
        let is_drained = image.numbered(id).is_some_and(|it| image.is_drained(it));
        Some(match self.random.below(10) {
            0 | 1 => Operation::Replace(lost?),
            2..=4 if is_drained => self.random.pick(&[Operation::Undrain, Operation::Remove])(id),
            2 => Operation::Drain(id),
            3 => Operation::Rebalance,
            4 => self.random.pick(&[Operation::BeginMaintenance, Operation::EndMaintenance])(id),
            _ => Operation::Vote(id, !image.voters().iter().any(|it| it.as_wire() == id)),
        })
    }

    /// A lost disk beside corruption that nobody has found yet is more than three replicas survive.
    fn may_lose_disks(&self) -> bool {
        !self.options.faults.contains(&FaultKind::Corruption)
    }

    /// What the heal waits for: brokers serve again, and a vote goes to another one.
    fn move_a_vote(&self, broker: usize) -> Option<Operation> {
        let (id, image) = (broker as i32 + 1, self.controller.image());
        let votes = image.voters().iter().any(|it| it.as_wire() == id);
        let is_owed = !self.controller.has_moved_voters(self.machines.len());
        self.repair(broker).or(is_owed.then_some(Operation::Vote(id, !votes)))
    }

    /// In the end each broker is to serve again.
    fn repair(&self, broker: usize) -> Option<Operation> {
        let (id, image) = (broker as i32 + 1, self.controller.image());
        let member = image.membership()?.numbered(id)?;
        let waiting =
            self.machines[broker].entry.as_ref().map(|it| it.claimed.directory().to_string());
        let is_lost = self.machines[broker].put_aside.is_none() || self.may_lose_disks();
        match (&member.directory, waiting.filter(|_| is_lost)) {
            (Some(known), Some(waiting)) if *known != waiting => Some(Operation::Replace(id)),
            _ if image.is_in_maintenance(member.id) => Some(Operation::EndMaintenance(id)),
            _ => image.is_drained(member.id).then_some(Operation::Undrain(id)),
        }
    }

    /// Restarts brokers with either version, then with the newer one, and raises the cluster's.
    fn upgrade(&mut self, broker: usize) -> Option<Operation> {
        self.admin.is_upgrading |= self.random.chance(30);
        let old = self.machines.iter().position(|it| it.level < LEVEL && it.is_up());
        if let Some(broker) = if self.admin.is_upgrading { old } else { Some(broker) } {
            self.fault_count += 1;
            self.end(broker, false, Some(20 * MS));
        }
        self.admin.is_upgrading.then_some(Operation::Upgrade(None))
    }

    /// The version that a broker starts with.
    pub(crate) fn next_level(&mut self, broker: usize) -> u16 {
        let may_be_old = self.options.upgrades
            && !self.admin.is_upgrading
            && broker < self.options.founder_count;
        let is_old = may_be_old && (!self.controller.has_brokers() || self.random.chance(40));
        if is_old { BASE_LEVEL } else { LEVEL }
    }

    fn exchange_disk(&mut self, broker: usize) {
        self.trace.say(self.now, format_args!("{} gets a new disk", node(broker)));
        self.end(broker, true, None);
        self.machines[broker].storage = Arc::new(MemoryStorage::new(self.random.next()));
        self.forget_disk(broker);
        self.agenda.add(self.now + 50 * MS, Event::Start { broker });
    }

    /// Nothing that a broker's last disk said or held binds the next one.
    pub(crate) fn forget_disk(&mut self, broker: usize) {
        self.fault_count += 1;
        self.machines[broker].give_up_disk();
        self.invariants.persisted_promises.forget_all(node(broker));
        self.invariants.corruption.forget_all(node(broker));
        self.invariants.deletion.forget_all(broker);
    }

    fn run_to(&mut self, what: &str, is_reached: impl Fn(&World) -> bool) -> Result<(), Violation> {
        let deadline = self.now + 60 * SECOND;
        while !is_reached(self) {
            demand("liveness: a cluster grows and heals", self.now < deadline, || {
                let shares =
                    (0..self.machines.len()).map(|it| self.controller.hosted(node(it)).len());
                format!("{what}: {:?}\n{}", shares.collect::<Vec<_>>(), self.describe())
            })?;
            self.run_until(self.now + SECOND / 2)?;
        }
        Ok(())
    }
}

/// Three brokers under load become many, and each takes a share. Then the controller and an
/// observer die for good, and others take their replicas and the vote. Returns the events it took.
///
/// # Errors
/// That does not come about, or an invariant breaks.
pub(crate) fn grow(seed: u64, count: usize) -> Result<u64, Violation> {
    let mut options = Options {
        founder_count: 3,
        partition_count: count,
        workload: Workload::MOVING,
        ..Options::calm(count, 3)
    };
    (options.load.producer_count, options.load.pause) = (4, (10 * MS, 50 * MS));
    options.tuning.segment_size = 1 << 14;
    let mut world = World::of(seed, options, Vec::new(), None, false);
    world.healed_at = Some(0);
    let is_at_rest = |world: &World| {
        !world.controller.is_moving() && world.controller.image().voters().len() == 5
    };
    let share = |world: &World, broker| world.controller.hosted(node(broker)).len();
    world.run_to("each has its share", |it| {
        assert!(it.controller.image().brokers().all(|it| !it.lost), "growth loses no broker");
        // A founder that is registered after the topic was made waits for the next look at skew.
        let due = |broker| if broker < 3 { 0..=5 } else { 2..=5 };
        is_at_rest(it) && (0..count).all(|broker| due(broker).contains(&share(it, broker)))
    })?;
    let image = world.controller.image().clone();
    let observer = image.brokers().map(|it| it.id).find(|id| !image.voters().contains(id));
    for dead in [image.controller_id(), observer].into_iter().flatten() {
        world.end(machine_of(dead.0), true, None);
        let acked = world.history.acked_count();
        world.run_to("the dead are replaced", |it| {
            let is_gone = share(it, machine_of(dead.0)) == 0
                && !it.controller.image().voters().contains(&dead);
            is_at_rest(it) && is_gone && it.history.acked_count() > acked
        })?;
    }
    world.heal();
    while !world.is_over {
        world.step()?;
    }
    Ok(world.event_count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::plan::Fault;
    use crate::scenarios::run_scenario;

    #[test]
    fn operator_gives_up_no_disk_in_a_run_with_corruption() {
        run_scenario(&Options::calm(4, 3), |world| {
            world.ask(Ask::Operate(Operate::new(Operation::Vote(4, false), false)));
            world.reach("the membership is recorded", |it| {
                it.controller.image().membership().is_some()
            });
            world.strike(Fault::EmptyDisk { broker: 0, lasts: SECOND });
            world.reach("the broker waits with an empty disk", |it| it.machines[0].entry.is_some());
            assert_eq!(world.repair(0), Some(Operation::Replace(1)));
            world.options.faults.push(FaultKind::Corruption);
            assert_eq!(world.repair(0), None);
        });
    }
}
