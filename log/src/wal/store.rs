//! One shard's WAL: the queue of appends, and the rotation and reuse of its two files.

mod encoding;
mod erasing;
mod freeing;
mod overlap;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::frame::{FRAMES_START, Kind, Line, MAX_BATCHES_SIZE, MAX_ENTRY_COUNT, most_size};
use super::frame_memory::FrameMemory;
use super::replay::MAX_FILE_SIZE;
use super::round::{WalDone, WalPreparation, WalPrepared, WalRound};
use super::segment_syncs::SegmentSyncs;
use crate::batch::Batch;
use crate::jobs::{SyncDone, SyncJob};
use crate::key::PartitionKey;
use crate::log_error::{LogError, LogResult};
use crate::planted::{PlantedBug, is_planted};
use crate::storage::{File, Storage};
use crate::write_policy::Redundancy;

/// Space is prepared in steps of at most this many bytes.
const PREPARE_STEP: u64 = 1 << 20;

/// Maximum bytes of a file that are kept for invalidations.
const MAX_INVALIDATION_RESERVE: u64 = 64 << 10;

/// The smallest size that a WAL works with, in bytes per file.
pub const MIN_FILE_SIZE: u64 = 16 << 10;

/// The default of [`Wal::with_memory_limit`]: two files of the default size.
pub const MAX_MEMORY_SIZE: usize = 64 << 20;

const _: () =
    assert!(MIN_FILE_SIZE / 8 >= most_size(1, 0, 2), "the reserve must fit one invalidation");

/// An item that a completed round has made durable.
#[derive(Debug)]
pub enum WalOutcome {
    /// A log's sync is done.
    Synced(PartitionKey, SyncDone),
    /// The partition's earlier entries will no longer be replayed.
    Voided(PartitionKey),
}

/// A queued or in-flight WAL entry.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all items are appends")]
enum Item {
    Append(PartitionKey, SyncJob),
    Invalidation(PartitionKey),
}

/// One of the two files.
#[derive(Debug, Default)]
struct Slot {
    file: Option<Arc<dyn File>>,
    prepared_end: u64,
    /// Where the batches end that were written since the last [`Wal::erase`].
    batches_end: u64,
    /// The frames before this position are still to be zeroed.
    erase_end: u64,
    generation: u64,
    /// Its header has the format that allows overlapping rounds.
    may_overlap: bool,
    /// Number of its first frame.
    first: u64,
    /// Partitions with entries that no durable mark covers yet.
    needed: BTreeMap<PartitionKey, Held>,
    /// Partitions whose durable marks cover their entries, which matter again if a mark is lowered.
    covered: BTreeSet<PartitionKey>,
}

/// A partition's entries in one file that are still needed.
#[derive(Clone, Copy, Debug)]
struct Held {
    end: u64,
    /// Number of the first frame that is needed for it.
    since: u64,
    /// Tick of the latest append.
    tick: u64,
    /// Bytes appended since a sync of its segments was last requested.
    size: u64,
}

/// A round in flight.
#[derive(Debug)]
struct InFlight {
    items: Vec<Item>,
    /// Where its frame goes.
    place: Place,
    /// The frame from its first batch on.
    batches: Bytes,
    /// The memory limit allows the logs to keep them.
    is_shared: bool,
    redundancy: Redundancy,
    /// Set if it has ended before an earlier round.
    result: Option<LogResult<()>>,
}

/// Where the next frame goes.
#[derive(Clone, Copy, Debug)]
struct Place {
    position: u64,
    previous: u32,
    sequence: u64,
}

/// A write-ahead log for the small appends of many logs, so that one sync makes all of them
/// durable. The caller
///
/// 1. gives it the jobs of logs whose [`SyncJob::is_wal_eligible`] says so, with [`Wal::add`];
/// 2. polls [`Wal::poll_round`], runs it, hands the result to [`Wal::handle_done`] and passes the
///    outcomes to the logs; one round is in flight at a time, and new jobs wait for the next one;
/// 3. runs the jobs of [`Wal::take_refused`], for which there is no space, as ordinary syncs;
/// 4. runs the jobs of [`Wal::poll_preparation`] in the background, and hands back their results;
/// 5. syncs the segments of the logs of [`Wal::poll_segment_sync`], and reports that with
///    [`Wal::handle_segments_synced`]; then gives the marks of [`Wal::poll_marks`] to the journal,
///    and reports every mark that is durable there with [`Wal::note_mark`];
/// 6. before it truncates a log, syncs the log's segments, makes its mark durable, and then
///    invalidates its entries with [`Wal::invalidate`]; the same when a partition is removed;
/// 7. calls [`Wal::tick`] about once a second.
#[derive(Debug)]
pub struct Wal {
    storage: Arc<dyn Storage>,
    /// Paths of the two slots' files.
    paths: [Arc<Path>; 2],
    salt: u64,
    file_size: u64,
    slots: [Slot; 2],
    current: usize,
    place: Place,
    waiting: VecDeque<Item>,
    in_flight: VecDeque<InFlight>,
    may_overlap: bool,
    refused: Vec<(PartitionKey, SyncJob)>,
    segment_syncs: SegmentSyncs,
    memory: FrameMemory,
    /// The slot that is being prepared.
    preparing: Option<usize>,
    /// Number of the first frame that is needed, as of the last tick.
    floor: u64,
    /// Number of the last nonempty frame. `told_floor` is the floor written in the last frame.
    last_filled: u64,
    told_floor: u64,
    /// When the last frame was written, if it was written only once.
    unconfirmed_since: Option<u64>,
    /// An item did not fit in the prepared space, so more should be prepared.
    wanted: bool,
    disk_full: bool,
    ticks: u64,
}

impl Item {
    fn needs_two_copies(&self) -> bool {
        match self {
            Item::Append(_, job) => job.small.as_ref().is_some_and(|it| it.needs_two_copies),
            Item::Invalidation(_) => true,
        }
    }

    fn is_sole_copy(&self) -> bool {
        matches!(self, Item::Append(_, job) if job.is_sole_copy())
    }

    fn batches(&self) -> &[Batch] {
        match self {
            Item::Append(_, SyncJob { small: Some(small), .. }) => &small.batches,
            Item::Append(..) | Item::Invalidation(_) => &[],
        }
    }
}

impl Slot {
    fn holds(&self, key: PartitionKey) -> bool {
        self.needed.contains_key(&key) || self.covered.contains(&key)
    }
}

impl Wal {
    /// A WAL without files: those of an earlier process were replayed and removed. `salt` is
    /// random; files get `file_size` bytes, less than [`MIN_FILE_SIZE`] turns the WAL off.
    #[must_use]
    pub fn new(
        storage: Arc<dyn Storage>,
        dir: &Path,
        shard: usize,
        salt: u64,
        file_size: u64,
    ) -> Self {
        assert!(file_size <= MAX_FILE_SIZE, "WAL file too large to read at startup");
        Self {
            storage,
            paths: [0, 1].map(|slot| file_path(dir, shard, slot).into()),
            salt,
            file_size,
            slots: Default::default(),
            current: 0,
            place: Place { position: FRAMES_START, previous: 0, sequence: 1 },
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            may_overlap: false,
            refused: Vec::new(),
            segment_syncs: SegmentSyncs::default(),
            memory: FrameMemory::new(MAX_MEMORY_SIZE),
            preparing: None,
            floor: 0,
            last_filled: 0,
            told_floor: 0,
            unconfirmed_since: None,
            wanted: false,
            disk_full: false,
            ticks: 0,
        }
    }

    /// Limits the bytes of frames that logs keep in memory for their next segment sync. Beyond
    /// that, they write their batches as soon as these are durable.
    #[must_use]
    pub fn with_memory_limit(self, size: usize) -> Self {
        Self { memory: FrameMemory::new(size), ..self }
    }

    /// Whether the WAL is turned on.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.file_size >= MIN_FILE_SIZE
    }

    /// Takes an eligible job, to be appended with the next round.
    ///
    /// # Panics
    /// If the job is not eligible for the WAL.
    pub fn add(&mut self, key: PartitionKey, job: SyncJob) {
        assert!(job.is_wal_eligible(), "only small appends go to the WAL");
        assert!(job.wal_size() <= MAX_BATCHES_SIZE, "the job exceeds one frame");
        self.waiting.push_back(Item::Append(key, job));
    }

    /// Asks for a partition's entries to be invalidated. `false` if it has none: then there is
    /// nothing to wait for, else [`WalOutcome::Voided`] reports when they are.
    pub fn invalidate(&mut self, key: PartitionKey) -> bool {
        let holds = self.holds(key);
        if holds && !is_planted(PlantedBug::InvalidationNotWritten) {
            self.waiting.push_back(Item::Invalidation(key));
            return true;
        }
        false
    }

    /// Whether a partition has written or pending entries that would be replayed if its durability
    /// mark were lowered.
    #[must_use]
    pub fn holds(&self, key: PartitionKey) -> bool {
        let is_of = |item: &Item| matches!(item, Item::Append(of, _) if *of == key);
        self.slots.iter().any(|slot| slot.holds(key))
            || self.waiting.iter().any(is_of)
            || self.in_flight.iter().flat_map(|round| &round.items).any(is_of)
    }

    /// How many jobs and invalidations wait for a round.
    #[must_use]
    pub fn waiting_count(&self) -> usize {
        self.waiting.len()
    }

    /// The jobs that wait for a round, for [`Log::extend_sync`](crate::Log::extend_sync).
    pub fn waiting_jobs(&mut self) -> impl Iterator<Item = (PartitionKey, &mut SyncJob)> {
        self.waiting.iter_mut().filter_map(|item| match item {
            Item::Append(key, job) => Some((*key, job)),
            Item::Invalidation(_) => None,
        })
    }

    /// Whether a round is in flight.
    #[must_use]
    pub fn has_round_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Returns the next round, unless one is in flight or no queued item fits. An empty frame is
    /// written to record the floor once all earlier frames, or all in the other file, are obsolete,
    /// so that recovery ignores their corruption or overwriting. An empty frame also follows a
    /// single-copy last frame after a tick, to prove that it was synced.
    pub fn poll_round(&mut self) -> Option<WalRound> {
        self.turn_early();
        let last_filled = self.last_filled.max(1);
        let is_news = |floor: u64| self.floor >= floor && self.told_floor < floor;
        let slot = &self.slots[self.current];
        let need = self.invalidation_reserve() + most_size(1, 0, 2);
        let confirms = self.unconfirmed_since.is_some_and(|since| since < self.ticks)
            && self.place.position + need <= slot.prepared_end;
        let tells = is_news(last_filled + 1) || is_news(slot.first) || confirms;
        if !self.in_flight.is_empty() || self.waiting.is_empty() && !tells {
            return None;
        }
        let space = match self.find_space() {
            Some(space) => space,
            None => {
                self.refuse_appends();
                self.find_space().filter(|_| tells || !self.waiting.is_empty())?
            }
        };
        let (items, lines, batches_size) = self.take_items(space);
        assert!(tells || !items.is_empty(), "no item fits in the space that was found");
        let round = self.encode(items, &lines, batches_size);
        self.check();
        Some(round)
    }

    /// Jobs that found no space; they are to be run as if there were no WAL.
    pub fn take_refused(&mut self) -> Vec<(PartitionKey, SyncJob)> {
        std::mem::take(&mut self.refused)
    }

    /// Applies the result of a round. Returns the items that are now durable, which needs the
    /// results of all earlier rounds too.
    ///
    /// # Errors
    /// The round's IO error. The process has to exit.
    ///
    /// # Panics
    /// If the round is not in flight.
    pub fn handle_done(&mut self, done: WalDone) -> LogResult<Vec<WalOutcome>> {
        let round = self.in_flight.iter_mut().find(|it| it.place.sequence == done.sequence);
        let Some(round) = round else { panic!("this round is not in flight") };
        round.result = Some(done.result);
        let mut outcomes = Vec::with_capacity(round.items.len());
        while let Some(result) = self.in_flight.front_mut().and_then(|it| it.result.take())
            && let Some(round) = self.in_flight.pop_front()
        {
            match result {
                Err(LogError::ResourceExhausted { .. }) if self.in_flight.is_empty() => {
                    self.undo(round)
                }
                // Later frames may be on the disk, so its number cannot be used again.
                Err(error @ LogError::ResourceExhausted { .. }) => {
                    return Err(LogError::io(&self.paths[self.current])(io::Error::other(error)));
                }
                result => result.map(|()| self.complete(round, &mut outcomes))?,
            }
        }
        self.check();
        Ok(outcomes)
    }

    /// A copy-on-write file system can be full even in preallocated space. The next frame reuses
    /// this one's position and number.
    fn undo(&mut self, InFlight { items, place, .. }: InFlight) {
        self.place = place;
        // A tick may have counted this frame as one that was written.
        self.floor = self.floor.min(place.sequence);
        self.told_floor = 0;
        self.waiting.extend(items);
        self.refuse_appends();
    }

    fn complete(&mut self, round: InFlight, outcomes: &mut Vec<WalOutcome>) {
        let InFlight { items, mut batches, is_shared, .. } = round;
        for item in items {
            outcomes.push(match item {
                Item::Append(key, job) => {
                    self.sync_segments_if_due(key);
                    let copy = batches.split_to(job.wal_size());
                    WalOutcome::Synced(key, job.done_by_wal(is_shared.then_some(copy)))
                }
                Item::Invalidation(key) => {
                    self.forget(key);
                    WalOutcome::Voided(key)
                }
            });
        }
    }

    fn check(&self) {
        let Place { position, sequence, .. } = self.place;
        let (slot, other) = (&self.slots[self.current], &self.slots[1 - self.current]);
        let follows = slot.generation == other.generation + 1;
        assert!(slot.generation == 0 || follows, "file generations are not consecutive");
        let is_open = |slot: &Slot| slot.file.is_some() == (slot.prepared_end > 0);
        assert!(self.slots.iter().all(is_open), "file handle and prepared space disagree");
        assert!(position >= FRAMES_START, "a frame overlaps the header");
        assert!(position <= slot.prepared_end.max(FRAMES_START), "frames lie in prepared space");
        assert!(slot.first <= sequence, "the file's first frame is in the future");
        assert!(self.last_filled <= sequence, "the last nonempty frame is in the future");
        assert!(self.floor <= sequence, "floor beyond the next frame");
        assert!(self.told_floor <= self.floor, "floor below the written floor");
        let needed = |slot: &Slot| slot.needed.values().all(|held| held.since >= self.floor);
        debug_assert!(self.slots.iter().all(needed), "a needed frame is below the floor");
    }

    fn forget(&mut self, key: PartitionKey) {
        for slot in &mut self.slots {
            slot.needed.remove(&key);
            slot.covered.remove(&key);
        }
    }

    // ---- space ----------------------------------------------------------------------------------

    /// Bytes of each file reserved for invalidations, so that a full WAL cannot block a truncation.
    fn invalidation_reserve(&self) -> u64 {
        (self.file_size / 8).min(MAX_INVALIDATION_RESERVE)
    }

    /// Switches files if the current one is full. Returns the bytes available for the next frame.
    fn find_space(&mut self) -> Option<u64> {
        let invalidations_only =
            self.waiting.iter().all(|item| matches!(item, Item::Invalidation(_)));
        let reserve = match invalidations_only {
            false => self.invalidation_reserve(),
            // Keep space for the frame that must record the new floor before the other file's
            // reuse.
            true if self.floor < self.slots[self.current].first => most_size(0, 0, 2),
            true => 0,
        };
        let size = match self.waiting.front() {
            Some(Item::Append(_, job)) => job.wal_size(),
            Some(Item::Invalidation(_)) | None => 0,
        };
        let need = reserve + most_size(1, size, 2);
        if self.place.position + need > self.file_size && self.may_turn(need) {
            self.turn();
        }
        let space = self.slots[self.current].prepared_end.saturating_sub(self.place.position);
        self.wanted |= space < need;
        (space >= need).then(|| space - reserve)
    }

    /// Whether the other file can be reused: its entries are obsolete, and a written floor proves
    /// that to recovery even if the first new write to it is torn.
    fn may_turn(&self, need: u64) -> bool {
        let other = &self.slots[1 - self.current];
        let is_free = other.needed.is_empty() && self.told_floor >= self.slots[self.current].first;
        (is_free || is_planted(PlantedBug::WalReusedEarly))
            && other.prepared_end >= FRAMES_START + need
            && self.preparing != Some(1 - self.current)
    }

    fn turn(&mut self) {
        assert!(self.in_flight.is_empty(), "switching files during a round");
        let before = self.slots[self.current].generation;
        self.current = 1 - self.current;
        let slot = &mut self.slots[self.current];
        slot.needed.clear();
        slot.covered.clear();
        slot.generation = before + 1;
        slot.first = self.place.sequence;
        self.place.position = FRAMES_START;
        if !is_planted(PlantedBug::WalReusedEarly) {
            let full = &self.slots[1 - self.current];
            self.segment_syncs.begin(full.needed.keys().copied());
        }
    }

    fn refuse_appends(&mut self) {
        for item in std::mem::take(&mut self.waiting) {
            match item {
                Item::Append(key, job) => self.refused.push((key, job)),
                invalidation @ Item::Invalidation(_) => self.waiting.push_back(invalidation),
            }
        }
    }

    /// Dequeues as many items, in order, as fit in one frame and in `space`.
    fn take_items(&mut self, space: u64) -> (Vec<Item>, Vec<Line>, usize) {
        let count = self.waiting.len().min(MAX_ENTRY_COUNT);
        let (mut items, mut lines) = (Vec::with_capacity(count), Vec::with_capacity(count));
        let mut size = 0;
        while let Some(item) = self.waiting.front() {
            let (key, kind) = match item {
                Item::Invalidation(key) => (*key, Kind::Invalidation),
                Item::Append(key, job) => (*key, job.wal_kind()),
            };
            let more = if let Kind::Batches { size, .. } = kind { size as usize } else { 0 };
            let fits = lines.len() < MAX_ENTRY_COUNT
                && size + more <= MAX_BATCHES_SIZE
                && most_size(lines.len() + 1, size + more, 2) <= space;
            if !fits {
                break;
            }
            size += more;
            lines.push(Line { key, kind });
            items.extend(self.waiting.pop_front());
        }
        (items, lines, size)
    }

    /// Returns a job that preallocates or erases space, if one is due and none is in flight.
    pub fn poll_preparation(&mut self) -> Option<WalPreparation> {
        let begun = self.wanted || self.slots[0].file.is_some();
        if self.preparing.is_some() || self.disk_full || !begun || !self.is_on() {
            return None;
        }
        let step = PREPARE_STEP.min(self.file_size);
        let left = self.slots[self.current].prepared_end.saturating_sub(self.place.position);
        let turns_soon = self.place.position >= self.file_size / 2 || self.wants_early_turn();
        let lacks = |slot: usize| self.slots[slot].prepared_end < self.file_size;
        let at = if lacks(self.current) && left < self.invalidation_reserve() + step / 2 {
            self.current
        } else if turns_soon && self.slots[1 - self.current].prepared_end == 0 {
            1 - self.current
        } else {
            return self.poll_erasure();
        };
        let slot = &self.slots[at];
        let end = (slot.prepared_end + step + self.invalidation_reserve()).min(self.file_size);
        self.wanted = false;
        self.preparing = Some(at);
        Some(WalPreparation {
            storage: self.storage.clone(),
            path: self.paths[at].clone(),
            file: slot.file.clone(),
            range: slot.prepared_end..end,
        })
    }

    /// Applies the result of a preparation. A full disk is not an error: jobs that find no space
    /// bypass the WAL.
    ///
    /// # Errors
    /// Any other IO error. The process has to exit.
    ///
    /// # Panics
    /// If no preparation is in flight.
    pub fn handle_prepared(&mut self, prepared: WalPrepared) -> LogResult<()> {
        let at = self.preparing.take();
        assert!(at.is_some(), "no preparation is in flight");
        let slot = &mut self.slots[at.unwrap_or_default()];
        let is_erasure = prepared.end <= slot.prepared_end;
        let file = match prepared.result {
            Err(LogError::ResourceExhausted { .. }) => {
                self.disk_full = true;
                if is_erasure {
                    slot.erase_end = slot.erase_end.max(prepared.end);
                }
                return Ok(());
            }
            Ok(_) if is_erasure => return Ok(()),
            result => result?,
        };
        assert!(prepared.end <= self.file_size, "prepared beyond the file size");
        slot.file = Some(file);
        slot.prepared_end = prepared.end;
        Ok(())
    }
}

/// The path of a WAL file.
pub(super) fn file_path(dir: &Path, shard: usize, slot: usize) -> PathBuf {
    dir.join(format!("{shard}-{slot}"))
}

impl SyncJob {
    fn wal_size(&self) -> usize {
        self.small.as_ref().map_or(0, |small| small.size)
    }

    fn wal_kind(&self) -> Kind {
        let base = self.small.as_ref().map_or(self.end, |small| small.base);
        Kind::Batches { base, end: self.end, size: self.wal_size() as u32 }
    }
}
