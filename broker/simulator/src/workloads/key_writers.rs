//! Idempotent writers that set and delete a few keys of one partition. In half of the seeds one of
//! them writes in transactions.

use std::sync::Arc;
use std::sync::mpsc::{self, TryRecvError};

use synod_cluster::reply::Reply;
use synod_log::batch::{Batch, Marker};
use synod_log::key::PartitionKey;
use synod_log::random::Random;
use synod_replica::partition::{AppendError, AppendItem, AppendOutcome, PartitionView, Verified};
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

use crate::agenda::{MS, Micros};
use crate::workloads::compaction::COMPACTED_KEY;
use crate::workloads::scheduled::{self, SOURCE_KEY};
use crate::world::{Event, World};

const WRITERS: usize = 2;

/// Keys beyond this number are null.
pub(crate) const NAMED_KEYS: u8 = 8;

/// After this time without a response a writer repeats its batch.
const TIMEOUT: Micros = 300 * MS;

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

/// The writers of one partition.
#[derive(Debug)]
pub(crate) struct KeyWriters {
    writers: Vec<Writer>,
    key_count: u64,
    longest_pause: Micros,
    /// Each value and each marker has a number of its own.
    count: u64,
    pub(crate) random: Random,
}

impl KeyWriters {
    pub(crate) fn new(mut random: Random, key_count: u64, longest_pause: Micros) -> KeyWriters {
        // While one is open, nothing behind its beginning is compacted.
        let has_transactions = random.chance(50);
        let writer = |index| Writer {
            id: (1 << 41) + index,
            sequence: 0,
            is_transactional: has_transactions && index == 1,
            has_begun: false,
            open: None,
        };
        KeyWriters {
            writers: (0..WRITERS as i64).map(writer).collect(),
            key_count,
            longest_pause,
            count: 0,
            random,
        }
    }

    /// Whether nobody waits for an answer.
    pub(crate) fn is_done(&self) -> bool {
        self.writers.iter().all(|writer| writer.open.is_none())
    }

    /// What a writer writes next. `None`: it has nothing to end. With `scheduled_at`, the current
    /// time, its records have scheduling headers.
    fn next(&mut self, index: usize, is_over: bool, scheduled_at: Option<Micros>) -> Option<Batch> {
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
        (!is_over).then(|| self.batch(index, scheduled_at))
    }

    /// Some keys that get new values, or none.
    fn batch(&mut self, index: usize, scheduled_at: Option<Micros>) -> Batch {
        let mut builder = BatchBuilder::new();
        if self.writers[index].is_transactional {
            builder = builder.transactional();
            self.writers[index].has_begun = true;
        }
        for _ in 0..self.random.range(1, 4) {
            self.count += 1;
            let key = [b'a' + self.random.below(self.key_count) as u8];
            let value = self.random.chance(70).then(|| self.count.to_be_bytes());
            let value = value.as_ref().map(|value| &value[..]);
            let key = (key[0] < b'a' + NAMED_KEYS).then_some(&key[..]);
            let headers = |now| scheduled::headers(&mut self.random, self.count, now);
            let headers = &scheduled_at.map(headers).unwrap_or_default();
            let record = NewRecord { key, value, headers, ..NewRecord::default() };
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
    pub(crate) fn begin_writers(&mut self, key: PartitionKey) {
        (0..WRITERS).for_each(|writer| self.agenda.add(self.now, Event::SetKeys(key, writer)));
    }

    fn writers(&mut self, key: PartitionKey) -> &mut KeyWriters {
        match key {
            COMPACTED_KEY => &mut self.compaction.writers,
            SOURCE_KEY => &mut self.scheduled.writers,
            _ => &mut self.queues.writers,
        }
    }

    /// A writer looks at its answer, and writes the same again or the next.
    pub(crate) fn set_keys(&mut self, key: PartitionKey, index: usize) {
        let (now, is_over, is_scheduled) = (self.now, self.clients.quiet, key == SOURCE_KEY);
        let batch = match self.writers(key).writers[index].open.take() {
            None => match self.writers(key).next(index, is_over, is_scheduled.then_some(now)) {
                Some(batch) => batch,
                None => return,
            },
            Some((batch, since, answer)) => match answer.try_recv() {
                Ok(all) if all.first().is_some_and(|it| is_written(&batch, it)) => {
                    let writers = self.writers(key);
                    let pause = writers.random.range(MS, writers.longest_pause);
                    return self.agenda.add(now + pause, Event::SetKeys(key, index));
                }
                Err(TryRecvError::Empty) if now < since + TIMEOUT => {
                    self.writers(key).writers[index].open = Some((batch, since, answer));
                    return self.agenda.add(now + MS, Event::SetKeys(key, index));
                }
                _ => batch,
            },
        };
        let (reply, answer) = Reply::channel();
        if let Some(broker) = self.leader(key) {
            let verified = self.view(broker, key).and_then(|view| {
                let round = view.leading_round()?;
                Some(Verified { round, end: view.log_end(), has_own_epoch: false })
            });
            let item = AppendItem { verified, ..AppendItem::new(key, batch.clone()) };
            let log_append_time = is_scheduled && !batch.header().is_control();
            self.append(broker, AppendItem { log_append_time, ..item }, reply);
        }
        self.writers(key).writers[index].open = Some((batch, now, answer));
        let pause = self.writers(key).random.range(2 * MS, 30 * MS);
        self.agenda.add(now + pause, Event::SetKeys(key, index));
    }

    /// The view of a replica, unless its broker is down or paused.
    pub(crate) fn view(&self, broker: usize, key: PartitionKey) -> Option<Arc<PartitionView>> {
        let machine = &self.machines[broker];
        let process = machine.process.as_ref().filter(|_| machine.paused_until <= self.now)?;
        Some(process.replica(key)?.view().clone())
    }
}

/// Whether an answer says that a batch is there. A marker may have come before.
fn is_written(batch: &Batch, outcome: &AppendOutcome) -> bool {
    let is_marker = batch.header().is_control();
    outcome.is_ok() || is_marker && matches!(outcome, Err(AppendError::InvalidProducerEpoch))
}
