//! Older copies of a disk, such as a restored backup or a reverted virtual machine.
//!
//! The copy lacks everything that its broker has promised and accepted since. If a peer knows a
//! later incarnation of that broker, the copy is rejected before it votes, however often it is
//! started.

use std::sync::Arc;

use synod_log::MemoryStorage;

use crate::agenda::{MS, Micros, SECOND};
use crate::cluster::process::{Process, node};
use crate::faults::fault_injection::Undo;
use crate::world::{Event, World};
use synod_cluster::metadata::BrokerId;
use synod_replica::metadata_quorum::METADATA_KEY;
use synod_server::simulation::Mismatch;

/// How long a broker runs on the copy, or tries to.
const RESTORED: Micros = 2 * SECOND;

/// An older copy of a broker's disk, and the number of the last start that it knows.
#[derive(Debug)]
pub(crate) struct OlderCopy {
    disk: Arc<MemoryStorage>,
    start: u64,
}

impl World {
    /// A broker's disk is copied while the broker is down for a moment.
    pub(crate) fn copy_disk(&mut self, broker: usize, lasts: Micros) {
        let machine = &self.machines[broker];
        let introduction = machine.process.as_ref().and_then(Process::introduction);
        let known = introduction.filter(|_| machine.put_aside.is_none());
        let Some(start) = known.map(|it| it.incarnation.start) else { return };
        self.end(broker, false, Some(50 * MS));
        let seed = self.random.next();
        let machine = &mut self.machines[broker];
        let disk = Arc::new(machine.storage.fork(seed));
        machine.copy = Some(OlderCopy { disk, start });
        self.agenda.add(self.now + lasts, Event::Undo(Undo::Copy(broker)));
    }

    /// The copy takes the place of the disk, for a while. What nobody else knows nobody can notice:
    /// so this happens only where all others have learnt of a later start.
    pub(crate) fn restore_copy(&mut self, broker: usize) {
        let Some(copy) = self.machines[broker].copy.take() else { return };
        let mut others = (0..self.machines.len()).filter(|other| *other != broker);
        // A broker that votes alone goes on from any copy.
        let is_known = self.options.founder_count > 1
            && others.all(|other| self.knows_later_start(other, broker, copy.start));
        if self.healed_at.is_some() || self.machines[broker].put_aside.is_some() || !is_known {
            return;
        }
        self.trace.say(self.now, format_args!("{} is set back", node(broker)));
        self.fault_count += 1;
        self.end(broker, true, Some(50 * MS));
        let machine = &mut self.machines[broker];
        copy.disk.set_capacity(None);
        machine.put_aside = Some(std::mem::replace(&mut machine.storage, copy.disk));
        self.agenda.add(self.now + RESTORED, Event::Undo(Undo::Disk(broker)));
    }

    /// Whether a broker knows for good that another one has started later than that.
    fn knows_later_start(&self, broker: usize, other: usize, start: u64) -> bool {
        let machine = &self.machines[broker];
        let Some(process) = machine.process.as_ref().filter(|_| machine.put_aside.is_none()) else {
            return false;
        };
        process.replica(METADATA_KEY).is_some_and(|replica| {
            let image = process.image();
            let known = image.broker(BrokerId(self.machines[other].id.0));
            known.is_some_and(|known| known.start > start)
                && replica.log().durable_end() >= image.end()
        })
    }

    /// Whether a broker takes what another one sends: their introductions fit together. One that is
    /// an older copy hears of that.
    pub(crate) fn are_acquainted(&mut self, from: usize, to: usize) -> bool {
        let sender = self.machines[from].introduction();
        let receiver = self.machines[to].introduction();
        let (Some(sender), Some(receiver)) = (sender, receiver) else {
            // Scripted, or down: then nothing arrives, unless it comes up in time.
            return true;
        };
        if receiver.cluster.is_none() {
            return false;
        }
        let (copy, start) = match receiver.fits(sender, None) {
            Ok(()) => return true,
            Err(Mismatch::OtherCopy { start }) => (from, start),
            Err(Mismatch::OwnCopy { start }) => (to, start),
            Err(_) => return false,
        };
        let (now, pid) = (self.now, self.pid(copy));
        let [told, _] = self.network.arrivals(from + to - copy, copy, now, &mut self.random);
        if let (Some(at), Some(pid)) = (told, pid) {
            self.agenda.add(at, Event::Outdated { broker: copy, pid, start });
        }
        false
    }

    /// Whether a packet was on its way to a process before the one that runs on an older copy now:
    /// that one has connections of its own, and none to who is down.
    pub(crate) fn is_refused(&mut self, from: usize, to: usize) -> bool {
        let is_up =
            self.options.workload.is_scripted() || self.machines[from].introduction().is_some();
        self.machines[to].put_aside.is_some() && !(is_up && self.are_acquainted(from, to))
    }

    /// A broker hears that it is an older copy, and ends. It may come to note that before.
    pub(crate) fn give_way(&mut self, broker: usize, pid: u64, start: u64) {
        if self.pid(broker) != Some(pid) {
            return;
        }
        self.trace.say(self.now, format_args!("{} is an older copy: {start}", node(broker)));
        if let Some(process) = &self.machines[broker].process
            && self.random.chance(50)
        {
            drop(process.data_dir.starts().refuse(start));
        }
        self.end(broker, false, Some(200 * MS));
    }
}
