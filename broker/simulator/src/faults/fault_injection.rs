//! Injects faults and reverts them.

use std::sync::Arc;

use synod_log::MemoryStorage;
use synod_log::memory::Fault as DeviceFault;

use crate::agenda::{MS, Micros, SECOND};
use crate::checks::violation::Checked;
use crate::cluster::controller::Controller;
use crate::cluster::machine::Machine;
use crate::cluster::process::{Input, Process, machine_of, node};
use crate::cluster::sync_meter::SyncMeter;
use crate::faults::corruption::Target;
use crate::faults::plan::{Fault, StorageFault, around};
use crate::world::{Event, World};

/// A supervisor starts a process that ended by itself after about this long.
const RESTART: Micros = 200 * MS;

/// What ends a fault.
#[derive(Clone, Debug)]
pub(crate) enum Undo {
    Restore(Vec<(usize, usize)>),
    /// There is space again.
    Space(usize),
    /// Syncs succeed again.
    Syncs(Vec<usize>),
    /// The disk with the data is back.
    Disk(usize),
    /// The disk is set back to an older copy.
    Copy(usize),
    /// A power failure that waited for an operation strikes now at the latest.
    Power {
        broker: usize,
        pid: u64,
    },
}

impl World {
    pub(crate) fn strike(&mut self, fault: Fault) {
        let now = self.now;
        self.trace.say(now, format_args!("fault: {fault:?}"));
        // Overload is no reason for a new leader.
        let is_overload = matches!(fault, Fault::NarrowDisks { .. } | Fault::NarrowLinks { .. });
        self.fault_count += u32::from(!is_overload);
        match fault {
            Fault::NarrowLinks { links, rate, lasts } => {
                self.network.narrow(&links, rate, now + lasts)
            }
            Fault::LargePacketsLost { links, lasts } => {
                self.network.drop_large_packets(&links, now + lasts)
            }
            Fault::NarrowDisks { brokers, rate, lasts } => self.narrow_disks(&brokers, rate, lasts),
            Fault::Cut { links, lasts } => {
                self.part(&links);
                self.agenda.add(now + lasts, Event::Undo(Undo::Restore(links)));
            }
            Fault::Clog { links, lasts } => self.network.clog(&links, now + lasts),
            Fault::Kill { broker, down } => self.end(broker, false, Some(down)),
            Fault::PowerLoss { broker, down } => self.end(broker, true, Some(down)),
            Fault::PowerOff { broker, operations, down } => {
                self.arm_power_off(broker, operations, down);
            }
            Fault::Blackout { down } => {
                for broker in 0..self.machines.len() {
                    let down = down + self.random.below(200 * MS);
                    self.end(broker, true, Some(down));
                }
            }
            Fault::Pause { broker, lasts } => {
                let machine = &mut self.machines[broker];
                machine.paused_until = machine.paused_until.max(now + lasts);
            }
            Fault::Slow { broker, factor, lasts } => {
                self.machines[broker].slow = (factor, now + lasts);
            }
            Fault::SlowDisk { broker, factor, lasts } => {
                self.machines[broker].slow_disk = (factor, now + lasts);
            }
            Fault::HungDisk { broker, lasts } => self.machines[broker].hung_until = now + lasts,
            Fault::Storage { broker, fault } => self.fail_once(broker, fault),
            Fault::FailingDisk { brokers, lasts } => {
                self.set_failing(&brokers, true);
                self.agenda.add(now + lasts, Event::Undo(Undo::Syncs(brokers)));
            }
            Fault::DiskFull { broker, lasts } => {
                // Not a byte more than there is.
                self.machines[broker].storage.set_capacity(Some(0));
                self.invariants.state.chosen.note_low_disk(broker as u32 + 1);
                self.machines[broker].was_full = true;
                self.agenda.add(now + lasts, Event::Undo(Undo::Space(broker)));
            }
            Fault::Corruption { broker, corruption, place, down } => {
                self.end(broker, true, Some(down));
                match Target::of(place) {
                    Target::Metadata if !self.options.workload.is_scripted() => {
                        self.corrupt_metadata(broker, corruption, place);
                    }
                    Target::AllReplicas
                        if self.corrupt_all_replicas(broker, corruption, place, down) => {}
                    _ => self.corrupt(broker, corruption, place),
                }
            }
            Fault::EmptyDisk { broker, lasts } => self.empty_disk(broker, lasts),
            Fault::OlderCopy { broker, lasts } => self.copy_disk(broker, lasts),
            Fault::Clock { broker, by_ms } => self.shift_clock(broker, by_ms),
            Fault::AssignLeader { partition, voter, repeats } => {
                if self.options.workload.is_scripted()
                    && self.options.errs
                    && self.healed_at.is_none()
                {
                    self.assign_leader_needlessly(partition, voter, repeats);
                }
            }
            Fault::OldLeader { partition, lasts } => self.cut_leader_off(partition, lasts),
        }
    }

    /// Parts brokers. Two that do not reach each other may take each other for dead, as if a proxy
    /// between them refused connections.
    pub(crate) fn part(&mut self, links: &[(usize, usize)]) {
        self.network.cut(links);
        if self.options.workload.is_scripted() || self.random.chance(50) {
            return;
        }
        for (from, to) in links.iter().filter(|(from, to)| links.contains(&(*to, *from))) {
            self.miss(*from, *to);
        }
    }

    /// Has a broker find that another one's process has ended.
    fn miss(&mut self, broker: usize, other: usize) {
        let process = self.machines[other].process.as_ref();
        let Some(introduction) = process.and_then(Process::introduction) else { return };
        let input = Input::Departed(self.machines[other].id, introduction.incarnation);
        let at = self.now + self.random.range(MS, 20 * MS);
        self.agenda.add(at, Event::Input { broker, pid: None, input });
    }

    fn cut_leader_off(&mut self, partition: u64, lasts: Micros) {
        let count = match self.options.workload.queues
            || self.options.workload.scheduled
            || self.options.workload.mirrors
            || self.options.workload.archives
        {
            true => self.controller.assignments().count(),
            false => self.options.partition_count,
        };
        let place = partition as usize % count.max(1);
        let Some((_, assignment)) = self.controller.assignments().nth(place) else { return };
        let broker = machine_of(assignment.ballot.node.0);
        let links = around(self.machines.len(), broker);
        self.network.cut(&links);
        self.network.spoil(&links, self.now + lasts + SECOND);
        self.agenda.add(self.now + lasts, Event::Undo(Undo::Restore(links)));
    }

    fn arm_power_off(&mut self, broker: usize, operations: u64, down: Micros) {
        let Some(pid) = self.pid(broker) else { return };
        let machine = &mut self.machines[broker];
        let operation = machine.storage.operation_count() + operations;
        machine.storage.schedule(operation, DeviceFault::PowerOff);
        machine.power_off = true;
        let latest = self.now + down.min(100 * MS);
        self.agenda.add(latest, Event::Undo(Undo::Power { broker, pid }));
    }

    fn assign_leader_needlessly(
        &mut self,
        partition: u64,
        voter: u64,
        repeats: crate::faults::plan::Repeat,
    ) {
        let Some((key, told)) = self.controller.err(partition, voter, repeats, self.now) else {
            return;
        };
        let Some(assignment) = self.controller.get(key).cloned() else { return };
        let input = Input::AssignLeader(key, told.node, told.round);
        let broker = machine_of(told.node.0);
        let at = self.now + self.random.below(10 * MS);
        self.agenda.add(at, Event::Input { broker, pid: None, input });
        let rival = machine_of(assignment.ballot.node.0);
        if rival != broker && told.round == assignment.ballot.round {
            // They do not hear of each other for a while.
            let links = vec![(broker, rival), (rival, broker)];
            self.network.cut(&links);
            self.agenda.add(self.now + 300 * MS, Event::Undo(Undo::Restore(links)));
        }
        self.tell_of(key);
    }

    pub(crate) fn undo(&mut self, undo: Undo) {
        match undo {
            Undo::Restore(links) => self.network.restore(&links),
            Undo::Space(broker) => {
                let machine = &self.machines[broker];
                for disk in
                    [Some(&machine.storage), machine.put_aside.as_ref()].into_iter().flatten()
                {
                    disk.set_capacity(None);
                }
            }
            Undo::Syncs(brokers) => self.set_failing(&brokers, false),
            Undo::Disk(broker) => self.return_disk(broker),
            Undo::Copy(broker) => self.restore_copy(broker),
            Undo::Power { broker, pid } => {
                if self.pid(broker) == Some(pid) && self.machines[broker].power_off {
                    self.end(broker, true, Some(RESTART));
                }
            }
        }
    }

    // ---- processes ---------------------------------------------------------------------------

    /// Ends a process, if it runs, and starts another one after `down`.
    pub(crate) fn end(&mut self, broker: usize, power_lost: bool, down: Option<Micros>) {
        if !power_lost {
            // The host lives, and refuses connections.
            let others = (0..self.machines.len()).filter(|other| *other != broker);
            others.for_each(|other| self.miss(other, broker));
        }
        let chance = self.random.next();
        let machine = &mut self.machines[broker];
        let inbox = std::mem::take(&mut machine.inbox);
        let was_entering = machine.entry.is_some();
        let Some(process) = machine.end(power_lost, chance) else {
            if power_lost || was_entering {
                machine.lose(power_lost);
            }
            if let Some(down) = down.filter(|_| was_entering) {
                self.agenda.add(self.now + down, Event::Start { broker });
            }
            return;
        };
        for partition in process.shard.replicas().filter(|_| machine.was_full) {
            if partition.log().is_removing() {
                self.invariants.producers.note_unstored(partition.key(), partition.log().start());
            }
        }
        let mut unanswered = process.into_unanswered();
        for input in inbox {
            if let Input::Produce(produce) = input {
                unanswered.push(produce);
            }
        }
        self.break_connections(unanswered);
        if let Some(down) = down {
            self.agenda.add(self.now + down, Event::Start { broker });
        }
    }

    /// A process ends itself because its disk failed.
    pub(crate) fn abort(&mut self, broker: usize, reason: &str) {
        let machine = &mut self.machines[broker];
        if let Some(process) = &machine.process {
            // The device may refuse this, too.
            drop(process.data_dir.mark_suspect(reason));
        }
        let down = RESTART + self.random.below(RESTART);
        // The failed process does nothing more, not even with what was in flight.
        let power_off = machine.power_off;
        self.end(broker, power_off, Some(down));
    }

    /// Starts a process, or tries it again later.
    pub(crate) fn start(&mut self, broker: usize) -> Checked {
        let machine = &mut self.machines[broker];
        if machine.is_up() || machine.entry.is_some() {
            return Ok(());
        }
        self.last_pid += 1;
        let pid = self.last_pid;
        if !self.options.workload.is_scripted() {
            return self.claim(broker, pid);
        }
        let is_known = machine.put_aside.is_none();
        // A broker with an empty disk is nobody's replica: its peers refuse its identity.
        let nobodys = Controller::default();
        let controller = if is_known { &self.controller } else { &nobodys };
        let image = controller.script(self.options.broker_count);
        if let Err(error) = machine.start(pid, image, &self.setting) {
            self.not_started(broker, &error);
            return Ok(());
        }
        self.started(broker, pid)
    }

    /// A start failed; it is tried again later.
    pub(crate) fn not_started(&mut self, broker: usize, error: &dyn std::fmt::Display) {
        self.trace.say(self.now, format_args!("{} does not start: {error}", node(broker)));
        let machine = &mut self.machines[broker];
        machine.entry = None;
        machine.lose(false);
        let at = self.now + RESTART + self.random.below(RESTART);
        self.agenda.add(at, Event::Start { broker });
    }

    /// A process has just started.
    pub(crate) fn started(&mut self, broker: usize, pid: u64) -> Checked {
        let rarely = self.options.is_lean && !self.invariants.corruption.has_struck(node(broker));
        if let Some(process) = &mut self.machines[broker].process {
            process.scrubs_rarely = rarely;
            process.meter = SyncMeter::new(self.random.next());
        }
        self.turn(broker, Vec::new())?;
        let first = self.now + self.random.range(MS, 100 * MS);
        self.agenda.add(first, Event::Tick { broker, pid });
        if self.options.workload.is_scripted() {
            let first = self.now + self.random.range(0, 20 * MS);
            self.agenda.add(first, Event::Heartbeat { broker, pid });
        }
        Ok(())
    }

    // ---- disks -------------------------------------------------------------------------------

    fn fail_once(&mut self, broker: usize, fault: StorageFault) {
        let fault = match fault {
            StorageFault::Sync => DeviceFault::SyncError,
            StorageFault::Write => DeviceFault::WriteError,
            StorageFault::Read => {
                self.invariants.corruption.note_refused(node(broker));
                DeviceFault::ReadError
            }
        };
        let storage = &self.machines[broker].storage;
        storage.schedule(storage.operation_count(), fault);
    }

    fn narrow_disks(&mut self, brokers: &[usize], rate: u64, lasts: Micros) {
        for broker in brokers {
            self.machines[*broker].disk_bandwidth.limit(rate, self.now + lasts);
        }
    }

    fn set_failing(&self, brokers: &[usize], failing: bool) {
        for machine in brokers.iter().map(|broker| &self.machines[*broker]) {
            let disks = machine.put_aside.iter().chain([&machine.storage]);
            disks.for_each(|disk| disk.set_failing(failing));
        }
    }

    /// The disk is lost: the machine starts with an empty one. Later the old one is found again.
    fn empty_disk(&mut self, broker: usize, lasts: Micros) {
        let machine = &self.machines[broker];
        // A disk that is exchanged while the cluster forms is simply another one; and where no disk
        // but this one knows of the cluster, the next cluster is another one.
        let mut others = self.machines.iter().filter(|other| other.broker != broker);
        let knows = |it: &Machine| it.identity.is_some() && it.put_aside.is_none();
        let is_new = machine.identity.is_none() || !others.any(knows);
        if machine.put_aside.is_some() || !self.options.workload.is_scripted() && is_new {
            return;
        }
        self.end(broker, true, None);
        let seed = self.random.next();
        let machine = &mut self.machines[broker];
        let empty = Arc::new(MemoryStorage::new(seed));
        machine.put_aside = Some(std::mem::replace(&mut machine.storage, empty));
        self.agenda.add(self.now + 50 * MS, Event::Start { broker });
        self.agenda.add(self.now + lasts, Event::Undo(Undo::Disk(broker)));
    }

    pub(crate) fn return_disk(&mut self, broker: usize) {
        if self.machines[broker].put_aside.is_none() {
            return;
        }
        self.end(broker, true, None);
        let machine = &mut self.machines[broker];
        if let Some(disk) = machine.put_aside.take() {
            machine.storage = disk;
        }
        self.agenda.add(self.now + 50 * MS, Event::Start { broker });
    }
}
