//! The state of a simulation: machines, network, controller, clients and the event queue.

use std::sync::Arc;

use synod_cluster::controller::Ask;
use synod_cluster::controller::request::{Resign, ResignReason};
use synod_cluster::limits::REPLICA_TICK;
use synod_cluster::metadata::named;
use synod_cluster::state_log::set_small_log_size;
use synod_log::LogError;
use synod_log::key::PartitionKey;
use synod_log::random::Random;
use synod_paxos::{Ballot, Message, NodeId, Role};
use synod_replica::messages::ControlMessage;
use synod_replica::metadata_quorum::METADATA_KEY;
use synod_replica::partition::PartitionError;
use synod_server::simulation::{Budget, BudgetShare};

use crate::agenda::{Agenda, MS, Micros, SECOND};
use crate::bugs::bug::Bug;
use crate::checks::history::History;
use crate::checks::violation::{Checked, Violation};
use crate::cluster::controller::{Assignment, Controller};
use crate::cluster::machine::Machine;
use crate::cluster::network::Network;
use crate::cluster::process::{Input, Packet, machine_of, node};
use crate::cluster::setting::Setting;
pub(crate) use crate::event::Event;
use crate::faults::plan::Planned;
use crate::invariants::{Invariants, s15_state};
use crate::options::Options;
use crate::run::Run;
use crate::trace::Trace;
use crate::workloads::admin::Admin;
use crate::workloads::archive::Archive;
use crate::workloads::clients::{Clients, key_of};
use crate::workloads::compaction::Compaction;
use crate::workloads::groups::Groups;
use crate::workloads::kv::Kv;
use crate::workloads::mirror::Mirror;
use crate::workloads::queues::Queues;
use crate::workloads::request::Answered;
use crate::workloads::scheduled::Scheduled;
use crate::workloads::schemas::Schemas;
use crate::workloads::third_party::ThirdParty;
use crate::workloads::transactions::Transactions;

const TICK: Micros = REPLICA_TICK.as_micros() as Micros;
const HEARTBEAT: Micros = 100 * MS;
const CONTROL: Micros = 100 * MS;

/// What a turn of a broker costs, when it is slow enough for that to matter.
const TURN_COST: Micros = 20;

/// A run in progress.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) now: Micros,
    pub(crate) agenda: Agenda<Event>,
    pub(crate) options: Options,
    pub(crate) setting: Setting,
    pub(crate) random: Random,
    pub(crate) network: Network,
    pub(crate) machines: Vec<Machine>,
    pub(crate) controller: Controller,
    pub(crate) clients: Clients,
    pub(crate) admin: Admin,
    pub(crate) groups: Groups,
    pub(crate) transactions: Transactions,
    pub(crate) third_party: ThirdParty,
    pub(crate) compaction: Compaction,
    pub(crate) kv: Kv,
    pub(crate) schemas: Schemas,
    pub(crate) queues: Queues,
    pub(crate) scheduled: Scheduled,
    pub(crate) mirror: Mirror,
    pub(crate) archive: Archive,
    pub(crate) history: History,
    pub(crate) invariants: Invariants,
    pub(crate) faults: Vec<Planned>,
    pub(crate) trace: Trace,
    /// Up to where each replica's decided log was looked at, in this run of its broker.
    pub(crate) seen: std::collections::BTreeMap<(usize, PartitionKey), u64>,
    /// Partitions of which something decided could not be looked at once.
    pub(crate) unseen: std::collections::BTreeSet<PartitionKey>,
    pub(crate) event_count: u64,
    pub(crate) last_pid: u64,
    /// Faults that struck.
    pub(crate) fault_count: u32,
    /// The round of each partition when everything healed.
    pub(crate) rounds_at_heal: std::collections::BTreeMap<PartitionKey, u32>,
    /// When everything healed.
    pub(crate) healed_at: Option<Micros>,
    pub(crate) is_over: bool,
}

impl World {
    pub(crate) fn new(run: &Run) -> World {
        World::of(run.seed, run.options(), run.faults(), run.bug, run.printed)
    }

    /// A run of these options, in which these faults strike.
    pub(crate) fn of(
        seed: u64,
        options: Options,
        faults: Vec<Planned>,
        bug: Option<Bug>,
        printed: bool,
    ) -> World {
        set_small_log_size(options.small_log_size);
        let setting = Setting::new(&options, bug);
        let mut random = Random::of(seed, 3);
        let count = options.broker_count;
        let machines = (0..count).map(|broker| Machine::new(broker, random.next())).collect();
        let mut world = World {
            now: 0,
            agenda: Agenda::default(),
            network: Network::of(&options),
            clients: Clients::new(&options, &mut random),
            admin: Admin::default(),
            groups: Groups::default(),
            transactions: Transactions::new(seed),
            third_party: ThirdParty::new(seed),
            compaction: Compaction::new(seed),
            kv: Kv::new(seed),
            schemas: Schemas::new(seed),
            queues: Queues::new(seed, options.workload.regions),
            scheduled: Scheduled::new(seed),
            mirror: Mirror::new(seed, options.horizon),
            archive: Archive::new(seed),
            options,
            setting,
            random,
            machines,
            controller: Controller::default(),
            history: History::default(),
            invariants: Invariants::default(),
            faults,
            trace: Trace::new(printed),
            seen: std::collections::BTreeMap::new(),
            unseen: std::collections::BTreeSet::new(),
            event_count: 0,
            last_pid: 0,
            fault_count: 0,
            rounds_at_heal: std::collections::BTreeMap::new(),
            healed_at: None,
            is_over: false,
        };
        world.begin();
        world
    }

    fn begin(&mut self) {
        let count = self.options.broker_count;
        if self.options.workload.is_scripted() {
            for index in 0..self.options.partition_count {
                let first = self.random.index(count);
                let voters = (0..self.options.replica_count).map(|i| node((first + i) % count));
                self.controller.assign(key_of(index as u32), voters.collect());
            }
        } else if !self.options.is_restored {
            self.agenda.add(50 * MS, Event::Administer);
        }
        for broker in 0..count {
            let at = self.random.below(if broker < self.options.founder_count {
                20 * MS
            } else {
                2 * SECOND
            });
            self.agenda.add(at, Event::Start { broker });
        }
        for (index, planned) in self.faults.iter().enumerate() {
            self.agenda.add(planned.at, Event::Fault(index));
        }
        for producer in 0..self.options.load.producer_count {
            self.agenda.add(self.random.below(100 * MS), Event::Send(producer));
        }
        for consumer in 0..self.options.load.consumer_count {
            self.agenda.add(self.random.below(100 * MS), Event::Fetch(consumer));
        }
        if self.options.trims {
            self.agenda.add(self.random.below(SECOND), Event::Trim);
        }
        if self.options.workload.is_scripted() {
            self.agenda.add(self.random.below(CONTROL), Event::Control);
        }
        self.agenda.add(self.options.horizon, Event::Heal);
    }

    /// Everything that happened and all that it left on the disks, as one number.
    pub(crate) fn trace_hash(&mut self) -> u64 {
        for machine in &self.machines {
            self.trace.note(machine.storage.state_hash());
        }
        self.trace.hash()
    }

    /// Lets the next event happen.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub(crate) fn step(&mut self) -> Checked {
        let Some((at, event)) = self.agenda.next() else {
            return Err(Violation::new("simulator", "nothing is going to happen"));
        };
        if self.agenda.len() > 20_000 * self.machines.len() {
            return Err(Violation::new("liveness", "messages multiply without end"));
        }
        self.now = at;
        self.event_count += 1;
        self.trace.note(at);
        self.happen(event)
    }

    fn happen(&mut self, event: Event) -> Checked {
        match event {
            Event::Input { broker, pid, input } => self.arrive(broker, pid, input)?,
            Event::Replay { broker, route, packet } if self.healed_at.is_none() => {
                self.arrive(broker, None, Input::Packet(route, packet))?;
            }
            Event::Replay { .. } => {}
            Event::Wake { broker } => self.wake(broker)?,
            Event::Start { broker } => self.start(broker)?,
            Event::Form { broker, pid } => self.form(broker, pid)?,
            Event::Administer => self.run_archive().map(|()| self.administer())?,
            Event::Tick { broker, pid } => self.tick(broker, pid)?,
            Event::Heartbeat { broker, pid } => self.heartbeat(broker, pid),
            Event::Control => self.control(),
            Event::Fault(index) => self.strike(self.faults[index].fault.clone()),
            Event::Undo(undo) => self.undo(undo),
            Event::Outdated { broker, pid, start } => self.give_way(broker, pid, start),
            Event::Send(producer) => self.send(producer),
            Event::Retry { producer, id } => self.retry(producer, id),
            Event::Answer(answered) => self.hear(&answered),
            Event::Fetch(consumer) => self.fetch(consumer)?,
            Event::Consume(member) => self.consume(member)?,
            Event::Reconcile(member) => self.send_heartbeat(member)?,
            Event::Transact(writer) => self.transact(writer),
            Event::ThirdParty(index) => self.run_third_party(index)?,
            Event::SetKeys(key, writer) => self.set_keys(key, writer),
            Event::Work(worker) => self.run_worker(worker)?,
            Event::Receive(client) => self.run_receiver(client)?,
            Event::ReadKeys(reader) => self.read_keys(reader)?,
            Event::UseKv => self.use_kv()?,
            Event::UseSchemas => self.use_schemas()?,
            Event::Mirror => self.run_mirror()?,
            Event::Store(request) => self.serve_store(*request)?,
            Event::Trim => self.trim(),
            Event::Heal => self.heal_once_moved(),
            Event::CheckLiveness => self.check_liveness()?,
        }
        Ok(())
    }

    // ---- a broker's events -------------------------------------------------------------------

    fn arrive(&mut self, broker: usize, pid: Option<u64>, input: Input) -> Checked {
        if let Input::Packet((from, to), _) = &input
            && (*to != self.machines[broker].id || self.is_refused(machine_of(from.0), broker))
        {
            return Ok(());
        }
        let machine = &mut self.machines[broker];
        let current = machine.process.as_ref().map(|process| process.pid);
        if current.is_none() || pid.is_some_and(|pid| Some(pid) != current) {
            if let Input::Produce(produce) = input {
                // Nobody listens.
                let at = self.now + self.random.range(100, 1_000);
                self.agenda.add(at, Event::Answer(Answered { produce, outcome: None }));
            }
            return Ok(());
        }
        if let (Input::Job(_) | Input::Journal, Some(process)) = (&input, &mut machine.process) {
            if machine.hung_until > self.now {
                process.blocked_since_ms.get_or_insert(self.now / MS);
                self.agenda.add(self.now + TICK, Event::Input { broker, pid, input });
                return Ok(());
            }
            process.blocked_since_ms = None;
        }
        let ready_at = machine.paused_until.max(machine.busy_until);
        if ready_at > self.now || !machine.inbox.is_empty() {
            machine.inbox.push_back(input);
            if !machine.will_wake {
                machine.will_wake = true;
                self.agenda.add(ready_at.max(self.now), Event::Wake { broker });
            }
            return Ok(());
        }
        self.turn(broker, vec![input])
    }

    fn wake(&mut self, broker: usize) -> Checked {
        let machine = &mut self.machines[broker];
        machine.will_wake = false;
        let ready_at = machine.paused_until.max(machine.busy_until);
        if !machine.inbox.is_empty() && ready_at > self.now {
            machine.will_wake = true;
            self.agenda.add(ready_at, Event::Wake { broker });
            return Ok(());
        }
        while let Some(inputs) = self.machines[broker].next_inputs() {
            self.turn(broker, inputs)?;
        }
        Ok(())
    }

    /// One turn of a broker's loop: handles all inputs, then starts what they ask for.
    pub(crate) fn turn(&mut self, broker: usize, inputs: Vec<Input>) -> Checked {
        let time = self.read_clock(broker, inputs.iter().any(|it| matches!(it, Input::Tick(_))));
        let now = self.now;
        let machine = &mut self.machines[broker];
        let slowness = machine.slowness(now);
        if matches!(inputs.first(), Some(Input::Tick(_))) {
            // It may close a replica that had not quite ended before.
            machine.note_held();
            if self.options.drops_page_cache {
                machine.storage.drop_page_cache();
            }
        }
        let Some(process) = &mut machine.process else { return Ok(()) };
        process.meter.now = now;
        process.meter.is_limited = machine.disk_bandwidth.is_limited(now);
        let count = inputs.len() as u64;
        let mut inputs = inputs.into_iter();
        let handled = inputs.try_for_each(|input| process.handle(input, time));
        let concluded = handled.and_then(|()| process.conclude(time));
        // A device without power answers no read.
        let can_read = self.options.replica_count > 1 && machine.storage.is_powered();
        let is_broken = can_read && process.shard.has_broken_state();
        if is_broken || matches!(concluded, Err(PartitionError::State(_))) {
            let text = format!("{}: a decided log cannot be replayed: {concluded:?}", node(broker));
            return Err(Violation::new(s15_state::NAME, text));
        }
        if let Err(PartitionError::Log(error @ LogError::ResourceExhausted { .. })) = &concluded {
            let text = format!("{} ends: {error}", node(broker));
            return Err(Violation::new("a full disk ends no broker", text));
        }
        if let Err(error) = concluded {
            let reason = error.to_string();
            self.trace.say(now, format_args!("n{} ends: {reason}", broker + 1));
            self.observe(broker, true)?;
            self.abort(broker, &reason);
            return Ok(());
        }
        self.observe_all_begun(broker)?;
        self.observe(broker, false)?;
        let machine = &mut self.machines[broker];
        for key in machine.stopped() {
            self.invariants.corruption.note_unfinished(node(broker), key);
        }
        if slowness > 1 {
            machine.busy_until = now + count * TURN_COST * slowness;
        }
        self.flush(broker)
    }

    /// Starts writes and sends what a turn left.
    pub(crate) fn flush(&mut self, broker: usize) -> Checked {
        let now = self.now;
        let machine = &mut self.machines[broker];
        let factor = machine.disk_factor(now);
        let Some(process) = &mut machine.process else { return Ok(()) };
        let pid = process.pid;
        let flushed = process.flush(now);
        let (sync, background) = (self.options.device.sync, self.options.device.background);
        let mut add = |at, input| {
            self.agenda.add(at, Event::Input { broker, pid: Some(pid), input });
        };
        for (job, size) in flushed.syncs {
            let written = machine.disk_bandwidth.pass(size, now);
            add(written + self.random.range(sync.0, sync.1) * factor, Input::Job(job));
        }
        // A tight run sends 2 KB where a broker sends 4 MiB. With equally long reads, its disk
        // would need minutes for the backlog of a few seconds. Paced reads stay long, so that the
        // liveness check notices if clients wait for them.
        let are_reads_short = self.options.tuning.tight && self.healed_at.is_some();
        for (job, is_read) in flushed.background {
            let (min, max) = if is_read && are_reads_short { (TURN_COST, MS) } else { background };
            // What a slow disk began has to end soon after it is healed.
            let took = self.random.range(min, max) * factor;
            add(now + took.min(SECOND), Input::Job(job));
        }
        for job in flushed.cached_reads {
            add(now + self.random.range(TURN_COST, MS), Input::Job(job));
        }
        if flushed.journal_began {
            let written = machine.disk_bandwidth.pass(0, now);
            add(written + self.random.range(sync.0, sync.1) * factor, Input::Journal);
        }
        if let Some(due) = flushed.lazy_due {
            add(due.max(now), Input::LazyMarks);
        }
        if flushed.more && !std::mem::replace(&mut process.is_turn_due, self.options.is_lean) {
            add(now + TURN_COST, Input::More);
        }
        for (to, messages) in flushed.packets {
            for message in &messages {
                self.check_sent(broker, machine_of(to.0), message.key, &message.message)?;
            }
            self.post(broker, to, Packet::Messages(messages));
        }
        for (to, messages) in flushed.control {
            for message in &messages {
                if let ControlMessage::Partition(it) = message {
                    self.check_sent(broker, machine_of(to.0), it.key, &it.message)?;
                } else if let ControlMessage::Candidacy { prepare, .. } = message {
                    self.check_sent(
                        broker,
                        machine_of(to.0),
                        METADATA_KEY,
                        &Message::Prepare(prepare.clone()),
                    )?;
                }
            }
            self.post(broker, to, Packet::Control(messages));
        }
        for (to, message) in flushed.calls {
            self.post(broker, to, Packet::Call(message));
        }
        for ask in flushed.requests {
            self.hear_resignation(broker, &ask);
        }
        self.send_store_requests();
        if self.options.has_invariants() {
            self.check_markers(broker, flushed.ended)?;
        }
        for answered in flushed.answers {
            self.answer(answered)?;
        }
        for (key, round, start) in flushed.deleted {
            self.observe_deletion(key, round, start);
        }
        Ok(())
    }

    fn check_sent(
        &mut self,
        broker: usize,
        to: usize,
        key: PartitionKey,
        message: &Message,
    ) -> Checked {
        if !self.options.has_invariants() {
            return Ok(());
        }
        let is_copy = self.machines[broker].put_aside.is_some() && self.are_acquainted(broker, to);
        let Some(process) = &self.machines[broker].process else { return Ok(()) };
        let journaled = process.journal.partition(key);
        self.invariants.state.check_version(journaled.decided_end > 0, &journaled)?;
        let (from, to) = (broker + 1, to + 1);
        self.trace.say(self.now, format_args!("n{from}>n{to} {} {message:?}", named(key)));
        self.trace.note(u64::from(message.ballot().round) << 8 | broker as u64);
        self.trace.note(message.batches().last().map_or(0, |batch| batch.end));
        if let Some(from) = process.introduction() {
            self.invariants.known_voters.sent(node(broker), from, is_copy, message)?;
        }
        self.invariants.persisted_promises.sent(node(broker), key, message, journaled)
    }

    /// Gives a packet to the network.
    pub(crate) fn post(&mut self, from: usize, to: NodeId, mut packet: Packet) {
        let (route, to) = ((self.machines[from].id, to), machine_of(to.0));
        if !self.are_acquainted(from, to) {
            return;
        }
        let Some(sent) = self.network.transmit(from, to, &packet, self.now) else { return };
        let [first, again] = self.network.arrivals(from, to, self.now, &mut self.random);
        if self.options.tls && first.is_some() {
            packet = self.network.through_tls(from, to, packet);
        }
        // A call is sent once, over one connection.
        if let Some(at) = again.filter(|_| !matches!(packet, Packet::Call(_))) {
            self.agenda.add(at, Event::Replay { broker: to, route, packet: packet.clone() });
        }
        if let Some(mut at) = first.map(|at| at.max(sent)) {
            // Calls have a connection of their own, which may stall while replication goes on.
            if let Packet::Call(message) = &packet {
                at += self.way();
                if let Some(delay) = self.marker_repeat_delay(message) {
                    let again = Event::Replay { broker: to, route, packet: packet.clone() };
                    self.agenda.add(at + delay, again);
                }
            }
            let input = Input::Packet(route, packet);
            self.agenda.add(at, Event::Input { broker: to, pid: None, input });
        }
    }

    fn tick(&mut self, broker: usize, pid: u64) -> Checked {
        if self.pid(broker) != Some(pid) {
            return Ok(());
        }
        self.agenda.add(self.now + TICK, Event::Tick { broker, pid });
        // A process that does not run misses ticks; they do not pile up.
        let machine = &self.machines[broker];
        if machine.paused_until > self.now || machine.inbox.len() > 1_000 {
            return Ok(());
        }
        self.arrive(broker, Some(pid), Input::Tick(self.surroundings(broker)))
    }

    fn heartbeat(&mut self, broker: usize, pid: u64) {
        if self.pid(broker) != Some(pid) {
            return;
        }
        self.agenda.add(self.now + HEARTBEAT, Event::Heartbeat { broker, pid });
        if self.machines[broker].paused_until > self.now {
            return;
        }
        for to in (0..self.machines.len()).filter(|to| *to != broker) {
            self.post(broker, node(to), Packet::Heartbeat);
        }
    }

    pub(crate) fn pid(&self, broker: usize) -> Option<u64> {
        self.machines[broker].process.as_ref().map(|process| process.pid)
    }

    // ---- the controller ----------------------------------------------------------------------

    fn control(&mut self) {
        self.agenda.add(self.now + CONTROL, Event::Control);
        let (machines, network, now) = (&self.machines, &self.network, self.now);
        let can_lead = |a: &Assignment, node| can_lead(machines, network, now, a, node);
        self.controller.check(now, can_lead, &mut self.random);
        for (_, assignment) in self.controller.assignments() {
            self.trace.note(u64::from(assignment.ballot.round));
        }
        // As brokers that tail the metadata would, all hear of all leader assignments, sooner or
        // later.
        let keys: Vec<PartitionKey> = self.controller.assignments().map(|(key, _)| key).collect();
        for key in keys {
            self.tell_of(key);
        }
    }

    /// Tells the brokers of a partition who leads it.
    pub(crate) fn tell_of(&mut self, key: PartitionKey) {
        let Some(assignment) = self.controller.get(key).cloned() else { return };
        for voter in &assignment.voters {
            let at = self.now + self.random.range(500, 20 * MS);
            let Ballot { round, node } = assignment.ballot;
            let input = Input::AssignLeader(key, node, round);
            self.agenda.add(at, Event::Input { broker: machine_of(voter.0), pid: None, input });
        }
    }

    /// Brokers tell the script of leader assignments that they cannot follow.
    fn hear_resignation(&mut self, broker: usize, ask: &Ask) {
        let Ask::Resign(Resign { partitions, .. }) = ask else { return };
        for (topic, partition, round, reason) in partitions {
            let (machines, network, now) = (&self.machines, &self.network, self.now);
            let can_lead = |a: &Assignment, node| can_lead(machines, network, now, a, node);
            let key = topic.partition(*partition);
            self.trace.say(now, format_args!("n{} resigns {key} {round}: {reason:?}", broker + 1));
            let promised = match reason {
                ResignReason::Stale { promised_round } => *promised_round,
                _ => 0,
            };
            let random = &mut self.random;
            if self.controller.resigned(key, *round, promised, now, can_lead, random) {
                self.tell_of(key);
            }
        }
    }
}

/// Whether a replica is up and reaches a majority of its partition's replicas, as seen from above.
fn can_lead(
    machines: &[Machine],
    network: &Network,
    now: Micros,
    assignment: &Assignment,
    candidate: NodeId,
) -> bool {
    let works = |broker: usize| {
        let machine: &Machine = &machines[broker];
        machine.is_up() && machine.paused_until <= now && machine.put_aside.is_none()
    };
    let broker = machine_of(candidate.0);
    let reached = |other: NodeId| {
        let other = machine_of(other.0);
        works(other) && network.connects(broker, other)
    };
    works(broker) && assignment.set().is_quorum(reached)
}

/// The share of the request budget that simulated requests hold.
pub(crate) fn budget_share() -> Arc<BudgetShare> {
    use futures_util::FutureExt as _;
    let share = Budget::new(1).take(1).now_or_never();
    Arc::new(share.unwrap_or_else(|| unreachable!("nobody else takes of it")))
}

/// Whether a replica leads and serves.
pub(crate) fn is_ready(role: Role) -> bool {
    matches!(role, Role::Leader { ready: true, .. })
}
