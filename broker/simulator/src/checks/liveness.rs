//! Liveness check: after all faults end, the cluster must make progress again.

use bytes::Bytes;
use synod_cluster::controller::FIRST_ROUND;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;
use synod_replica::metadata_quorum::METADATA_KEY;

use crate::agenda::{MS, Micros, SECOND};
use crate::checks::violation::{Checked, Violation, demand};
use crate::cluster::process::{machine_of, node};
use crate::invariants::{s05_acked, s06_prefixes, s11_transactions, s16_definite, s23_compaction};
use crate::workloads::archive::is_restored;
use crate::workloads::clients::key_of;
use crate::workloads::compaction::is_compacted;
use crate::workloads::mirror::is_mirrored;
use crate::workloads::queues::is_of_queues;
use crate::workloads::scheduled::is_of_schedules;
use crate::workloads::transactions::is_transacted;
use crate::world::{Event, World, is_ready};

/// A leader and an acked probe have to be there after this long.
const PROBE_LIMIT: Micros = 2 * SECOND;

/// The same where something corrupt has to be repaired first, or more replicas than a majority have
/// to catch up.
const REPAIR_LIMIT: Micros = 10 * SECOND;

/// What both take longer across regions: fifteen of the longest round trips.
const DISTANCE_LIMIT: Micros = 3 * SECOND;

/// All replicas are equal after this long, once it is known what is corrupt.
const EQUAL_LIMIT: Micros = 60 * SECOND;

/// The heal of all but the network waits this long for a first move.
const MOVE_LIMIT: Micros = 10 * SECOND;

/// Within this time a segment of each replica is scrubbed.
const SCRUB: Micros = 100 * MS;

/// New rounds of a partition for each fault.
const MOST_ROUNDS: u32 = 3;

const NAME_ROUNDS: &str = "liveness: few rounds";
const NAME_STEADY: &str = "liveness: no leader changes without a fault";
const NAME_PROBE: &str = "liveness: an acked probe";
const NAME_EQUAL: &str = "liveness: equal replicas";

impl World {
    /// Heals, unless the operator has yet to bring a move about and still has time for it.
    pub(crate) fn heal_once_moved(&mut self) {
        let is_owed =
            self.options.workload.moves && !self.controller.has_moved(self.machines.len());
        if is_owed && self.now - self.options.horizon < MOVE_LIMIT {
            // Where much is lost, a cluster may not even have formed.
            self.network.heal(self.now);
            self.agenda.add(self.now + 100 * MS, Event::Heal);
        } else {
            self.heal();
        }
    }

    /// No more faults; everything that is broken is put right from outside.
    pub(crate) fn heal(&mut self) {
        self.trace.say(self.now, format_args!("heal"));
        self.healed_at = Some(self.now);
        self.rounds_at_heal = self.undisturbed_rounds().collect();
        self.network.heal(self.now);
        self.controller.heal(self.now);
        for broker in 0..self.machines.len() {
            self.return_disk(broker);
            let machine = &mut self.machines[broker];
            machine.paused_until = machine.paused_until.min(self.now);
            machine.busy_until = machine.busy_until.min(self.now);
            machine.hung_until = 0;
            machine.slow = (1, 0);
            machine.slow_disk = (1, 0);
            machine.disk_bandwidth = Default::default();
            machine.storage.set_capacity(None);
            if !machine.power_off {
                machine.storage.clear_faults();
            } else {
                self.end(broker, true, None);
            }
            if !self.machines[broker].is_up() {
                self.restore_wal(broker);
                self.agenda.add(self.now + 10 * MS, Event::Start { broker });
            } else {
                self.agenda.add(self.now, Event::Wake { broker });
            }
        }
        for partition in 0..self.options.partition_count as u32 {
            let probe = self.clients.add_probe(key_of(partition));
            self.agenda.add(self.now + 50 * MS, Event::Send(probe));
        }
        self.agenda.add(self.now + 100 * MS, Event::CheckLiveness);
    }

    /// Looks whether what has to come after the heal has come.
    pub(crate) fn check_liveness(&mut self) -> Checked {
        let since = self.now - self.healed_at.unwrap_or(self.now);
        let acked = self.clients.probes.values().all(Option::is_some);
        if !acked {
            let corrupted =
                self.partition_keys().chain([METADATA_KEY]).any(|key| self.is_corrupt(key));
            let enough = match self.options.replica_count as u32 {
                // One of two goes on alone; the other may have to be copied again.
                2 if self.options.workload.moves => 1,
                count => count / 2 + 1,
            };
            let awaits_more = self.options.tuning.min_in_sync > enough;
            // A topic may have to be restored first.
            let takes_longer = corrupted || awaits_more || self.options.workload.undeletes;
            let limit = if takes_longer { REPAIR_LIMIT } else { PROBE_LIMIT };
            let distance = if self.options.workload.regions { DISTANCE_LIMIT } else { 0 };
            demand(NAME_PROBE, since <= limit + distance, || self.describe())?;
            // Who lags catches up only where the load leaves capacity, and a majority that keeps up
            // lets it go on.
            self.clients.quiet |= since > PROBE_LIMIT;
            self.agenda.add(self.now + 100 * MS, Event::CheckLiveness);
            return Ok(());
        }
        self.clients.quiet = true;
        let are_done = self.clients.are_done()
            && self.transactions.are_done()
            && self.kv.is_done()
            && self.schemas.is_done();
        let have_written =
            [&self.compaction.writers, &self.queues.writers, &self.scheduled.writers]
                .iter()
                .all(|it| it.is_done());
        let is_calm = are_done && have_written && self.third_party.are_done() && self.are_equal();
        let drained = match is_calm {
            true => {
                let delivered = self
                    .invariants
                    .schedules
                    .check_delivered()
                    .and(self.check_directories_are_removed())
                    .and(self.check_archive_is_settled());
                self.check_queues_are_drained().and(delivered).and(self.check_mirror_is_promoted())
            }
            false => Ok(()),
        };
        if is_calm && drained.is_ok() {
            self.trace.say(self.now, format_args!("all replicas are equal"));
            self.is_over = true;
            return self.check_end().and_then(|()| self.check_restores());
        }
        let is_late = since > EQUAL_LIMIT && since > EQUAL_LIMIT + self.scrub_time();
        if is_late {
            drained?;
        }
        demand(NAME_EQUAL, !is_late, || self.describe())?;
        self.agenda.add(self.now + 250 * MS, Event::CheckLiveness);
        Ok(())
    }

    fn partition_keys(&self) -> impl Iterator<Item = PartitionKey> + '_ {
        self.controller.assignments().map(|(key, _)| key)
    }

    fn is_corrupt(&self, key: PartitionKey) -> bool {
        self.invariants.corruption.count(key) > 0
    }

    /// How long it takes until the scrub has seen every segment of what is corrupt, one after the
    /// other: a replica knows no earlier that it has to be repaired.
    fn scrub_time(&self) -> Micros {
        let corrupted =
            self.partition_keys().chain([METADATA_KEY]).filter(|key| self.is_corrupt(*key));
        let replicas = corrupted.flat_map(|key| {
            let processes = self.machines.iter().filter_map(|machine| machine.process.as_ref());
            processes.filter_map(move |process| Some((process, process.replica(key)?)))
        });
        let segments = replicas.map(|(process, replica)| {
            let files = process.data_dir.storage().list(replica.log().dir()).unwrap_or_default();
            files.iter().filter(|file| file.name.ends_with(".log")).count()
        });
        segments.max().unwrap_or(0) as Micros * SCRUB
    }

    /// All partitions and the metadata group, with their replicas.
    fn replicated(&self) -> Vec<(PartitionKey, Vec<NodeId>)> {
        let assignments = self.controller.assignments();
        let mut all: Vec<_> = assignments.map(|(key, a)| (key, a.voters.clone())).collect();
        if !self.options.workload.is_scripted() {
            all.push((METADATA_KEY, (0..self.machines.len()).map(node).collect()));
        }
        all
    }

    /// Whether every replica holds and has decided the same, everything there is.
    fn are_equal(&self) -> bool {
        !self.controller.is_moving()
            && self.replicated().into_iter().all(|(key, voters)| {
                let decided = self.invariants.decided.end(key);
                let mut leads = false;
                let complete = voters.iter().all(|voter| {
                    let broker = machine_of(voter.0);
                    let partition = self.machines[broker].process.as_ref();
                    let Some(partition) = partition.and_then(|p| p.replica(key)) else {
                        return false;
                    };
                    leads |= is_ready(partition.role());
                    let log = partition.log();
                    let whole = self.bytes_of(broker, key, log.start(), decided).is_ok();
                    let compaction = self.controller.compaction_end(key);
                    let is_compacted = log.compacted_end() >= compaction;
                    let is_durable = log.durable_end() == decided;
                    partition.decided_end() == decided && is_durable && whole && is_compacted
                });
                let processes = self.machines.iter().filter_map(|it| it.process.as_ref());
                let holders = processes.filter(|process| process.replica(key).is_some()).count();
                complete && leads && holders == voters.len()
            })
    }

    /// A replica's bytes of `[from, end)`.
    pub(crate) fn bytes_of(
        &self,
        broker: usize,
        key: PartitionKey,
        from: u64,
        end: u64,
    ) -> Result<Bytes, Violation> {
        let process = self.machines[broker].process.as_ref();
        let Some(partition) = process.and_then(|process| process.replica(key)) else {
            return Err(Violation::new(NAME_EQUAL, format!("{} is down", node(broker))));
        };
        let view = partition.view().log();
        let mut bytes = Vec::new();
        let mut from = from;
        if let Some(archived) =
            partition.view().archived().filter(|_| partition.view().reader().is_remote(from))
        {
            bytes.extend(
                self.invariants.archive.objects.read(archived.root.as_ref(), from..view.start())?,
            );
            from = view.start();
        }
        while from < end {
            let slice = view.read(from, 1 << 20, true, end).map_err(|error| {
                Violation::new(NAME_EQUAL, format!("{} of {key}: {error}", node(broker)))
            })?;
            demand(NAME_EQUAL, !slice.is_empty(), || {
                format!("{} of {key} has a gap at {from}", node(broker))
            })?;
            from = slice.next_offset;
            slice.batches.iter().for_each(|part| bytes.extend_from_slice(part));
        }
        Ok(bytes.into())
    }

    /// A removal that began on a slow disk may end after the replicas are equal.
    fn check_directories_are_removed(&self) -> Checked {
        for broker in 0..self.machines.len() {
            let process = self.machines[broker].process.as_ref();
            let found = process.and_then(|process| process.data_dir.partitions().ok());
            self.invariants.deletion.check_end(broker, &found.unwrap_or_default())?;
        }
        Ok(())
    }

    /// What can only be known at the end.
    fn check_end(&self) -> Checked {
        for (key, voters) in self.replicated() {
            if is_restored(key) {
                continue;
            }
            if is_compacted(key) {
                self.check_compaction(key, &voters)?;
                continue;
            }
            let decided = self.invariants.decided.end(key);
            let starts = voters.iter().filter_map(|voter| {
                let process = self.machines[machine_of(voter.0)].process.as_ref()?;
                Some(process.replica(key)?.log().start())
            });
            // Followers trim by whole batches, and later.
            let start = starts.max().unwrap_or(0);
            let mut first: Option<(NodeId, Bytes)> = None;
            for voter in &voters {
                let bytes = self.bytes_of(machine_of(voter.0), key, start, decided)?;
                s06_prefixes::check_end(&self.invariants.decided, key, voter, &bytes)?;
                let bases: std::collections::BTreeSet<u64> = s06_prefixes::headers(bytes.clone())?
                    .iter()
                    .map(|header| header.base_offset())
                    .collect();
                s05_acked::check_end(&self.history, key, voter, start, |o| bases.contains(&o))?;
                self.check_producers(key, voter)?;
                match &first {
                    None => first = Some((*voter, bytes)),
                    Some((other, theirs)) => {
                        s06_prefixes::compare(key, (other, theirs), (voter, &bytes))?;
                    }
                }
            }
        }
        self.check_transactions()?;
        self.check_kv()?;
        self.check_queues()?;
        self.invariants.schedules.check_cancelled()?;
        self.check_mirror()?;
        self.check_rounds()?;
        s16_definite::check_end(&self.history)
    }

    /// Every replica of a compacted partition comes to the same values.
    fn check_compaction(&self, key: PartitionKey, voters: &[NodeId]) -> Checked {
        let end = self.invariants.decided.end(key);
        let Some(known) = self.invariants.compaction.get(&key) else { return Ok(()) };
        for voter in voters {
            let bytes = self.bytes_of(machine_of(voter.0), key, 0, end)?;
            let process = self.machines[machine_of(voter.0)].process.as_ref();
            let replica = process.and_then(|process| process.replica(key));
            let aborted = replica.map(|replica| replica.log().view().aborted_transactions(0, end));
            let mut values = s23_compaction::Values::default();
            values.read(0, [bytes], aborted.unwrap_or_default())?;
            s23_compaction::check(known, voter, end, &values)?;
        }
        Ok(())
    }

    fn check_transactions(&self) -> Checked {
        let transacted = self.replicated().into_iter().filter(|(key, _)| is_transacted(*key));
        let read = transacted.map(|(key, voters)| {
            let end = self.invariants.decided.end(key);
            Ok((key, self.bytes_of(machine_of(voters[0].0), key, 0, end)?))
        });
        let partitions: Result<Vec<_>, Violation> = read.collect();
        let (told, to_commit) = (&self.transactions.told, &self.transactions.to_commit);
        let partitions = partitions?;
        s11_transactions::check_epochs(&self.transactions.begun)?;
        self.invariants.check_deliveries(&partitions)?;
        s11_transactions::check_end(&partitions, told, to_commit)
    }

    fn check_producers(&self, key: PartitionKey, voter: &NodeId) -> Checked {
        let process = self.machines[machine_of(voter.0)].process.as_ref();
        let Some(partition) = process.and_then(|process| process.replica(key)) else {
            return Ok(());
        };
        // What was not looked at when it was decided may be missing here or there.
        let is_untracked =
            is_transacted(key) || is_of_queues(key) || is_of_schedules(key) || is_mirrored(key);
        if self.options.forgets_producers || self.unseen.contains(&key) || is_untracked {
            return Ok(());
        }
        self.invariants.producers.check_end(key, voter, partition.log().producers())
    }

    /// Few new rounds for each fault; the heal is one more.
    fn check_rounds(&self) -> Checked {
        if self.options.workload.is_scripted() {
            return Ok(());
        }
        // Where packets are lost all the time, each loss is a fault of its own.
        let is_fair = self.options.weather.loss_percent <= 1;
        let has_restarts = self.last_pid > self.machines.len() as u64;
        let is_healthy = self.fault_count == 0
            && !has_restarts
            && self.options.weather.loss_percent == 0
            && !self.options.workload.moves;
        for (key, round) in self.undisturbed_rounds() {
            let must_be_steady =
                is_healthy && !self.is_corrupt(key) && key.topic == key_of(0).topic;
            demand(NAME_STEADY, !must_be_steady || round == FIRST_ROUND, || {
                format!("{key} is in round {round}")
            })?;
            let healed = self.rounds_at_heal.get(&key).copied().unwrap_or(FIRST_ROUND);
            // Each corrupt replica is a fault, which may be found only after the heal.
            let corrupt_count = self.invariants.corruption.count(key) as u32;
            demand(NAME_ROUNDS, round <= healed + MOST_ROUNDS * corrupt_count.max(1), || {
                format!("{key} was in round {healed} when all healed, and is in {round}")
            })?;
            let most = FIRST_ROUND + MOST_ROUNDS * (corrupt_count.max(1) + self.fault_count);
            demand(NAME_ROUNDS, !is_fair || round <= most, || {
                format!("{key} is in round {round} after {} faults", self.fault_count)
            })?;
        }
        Ok(())
    }

    /// The round of each partition without those that a change of its replicas took.
    fn undisturbed_rounds(&self) -> impl Iterator<Item = (PartitionKey, u32)> + '_ {
        let rounds = self.controller.rounds().into_iter().filter(|it| !is_restored(it.0));
        rounds.map(|(key, round)| (key, round - self.invariants.state.step_count(key)))
    }

    /// One line for each replica, for the report of a failed run.
    pub(crate) fn describe(&self) -> String {
        let mut lines = vec![format!("clients: {}", self.clients.open_batches())];
        let image = self.controller.image();
        lines.extend(image.membership().map(|it| it.encode()));
        lines.extend(
            image
                .partitions()
                .filter(|(_, it)| it.change.is_some())
                .map(|(key, it)| format!("{key}: {it:?}")),
        );
        lines.extend(self.transactions.unfinished());
        lines.extend(self.third_party.unfinished().map(|it| format!("{it:?}")));
        for (key, voters) in self.replicated() {
            let decided_end = self.invariants.decided.end(key);
            let assigned = self.controller.get(key).map(|assignment| assignment.ballot);
            let compaction_end = self.controller.compaction_end(key);
            let holders = (0..self.machines.len()).filter(|it| {
                self.machines[*it].process.as_ref().is_some_and(|it| it.replica(key).is_some())
            });
            lines.push(format!(
                "{key}: assigned {assigned:?} decided {decided_end} to compact {compaction_end} \
                 open on {:?}",
                Vec::from_iter(holders.map(node))
            ));
            for voter in &voters {
                let machine = &self.machines[machine_of(voter.0)];
                let partition = machine.process.as_ref().and_then(|p| p.replica(key));
                lines.push(match partition {
                    None => format!("  {voter} down"),
                    Some(p) => {
                        let (r, log) = (p.replica(), p.log());
                        format!(
                            "  {voter} {:?} {} promised {} accepted {} log {}..{} durable {} \
                             decided {} shown {} compacted {} faulty {:?} corrupt {:?} {:?}",
                            p.role(),
                            r.ballot(),
                            r.promised(),
                            r.accepted_ballot(),
                            log.start(),
                            log.end(),
                            log.durable_end(),
                            r.decided_end(),
                            p.decided_end(),
                            log.compacted_end(),
                            r.faulty_end(),
                            log.corrupt(),
                            r.followers(),
                        )
                    }
                });
            }
        }
        lines.join("\n")
    }
}
