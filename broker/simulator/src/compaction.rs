//! A compacted topic: writers that set and delete a few keys, in half of the seeds one of them
//! in transactions, and readers that follow.

use std::sync::Arc;
use std::sync::mpsc::{self, TryRecvError};

use synod_log::batch::{Batch, Marker};
use synod_log::key::PartitionKey;
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

use super::agenda::{MS, Micros};
use super::groups::is_of_groups;
use super::invariants::s23_compaction::{self, Values};
use super::kv::{FENCED_KEY, STORE_KEY};
use super::transactions::is_of_transactions;
use super::violation::Checked;
use super::world::{Event, World};
use synod_log::random::Random;
use synod_node::partition::{AppendError, AppendItem, AppendOutcome, PartitionView, Verified};
use synod_node::reply::Reply;

/// The topic that is compacted. It has one partition.
pub(crate) const COMPACTED_ID: [u8; 16] = *b"compacted topic!";
pub(crate) const COMPACTED_TOPIC: &str = "compacted";
pub(crate) const COMPACTED_KEY: PartitionKey = PartitionKey { topic: COMPACTED_ID, partition: 0 };

/// How long tombstones stay, and how long a reader may take.
pub(crate) const RETENTION: Micros = 1_000 * MS;

const WRITERS: usize = 2;
const READERS: usize = 2;
const KEYS: u64 = 6;

/// After this time without an answer a writer repeats its batch.
const TIMEOUT: Micros = 300 * MS;

/// Whether a partition is compacted: this one, and those that hold the brokers' own state.
pub(crate) fn is_compacted(key: PartitionKey) -> bool {
    [COMPACTED_KEY, STORE_KEY, FENCED_KEY].contains(&key)
        || is_of_groups(key)
        || is_of_transactions(key)
}

#[derive(Debug)]
struct Writer {
    id: i64,
    sequence: i32,
    is_transactional: bool,
    /// It has a transaction that its coordinator, played by itself, has yet to end.
    has_begun: bool,
    /// What it waits for, and since when.
    open: Option<(Batch, Micros, mpsc::Receiver<Vec<AppendOutcome>>)>,
}

/// It reads the topic from the beginning to the end, again and again.
#[derive(Debug, Default)]
struct Reader {
    position: u64,
    round: u32,
    since: Micros,
    values: Values,
}

/// All clients of the compacted topic.
#[derive(Debug)]
pub(crate) struct Compaction {
    writers: Vec<Writer>,
    readers: Vec<Reader>,
    count: u64,
    random: Random,
}

impl Compaction {
    pub(crate) fn new(seed: u64) -> Compaction {
        let mut random = Random::of(seed, 12);
        // While one is open, nothing behind its beginning is compacted.
        let has_transactions = random.chance(50);
        let writer = |index| Writer {
            id: (1 << 41) + index,
            sequence: 0,
            is_transactional: has_transactions && index == 1,
            has_begun: false,
            open: None,
        };
        Compaction {
            writers: (0..WRITERS as i64).map(writer).collect(),
            readers: (0..READERS).map(|_| Reader::default()).collect(),
            count: 0,
            random,
        }
    }

    /// Whether nobody waits for an answer.
    pub(crate) fn is_done(&self) -> bool {
        self.writers.iter().all(|writer| writer.open.is_none())
    }

    /// What a writer writes next. `None`: it has nothing to end.
    fn next(&mut self, index: usize, is_over: bool) -> Option<Batch> {
        let writer = &mut self.writers[index];
        if writer.has_begun && (is_over || self.random.chance(40)) {
            writer.has_begun = false;
            self.count += 1;
            let marker = Marker {
                producer_id: writer.id,
                producer_epoch: 0,
                is_commit: self.random.chance(60),
                coordinator_epoch: 1,
                number: self.count,
            };
            return Some(marker.batch(0));
        }
        (!is_over).then(|| self.batch(index))
    }

    /// Some keys that get new values, or none.
    fn batch(&mut self, index: usize) -> Batch {
        let mut builder = BatchBuilder::new();
        if self.writers[index].is_transactional {
            builder = builder.transactional();
            self.writers[index].has_begun = true;
        }
        for _ in 0..self.random.range(1, 4) {
            self.count += 1;
            let key = [b'a' + self.random.below(KEYS) as u8];
            let value = self.random.chance(70).then(|| self.count.to_be_bytes());
            let value = value.as_ref().map(|value| &value[..]);
            let record = NewRecord { key: Some(&key), value, ..NewRecord::default() };
            assert!(builder.append(&record).is_ok(), "a small record fits");
        }
        let Writer { id: producer_id, sequence, .. } = self.writers[index];
        let stamp = ProducerStamp { producer_id, producer_epoch: 0, base_sequence: sequence };
        self.writers[index].sequence += builder.count() as i32;
        let codec = self.random.pick(&[Compression::None, Compression::Lz4]);
        let built = builder.build(codec, stamp).ok().and_then(|it| Batch::parse(it).ok());
        built.unwrap_or_else(|| unreachable!("a small batch is built")).0
    }
}

impl World {
    /// Has all clients of the compacted topic begin.
    pub(crate) fn begin_compaction(&mut self) {
        (0..WRITERS).for_each(|writer| self.agenda.add(self.now, Event::SetKeys(writer)));
        (0..READERS).for_each(|reader| self.agenda.add(self.now, Event::ReadKeys(reader)));
    }

    /// A writer looks at its answer, and writes the same again or the next.
    pub(crate) fn set_keys(&mut self, index: usize) {
        let now = self.now;
        let batch = match self.compaction.writers[index].open.take() {
            None => match self.compaction.next(index, self.clients.quiet) {
                Some(batch) => batch,
                None => return,
            },
            Some((batch, since, answer)) => match answer.try_recv() {
                Ok(all) if all.first().is_some_and(|it| is_written(&batch, it)) => {
                    let pause = self.compaction.random.range(MS, 20 * MS);
                    return self.agenda.add(now + pause, Event::SetKeys(index));
                }
                Err(TryRecvError::Empty) if now < since + TIMEOUT => {
                    self.compaction.writers[index].open = Some((batch, since, answer));
                    return self.agenda.add(now + MS, Event::SetKeys(index));
                }
                _ => batch,
            },
        };
        let (reply, answer) = Reply::channel();
        if let Some(broker) = self.leader(COMPACTED_KEY) {
            let (key, batch) = (COMPACTED_KEY, batch.clone());
            let verified = self.view_of_compacted(broker).and_then(|view| {
                let round = view.leading_round()?;
                Some(Verified { round, end: view.log_end(), has_own_epoch: false })
            });
            let item = AppendItem { verified, ..AppendItem::new(key, batch) };
            self.append(broker, item, reply);
        }
        self.compaction.writers[index].open = Some((batch, now, answer));
        let pause = self.compaction.random.range(2 * MS, 30 * MS);
        self.agenda.add(now + pause, Event::SetKeys(index));
    }

    fn view_of_compacted(&self, broker: usize) -> Option<Arc<PartitionView>> {
        let machine = &self.machines[broker];
        let process = machine.process.as_ref().filter(|_| machine.paused_until <= self.now)?;
        Some(process.replica(COMPACTED_KEY)?.view().clone())
    }

    /// A reader goes on, with whoever leads. At the end it knows the value of each key.
    pub(crate) fn read_keys(&mut self, index: usize) -> Checked {
        if self.is_over {
            return Ok(());
        }
        let random = &mut self.compaction.random;
        // Some rest in the middle, while what they have yet to read is compacted.
        let longest = if random.chance(10) { RETENTION * 8 / 10 } else { 60 * MS };
        let (pause, size) = (random.range(5 * MS, longest), random.pick(&[100, 1_000, 100_000]));
        self.agenda.add(self.now + pause, Event::ReadKeys(index));
        let view = self.leader(COMPACTED_KEY).and_then(|leader| self.view_of_compacted(leader));
        let Some(view) = view else { return Ok(()) };
        let reader = &mut self.compaction.readers[index];
        let round = view.leading_round().filter(|round| *round >= reader.round);
        let Some(round) = round else { return Ok(()) };
        if self.now > reader.since + RETENTION * 9 / 10 {
            *reader = Reader { since: self.now, ..Reader::default() };
        }
        reader.round = round;
        let (from, end) = (reader.position, view.last_stable_offset());
        let Ok(slice) = view.log().read(from, size, true, end) else { return Ok(()) };
        let aborted = view.log().aborted_transactions(from, slice.next_offset);
        reader.values.read(from, slice.batches, aborted)?;
        reader.position = slice.next_offset;
        if reader.position == end {
            let values = &reader.values;
            let known = self.invariants.compaction.entry(COMPACTED_KEY).or_default();
            s23_compaction::check(known, format_args!("reader {index}"), end, values)?;
            *reader = Reader { since: self.now, round, ..Reader::default() };
        }
        Ok(())
    }
}

/// Whether an answer says that a batch is there. A marker may have come before.
fn is_written(batch: &Batch, outcome: &AppendOutcome) -> bool {
    let is_marker = batch.header().is_control();
    outcome.is_ok() || is_marker && matches!(outcome, Err(AppendError::InvalidProducerEpoch))
}
