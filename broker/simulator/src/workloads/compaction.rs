//! A compacted topic, with writers of a few keys and tailing readers.

use synod_log::key::PartitionKey;
use synod_log::random::Random;

use crate::agenda::{MS, Micros};
use crate::checks::violation::Checked;
use crate::invariants::s23_compaction::{self, Values};
use crate::workloads::groups::is_of_groups;
use crate::workloads::key_writers::KeyWriters;
use crate::workloads::kv::{FENCED_KEY, STORE_KEY};
use crate::workloads::schemas::SCHEMAS_KEY;
use crate::workloads::transactions::is_of_transactions;
use crate::world::{Event, World};

/// The topic that is compacted. It has one partition.
pub(crate) const COMPACTED_ID: [u8; 16] = *b"compacted topic!";
pub(crate) const COMPACTED_TOPIC: &str = "compacted";
pub(crate) const COMPACTED_KEY: PartitionKey = PartitionKey { topic: COMPACTED_ID, partition: 0 };

/// How long tombstones stay, and how long a reader may take.
pub(crate) const RETENTION: Micros = 1_000 * MS;

const READERS: usize = 2;
const KEYS: u64 = 6;

/// Whether a partition is compacted: this one, and those that hold the brokers' own state.
pub(crate) fn is_compacted(key: PartitionKey) -> bool {
    [COMPACTED_KEY, STORE_KEY, FENCED_KEY, SCHEMAS_KEY].contains(&key)
        || is_of_groups(key)
        || is_of_transactions(key)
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
    pub(crate) writers: KeyWriters,
    readers: Vec<Reader>,
}

impl Compaction {
    pub(crate) fn new(seed: u64) -> Compaction {
        Compaction {
            writers: KeyWriters::new(Random::of(seed, 12), KEYS, 20 * MS),
            readers: (0..READERS).map(|_| Reader::default()).collect(),
        }
    }
}

impl World {
    /// Has all clients of the compacted topic begin.
    pub(crate) fn begin_compaction(&mut self) {
        self.begin_writers(COMPACTED_KEY);
        (0..READERS).for_each(|reader| self.agenda.add(self.now, Event::ReadKeys(reader)));
    }

    /// A reader goes on, with whoever leads. At the end it knows the value of each key.
    pub(crate) fn read_keys(&mut self, index: usize) -> Checked {
        if self.is_over {
            return Ok(());
        }
        let random = &mut self.compaction.writers.random;
        // Some rest in the middle, while what they have yet to read is compacted.
        let longest = if random.chance(10) { RETENTION * 8 / 10 } else { 60 * MS };
        let (pause, size) = (random.range(5 * MS, longest), random.pick(&[100, 1_000, 100_000]));
        self.agenda.add(self.now + pause, Event::ReadKeys(index));
        let view = self.leader(COMPACTED_KEY).and_then(|leader| self.view(leader, COMPACTED_KEY));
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
