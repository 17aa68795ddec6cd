//! Checks a broker's replicas against the invariants after each of its turns.

use std::sync::Arc;

use synod_cluster::metadata::{BrokerId, MetadataImage, TopicId};
use synod_log::LogError;
use synod_log::key::PartitionKey;
use synod_paxos::Role;
use synod_replica::metadata_quorum::METADATA_KEY;

use crate::checks::snapshot::{Snapshot, Snapshots};
use crate::checks::violation::{Checked, Violation};
use crate::cluster::process::{Begun, Process, machine_of, node};
use crate::invariants::{Invariants, s01_one_value, s04_decided_end, s06_prefixes, s21_bounds};
use crate::workloads::archive::is_restored;
use crate::workloads::compaction::is_compacted;
use crate::workloads::groups::is_of_groups;
use crate::workloads::mirror::is_mirrored;
use crate::workloads::scheduled::{SOURCE_KEY, is_of_schedules, true_ms};
use crate::workloads::transactions::is_of_transactions;
use crate::world::World;

/// Bytes of decided batches that are looked at in one go.
const LOOK_SIZE: usize = 1 << 20;

impl World {
    /// Looks at a broker's replicas after its last turn.
    pub(crate) fn observe(&mut self, broker: usize, failed: bool) -> Checked {
        if !self.options.has_invariants() {
            self.learn(broker);
            return Ok(());
        }
        self.observe_schedules(broker)?;
        if self.is_set_back(broker) {
            return Ok(());
        }
        let machine = &mut self.machines[broker];
        let Some(process) = &mut machine.process else { return Ok(()) };
        // Without power, what a start could not read looks like a shorter log.
        let failed = failed || !machine.storage.is_powered();
        if failed {
            process.snapshots = Snapshots::default();
        }
        s01_one_value::check_none_diverged(node(broker), process.shard.replicas())?;
        let changed = process.snapshots.update(process.shard.replicas());
        let unopened = std::mem::take(&mut process.unopened);
        s21_bounds::check(node(broker), process.waiting_count())?;
        for (key, error) in unopened {
            self.trace.say(self.now, format_args!("{} cannot open {key}: {error}", node(broker)));
        }
        for snapshot in &changed {
            self.note_end(broker, snapshot, failed);
            self.observe_partition(broker, snapshot)?;
        }
        self.observe_metadata(broker)
    }

    /// The leader of a round has responded that the records before `start` are deleted.
    pub(crate) fn observe_deletion(&mut self, key: PartitionKey, round: u32, start: u64) {
        self.invariants.deleted.told(key, round, start);
        (0..self.machines.len()).for_each(|broker| self.check_again(broker, key));
        if key == SOURCE_KEY {
            self.invariants.schedules.deleted(start, true_ms(self.now));
        }
    }

    /// Whether a partition's topic is permanently deleted. Its replicas close at once, so the
    /// invariants miss their last votes and decisions.
    pub(crate) fn is_purged(&self, key: PartitionKey) -> bool {
        key != METADATA_KEY && self.controller.get(key).is_none()
    }

    /// Whether a broker runs on an older copy of its disk: what that holds counts for nothing, as
    /// long as nobody listens to it.
    fn is_set_back(&self, broker: usize) -> bool {
        !self.options.workload.is_scripted() && self.machines[broker].put_aside.is_some()
    }

    /// Looks at the replicas that have begun, before anything else of them is noted.
    pub(crate) fn observe_all_begun(&mut self, broker: usize) -> Checked {
        if self.is_set_back(broker) || !self.options.has_invariants() {
            return Ok(());
        }
        let Some(process) = &mut self.machines[broker].process else { return Ok(()) };
        let all = std::mem::take(&mut process.begun);
        all.iter().try_for_each(|begun| self.observe_begun(broker, begun))
    }

    /// A replica has begun with what it found on its disk.
    fn observe_begun(&mut self, broker: usize, begun: &Begun) -> Checked {
        let Begun { key, durable } = begun;
        let id = node(broker);
        self.check_again(broker, *key);
        self.trace.say(self.now, format_args!("{id} begins {key} with {durable:?}"));
        // A device without power answers no read, and makes nothing durable that follows from that.
        if !self.machines[broker].storage.is_powered() {
            return Ok(());
        }
        let machine = &self.machines[broker];
        // One that takes itself for faulty begins with nothing at each start until it is repaired.
        let open = machine.process.as_ref().filter(|it| it.replica(*key).is_some());
        let image = open.filter(|_| durable.faulty_end.is_none()).map(Process::image);
        let has_it = |image: &Arc<MetadataImage>| {
            let entry = image.partition(TopicId::of(*key), key.partition);
            entry.is_some_and(|it| it.is_hosted_by(BrokerId(machine.id.0)))
        };
        let back_at = image.filter(has_it).map_or(0, |it| it.end());
        if durable.log_end == 0 && self.invariants.state.restarts((machine.id, *key), back_at) {
            // If the broker died before the journal forgot the replica, it takes that for corrupt.
            self.invariants.persisted_promises.forget(id, *key);
            self.invariants.corruption.forget(id, *key);
            self.invariants.deletion.own(broker, *key);
            self.seen.remove(&(broker, *key));
            return Ok(());
        }
        let corrupted = self.invariants.corruption.is_corrupt(id, *key);
        self.invariants.persisted_promises.recovered(id, *key, durable, corrupted)?;
        self.invariants.deletion.own(broker, *key);
        self.invariants.corruption.recovered(id, *key, durable)?;
        self.seen.remove(&(broker, *key));
        Ok(())
    }

    /// What a broker made of the metadata log, and which directories that left it, if it is news.
    fn observe_metadata(&mut self, broker: usize) -> Checked {
        let id = self.machines[broker].id;
        let Some(process) = &mut self.machines[broker].process else { return Ok(()) };
        let image = process.image();
        let seen_end = std::mem::replace(&mut process.observed_end, image.end());
        if process.introduction().is_none() || seen_end == image.end() {
            return Ok(());
        }
        let is_known = self.invariants.state.end() >= image.end();
        if is_known || !self.unseen.contains(&METADATA_KEY) {
            self.invariants.state.check(node(broker), &image)?;
        }
        if self.invariants.state.end() >= image.end()
            && let Ok(found) = process.data_dir.partitions()
        {
            let Invariants { deletion, state, .. } = &mut self.invariants;
            let is_released = |key| state.is_released(id, key);
            deletion.observe_directories(broker, &found, is_released)?;
        }
        self.learn(broker);
        Ok(())
    }

    /// Notes where a replica's log ends after a turn.
    fn note_end(&mut self, broker: usize, snapshot: &Snapshot, failed: bool) {
        let Snapshot { key, promised, end, mark, .. } = *snapshot;
        self.invariants.corruption.note_end(node(broker), key, end, failed);
        if !failed {
            self.invariants.corruption.note_mark(node(broker), key, promised, mark);
        }
    }

    fn observe_partition(&mut self, broker: usize, snapshot: &Snapshot) -> Checked {
        let Snapshot { key, role, ballot, promised, start, decided_end, served, .. } = *snapshot;
        let Some(process) = &self.machines[broker].process else { return Ok(()) };
        let Some(partition) = process.replica(key) else { return Ok(()) };
        self.trace.note(u64::from(ballot.round) << 32 | decided_end);
        self.invariants.leaders.observe(key, role, ballot)?;
        self.invariants.persisted_promises.promises(node(broker), key, promised)?;
        // Anybody may stand for the metadata group, with whichever voters it knows.
        let counts =
            matches!(role, Role::Leader { .. }) || role == Role::Candidate && key != METADATA_KEY;
        if let Some(set) = partition.replica().replica_set().filter(|_| counts) {
            self.invariants.quorums.observe(key, ballot, set)?;
        }
        if key == METADATA_KEY {
            if !self.unseen.contains(&key) {
                self.invariants.state.check_start(node(broker), start)?;
            }
        } else if !is_of_groups(key) && !is_of_transactions(key) && key != SOURCE_KEY {
            let known = self.controller.image().partition(TopicId::of(key), key.partition);
            let uploaded =
                known.and_then(|it| it.archived.as_ref()).map_or(0, |it| it.tiered_end());
            if start > uploaded.max(partition.view().tiered_end()) && !is_restored(key) {
                self.invariants.deletion.check(node(broker), key, start)?;
            }
        }
        if self.options.workload.archives {
            self.invariants.archive.observe(key, snapshot.end, decided_end, self.now);
        }
        if let Some((round, shown)) = served {
            self.invariants.deleted.check(node(broker), key, round, partition.view().start())?;
            self.invariants.stable_offset.observe(key, round, shown)?;
        }
        let seen = self.seen.get(&(broker, key)).copied().unwrap_or(0);
        if decided_end <= seen {
            return Ok(());
        }
        // Before it is ready it may learn of what was decided under earlier ballots.
        let set = partition.replica().replica_set();
        if let (Role::Leader { ready: true, .. }, Some(set)) = (role, set)
            && !self.is_purged(key)
        {
            let held =
                |member: synod_paxos::NodeId| self.machines[machine_of(member.0)].held(member, key);
            s04_decided_end::check(key, ballot, set, decided_end, held)?;
        }
        self.look_at(broker, key, seen.max(start), decided_end)?;
        if self.seen.get(&(broker, key)).is_none_or(|seen| *seen < decided_end) {
            self.check_again(broker, key);
        }
        Ok(())
    }

    /// Has a replica checked after the next turn, whether or not it changes.
    fn check_again(&mut self, broker: usize, key: PartitionKey) {
        self.machines[broker].process.iter_mut().for_each(|it| it.snapshots.forget(key));
    }

    /// Reads what is newly decided and holds it against what others decided.
    fn look_at(&mut self, broker: usize, key: PartitionKey, from: u64, end: u64) -> Checked {
        let Some(process) = &self.machines[broker].process else { return Ok(()) };
        let Some(partition) = process.replica(key) else { return Ok(()) };
        let view = partition.view().log().clone();
        let mut from = from;
        // An injected failure of one read is not meant for this one.
        let mut tries = 3;
        while from < end {
            let slice = match view.read(from, LOOK_SIZE, true, end) {
                Err(LogError::Io { .. }) if tries > 0 => {
                    tries -= 1;
                    continue;
                }
                Ok(slice) if slice.is_empty() => break,
                Ok(slice) => slice,
                // Corrupt or unreadable here; another replica shows what it is.
                Err(LogError::Corrupt { .. } | LogError::Io { .. }) => {
                    self.unseen.insert(key);
                    if key == METADATA_KEY {
                        self.invariants.state.note_unseen(end);
                    }
                    return Ok(());
                }
                Err(LogError::OutOfRange { .. }) => return Ok(()),
                Err(error) => {
                    return Err(Violation::new("simulator", format!("reading {key}: {error}")));
                }
            };
            from = slice.next_offset;
            for bytes in slice.batches {
                if key == METADATA_KEY {
                    self.invariants.metadata_decided(&bytes)?;
                } else if self.options.workload.archives {
                    self.invariants.archive.decided(key, &bytes);
                }
                if is_of_schedules(key) {
                    let (place, now_ms) = ((key, key == SOURCE_KEY), true_ms(self.now));
                    self.invariants.schedules.decided(place, bytes.clone(), now_ms)?;
                }
                if is_mirrored(key) {
                    let (index, mirror) = (key.partition as usize, &self.mirror);
                    let copy = &mut self.invariants.mirrors[index];
                    copy.decided(bytes.clone(), &mirror.logs[index], mirror.skips_deleted)?;
                }
                if is_compacted(key) {
                    let end = slice.next_offset;
                    self.invariants.compaction.entry(key).or_default().decided(
                        node(broker),
                        bytes.clone(),
                        end,
                    )?;
                }
                for header in s06_prefixes::headers(bytes)? {
                    self.invariants.decided(node(broker), key, &header, &mut self.history)?;
                }
            }
            self.seen.insert((broker, key), from);
        }
        Ok(())
    }
}
