//! Tests of the journal against a simple model, with crashes and torn, lost or misdirected writes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::frame::{FRAME_PREFIX_SIZE, FRAMES_START, HEADER_SIZE, Header, Link, seal_frame};
use super::state::State;
use super::store::Sizes;
use super::*;
use crate::identity::{ClusterId, Identity};
use crate::key::PartitionKey;
use crate::memory::{Fault, FaultRates, MemoryStorage};
use crate::storage::Storage as _;

const OWNER: Identity = Identity { cluster_id: ClusterId(*b"a cluster's name"), node_id: 7 };
const SIZES: Sizes = Sizes { reserve_step: 2048, rewrite_min_size: 6000 };

fn path() -> &'static Path {
    Path::new("/journal")
}

fn key(partition: u32) -> PartitionKey {
    PartitionKey { topic: *b"0123456789abcdef", partition }
}

fn promise(partition: u32, promised: u32, accepted: u32) -> JournalRecord {
    let promised = Ballot { round: promised, node: 1 };
    let accepted = Ballot { round: accepted, node: 1 };
    JournalRecord::Promise { key: key(partition), promise: PersistedPromise { promised, accepted } }
}

fn mark(partition: u32, durable_end: u64) -> JournalRecord {
    JournalRecord::Mark { key: key(partition), durable_end }
}

fn disk(seed: u64) -> MemoryStorage {
    let disk = MemoryStorage::new(seed);
    JournalStore::create_with(&disk, path(), OWNER, SIZES).expect("a healthy disk");
    disk
}

fn open(disk: &MemoryStorage) -> Result<(JournalStore, JournalReport), JournalOpenError> {
    JournalStore::open_with(Arc::new(disk.clone()), path(), OWNER, SIZES)
}

/// A generator of its own, so that the test's choices and the disk's do not depend on each other.
struct Choices(u64);

impl Choices {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }

    /// A random group of records that is valid for `model`.
    fn group(&mut self, model: &State) -> Vec<JournalRecord> {
        let mut after = model.clone();
        let mut group = Vec::new();
        for _ in 0..self.below(8) {
            let partition = self.below(5) as u32;
            let known = after.partitions.get(&key(partition)).copied().unwrap_or_default();
            let known = known.promise.unwrap_or_default();
            let record = match self.below(10) {
                0..5 => {
                    let promised = known.promised.round + self.below(3) as u32;
                    let accepted = known
                        .accepted
                        .round
                        .max(promised - self.below(2).min(promised.into()) as u32);
                    promise(partition, promised, accepted)
                }
                5..8 => mark(partition, self.below(1000)),
                8 => JournalRecord::Start { key: key(partition), offset: self.below(1000) },
                _ => JournalRecord::Forget { key: key(partition) },
            };
            after.apply(&[record]).expect("a valid group");
            group.push(record);
        }
        group
    }
}

/// The valid states after a crash: all acknowledged groups, with or without the one in flight.
struct Model {
    acked: State,
    in_flight: Option<State>,
}

impl Model {
    fn check(&mut self, found: &BTreeMap<PartitionKey, PartitionDurable>, seed: u64) {
        let with = self.in_flight.take().filter(|state| state.partitions == *found);
        match with {
            Some(state) => self.acked = state,
            None => assert_eq!(*found, self.acked.partitions, "seed {seed}"),
        }
    }

    /// Writes a group and updates the model. Returns `false` if the journal has failed.
    fn write(&mut self, store: &mut JournalStore, group: &[JournalRecord]) -> bool {
        let mut after = self.acked.clone();
        after.apply(group).expect("a valid group");
        match store.write(group) {
            Ok(()) => self.acked = after,
            Err(JournalError::DiskFull) => {}
            Err(JournalError::Failed(_)) => {
                self.in_flight = Some(after);
                return false;
            }
            Err(error) => panic!("{error}"),
        }
        true
    }
}

/// Repeatedly opens and writes the journal, with a power loss at a random point, even in recovery.
fn crash_and_reopen(seed: u64) -> u64 {
    let mut choices = Choices(seed);
    let disk = disk(seed);
    let mut model = Model { acked: State::default(), in_flight: None };
    let (mut incarnation, mut progress) = (0, JournalProgress::default());
    for _ in 0..12 {
        if choices.below(4) > 0 {
            disk.schedule(disk.operation_count() + choices.below(60), Fault::PowerOff);
        }
        if choices.below(8) == 0 {
            disk.schedule(disk.operation_count() + choices.below(60), Fault::SyncError);
        }
        match open(&disk) {
            Ok((mut store, report)) => {
                assert!(report.incarnation > incarnation, "seed {seed}");
                incarnation = report.incarnation;
                assert!(report.progress >= progress, "seed {seed}: progress decreased");
                progress = store.progress();
                assert!(report.progress < progress, "seed {seed}");
                model.check(store.partitions(), seed);
                for _ in 0..choices.below(25) {
                    let group = choices.group(&model.acked);
                    if !model.write(&mut store, &group) {
                        break;
                    }
                    progress = progress.max(store.progress());
                    if choices.below(3) == 0 && store.maintain().is_err() {
                        break;
                    }
                    progress = progress.max(store.progress());
                }
            }
            Err(JournalOpenError::Io(_) | JournalOpenError::Write(JournalError::Failed(_))) => {}
            Err(error) => panic!("seed {seed}: {error}"),
        }
        if choices.below(3) == 0 { disk.kill() } else { disk.crash() }
    }
    // A scheduled fault may still be pending, so the last recovery uses a fork without it.
    let healed = disk.fork(seed);
    let (store, _) = open(&healed).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    model.check(store.partitions(), seed);
    drop(store);
    disk.state_hash()
}

#[test]
fn crashes_lose_no_acked_record_and_add_none() {
    for seed in 0..2000 {
        crash_and_reopen(seed);
    }
}

#[test]
fn the_same_seed_leaves_the_same_disk() {
    for seed in 0..20 {
        assert_eq!(crash_and_reopen(seed), crash_and_reopen(seed), "seed {seed}");
    }
    assert_ne!(crash_and_reopen(1), crash_and_reopen(2));
}

/// A journal of a few groups: its bytes, its final state and the state after each prefix.
fn sample() -> (Vec<u8>, State, Vec<State>) {
    let disk = disk(1);
    let (mut store, _) = open(&disk).expect("healthy");
    let mut state = State::default();
    let mut prefixes = vec![state.clone()];
    let mut choices = Choices(5);
    for _ in 0..12 {
        let mut group = choices.group(&state);
        group.push(mark(9, prefixes.len() as u64));
        store.write(&group).expect("healthy");
        state.apply(&group).expect("a valid group");
        prefixes.push(state.clone());
    }
    (disk.content(path()).expect("exists"), state, prefixes)
}

fn open_content(content: &[u8]) -> Result<(JournalStore, JournalReport), JournalOpenError> {
    let disk = MemoryStorage::new(0);
    disk.install(path(), content).expect("the root is there");
    open(&disk)
}

#[test]
fn truncated_journal_is_rejected_or_complete() {
    let (content, state, _) = sample();
    let mut complete = 0;
    for size in 0..content.len() {
        if let Ok((store, _)) = open_content(&content[..size]) {
            assert_eq!(store.partitions(), &state.partitions, "cut to {size}");
            complete += 1;
        }
    }
    // It opens only if the truncation removed nothing but unused zeros.
    let used = content.iter().rposition(|byte| *byte != 0).expect("frames") + 1;
    assert!(complete > 0 && complete < content.len() - used);
}

#[test]
fn any_single_flipped_bit_is_repaired() {
    let (content, state, _) = sample();
    let end = content.iter().rposition(|byte| *byte != 0).expect("frames");
    for position in 0..content.len() {
        // Everything in and around the last group, one bit per byte elsewhere.
        let thorough = (end - 500..end + 50).contains(&position);
        for bit in (0..8).filter(|bit| thorough || position % 8 == *bit) {
            let mut corrupted = content.clone();
            corrupted[position] ^= 1 << bit;
            let disk = MemoryStorage::new(0);
            disk.install(path(), &corrupted).expect("the root is there");
            let (store, _) =
                open(&disk).unwrap_or_else(|error| panic!("bit {bit} of byte {position}: {error}"));
            assert_eq!(store.partitions(), &state.partitions, "bit {bit} of byte {position}");
            if position % 8 == bit {
                drop(store);
                let (_, report) = open(&disk).expect("repaired");
                assert_eq!((report.repaired_count, report.torn_size), (0, 0), "byte {position}");
            }
        }
    }
}

/// A lost sector can destroy both copies of the last group, which then looks like a torn write.
/// Recovery must never return unwritten records, or drop a group that an intact one follows.
#[test]
fn lost_sectors_are_rejected_or_leave_a_prefix() {
    let (content, state, prefixes) = sample();
    let mut refused = 0;
    for start in (0..content.len()).step_by(512) {
        for from in (0..content.len()).step_by(512) {
            let mut corrupted = content.clone();
            corrupted.copy_within(from..(from + 512).min(content.len()), start);
            match open_content(&corrupted) {
                Ok((store, _)) if store.partitions() == &state.partitions => {}
                Ok((store, _)) => {
                    let known = |prefix: &State| prefix.partitions == *store.partitions();
                    assert!(prefixes.iter().any(known), "sector {start} from {from}");
                    let last = content.iter().rposition(|byte| *byte != 0).expect("frames");
                    assert!(start + 1024 > last, "sector {start} from {from} is not at the end");
                }
                Err(JournalOpenError::Corrupt { .. } | JournalOpenError::BadHeader) => refused += 1,
                Err(error) => panic!("sector {start} from {from}: {error}"),
            }
        }
    }
    assert!(refused > 0);
}

#[test]
fn lost_and_misdirected_writes_are_detected_or_leave_a_prefix() {
    let (mut refused, mut whole) = (0, 0);
    for seed in 0..500 {
        let disk = disk(seed);
        let (mut store, _) = open(&disk).expect("healthy");
        let rates =
            FaultRates { lost_write: 50_000, misdirected_write: 50_000, ..Default::default() };
        disk.set_rates(rates);
        let mut state = State::default();
        let mut prefixes = vec![state.clone()];
        let mut choices = Choices(seed);
        for _ in 0..20 {
            let group = choices.group(&state);
            store.write(&group).expect("the disk reports success");
            state.apply(&group).expect("a valid group");
            prefixes.push(state.clone());
        }
        disk.crash();
        let disk = disk.fork(seed);
        match open(&disk) {
            Ok((store, _)) => {
                let known = |prefix: &State| prefix.partitions == *store.partitions();
                assert!(prefixes.iter().any(known), "seed {seed}: state is not a prefix");
                whole += u32::from(store.partitions() == &state.partitions);
            }
            Err(JournalOpenError::Corrupt { .. } | JournalOpenError::BadHeader) => refused += 1,
            Err(error) => panic!("seed {seed}: {error}"),
        }
    }
    assert!(refused > 50 && whole > 20, "too few cases: {refused} rejected, {whole} complete");
}

#[test]
fn a_failed_sync_is_final() {
    let disk = disk(3);
    let (mut store, _) = open(&disk).expect("healthy");
    store.write(&[promise(0, 1, 0)]).expect("healthy");
    disk.aim(path(), Fault::SyncError).expect("exists");
    assert!(matches!(store.write(&[promise(0, 2, 0)]), Err(JournalError::Failed(_))));
    assert!(matches!(store.write(&[promise(0, 3, 0)]), Err(JournalError::Failed(_))));
    assert!(matches!(store.maintain(), Err(JournalError::Failed(_))));
}

#[test]
fn full_disk_rejects_only_writes_beyond_the_preallocated_space() {
    let disk = disk(3);
    let (mut store, _) = open(&disk).expect("healthy");
    let size = disk.content(path()).expect("exists").len() as u64;
    disk.set_capacity(Some(size));
    let mut round = 0;
    let error = loop {
        match store.write(&[promise(0, round + 1, 0)]) {
            Ok(()) => round += 1,
            Err(error) => break error,
        }
        store.maintain().expect("a full disk is no failure");
    };
    assert!(matches!(error, JournalError::DiskFull));
    assert!(round > 3, "the space prepared before was used");
    disk.kill();
    disk.set_capacity(None);
    let (mut store, _) = open(&disk).expect("healthy");
    let known = store.partitions()[&key(0)].promise.expect("promised");
    assert_eq!(known.promised.round, round);
    store.write(&[promise(0, round + 1, 0)]).expect("space again");
}

#[test]
fn first_decided_end_on_a_full_disk_holds_up_no_promise_and_is_written_later() {
    let disk = disk(3);
    let (mut store, _) = open(&disk).expect("healthy");
    let stored = || JournalStore::read(&disk, path()).expect("readable")[&key(0)];
    disk.set_capacity(Some(disk.content(path()).expect("exists").len() as u64));

    let decided = JournalRecord::Decided { key: key(0), end: 5 };
    store.write(&[promise(0, 1, 1), mark(0, 5), decided]).expect("the space is prepared");
    store.write(&[promise(0, 2, 1)]).expect("the space is prepared");
    assert_eq!(stored().promise.map(|promise| promise.promised.round), Some(2));
    assert_eq!(stored().decided_end, 0);

    disk.set_capacity(None);
    store.maintain().expect("healthy");
    assert_eq!(stored().decided_end, 5);
}

#[test]
fn maintenance_bounds_the_journal_size() {
    let disk = disk(3);
    let (mut store, _) = open(&disk).expect("healthy");
    for round in 1..2000 {
        store.write(&[promise(round % 3, round, 0)]).expect("healthy");
        store.maintain().expect("healthy");
        assert!(store.size() < 8000, "{} bytes after {round} promises", store.size());
    }
    let partitions = store.partitions().clone();
    drop(store);
    disk.crash();
    assert_eq!(open(&disk).expect("healthy").0.partitions(), &partitions);
}

#[test]
fn journal_size_is_bounded_without_idle_maintenance() {
    let disk = disk(3);
    let (mut store, _) = open(&disk).expect("healthy");
    let mut queue = JournalQueue::<()>::new(Duration::ZERO);
    for end in 1..3000 {
        queue.submit(vec![mark(0, end)], None).expect("small");
        let group = queue.poll_group(Duration::ZERO).expect("a submission is queued");
        assert!(store.write_group(group).iter().all(|(_, result)| result.is_ok()));
        assert!(store.size() < 17 * SIZES.rewrite_min_size, "{} bytes", store.size());
    }
    drop(store);
    disk.crash();
    assert_eq!(open(&disk).expect("healthy").0.partitions()[&key(0)].mark, 2999);
}

#[test]
fn progress_increases_across_both_layouts() {
    let most = (1 << 28) - 1;
    let places = [(0, 1), (1, 1), (1, most), (2, 1), (8_388_607, 1), (8_388_607, most)];
    let later = [(8_388_608, 1), (8_388_608, most), (8_388_609, 1), (1 << 34, 1)];
    let all: Vec<_> = places.into_iter().chain(later).collect();
    let progress = all.iter().map(|(generation, at)| JournalProgress::new(*generation, *at));
    assert!(progress.is_sorted_by(|before, after| before < after));
}

#[test]
fn lower_promise_is_rejected_and_the_journal_stays_usable() {
    let disk = disk(3);
    let (mut store, _) = open(&disk).expect("healthy");
    store.write(&[promise(0, 5, 4)]).expect("no regression");
    let back = store.write(&[mark(1, 3), promise(0, 4, 4)]);
    assert!(matches!(back, Err(JournalError::Regression { key: Some(at) }) if at == key(0)));
    store.write(&[promise(0, 6, 4)]).expect("no regression");
    drop(store);
    disk.crash();
    let (store, _) = open(&disk).expect("healthy");
    assert_eq!(store.partitions().len(), 1);
}

#[test]
fn foreign_newer_and_headerless_files_get_distinct_errors() {
    let (content, ..) = sample();
    let disk = MemoryStorage::new(0);
    disk.install(path(), &content).expect("the root is there");
    for other in
        [Identity { node_id: 8, ..OWNER }, Identity { cluster_id: ClusterId([1; 16]), ..OWNER }]
    {
        let result = JournalStore::open(Arc::new(disk.clone()), path(), other);
        let Err(JournalOpenError::Foreign { found, expected }) = result else {
            panic!("{result:?}");
        };
        assert_eq!((found, expected), (OWNER, other));
    }
    let mut newer = content.clone();
    for copy in [0, HEADER_SIZE] {
        newer[copy + 8] = 3;
    }
    assert!(matches!(
        open_content(&newer),
        Err(JournalOpenError::NewerFormat { found: 3, supported: 2 })
    ));
    for size in [0, 1, HEADER_SIZE - 1] {
        assert!(matches!(open_content(&content[..size]), Err(JournalOpenError::BadHeader)));
    }
    let cut = &content[..FRAMES_START as usize];
    assert!(matches!(open_content(cut), Err(JournalOpenError::Corrupt { .. })));
    let missing = MemoryStorage::new(0);
    assert!(matches!(open(&missing), Err(JournalOpenError::Io(_))));
}

#[test]
fn report_shows_whether_the_last_shutdown_was_clean() {
    let disk = disk(3);
    let (store, report) = open(&disk).expect("healthy");
    assert!(report.clean, "a new journal counts as clean");
    store.close().expect("healthy");
    let (mut store, report) = open(&disk).expect("healthy");
    assert!(report.clean);
    store.write(&[mark(0, 1)]).expect("healthy");
    drop(store);
    assert!(!open(&disk).expect("healthy").1.clean);
    assert!(!disk.exists(Path::new("/journal.tmp")).expect("healthy"));
}

/// Random bytes would fail the checksum, so these frames have valid checksums and random payloads.
#[test]
fn frames_with_arbitrary_payloads_are_applied_or_rejected() {
    let header = Header { format: 1, identity: OWNER, generation: 5 };
    let (mut opened, mut refused) = (0, 0);
    for seed in 0..3000 {
        let mut choices = Choices(seed);
        let mut content = header.encode();
        let mut link = Link { generation: 5, previous: header.chain(), sequence: 1 };
        for _ in 0..1 + choices.below(3) {
            let mut frame = vec![0; FRAME_PREFIX_SIZE];
            for _ in 0..choices.below(3) {
                let kind = choices.below(8) as u8;
                let size = [3, 36, 28, 28, 20, 8, 0, 5][usize::from(kind)];
                frame.push(kind);
                frame.extend((0..size).map(|_| choices.below(3) as u8));
            }
            link.previous = seal_frame(link, &mut frame);
            link.sequence += 1;
            content.extend_from_slice(&frame);
            content.extend_from_slice(&frame);
        }
        content.resize(content.len() + 100, 0);
        match open_content(&content) {
            Ok(_) => opened += 1,
            Err(JournalOpenError::Corrupt { .. }) => refused += 1,
            Err(error) => panic!("seed {seed}: {error}"),
        }
    }
    assert!(opened > 100 && refused > 100, "{opened} opened, {refused} refused");
}
