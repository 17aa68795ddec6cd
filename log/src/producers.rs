//! Producer state, which detects duplicate batches of idempotent producers.
//!
//! A pure function of the batches of the log, so every replica that holds the same batches holds
//! the same states. A snapshot (see [`ProducerStates::encode`]) only shortens the replay after a
//! restart.
//!
//! # Snapshot file `<offset>.snapshot`
//!
//! Little-endian. States of the prefix `[0, offset)` of the log.
//!
//! | bytes | field |
//! |---|---|
//! | 0..4 | `SYPS` |
//! | 4..8 | version: 1, or 2 with transactions |
//! | 8..16 | offset |
//! | 16..20 | leader epoch of the last batch before the offset, -1 if none |
//! | 20..24 | count of producers |
//! | … | per producer: id i64, epoch i16, batch count u8, reserved u8, last timestamp i64; per batch: first sequence i32, last sequence i32, base offset u64, last offset delta u32, timestamp i64 |
//! | … | version 2: [`Transactions`], as they encode themselves |
//! | last 4 | crc32 of everything before |

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};

use crate::batch::BatchHeader;
use crate::fields::Fields;
use crate::transactions::{MARKER_SIZE, Transactions};

/// How many of a producer's last batches are remembered.
pub const REMEMBERED_BATCH_COUNT: usize = 5;

/// The first producer id of those that brokers use for scheduled delivery; the low 56 bits vary.
pub const SCHEDULER_IDS: i64 = 0x53 << 56;

/// Minimum expiration time of a scheduler's state. Unlike a client, it retries without a timeout.
const SCHEDULER_EXPIRATION_MS: u64 = 30 * 86_400_000;

/// Whether a producer is a broker's scheduler. Its epoch and base sequence together number its
/// batches in ascending order, with gaps, and it has one batch in flight to each partition.
pub fn is_scheduler(producer_id: i64) -> bool {
    producer_id >> 56 == SCHEDULER_IDS >> 56
}

const MAGIC: &[u8; 4] = b"SYPS";
/// Snapshot version without transaction state.
const PLAIN_VERSION: u32 = 1;
const VERSION: u32 = 2;
const NO_EPOCH: i32 = -1;
const HEAD_SIZE: usize = 24;
const PRODUCER_SIZE: usize = 20;
const BATCH_SIZE: usize = 28;

const _: () = assert!(REMEMBERED_BATCH_COUNT <= u8::MAX as usize, "the count must fit a byte");

/// The producer fields of one batch, as they are applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerBatch {
    /// The producer's id; negative means that the batch is not idempotent.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// Sequence number of the batch's first record.
    pub base_sequence: i32,
    /// The batch's last offset less its base offset.
    pub last_offset_delta: u32,
    /// Offset of the batch's first record, if it has been stamped.
    pub base_offset: u64,
    /// Greatest timestamp in the batch, milliseconds.
    pub max_timestamp: i64,
    /// A transaction marker: carries an epoch, but no sequence.
    pub is_control: bool,
}

impl From<&BatchHeader> for ProducerBatch {
    fn from(header: &BatchHeader) -> Self {
        Self {
            producer_id: header.producer_id().unwrap_or(-1),
            producer_epoch: header.producer_epoch(),
            base_sequence: header.base_sequence(),
            last_offset_delta: header.last_offset_delta().unsigned_abs(),
            base_offset: header.base_offset(),
            max_timestamp: header.max_timestamp(),
            is_control: header.is_control(),
        }
    }
}

impl ProducerBatch {
    fn last_sequence(&self) -> i32 {
        sequence_after(self.base_sequence, self.last_offset_delta)
    }
}

/// One remembered batch of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RememberedBatch {
    /// Sequence number of its first record.
    pub first_sequence: i32,
    /// Sequence number of its last record.
    pub last_sequence: i32,
    /// Offset of its first record.
    pub base_offset: u64,
    /// Its last offset less its base offset.
    pub last_offset_delta: u32,
    /// Its greatest timestamp, milliseconds; the log append time where the topic uses that.
    pub timestamp: i64,
}

/// What a log remembers of one producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerState {
    /// The newest epoch seen.
    pub producer_epoch: i16,
    /// Greatest timestamp of the newest batch, milliseconds. Not used for expiration.
    pub last_timestamp: i64,
    batches: VecDeque<RememberedBatch>,
    seen: Seen,
}

/// Monotonic time in ms at which this process applied a producer's newest batch. Ignored in
/// comparisons, so that replicas with the same log have equal states.
#[derive(Debug, Clone, Copy, Default)]
struct Seen(u64);

/// Monotonic time of the last call to `expire`. Also ignored in comparisons.
#[derive(Debug, Clone, Copy, Default)]
struct Clock(Option<u64>);

impl PartialEq for Seen {
    fn eq(&self, _: &Seen) -> bool {
        true
    }
}

impl Eq for Seen {}

impl PartialEq for Clock {
    fn eq(&self, _: &Clock) -> bool {
        true
    }
}

impl Eq for Clock {}

impl ProducerState {
    /// The remembered batches of the current epoch, oldest first; at most
    /// [`REMEMBERED_BATCH_COUNT`].
    pub fn batches(&self) -> impl ExactSizeIterator<Item = &RememberedBatch> + DoubleEndedIterator {
        self.batches.iter()
    }

    /// Sequence number of the newest record; `None` if the epoch has no batch yet.
    pub fn last_sequence(&self) -> Option<i32> {
        self.batches.back().map(|b| b.last_sequence)
    }
}

/// The result of checking a batch's producer epoch and sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProducerCheck {
    /// It continues the producer's sequence, or has none: append it.
    Append,
    /// A duplicate of this batch: respond with the original offset once that is decided.
    Duplicate(RememberedBatch),
    /// It was appended before, but too long ago for its offset to be remembered.
    OldDuplicate,
    /// It does not continue the producer's sequence.
    OutOfOrder {
        /// The sequence number that the next batch has to begin with.
        expected_sequence: i32,
    },
    /// A newer epoch of this producer is known.
    OldEpoch {
        /// The newest epoch seen.
        current_epoch: i16,
    },
}

/// The producer states of one log up to its end.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ProducerStates {
    states: HashMap<i64, ProducerState>,
    clock: Clock,
}

/// A decoded snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProducerSnapshot {
    pub(crate) offset: u64,
    /// Leader epoch of the last batch before `offset`.
    pub(crate) leader_epoch: Option<i32>,
    pub(crate) states: ProducerStates,
    pub(crate) transactions: Transactions,
}

impl ProducerStates {
    /// No producers.
    pub fn new() -> Self {
        Self::default()
    }

    /// How many producers are remembered.
    pub fn len(&self) -> usize {
        self.states.len()
    }

    /// Whether no producer is remembered.
    pub fn is_empty(&self) -> bool {
        self.states.is_empty()
    }

    /// The state of one producer.
    pub fn state(&self, producer_id: i64) -> Option<&ProducerState> {
        self.states.get(&producer_id)
    }

    /// Every producer, by ascending id.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &ProducerState)> {
        let mut ids: Vec<i64> = self.states.keys().copied().collect();
        ids.sort_unstable();
        ids.into_iter().filter_map(|id| self.states.get(&id).map(|s| (id, s)))
    }

    /// Whether a batch is the next one of a known producer, the first of a new one, or has none.
    pub(crate) fn expects(&self, batch: &ProducerBatch) -> bool {
        match self.state(batch.producer_id) {
            Some(_) => self.check(batch) == ProducerCheck::Append,
            None => batch.producer_id < 0 || batch.base_sequence == 0,
        }
    }

    /// Checks the epoch and sequence of a batch before it is appended. Ignores `base_offset`.
    pub fn check(&self, batch: &ProducerBatch) -> ProducerCheck {
        if batch.producer_id < 0 {
            return ProducerCheck::Append;
        }
        let Some(state) = self.states.get(&batch.producer_id) else {
            return ProducerCheck::Append;
        };
        if let Some(newest) = state.batches.back().filter(|_| is_scheduler(batch.producer_id)) {
            let is_new = (batch.producer_epoch, batch.base_sequence)
                > (state.producer_epoch, newest.first_sequence);
            return if is_new { ProducerCheck::Append } else { ProducerCheck::Duplicate(*newest) };
        }
        if batch.producer_epoch < state.producer_epoch {
            return ProducerCheck::OldEpoch { current_epoch: state.producer_epoch };
        }
        if batch.is_control {
            return ProducerCheck::Append;
        }
        let last = match state.last_sequence() {
            Some(last) if batch.producer_epoch == state.producer_epoch => last,
            _ if batch.base_sequence == 0 => return ProducerCheck::Append,
            // An epoch known only from a marker has no sequence yet, so any may begin it.
            None if batch.producer_epoch == state.producer_epoch => return ProducerCheck::Append,
            _ => return ProducerCheck::OutOfOrder { expected_sequence: 0 },
        };
        let first_sequence = batch.base_sequence;
        let last_sequence = batch.last_sequence();
        let same = |b: &&RememberedBatch| {
            b.first_sequence == first_sequence && b.last_sequence == last_sequence
        };
        if let Some(original) = state.batches.iter().find(same) {
            return ProducerCheck::Duplicate(*original);
        }
        let expected_sequence = sequence_after(last, 1);
        if first_sequence == expected_sequence {
            ProducerCheck::Append
        } else if first_sequence >= 0 && lies_behind(last_sequence, expected_sequence) {
            ProducerCheck::OldDuplicate
        } else {
            ProducerCheck::OutOfOrder { expected_sequence }
        }
    }

    /// Applies a batch of the log, without validating it.
    pub fn note(&mut self, batch: &ProducerBatch) {
        if batch.producer_id < 0 {
            return;
        }
        let seen = Seen(self.clock.0.unwrap_or(0));
        let state = self.states.entry(batch.producer_id).or_insert_with(|| ProducerState {
            producer_epoch: batch.producer_epoch,
            last_timestamp: batch.max_timestamp,
            batches: VecDeque::new(),
            seen,
        });
        state.seen = seen;
        if batch.producer_epoch != state.producer_epoch {
            state.producer_epoch = batch.producer_epoch;
            state.batches.clear();
        }
        state.last_timestamp = batch.max_timestamp;
        if batch.is_control {
            return;
        }
        if state.batches.len() == REMEMBERED_BATCH_COUNT {
            state.batches.pop_front();
        }
        state.batches.push_back(RememberedBatch {
            first_sequence: batch.base_sequence,
            last_sequence: batch.last_sequence(),
            base_offset: batch.base_offset,
            last_offset_delta: batch.last_offset_delta,
            timestamp: batch.max_timestamp,
        });
        assert!(state.batches.len() <= REMEMBERED_BATCH_COUNT, "only the last ones are remembered");
    }

    /// Removes every producer whose newest batch was applied at least `expiration_ms` ago, unless
    /// it has an open transaction. `now_ms` is monotonic time with an arbitrary origin, so that a
    /// wrong wall clock or record timestamp cannot expire a producer early. The age of states that
    /// exist before the first call starts at that call.
    pub fn expire(&mut self, now_ms: u64, expiration_ms: u64, is_open: impl Fn(i64) -> bool) {
        if self.clock.0.replace(now_ms).is_none() {
            self.states.values_mut().for_each(|state| state.seen = Seen(now_ms));
        }
        self.states.retain(|id, state| {
            let least_ms = if is_scheduler(*id) { SCHEDULER_EXPIRATION_MS } else { 0 };
            now_ms.saturating_sub(state.seen.0) < expiration_ms.max(least_ms) || is_open(*id)
        });
        if self.states.len() < self.states.capacity() / 4 {
            self.states.shrink_to_fit();
        }
    }

    /// A copy of the states with only the batches before `offset`, for the producers that have such
    /// a batch or one of `markers`.
    pub(crate) fn before(&self, offset: u64, markers: &Transactions) -> Self {
        let states = self.states.iter().filter_map(|(id, state)| {
            let mut state = state.clone();
            state.batches.retain(|batch| batch.base_offset < offset);
            (!state.batches.is_empty() || markers.last_marker(*id).is_some())
                .then_some((*id, state))
        });
        Self { states: states.collect(), clock: Clock::default() }
    }

    /// Drops the batches before `offset`, and producers that have no later batch or marker.
    pub(crate) fn forget_before(&mut self, offset: u64, has_later_marker: impl Fn(i64) -> bool) {
        self.states.retain(|id, state| {
            state.batches.retain(|batch| batch.base_offset >= offset);
            !state.batches.is_empty() || has_later_marker(*id)
        });
    }

    /// Encodes the state from batches before `offset` as a snapshot, for a log that starts there.
    /// Empty if there is no such state. Keeps the most recent producers that fit `max_size` bytes.
    pub fn image_at(&self, offset: u64, max_size: usize) -> Vec<u8> {
        self.image_with_markers(offset, max_size, &Transactions::default())
    }

    /// Like [`image_at`](Self::image_at), with each producer's last marker if it is before
    /// `offset`. Without it, a repetition of that marker would end the producer's next transaction.
    pub fn image_with_markers(
        &self,
        offset: u64,
        max_size: usize,
        transactions: &Transactions,
    ) -> Vec<u8> {
        // Other transaction state is omitted: the batches from `offset` on have all that readers
        // need.
        let mut markers = transactions.markers_before(offset);
        let mut before: Vec<_> = self.before(offset, &markers).states.into_iter().collect();
        before.sort_unstable_by_key(|(id, state)| {
            let marker = markers.last_marker(*id).map(|it| it.end);
            Reverse((marker.max(state.batches.back().map(|it| it.base_offset)), *id))
        });
        let counts_size =
            if markers.is_empty() { 0 } else { Transactions::default().encoded_size() };
        let mut size = HEAD_SIZE + counts_size + 4;
        let states = before.into_iter().take_while(|(id, state)| {
            size += PRODUCER_SIZE + state.batches.len() * BATCH_SIZE;
            size += markers.last_marker(*id).map_or(0, |_| MARKER_SIZE);
            size <= max_size
        });
        let states: HashMap<_, _> = states.collect();
        if states.is_empty() {
            return Vec::new();
        }
        markers.retain_markers(|id| states.contains_key(&id));
        let image = Self { states, clock: Clock::default() }.encode(offset, None, &markers);
        assert!(image.len() <= max_size, "image exceeds the size limit");
        debug_assert_eq!(Self::image_offset(&image), Some(offset), "encoding must round-trip");
        image
    }

    /// The offset of an [image](Self::image_at); `None` if it is corrupt.
    pub fn image_offset(image: &[u8]) -> Option<u64> {
        Self::decode(image).map(|it| it.offset)
    }

    /// The snapshot file for these states at `offset`.
    pub(crate) fn encode(
        &self,
        offset: u64,
        leader_epoch: Option<i32>,
        transactions: &Transactions,
    ) -> Vec<u8> {
        let batch_count: usize = self.states.values().map(|s| s.batches.len()).sum();
        let transactions = Some(transactions).filter(|it| !it.is_empty());
        let version = if transactions.is_some() { VERSION } else { PLAIN_VERSION };
        let size = HEAD_SIZE
            + self.states.len() * PRODUCER_SIZE
            + batch_count * BATCH_SIZE
            + transactions.map_or(0, Transactions::encoded_size)
            + 4;
        let mut out = Vec::with_capacity(size);
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&version.to_le_bytes());
        out.extend_from_slice(&offset.to_le_bytes());
        out.extend_from_slice(&leader_epoch.unwrap_or(NO_EPOCH).to_le_bytes());
        let count = u32::try_from(self.states.len()).unwrap_or(u32::MAX);
        out.extend_from_slice(&count.to_le_bytes());
        for (id, state) in self.iter() {
            out.extend_from_slice(&id.to_le_bytes());
            out.extend_from_slice(&state.producer_epoch.to_le_bytes());
            out.push(state.batches.len() as u8);
            out.push(0);
            out.extend_from_slice(&state.last_timestamp.to_le_bytes());
            for batch in &state.batches {
                out.extend_from_slice(&batch.first_sequence.to_le_bytes());
                out.extend_from_slice(&batch.last_sequence.to_le_bytes());
                out.extend_from_slice(&batch.base_offset.to_le_bytes());
                out.extend_from_slice(&batch.last_offset_delta.to_le_bytes());
                out.extend_from_slice(&batch.timestamp.to_le_bytes());
            }
        }
        transactions.inspect(|it| it.encode(&mut out));
        let checksum = crc32fast::hash(&out);
        out.extend_from_slice(&checksum.to_le_bytes());
        assert_eq!(out.len(), size, "wrong snapshot size");
        out
    }

    /// Reads a snapshot file; `None` if it is corrupt in any way.
    pub(crate) fn decode(bytes: &[u8]) -> Option<ProducerSnapshot> {
        let (body, checksum) = bytes.split_last_chunk::<4>()?;
        if crc32fast::hash(body) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let mut r = Fields(body);
        if r.take::<4>()? != *MAGIC {
            return None;
        }
        let version = r.u32().filter(|version| [PLAIN_VERSION, VERSION].contains(version))?;
        let offset = r.u64()?;
        let leader_epoch = Some(r.i32()?).filter(|e| *e != NO_EPOCH);
        let count = r.u32()?;
        let mut states = HashMap::new();
        for _ in 0..count {
            let (id, producer_epoch) = (r.i64()?, r.i16()?);
            let [batch_count, _] = r.take()?;
            let last_timestamp = r.i64()?;
            if usize::from(batch_count) > REMEMBERED_BATCH_COUNT {
                return None;
            }
            let mut batches = VecDeque::with_capacity(usize::from(batch_count));
            for _ in 0..batch_count {
                batches.push_back(RememberedBatch {
                    first_sequence: r.i32()?,
                    last_sequence: r.i32()?,
                    base_offset: r.u64()?,
                    last_offset_delta: r.u32()?,
                    timestamp: r.i64()?,
                });
            }
            states.insert(
                id,
                ProducerState { producer_epoch, last_timestamp, batches, seen: Seen::default() },
            );
        }
        let transactions = match version {
            PLAIN_VERSION => Transactions::default(),
            _ => Transactions::decode(&mut r, offset)?,
        };
        r.0.is_empty().then_some(ProducerSnapshot {
            offset,
            leader_epoch,
            states: Self { states, clock: Clock::default() },
            transactions,
        })
    }
}

/// The sequence number `delta` after `sequence`; 0 follows `i32::MAX`.
fn sequence_after(sequence: i32, delta: u32) -> i32 {
    const COUNT: i64 = 1 << 31;
    let sum = (i64::from(sequence) + i64::from(delta)).rem_euclid(COUNT);
    i32::try_from(sum).unwrap_or(i32::MAX)
}

/// Whether `sequence` precedes `next` by at most half of the wrapping sequence space.
pub fn lies_behind(sequence: i32, next: i32) -> bool {
    const COUNT: i64 = 1 << 31;
    let distance = (i64::from(next) - i64::from(sequence)).rem_euclid(COUNT);
    (1..=COUNT / 2).contains(&distance)
}

#[cfg(test)]
#[path = "producers_tests.rs"]
mod tests;
