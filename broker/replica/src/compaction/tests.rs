//! Whole passes over logs on simulated devices.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use synod_cluster::kafka_config::CompactionConfig;
use synod_log::batch::{Batch as LogBatch, Marker};
use synod_log::memory::Fault;
use synod_log::random::Random;
use synod_log::{Log, LogConfig, LogError, MemoryStorage, RecoveryReport, Storage};
use synod_wire::batch::{BatchBuilder, Batches, Compression, NewRecord, ProducerStamp, Record};

use super::{Goal, Pass, PassStep};

const CONFIG: CompactionConfig = CompactionConfig {
    dirty_share: 0,
    lag_min: Duration::ZERO,
    lag_max: Duration::MAX,
    delete_retention: Duration::ZERO,
    memory_size: 1 << 14,
    size_per_second: u64::MAX,
    step_size: 1_000,
};

/// A log, and what was written to it.
struct World {
    disk: MemoryStorage,
    log: Option<Log>,
    random: Random,
    /// Every record ever written, by offset. `aborted` has the offsets of aborted transactions.
    history: BTreeMap<u64, (Vec<u8>, Option<Vec<u8>>)>,
    aborted: BTreeSet<u64>,
    sequences: BTreeMap<i64, i32>,
    marker_count: u64,
}

fn config() -> LogConfig {
    LogConfig { segment_size: NonZeroU32::new(2000).unwrap(), ..LogConfig::default() }
}

impl World {
    fn new(seed: u64) -> World {
        let disk = MemoryStorage::new(seed);
        disk.create_dir(Path::new("/p")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let log = Log::create(Arc::new(disk.clone()), Path::new("/p"), config()).unwrap();
        let (history, sequences, aborted) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        let (log, random) = (Some(log), Random::new(seed));
        World { disk, log, random, history, aborted, sequences, marker_count: 0 }
    }

    /// Returns a log that was compacted, appended to and reopened, and its compacted end.
    fn half_compacted(seed: u64) -> (World, u64) {
        let mut world = World::new(seed);
        (0..15).for_each(|_| world.write_some());
        world.compact(0).unwrap();
        let compacted_end = world.log().compacted_end();
        (0..15).for_each(|_| world.write_some());
        world.reopen();
        (world, compacted_end)
    }

    fn log(&mut self) -> &mut Log {
        self.log.as_mut().unwrap()
    }

    fn append(&mut self, mut batch: LogBatch) {
        let end = self.log().end();
        batch.stamp(end, i32::try_from(end / 40).unwrap());
        self.log().append(&[batch]).unwrap();
    }

    /// Appends one batch, of a transaction or not; returns its offsets.
    fn write(&mut self, producer_id: i64, in_transaction: bool) -> Range<u64> {
        let mut builder = BatchBuilder::new();
        if in_transaction {
            builder = builder.transactional();
        }
        let end = self.log().end();
        let offsets = end..end + 1 + self.random.below(4);
        for offset in offsets.clone() {
            let key = vec![b'a' + self.random.below(12) as u8];
            let value = (self.random.below(4) > 0).then(|| format!("value {offset}").into_bytes());
            let (key_bytes, value_bytes) = (Some(&key[..]), value.as_deref());
            let record =
                NewRecord { timestamp: 5, key: key_bytes, value: value_bytes, headers: &[] };
            builder.append(&record).unwrap();
            self.history.insert(offset, (key, value));
        }
        let sequence = self.sequences.entry(producer_id).or_default();
        let stamp = ProducerStamp { producer_id, producer_epoch: 0, base_sequence: *sequence };
        *sequence += (offsets.end - end) as i32;
        let codec = [Compression::None, Compression::Lz4][self.random.below(2) as usize];
        let bytes = builder.build(codec, stamp).unwrap();
        self.append(LogBatch::parse(bytes).unwrap().0);
        offsets
    }

    /// Writes either a single batch or a short transaction.
    fn write_some(&mut self) {
        let producer_id = self.random.below(5) as i64;
        if self.random.below(3) > 0 {
            self.write(producer_id, false);
            return;
        }
        let producer_id = 100 + producer_id;
        let first = self.write(producer_id, true);
        self.write(producer_id - 100, false);
        let second = self.write(producer_id, true);
        let is_commit = self.random.below(2) == 0;
        self.marker_count += 1;
        let number = self.marker_count;
        let (producer_epoch, coordinator_epoch) = (0, 0);
        let marker = Marker { producer_id, producer_epoch, is_commit, coordinator_epoch, number };
        self.append(marker.batch(5));
        if !is_commit {
            self.aborted.extend(first.chain(second));
        }
    }

    fn quiesce(&mut self) -> Result<(), LogError> {
        while let Some(job) = self.log().poll_sync() {
            self.log().handle_synced(job.run())?;
        }
        while let Some(job) = self.log().poll_background() {
            let done = job.run();
            self.log().handle_background(done)?;
        }
        Ok(())
    }

    /// Compacts the whole log, in as many passes as needed.
    fn compact(&mut self, removed_end: u64) -> Result<(), LogError> {
        let end = self.log().end();
        let goal = Goal { end, removed_end };
        let mut try_count = 0;
        while self.log().compacted_end() < end {
            try_count += 1;
            assert!(try_count < 1_000, "the log is never ready to be compacted");
            // Also seals the last segment. The tick resumes work that a full disk stopped.
            self.log().tick(0);
            self.quiesce()?;
            if let Some(unreadable) = self.log().corrupt().first().cloned() {
                assert!(!self.disk.is_powered(), "{unreadable:?} cannot be read");
                return Err(LogError::Faulty(unreadable));
            }
            let Some(mut pass) = Pass::begin(self.log(), end, goal, &CONFIG, 1)? else { continue };
            let mut step = Ok(PassStep::More);
            while matches!(step, Ok(PassStep::More)) {
                step = pass.step();
                pass.report(self.log());
            }
            drop(pass);
            self.log().end_compaction();
            step?;
        }
        Ok(())
    }

    fn reopen(&mut self) {
        self.quiesce().unwrap();
        self.log.take().unwrap().close().unwrap();
        assert!(self.open().is_clean());
    }

    fn open(&mut self) -> RecoveryReport {
        let end = self.history.last_key_value().map_or(0, |(offset, _)| offset + 1);
        let storage: Arc<dyn Storage> = Arc::new(self.disk.clone());
        let (log, report) = Log::open(storage, Path::new("/p"), config(), end).unwrap();
        self.log = Some(log);
        report
    }

    /// Clones the world onto a copy of the disk.
    fn fork(&self, seed: u64) -> World {
        let mut copy = World {
            disk: self.disk.fork(seed),
            log: None,
            random: Random::new(seed),
            history: self.history.clone(),
            aborted: self.aborted.clone(),
            sequences: self.sequences.clone(),
            marker_count: self.marker_count,
        };
        copy.open();
        copy
    }

    /// The records that a `read_committed` consumer sees.
    fn read(&mut self) -> Vec<Record> {
        let view = self.log().view();
        let (mut at, end) = (view.start(), view.end());
        let mut seen = Vec::new();
        while at < end {
            let slice = view.read(at, 700, true, end).unwrap();
            assert!(slice.next_offset > at, "every read makes progress");
            let mut aborted = view.aborted_transactions(at, slice.next_offset);
            for batch in slice.batches.into_iter().flat_map(Batches::new).map(Result::unwrap) {
                let header = batch.header();
                let is_over = |first: u64| first <= header.last_offset() as u64;
                let is_hidden = aborted
                    .iter()
                    .any(|it| it.producer_id == header.producer_id && is_over(it.first_offset));
                if header.is_control() {
                    let ended = aborted.iter().position(|it| it.producer_id == header.producer_id);
                    let is_abort = batch.body()[7..9] == [0, 0];
                    ended.filter(|_| is_abort).map(|at| aborted.remove(at));
                } else if !(header.is_transactional() && is_hidden) {
                    let records = batch.records(1 << 20).unwrap().map(Result::unwrap);
                    seen.extend(records.filter(|record| record.offset as u64 >= at));
                }
            }
            at = slice.next_offset;
        }
        seen
    }

    fn check(&mut self, seed: u64) {
        let mut seen = Vec::new();
        for record in self.read() {
            let (offset, key) = (record.offset as u64, record.key.unwrap().to_vec());
            let value = record.value.map(|value| value.to_vec());
            assert_eq!(self.history[&offset], (key.clone(), value.clone()), "seed {seed}");
            assert!(!self.aborted.contains(&offset), "seed {seed}: {offset} was aborted");
            seen.push((key, value));
        }
        let committed = self.history.iter().filter(|(offset, _)| !self.aborted.contains(offset));
        let committed = committed.map(|(_, record)| record.clone());
        assert_eq!(replay(seen), replay(committed), "seed {seed}");
        let sequences = self.sequences.clone();
        for (producer_id, next) in sequences {
            let last = self.log().producers().state(producer_id).unwrap().last_sequence();
            assert_eq!(last, Some(next - 1), "seed {seed}, producer {producer_id}");
        }
        let end = self.log().end();
        assert_eq!(self.log().stable_end(end), end, "seed {seed}: no transaction is open");
    }
}

/// The last value of each key.
fn replay(
    records: impl IntoIterator<Item = (Vec<u8>, Option<Vec<u8>>)>,
) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let last: BTreeMap<_, _> = records.into_iter().collect();
    last.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

#[test]
fn compaction_preserves_the_latest_committed_value_of_each_key() {
    for seed in 0..150 {
        let mut world = World::new(seed);
        let mut removed_end = 0;
        for _ in 0..5 {
            for _ in 0..20 {
                world.write_some();
            }
            world.check(seed);
            let size = world.log().view().size();
            world.compact(removed_end).unwrap();
            world.check(seed);
            assert!(world.log().view().size() < size, "seed {seed}: the log must shrink");
            removed_end = world.log().compacted_end();
            if world.random.below(2) == 0 {
                world.reopen();
                world.check(seed);
            }
        }
        world.compact(removed_end).unwrap();
        // Once more, so that there are no tombstones.
        world.write_some();
        world.compact(removed_end).unwrap();
        let keys: Vec<_> = world.read().into_iter().map(|record| record.key).collect();
        let mut distinct = keys.clone();
        distinct.sort();
        distinct.dedup();
        assert_eq!(keys.len(), distinct.len(), "seed {seed}: one record of each key is left");
    }
}

/// Unsynced data is randomly kept, lost or torn.
#[test]
fn a_power_cut_at_any_operation_loses_nothing() {
    for seed in 0..4 {
        let (world, removed_end) = World::half_compacted(seed);
        for cut_after in 0.. {
            let mut copy = world.fork(seed * 10_000 + cut_after);
            copy.disk.schedule(copy.disk.operation_count() + cut_after, Fault::PowerOff);
            let is_done = copy.compact(removed_end).is_ok();
            copy.log = None;
            while copy.disk.list(Path::new("/p")).is_ok() {}
            copy.disk.crash();
            let report = copy.open();
            assert!(report.faulty.is_empty(), "seed {seed}, {cut_after} operations: {report:?}");
            copy.check(seed);
            copy.compact(removed_end).unwrap();
            copy.check(seed);
            if is_done {
                break;
            }
        }
    }
}

/// A pass that hits a full disk fails without harm, and the next pass completes the compaction.
#[test]
fn full_disk_at_any_operation_only_postpones_compaction() {
    let mut put_off_count = 0;
    for seed in 0..4 {
        let (world, removed_end) = World::half_compacted(seed);
        for full_after in 0.. {
            let mut copy = world.fork(seed);
            let struck = copy.disk.operation_count() + full_after;
            copy.disk.schedule(struck, Fault::DiskFull);
            match copy.compact(removed_end) {
                Ok(()) => {}
                Err(LogError::ResourceExhausted { .. }) => {
                    put_off_count += 1;
                    copy.check(seed);
                }
                Err(error) => panic!("seed {seed}, {full_after} operations: {error}"),
            }
            let is_over = copy.disk.operation_count() < struck;
            copy.disk.clear_faults();
            copy.compact(removed_end).unwrap();
            copy.check(seed);
            copy.reopen();
            copy.check(seed);
            if is_over {
                break;
            }
        }
    }
    assert!(put_off_count > 100, "{put_off_count}");
}

#[test]
fn emptied_batch_goes_when_it_is_no_longer_its_producers_last() {
    let mut world = World::new(1);
    for _ in 0..5 {
        world.write(1, false);
        (0..100).for_each(|_| _ = world.write(2, false));
        world.compact(0).unwrap();
        let end = world.log().end();
        let runs = world.log().view().read(0, 1 << 20, true, end).unwrap().batches;
        let headers = runs.into_iter().flat_map(Batches::new).map(|it| *it.unwrap().header());
        let counts = headers.filter(|it| it.producer_id == 1).map(|it| it.record_count);
        assert_eq!(Vec::from_iter(counts), [0]);
    }
}
