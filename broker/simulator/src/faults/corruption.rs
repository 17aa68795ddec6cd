//! Injects silent corruption into durable data.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_log::MemoryStorage;
use synod_log::batch::{BatchHeader, HEADER_SIZE};
use synod_log::check::{Found, SegmentDump};
use synod_log::key::PartitionKey;
use synod_log::storage::Storage;
use synod_log::wal::inspect;

use crate::agenda::Micros;
use crate::cluster::controller::Assignment;
use crate::cluster::process::{machine_of, node};
use crate::faults::plan::Corruption;
use crate::invariants::s03_promises::ballot;
use crate::workloads::compaction::is_compacted;
use crate::world::World;
use synod_replica::metadata_quorum::METADATA_KEY;

/// What a device corrupts at once.
const SECTOR_SIZE: u64 = 512;

/// What a fault corrupts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Metadata,
    AllReplicas,
    OneReplica,
}

impl Target {
    pub(crate) fn of(place: u64) -> Target {
        match place >> 62 {
            0 => Target::Metadata,
            1 => Target::AllReplicas,
            _ => Target::OneReplica,
        }
    }
}

/// A batch on some disk, by its file and place.
#[derive(Clone, Debug)]
pub(crate) struct Stored {
    pub(crate) path: PathBuf,
    pub(crate) position: u64,
    pub(crate) size: u64,
    pub(crate) base: u64,
    pub(crate) header: BatchHeader,
}

/// A WAL file as it was before it was corrupted, and its disk.
#[derive(Debug)]
pub(crate) struct Whole {
    disk: Arc<MemoryStorage>,
    path: PathBuf,
    content: Vec<u8>,
}

impl Whole {
    pub(crate) fn is_of(&self, disk: &Arc<MemoryStorage>) -> bool {
        Arc::ptr_eq(&self.disk, disk)
    }
}

impl World {
    /// Corrupts something below a durability mark on the disk of a broker that is down. One good
    /// copy of everything chosen stays: at most a minority of a partition's replicas is corrupt.
    pub(crate) fn corrupt(&mut self, broker: usize, corruption: Corruption, place: u64) {
        let machine = &self.machines[broker];
        if machine.is_up() || machine.put_aside.is_some() {
            return;
        }
        if self.options.workload.wal && place.is_multiple_of(4) {
            return self.corrupt_wal(broker, corruption, place / 4);
        }
        let id = node(broker);
        let hosted = self.controller.hosted(machine.id);
        let Some(key) = hosted.get(place as usize % hosted.len().max(1)).copied() else { return };
        if !self.may_corrupt(broker, key) {
            return;
        }
        let Some((mark, accepted)) = machine.journaled(key) else { return };
        let Some(stored) = pick_stored(&machine.storage, key, mark, place >> 8) else { return };
        let at = stored.position + (place >> 24) % stored.size;
        let all = stored.position..stored.position + stored.size;
        let done = strike(&machine.storage, &stored.path, at, all, corruption, place);
        if done.is_ok() {
            self.trace.say(self.now, format_args!("{id} corrupted {key}: {stored:?} at {at}"));
            self.invariants.corruption.note(id, key, stored.base, mark, accepted);
        }
    }

    /// Corrupts another batch on every replica of one of the broker's partitions, so that only
    /// repair by range brings it back. Their machines lose power. False if none is suitable.
    pub(crate) fn corrupt_all_replicas(
        &mut self,
        broker: usize,
        corruption: Corruption,
        place: u64,
        down: Micros,
    ) -> bool {
        // Copies of compacted batches may not fit, and adding replicas hold nothing yet.
        let is_suitable = |key: &PartitionKey| {
            let is_settled = |it: &Assignment| it.least >= 3 && it.hosts.len() == it.least;
            !is_compacted(*key)
                && self.invariants.corruption.count(*key) == 0
                && self.controller.get(*key).is_some_and(is_settled)
        };
        let hosted = self.controller.hosted(self.machines[broker].id);
        let suitable: Vec<_> = hosted.into_iter().filter(is_suitable).collect();
        let Some(&key) = suitable.get(place as usize % suitable.len().max(1)) else { return false };
        let voters = self.controller.get(key).map(|it| it.voters.clone()).unwrap_or_default();
        let mut replicas = Vec::new();
        for voter in voters {
            let broker = machine_of(voter.0);
            self.end(broker, true, Some(down));
            let machine = &self.machines[broker];
            let is_own_disk = machine.id == voter && machine.put_aside.is_none();
            let journaled = machine.journaled(key).filter(|_| is_own_disk);
            let Some((mark, accepted)) = journaled else { return false };
            replicas.push((broker, mark, accepted, stored(&machine.storage, key, mark)));
        }
        // Only the batches at the very end, which no log begins with, and which all of them hold.
        let is_shared = |it: &&Stored| {
            let mut all = replicas.iter().map(|(.., stored)| stored.iter().skip(1));
            all.all(|mut stored| stored.any(|other| other.header == it.header))
        };
        let shared = replicas[0].3.iter().rev().filter(is_shared).take(2 * replicas.len());
        let mut bases: Vec<u64> = shared.map(|it| it.base).collect();
        if bases.len() < replicas.len() {
            return false;
        }
        for (index, (broker, mark, accepted, stored)) in replicas.into_iter().enumerate() {
            let base = bases.swap_remove(self.random.index(bases.len()));
            let Some(stored) = stored.into_iter().find(|it| it.base == base) else { continue };
            // One of them may lose more than a repair in place can bring back: the others' batches
            // behind a corrupt header are still there. An unreadable sector hides its neighbours.
            let (corruption, skipped) = match (index, corruption) {
                (0, Corruption::BitFlip | Corruption::Zeros | Corruption::Stale) => (corruption, 0),
                _ => (Corruption::BitFlip, HEADER_SIZE as u64),
            };
            let range = stored.position + skipped..stored.position + stored.size;
            if range.is_empty() {
                // A gap has only a header.
                continue;
            }
            let at = range.start + self.random.below(range.end - range.start);
            let disk = &self.machines[broker].storage;
            if strike(disk, &stored.path, at, range, corruption, place).is_ok() {
                let id = node(broker);
                self.trace
                    .say(self.now, format_args!("{id} corrupted {key} too: {stored:?} at {at}"));
                self.invariants.corruption.note(id, key, base, mark, accepted);
            }
        }
        self.invariants.corruption.struck.push(Target::AllReplicas);
        true
    }

    /// Corrupts the metadata log of a broker that is down, once in a run. Any broker survives a
    /// flipped bit; anything else needs a majority of intact voters that stay voters.
    pub(crate) fn corrupt_metadata(&mut self, broker: usize, corruption: Corruption, place: u64) {
        let (machine, id) = (&self.machines[broker], node(broker));
        let is_first = self.invariants.corruption.count(METADATA_KEY) == 0;
        if machine.is_up() || machine.put_aside.is_some() || !is_first {
            return;
        }
        let Some((mark, accepted)) = machine.journaled(METADATA_KEY) else { return };
        let Some(stored) = pick_stored(&machine.storage, METADATA_KEY, mark, place >> 8) else {
            return;
        };
        let has_peers = !self.options.workload.moves && self.machines.len() >= 3;
        let corruption = if has_peers { corruption } else { Corruption::BitFlip };
        let within = (place >> 24) % stored.size;
        // The leader epoch of the last batch is corrected only by `synod log repair`.
        if !has_peers && (12..16).contains(&within) && stored.header.end_offset() >= mark {
            return;
        }
        let (at, all) = (stored.position + within, stored.position..stored.position + stored.size);
        if strike(&machine.storage, &stored.path, at, all, corruption, place).is_ok() {
            self.trace
                .say(self.now, format_args!("{id} corrupted its metadata: {stored:?} at {at}"));
            self.invariants.corruption.note(id, METADATA_KEY, stored.base, mark, accepted);
            self.invariants.corruption.struck.push(Target::Metadata);
        }
    }

    /// Corrupts a sector of the WAL, or a bit. A frame with two copies or with parity survives
    /// that; of all else a minority of the replicas is corrupt at most, as in segments. If the last
    /// frame has neither, its corruption would look like a torn write, so it is left alone.
    fn corrupt_wal(&mut self, broker: usize, corruption: Corruption, place: u64) {
        let machine = &self.machines[broker];
        if machine.intact_wal.is_some() {
            return;
        }
        let frames = inspect::frames(&*machine.storage, Path::new("/data/carrier"));
        let frames = frames.unwrap_or_default();
        // Few frames have parity, and the last of them is the one that needs it most.
        let chosen =
            frames.iter().rposition(|it| it.has_parity).filter(|_| !place.is_multiple_of(4));
        let chosen = chosen.unwrap_or(place as usize % frames.len().max(1));
        let Some(frame) = frames.get(chosen).filter(|it| !it.copies.is_empty()) else { return };
        let copy = &frame.copies[(place >> 16) as usize % frame.copies.len()];
        let at = copy.start + (place >> 24) % (copy.end - copy.start);
        let struck = match corruption {
            Corruption::BitFlip => at..at + 1,
            _ => at / SECTOR_SIZE * SECTOR_SIZE..(at / SECTOR_SIZE + 1) * SECTOR_SIZE,
        };
        let is_hit = |copy: &Range<u64>| copy.start < struck.end && struck.start < copy.end;
        let mut lost: BTreeMap<PartitionKey, u64> = BTreeMap::new();
        let unrepairable = frames.iter().filter(|it| it.path == frame.path && !it.has_parity);
        for hit in unrepairable.filter(|it| it.copies.iter().all(is_hit)) {
            if hit.is_last {
                return;
            }
            for (key, batches) in &hit.batches {
                lost.entry(*key).or_insert(batches.start);
            }
        }
        let mut owed = Vec::new();
        for (key, from) in lost {
            let Some((mark, accepted)) = machine.journaled(key) else { return };
            let ends = frames.iter().flat_map(|it| &it.batches).filter(|(of, _)| *of == key);
            let end = ends.map(|(_, batches)| batches.end).max().unwrap_or(0);
            if end > mark {
                if key == METADATA_KEY || !self.may_corrupt(broker, key) {
                    return;
                }
                owed.push((key, from, end, accepted));
            }
        }
        let disk = machine.storage.clone();
        let Ok(content) = disk.content(&frame.path) else { return };
        if strike(&disk, &frame.path, at, struck.clone(), corruption, place).is_ok() {
            let id = node(broker);
            self.trace
                .say(self.now, format_args!("{id} corrupted {frame:?} at {struck:?}: {owed:?}"));
            for (key, from, end, accepted) in owed {
                self.invariants.corruption.note(id, key, from, end, accepted);
            }
            let path = frame.path.clone();
            self.machines[broker].intact_wal = Some(Whole { disk, path, content });
        }
    }

    /// Whether another replica of a partition may be corrupted.
    fn may_corrupt(&self, broker: usize, key: PartitionKey) -> bool {
        let corruption = &self.invariants.corruption;
        let voters = self.controller.get(key).map(|assignment| assignment.least);
        let most = (voters.unwrap_or(self.options.replica_count) - 1) / 2;
        let others = corruption.count(key) - usize::from(corruption.is_corrupt(node(broker), key));
        others < most
    }

    /// A broker that does not start without its WAL gets it back as it was.
    pub(crate) fn restore_wal(&mut self, broker: usize) {
        if let Some(whole) = self.machines[broker].intact_wal.take() {
            drop(whole.disk.install(&whole.path, &whole.content));
        }
    }
}

/// Corrupts the byte at a position, or what of its sector lies in `range`.
fn strike(
    storage: &MemoryStorage,
    path: &Path,
    at: u64,
    range: Range<u64>,
    corruption: Corruption,
    place: u64,
) -> io::Result<()> {
    let sector = at / SECTOR_SIZE * SECTOR_SIZE;
    let range = sector.max(range.start)..(sector + SECTOR_SIZE).min(range.end);
    match corruption {
        Corruption::BitFlip => storage.flip_bit(path, at, (place & 7) as u8),
        Corruption::Zeros => {
            storage.overwrite(path, range.start, &vec![0; (range.end - range.start) as usize])
        }
        Corruption::Stale => {
            let bytes = neighbour(storage, path, range.clone());
            storage.overwrite(path, range.start, &bytes)
        }
        Corruption::Unreadable => storage.set_unreadable(path, at..at + 1),
    }
}

/// What a sector beside the range holds: a write that went to the wrong place.
fn neighbour(storage: &MemoryStorage, path: &Path, range: Range<u64>) -> Vec<u8> {
    let size = range.end - range.start;
    let from = if range.start < 512 { range.start + 512 } else { range.start - 512 };
    let content = storage.content(path).unwrap_or_default();
    let beside = content.iter().skip(from as usize).chain(std::iter::repeat(&0x5a));
    beside.take(size as usize).copied().collect()
}

/// One of the batches below `mark` on a disk.
fn pick_stored(
    storage: &Arc<MemoryStorage>,
    key: PartitionKey,
    mark: u64,
    place: u64,
) -> Option<Stored> {
    let mut all = stored(storage, key, mark);
    let count = all.len();
    (count > 0).then(|| all.swap_remove(place as usize % count))
}

/// The batches below `mark` on a disk, in order.
pub(crate) fn stored(storage: &Arc<MemoryStorage>, key: PartitionKey, mark: u64) -> Vec<Stored> {
    let dir = Path::new("/data/partitions").join(key.to_string());
    let mut all = Vec::new();
    for entry in storage.list(&dir).unwrap_or_default() {
        let path = dir.join(&entry.name);
        let Ok(mut dump) = SegmentDump::open(&**storage, &path) else { continue };
        while let Ok(Some(Found::Batch { position, header, corruption: None })) = dump.step() {
            if header.end_offset() > mark {
                break;
            }
            let (size, base) = (header.size() as u64, header.base_offset());
            all.push(Stored { path: path.clone(), position, size, base, header });
        }
    }
    all
}

impl crate::cluster::machine::Machine {
    /// The durability mark and the accepted ballot that a journal held when the process ended.
    pub(crate) fn journaled(&self, key: PartitionKey) -> Option<(u64, synod_paxos::Ballot)> {
        let path = Path::new("/data/journal");
        let disk = self.storage.fork(1);
        let (store, _) =
            synod_log::journal::JournalStore::open(Arc::new(disk), path, self.identity?).ok()?;
        let durable = store.partitions().get(&key).copied()?;
        Some((durable.mark, ballot(durable.promise.unwrap_or_default().accepted)))
    }
}
