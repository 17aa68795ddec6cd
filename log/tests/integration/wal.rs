//! Logs, a journal and a WAL on one disk, against a naive model: random appends, rounds, segment
//! syncs, truncations and file reuse, with a power loss at any operation. Nothing acknowledged is
//! lost, and no truncated batch reappears. `TEST_LOG_SEED` runs one seed, which a failure prints.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use synod_log::data_dir::{ClusterClaim, DataDir};
use synod_log::jobs::SyncJob;
use synod_log::journal::{JournalError, JournalRecord, JournalStore};
use synod_log::memory::{Fault, MemoryStorage};
use synod_log::random::Random;
use synod_log::storage::Storage;
use synod_log::wal::{MIN_FILE_SIZE, Wal, WalError, WalOutcome, discard, replay};
use synod_log::{ClusterId, Log, LogConfig, LogError, PartitionKey};

use crate::support::{BatchSpec, read_all, small_config};

const KEY_COUNT: u32 = 4;

fn key(partition: u32) -> PartitionKey {
    PartitionKey { topic: *b"sixteen bytes id", partition }
}

/// The expected state of one log.
#[derive(Default)]
struct Model {
    batches: BTreeMap<u64, Bytes>,
    end: u64,
    /// End of the offsets that were acknowledged as durable.
    told_end: u64,
    /// The mark that the journal holds.
    mark: u64,
    leader_epoch: i32,
    /// The target of a truncation in progress.
    cut: Option<u64>,
    /// The log has no other replica, so batches are acknowledged only below its mark or WAL end.
    is_sole: bool,
}

/// The in-memory state, which a crash loses.
struct Process {
    data_dir: DataDir,
    journal: JournalStore,
    wal: Wal,
    logs: BTreeMap<PartitionKey, Log>,
    jobs: Vec<(PartitionKey, SyncJob)>,
}

struct Run {
    random: Random,
    disk: MemoryStorage,
    models: BTreeMap<PartitionKey, Model>,
    process: Option<Process>,
    life: u64,
    /// With more than one, the disk's operations are in any order.
    replay_thread_count: usize,
    /// Coverage counters.
    seen: Seen,
}

#[derive(Debug, Default)]
struct Seen {
    appended: u64,
    invalidated: u64,
    replayed: u64,
    synced: u64,
    stopped: u64,
}

/// The process has to end.
struct Dead;

impl From<LogError> for Dead {
    fn from(_: LogError) -> Dead {
        Dead
    }
}

impl From<JournalError> for Dead {
    fn from(_: JournalError) -> Dead {
        Dead
    }
}

fn config() -> LogConfig {
    LogConfig {
        segment_size: 30_000.try_into().expect("not zero"),
        carry_max_size: 2_000,
        ..small_config()
    }
}

impl Run {
    fn new(seed: u64) -> Run {
        let mut random = Random::new(seed);
        let model = |partition| {
            let is_sole = random.chance(50);
            (key(partition), Model { leader_epoch: 1, is_sole, ..Model::default() })
        };
        let models = (0..KEY_COUNT).map(model).collect();
        let disk = MemoryStorage::new(seed);
        Run {
            random,
            disk,
            models,
            process: None,
            life: 0,
            replay_thread_count: 1,
            seen: Seen::default(),
        }
    }

    /// Starts a process as a broker does.
    fn start(&mut self) -> Result<(), WalError> {
        self.life += 1;
        let storage: Arc<dyn Storage> = Arc::new(self.disk.clone());
        let claim = ClusterClaim::AnyOrNew(ClusterId([1; 16]));
        let fail = |_| WalError::Log(LogError::Poisoned);
        let data_dir =
            DataDir::open(storage.clone(), Path::new("/data"), claim, 1).map_err(|_| fail(()))?;
        let opened =
            JournalStore::open(storage.clone(), &data_dir.journal_path(), data_dir.identity());
        let mut journal = opened.map_err(|_| fail(()))?.0;
        let mut known = journal.partitions().clone();
        let threads = self.replay_thread_count;
        let report = replay(
            &data_dir,
            &mut known,
            |_| config(),
            threads,
            |records| journal.write(&records),
        )?;
        self.seen.replayed += report.replayed_count as u64;
        assert_eq!(&known, journal.partitions());
        let mut logs = BTreeMap::new();
        for key in self.models.keys() {
            let path = data_dir.partition_path(*key);
            let mark = known.get(key).map_or(0, |durable| durable.mark);
            let io = |source| WalError::Io { path: path.clone(), source };
            let is_there = storage.exists(&path).map_err(io)?
                && storage.list(&path).map_err(io)?.iter().any(|it| it.name.ends_with(".log"));
            let log = match is_there {
                true => Log::open(storage.clone(), &path, config(), mark)?.0,
                false => {
                    let path = data_dir.create_partition(*key).map_err(io)?;
                    Log::create(storage.clone(), &path, config())?
                }
            };
            logs.insert(*key, log);
        }
        let size = MIN_FILE_SIZE << self.random.below(3);
        let wal = Wal::new(storage, &data_dir.wal_path(), 0, self.life, size);
        self.process = Some(Process { data_dir, journal, wal, logs, jobs: Vec::new() });
        Ok(())
    }

    /// Checks every recovered log against its model, and updates the model to match it.
    fn check_start(&mut self) -> Result<(), Dead> {
        let Some(process) = &mut self.process else { return Err(Dead) };
        let mut marks = Vec::new();
        for (key, log) in &mut process.logs {
            let model = self.models.get_mut(key).expect("known");
            assert_eq!(log.faulty(), None, "{key}: acked up to {}", model.told_end);
            let told = model.cut.take().map_or(model.told_end, |end| end.min(model.told_end));
            assert!(log.end() >= told, "{key} ends at {}, acked up to {told}", log.end());
            let held = read_all(&log.view(), 0, log.end());
            let expected = model.batches.range(..log.end()).map(|(_, batch)| batch.clone());
            assert!(held.into_iter().eq(expected), "{key} has truncated batches");
            model.batches.split_off(&log.end());
            model.end = log.end();
            // Recovered batches are made durable before they are acknowledged.
            log.sync_segments()?;
            marks.push(JournalRecord::Mark { key: *key, durable_end: log.end() });
            model.told_end = told;
        }
        process.journal.write(&marks)?;
        for (key, log) in &process.logs {
            let model = self.models.get_mut(key).expect("known");
            (model.told_end, model.mark) = (log.end(), log.end());
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), Dead> {
        match self.random.below(100) {
            0..35 => self.append(),
            35..60 => self.sync(),
            60..68 => self.run_direct(),
            68..85 => self.round(),
            85..88 => self.background(),
            88..93 => self.sync_segments(),
            93..96 => self.mark(),
            _ => self.cut(),
        }
    }

    fn any_key(&mut self) -> PartitionKey {
        key(self.random.below(u64::from(KEY_COUNT)) as u32)
    }

    fn append(&mut self) -> Result<(), Dead> {
        let key = self.any_key();
        let Some(process) = &mut self.process else { return Err(Dead) };
        let model = self.models.get_mut(&key).expect("known");
        let mut batches = Vec::new();
        let mut end = model.end;
        for _ in 0..1 + self.random.below(2) {
            let count = 1 + self.random.below(3) as u32;
            let size = if self.random.chance(5) { 3_000 } else { self.random.below(600) };
            let body = vec![self.random.next() as u8; size as usize];
            let spec = BatchSpec::new(end, count).leader_epoch(model.leader_epoch).body(body);
            batches.push(spec.batch());
            end += u64::from(count);
        }
        // They may be there after a crash, also if this fails.
        model.batches.extend(batches.iter().map(|it| (it.base_offset(), it.to_bytes())));
        process.logs.get_mut(&key).expect("open").append(&batches)?;
        model.end = end;
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Dead> {
        let key = self.any_key();
        let Some(process) = &mut self.process else { return Err(Dead) };
        let log = process.logs.get_mut(&key).expect("open");
        let Some(job) = log.poll_sync() else { return Ok(()) };
        if job.is_wal_eligible() && self.random.chance(80) {
            let is_sole = self.models[&key].is_sole;
            process.wal.add(key, if is_sole { job.as_sole_copy() } else { job });
        } else {
            process.jobs.push((key, job));
        }
        Ok(())
    }

    fn run_direct(&mut self) -> Result<(), Dead> {
        let Some(process) = &mut self.process else { return Err(Dead) };
        process.jobs.append(&mut process.wal.take_refused());
        if process.jobs.is_empty() {
            return Ok(());
        }
        let at = self.random.below(process.jobs.len() as u64) as usize;
        let (key, job) = process.jobs.swap_remove(at);
        process.logs.get_mut(&key).expect("open").handle_synced(job.run())?;
        self.tell(key);
        Ok(())
    }

    /// Acknowledges the partition's durable batches.
    fn tell(&mut self, key: PartitionKey) {
        let Some(process) = &self.process else { return };
        let (log, model) = (&process.logs[&key], self.models.get_mut(&key).expect("known"));
        let end = match model.is_sole {
            true => log.durable_end().min(model.mark).max(log.wal_end()),
            false => log.durable_end(),
        };
        model.told_end = model.told_end.max(end);
    }

    /// Runs the WAL's next preparation and round, if there are any.
    fn round(&mut self) -> Result<(), Dead> {
        let Some(process) = &mut self.process else { return Err(Dead) };
        if let Some(preparation) = process.wal.poll_preparation() {
            process.wal.handle_prepared(preparation.run())?;
        }
        let Some(round) = process.wal.poll_round() else { return Ok(()) };
        for outcome in process.wal.handle_done(round.run())? {
            match outcome {
                WalOutcome::Synced(key, done) => {
                    self.seen.appended += 1;
                    process.logs.get_mut(&key).expect("open").handle_synced(done)?;
                }
                WalOutcome::Voided(_) => self.seen.invalidated += 1,
            }
        }
        (0..KEY_COUNT).for_each(|partition| self.tell(key(partition)));
        Ok(())
    }

    fn background(&mut self) -> Result<(), Dead> {
        let Some(process) = &mut self.process else { return Err(Dead) };
        for (key, log) in &mut process.logs {
            while let Some(job) = log.poll_background() {
                let done = job.run();
                let is_segment_sync = done.is_segment_sync();
                log.handle_background(done)?;
                if is_segment_sync {
                    process.wal.handle_segments_synced(*key);
                    self.seen.synced += 1;
                }
            }
        }
        Ok(())
    }

    fn sync_segments(&mut self) -> Result<(), Dead> {
        if let Some(process) = &mut self.process {
            if self.random.chance(20) {
                process.wal.tick();
            }
            while let Some((key, end)) = process.wal.poll_segment_sync() {
                let log = process.logs.get_mut(&key).expect("open");
                if log.segment_synced_end() >= end || log.segment_synced_end() == log.durable_end()
                {
                    process.wal.handle_segments_synced(key);
                } else {
                    log.want_segment_sync();
                }
            }
        }
        self.background()?;
        let Some(process) = &mut self.process else { return Err(Dead) };
        for key in process.wal.poll_marks() {
            self.journal_mark(key)?;
        }
        Ok(())
    }

    fn mark(&mut self) -> Result<(), Dead> {
        let key = self.any_key();
        self.journal_mark(key)?;
        self.tell(key);
        Ok(())
    }

    fn journal_mark(&mut self, key: PartitionKey) -> Result<(), Dead> {
        let Some(process) = &mut self.process else { return Err(Dead) };
        // A mark that was lowered for a truncation stays low until the truncation is done.
        let most = self.models[&key].cut.unwrap_or(u64::MAX);
        let durable_end = process.logs[&key].segment_synced_end().min(most);
        process.journal.write(&[JournalRecord::Mark { key, durable_end }])?;
        process.wal.note_mark(key, durable_end);
        self.models.get_mut(&key).expect("known").mark = durable_end;
        Ok(())
    }

    /// Truncates a log after syncing it, lowering its mark and invalidating its WAL entries.
    fn cut(&mut self) -> Result<(), Dead> {
        let key = self.any_key();
        let model = self.models.get_mut(&key).expect("known");
        let bases: Vec<u64> = model.batches.keys().copied().collect();
        if bases.is_empty() {
            return Ok(());
        }
        let end = bases[bases.len() - 1 - self.random.below(bases.len().min(6) as u64) as usize];
        model.cut = Some(end);
        let Some(process) = &mut self.process else { return Err(Dead) };
        process.logs.get_mut(&key).expect("open").sync_segments()?;
        self.journal_mark(key)?;
        let Some(process) = &mut self.process else { return Err(Dead) };
        if process.wal.invalidate(key) {
            let before = self.seen.invalidated;
            for tries in 0.. {
                assert!(tries < 50, "the invalidation was never written");
                self.round()?;
                self.sync_segments()?;
                if self.seen.invalidated > before {
                    break;
                }
            }
        }
        let Some(process) = &mut self.process else { return Err(Dead) };
        process.logs.get_mut(&key).expect("open").truncate(end)?;
        let model = self.models.get_mut(&key).expect("known");
        model.batches.split_off(&end);
        (model.end, model.cut) = (end, None);
        model.told_end = model.told_end.min(end);
        model.leader_epoch += 1;
        Ok(())
    }

    /// Runs one incarnation, from startup to shutdown or crash.
    fn live(&mut self) {
        self.plan_faults(300);
        let started = self.start();
        // Do not inject faults into the test's own checks.
        self.disk.clear_faults();
        match started {
            Ok(()) => {}
            Err(WalError::Log(_) | WalError::Io { .. } | WalError::Journal(_)) => {
                return self.die();
            }
            Err(error) => panic!("{error}"),
        }
        if self.disk.list("/data".as_ref()).is_ok() && self.check_start().is_ok() {
            self.plan_faults(1_500);
            for _ in 0..40 + self.random.below(600) {
                if self.step().is_err() {
                    return self.die();
                }
            }
            if self.random.chance(50) && self.stop().is_ok() {
                self.seen.stopped += 1;
            }
        }
        self.die();
    }

    /// A clean shutdown: syncs all logs and deletes the WAL.
    fn stop(&mut self) -> Result<(), Dead> {
        for partition in 0..KEY_COUNT {
            let Some(process) = &mut self.process else { return Err(Dead) };
            process.logs.get_mut(&key(partition)).expect("open").sync_segments()?;
            self.journal_mark(key(partition))?;
            self.tell(key(partition));
        }
        let Some(process) = &mut self.process else { return Err(Dead) };
        discard(&process.data_dir).map_err(|_| Dead)?;
        let left = self.disk.list("/data/carrier".as_ref()).unwrap_or_default();
        assert!(left.is_empty(), "{left:?}");
        Ok(())
    }

    fn plan_faults(&mut self, operations: u64) {
        for (percent, fault) in [(70, Fault::PowerOff), (10, Fault::SyncError)] {
            if self.random.chance(percent) {
                let at = self.disk.operation_count() + self.random.below(operations);
                self.disk.schedule(at, fault);
            }
        }
    }

    fn die(&mut self) {
        self.process = None;
        self.disk.clear_faults();
        if self.random.chance(30) { self.disk.kill() } else { self.disk.crash() }
    }
}

fn run(seed: u64) -> Seen {
    struct Name(u64);
    impl Drop for Name {
        fn drop(&mut self) {
            if std::thread::panicking() {
                eprintln!("failed with TEST_LOG_SEED={}", self.0);
            }
        }
    }
    let _name = Name(seed);
    let mut run = Run::new(seed);
    for _ in 0..8 {
        run.live();
    }
    run.start().expect("a healthy disk");
    assert!(run.check_start().is_ok());
    run.seen
}

#[test]
fn acked_batches_survive_and_truncated_batches_never_reappear() {
    if let Ok(seed) = std::env::var("TEST_LOG_SEED") {
        println!("{:?}", run(seed.parse().expect("a number")));
        return;
    }
    let mut all = Seen::default();
    for seed in 0..100 {
        let seen = run(seed);
        all.appended += seen.appended;
        all.invalidated += seen.invalidated;
        all.replayed += seen.replayed;
        all.synced += seen.synced;
        all.stopped += seen.stopped;
    }
    println!("{all:?}");
    assert!(
        all.appended > 1000 && all.invalidated > 100 && all.replayed > 100 && all.synced > 100,
        "{all:?}"
    );
    assert!(all.stopped > 20, "{all:?}");
}

/// Checks that the test can fail: without an invalidation, truncated batches reappear.
#[cfg(feature = "planted-bugs")]
#[test]
fn a_missing_invalidation_is_found() {
    use synod_log::planted::{PlantedBug, plant};

    plant(Some(PlantedBug::InvalidationNotWritten));
    let is_found = (0..20).any(|seed| std::panic::catch_unwind(|| run(seed)).is_err());
    plant(None);
    assert!(is_found);
}

#[test]
fn replay_works_on_several_threads() {
    let mut replayed = 0;
    for seed in 0..20 {
        let mut run = Run::new(seed);
        run.replay_thread_count = 3;
        run.start().expect("a new directory");
        for _ in 0..5 {
            assert!(run.check_start().is_ok(), "seed {seed}");
            for _ in 0..100 {
                assert!(run.step().is_ok(), "seed {seed}");
            }
            run.process = None;
            run.disk.crash();
            run.start().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        }
        assert!(run.check_start().is_ok(), "seed {seed}");
        replayed += run.seen.replayed;
    }
    assert!(replayed > 50, "{replayed}");
}

/// A file is reused as soon as its entries are obsolete, here without a tick in between, and the
/// first new write is torn. Recovery must not report the overwritten old frames as lost.
#[test]
fn torn_first_write_to_a_reused_file_loses_nothing() {
    let begin = |seed| {
        let mut run = Run::new(seed);
        run.start().expect("a new directory");
        assert!(run.check_start().is_ok(), "no fault yet");
        run
    };
    let mut torn_count = 0;
    for seed in 0..130 {
        let mut whole = begin(seed);
        let mut heads = whole.wal_heads();
        let mut turns = Vec::new();
        for _ in 0..150 {
            let operation =
                whole.append_and_sync_segments().unwrap_or_else(|_| panic!("seed {seed}"));
            let before = std::mem::replace(&mut heads, whole.wal_heads());
            let is_turn = |(before, after): (&Vec<u8>, &Vec<u8>)| {
                before != after && before.iter().any(|byte| *byte != 0)
            };
            if before.iter().zip(&heads).any(is_turn) {
                turns.push(operation);
            }
        }
        for turn in turns {
            let mut run = begin(seed);
            // The write has been done, its sync has not.
            run.disk.schedule(turn + 1, Fault::PowerOff);
            while run.append_and_sync_segments().is_ok() {}
            run.process = None;
            run.disk.crash();
            run.start().unwrap_or_else(|error| panic!("seed {seed}, operation {turn}: {error}"));
            assert!(run.check_start().is_ok(), "seed {seed}");
            torn_count += 1;
        }
    }
    assert!(torn_count > 30, "{torn_count} files were used again");
}

impl Run {
    /// Appends through the WAL and syncs all segments. Returns the round's first operation number.
    fn append_and_sync_segments(&mut self) -> Result<u64, Dead> {
        self.append()?;
        self.sync()?;
        let Some(process) = &mut self.process else { return Err(Dead) };
        if let Some(preparation) = process.wal.poll_preparation() {
            process.wal.handle_prepared(preparation.run())?;
        }
        let operation = self.disk.operation_count();
        self.round()?;
        self.run_direct()?;
        for partition in 0..KEY_COUNT {
            let Some(process) = &mut self.process else { return Err(Dead) };
            process.logs.get_mut(&key(partition)).expect("open").sync_segments()?;
            self.journal_mark(key(partition))?;
        }
        Ok(operation)
    }

    /// The header bytes of both WAL files.
    fn wal_heads(&self) -> Vec<Vec<u8>> {
        let head = |slot| {
            let path = format!("/data/carrier/0-{slot}");
            let content = self.disk.content(Path::new(&path)).unwrap_or_default();
            content.into_iter().take(1024).collect()
        };
        (0..2).map(head).collect()
    }
}
