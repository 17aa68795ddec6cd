//! The first phase of startup: claims a disk, and forms a cluster if the disk belongs to none.
//!
//! The broker's real code handles the node identity, validates introductions and decides when
//! voters agree on the membership. Only the connections are simulated.

use std::path::Path;
use std::sync::mpsc::{Receiver, TryRecvError};

use synod_cluster::controller::request::Admit;
use synod_cluster::controller::{Answer, Ask, ControllerRequest};
use synod_cluster::state_log::NotDone;
use synod_log::data_dir::ClaimedDir;
use synod_log::identity::InitialMembership;
use synod_log::key::PartitionKey;
use synod_log::storage::Storage;

use crate::agenda::{MS, Micros};
use crate::checks::violation::Checked;
use crate::cluster::machine::DATA;
use crate::cluster::process::node;
use crate::world::{Event, World};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_server::simulation::{Introduction, Round, record_admission};

/// Pause between two rounds of dials.
const ROUND: Micros = 100 * MS;

/// A broker that holds its disk and waits for its cluster.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) pid: u64,
    pub(crate) claimed: ClaimedDir,
    pub(crate) introduction: Introduction,
    /// The answer to its request for admission.
    pub(crate) admission: Option<Receiver<Result<Answer, NotDone>>>,
}

impl World {
    /// Starts a process with the real controller.
    pub(crate) fn claim(&mut self, broker: usize, pid: u64) -> Checked {
        // What is put on an older copy goes with it.
        let is_set_back = self.machines[broker].put_aside.is_some();
        if self.options.passing_topics && self.random.chance(20) && !is_set_back {
            self.leave_orphan(broker);
        }
        self.machines[broker].level = self.next_level(broker);
        let fresh = [self.random.id(), self.random.id()];
        let machine = &mut self.machines[broker];
        if let Err(error) = machine.claim(pid, fresh) {
            self.not_started(broker, &error);
            return Ok(());
        }
        let claimed = machine.entry.as_ref().map(|entry| &entry.claimed);
        let is_sole =
            self.options.founder_count == 1 && broker == 0 && !self.controller.has_brokers();
        if !is_sole && claimed.is_some_and(|it| it.initial_membership().is_none() && !it.is_alone())
        {
            self.agenda.add(self.now + self.random.below(ROUND), Event::Form { broker, pid });
            return Ok(());
        }
        self.enter(broker, pid)
    }

    /// Somebody copies a directory to a broker's disk that no metadata speaks of. It has to stay.
    fn leave_orphan(&mut self, broker: usize) {
        let topic = self.random.id();
        let key = PartitionKey { topic, partition: 0 };
        let storage = &self.machines[broker].storage;
        let parent = Path::new(DATA).join("partitions");
        let created = storage.create_dir(&parent.join(key.to_string()));
        if created.is_ok() && storage.sync_dir(&parent).is_ok() {
            self.invariants.deletion.own(broker, key);
        }
    }

    /// The disk belongs to the cluster: the process takes part in it.
    fn enter(&mut self, broker: usize, pid: u64) -> Checked {
        match self.machines[broker].enter(&self.setting) {
            Ok(()) => self.started(broker, pid),
            Err(error) => {
                self.not_started(broker, &error);
                Ok(())
            }
        }
    }

    /// One round of dials of a broker that belongs to no cluster yet.
    pub(crate) fn form(&mut self, broker: usize, pid: u64) -> Checked {
        let Some(entry) = self.machines[broker].entry.as_ref().filter(|it| it.pid == pid) else {
            return Ok(());
        };
        let own = entry.introduction.clone();
        let founders = self.options.founder_count;
        let was_founder =
            self.invariants.known_voters.has_other_directory(node(broker), own.directory);
        if self.options.workload.moves
            && (broker >= founders
                || founders == 1
                || was_founder
                || self.controller.image().membership().is_some())
        {
            return self.apply(broker, pid);
        }
        let mut round = Round::new((0..founders).map(|it| node(it).0));
        for other in (0..founders).filter(|other| *other != broker) {
            let Some(it) = self.dial(broker, other) else { continue };
            let refusal = it.fits(&own, None).err();
            match round.hear(&own, (node(other).0, "there"), &it, refusal) {
                Ok(None) => {}
                Ok(Some(initial_membership)) => return self.join(broker, initial_membership),
                Err(reason) => {
                    // What only the operator can fix: the process ends and is started again.
                    self.trace.say(self.now, format_args!("{} gives up: {reason}", node(broker)));
                    self.end(broker, false, Some(ROUND));
                    return Ok(());
                }
            }
        }
        if let Some(initial_membership) = round.agreed(&own) {
            return self.join(broker, initial_membership);
        }
        if let Some(entry) = &mut self.machines[broker].entry {
            entry.introduction.tell_found(round.into_found());
        }
        self.agenda.add(self.now + ROUND, Event::Form { broker, pid });
        Ok(())
    }

    /// Asks some broker for admission, and looks at the answer.
    fn apply(&mut self, broker: usize, pid: u64) -> Checked {
        self.agenda.add(self.now + ROUND, Event::Form { broker, pid });
        let cluster = self.machines.iter().find_map(|it| it.identity).map(|it| it.cluster_id);
        let (Some(entry), Some(cluster)) = (&mut self.machines[broker].entry, cluster) else {
            return Ok(());
        };
        match entry.admission.as_ref().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => Ok(()),
            Some(Ok(Ok(Answer::Admitted(Ok(membership))))) => {
                let recorded = record_admission(&mut entry.claimed, cluster, &membership);
                self.trace
                    .say(self.now, format_args!("{} is admitted: {membership:?}", node(broker)));
                if self.machines[broker].put_aside.is_some() {
                    self.forget_disk(broker);
                }
                match recorded {
                    Ok(()) => return self.enter(broker, pid),
                    Err(error) => self.not_started(broker, &error),
                }
                Ok(())
            }
            _ => {
                let (number, directory) = (node(broker).0, entry.claimed.directory().to_string());
                let admit = Admit {
                    number: Some(number),
                    directory,
                    address: number.to_string(),
                    only_replaces: false,
                };
                let (request, answer) = ControllerRequest::new(Ask::Admit(admit));
                entry.admission = Some(answer);
                self.hand_in(request);
                Ok(())
            }
        }
    }

    /// What answers at another broker's address.
    fn dial(&mut self, from: usize, to: usize) -> Option<Introduction> {
        let now = self.now;
        let arrives = |world: &mut World, from, to| {
            world.network.arrivals(from, to, now, &mut world.random)[0].is_some()
        };
        let machine = &self.machines[to];
        let it = machine.introduction().filter(|_| machine.paused_until <= now).cloned()?;
        (arrives(self, from, to) && arrives(self, to, from)).then_some(it)
    }

    /// The broker becomes, durably, a part of the cluster.
    fn join(&mut self, broker: usize, mut initial_membership: InitialMembership) -> Checked {
        let Some(entry) = &mut self.machines[broker].entry else { return Ok(()) };
        if is_planted(PlantedBug::UnknownIncarnationVotes) {
            let directory = entry.claimed.directory();
            let me = initial_membership.members.iter_mut().find(|it| it.node_id == node(broker).0);
            me.into_iter().for_each(|me| me.directory = directory);
        }
        let pid = entry.pid;
        self.trace.say(self.now, format_args!("{} joins {initial_membership:?}", node(broker)));
        self.invariants.known_voters.formed(node(broker), &initial_membership)?;
        match entry.claimed.join(initial_membership) {
            Ok(()) => self.enter(broker, pid),
            Err(error) => {
                self.not_started(broker, &error);
                Ok(())
            }
        }
    }
}
