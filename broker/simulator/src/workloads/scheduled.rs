//! Scheduled delivery: writers schedule, replace and cancel records on a topic with the shortest
//! retention. Its target may be missing at first, and may be deleted and created again. In some
//! seeds an operator deletes pending records.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use synod_cluster::controller::Ask;
use synod_cluster::controller::request::TopicRef;
use synod_cluster::metadata::TopicId;
use synod_log::key::PartitionKey;
use synod_log::random::Random;
use synod_replica::partition::PartitionView;
use synod_wire::Str;
use synod_wire::schedule::{DELAY, DELIVER_AT, SCHEDULE_ID, TARGET};

use crate::agenda::{MS, Micros, SECOND};
use crate::checks::history::FIRST_TIMESTAMP;
use crate::checks::violation::Checked;
use crate::cluster::process::Input;
use crate::invariants::s27_schedules::{EARLIEST, NUMBER, TARGET_PARTITIONS};
use crate::workloads::admin::create_with;
use crate::workloads::key_writers::{KeyWriters, NAMED_KEYS};
use crate::world::{Event, World};

pub(crate) const SOURCE_KEY: PartitionKey =
    PartitionKey { topic: *b"scheduled topic!", partition: 0 };
pub(crate) const SOURCE_TOPIC: &str = "later";
pub(crate) const TARGET_TOPIC: &str = "due";

/// The last byte counts the target's creations.
const TARGET_ID: [u8; 16] = *b"schedule target\0";

/// Whether a partition is the scheduled one, or belongs to a target.
pub(crate) fn is_of_schedules(key: PartitionKey) -> bool {
    key == SOURCE_KEY || key.topic[..15] == TARGET_ID[..15]
}

/// The true time in Unix milliseconds.
pub(crate) fn true_ms(now: Micros) -> i64 {
    FIRST_TIMESTAMP + (now / MS).cast_signed()
}

/// The headers of a record that is written at `now`.
pub(crate) fn headers(random: &mut Random, number: u64, now: Micros) -> Vec<(Str, Option<Bytes>)> {
    let longest = random.pick(&[100, 1_000, 4_000]);
    let delay = random.below(longest).cast_signed();
    let (later, earlier) = (true_ms(now) + delay, true_ms(now) - delay);
    let (name, value, earliest) = match random.below(8) {
        0 => ("other", String::new(), 0),
        1 => (DELIVER_AT, earlier.to_string(), earlier),
        2..=4 => (DELIVER_AT, later.to_string(), later),
        _ => (DELAY, format!("{delay}ms"), later),
    };
    let id = random.chance(40).then(|| (SCHEDULE_ID, random.below(12).to_string()));
    let own = [(name, value), (NUMBER, number.to_string()), (EARLIEST, earliest.to_string())];
    own.into_iter().chain(id).map(|(name, value)| (name.into(), Some(value.into()))).collect()
}

#[derive(Debug)]
pub(crate) struct Scheduled {
    pub(crate) writers: KeyWriters,
    /// When the target is created, and when it is deleted.
    creation: Micros,
    deletion: Micros,
    creation_count: u8,
    /// When DeleteRecords is sent next.
    trim: Micros,
    /// The replicas of targets that each broker had after its last turn.
    targets: BTreeMap<usize, Vec<Arc<PartitionView>>>,
}

impl Scheduled {
    pub(crate) fn new(seed: u64) -> Scheduled {
        let mut random = Random::of(seed, 27);
        Scheduled {
            creation: random.pick(&[0, 0, 2 * SECOND]),
            deletion: if random.chance(30) { random.range(1, 5) * SECOND } else { Micros::MAX },
            writers: KeyWriters::new(random, u64::from(NAMED_KEYS) + 2, 60 * MS),
            creation_count: 0,
            trim: if seed.is_multiple_of(3) { SECOND } else { Micros::MAX },
            targets: BTreeMap::new(),
        }
    }
}

impl World {
    /// The next request that creates or deletes a topic.
    pub(crate) fn set_up_schedules(&mut self) -> Option<Ask> {
        let (replicas, scheduled) = (self.options.replica_count, &mut self.scheduled);
        if !self.controller.has_topic(SOURCE_TOPIC) {
            let topic = (SOURCE_KEY.topic, SOURCE_TOPIC, 1, replicas);
            return Some(create_with(topic, &[(TARGET, TARGET_TOPIC)]));
        }
        if !self.controller.has_topic(TARGET_TOPIC) && self.now >= scheduled.creation {
            let mut id = TARGET_ID;
            scheduled.creation_count = scheduled.creation_count.wrapping_add(1);
            id[15] = scheduled.creation_count;
            return Some(create_with((id, TARGET_TOPIC, TARGET_PARTITIONS as i32, replicas), &[]));
        }
        if self.now < scheduled.deletion || self.healed_at.is_some() {
            return None;
        }
        scheduled.deletion = Micros::MAX;
        Some(Ask::DeleteTopics(vec![TopicRef::Name(TARGET_TOPIC.into())]))
    }

    /// Now and then, deletes all but the latest records of the scheduled topic.
    pub(crate) fn trim_schedules(&mut self) {
        let is_due = self.now >= self.scheduled.trim && self.healed_at.is_none();
        let Some(broker) = is_due.then(|| self.leader(SOURCE_KEY)).flatten() else { return };
        let random = &mut self.scheduled.writers.random;
        self.scheduled.trim = self.now + random.range(200 * MS, 3 * SECOND);
        let before = self.invariants.decided.end(SOURCE_KEY).saturating_sub(random.below(60));
        self.invariants.schedules.allow_deletion(before);
        self.trace.say(self.now, format_args!("delete scheduled records before {before}"));
        let input = Input::Delete(SOURCE_KEY, Some(before));
        self.agenda.add(self.now + 100, Event::Input { broker, pid: None, input });
    }

    /// Looks at a broker after its turn.
    pub(crate) fn observe_schedules(&mut self, broker: usize) -> Checked {
        if !self.options.workload.scheduled {
            return Ok(());
        }
        let Some(process) = &self.machines[broker].process else { return Ok(()) };
        let is_target = |key| key != SOURCE_KEY && is_of_schedules(key);
        let targets = process.shard.replicas().filter(|it| is_target(it.key()));
        let targets = targets.map(|it| it.view().clone()).collect();
        // A target may acknowledge a batch and be deleted in the same turn.
        for view in self.scheduled.targets.insert(broker, targets).unwrap_or_default() {
            let key = view.key();
            if process.image().stored_topic(TopicId::of(key)).is_none()
                && let Ok(slice) = view.log().read(0, usize::MAX, true, view.high_watermark())
            {
                for batches in slice.batches {
                    self.invariants.schedules.decided((key, false), batches, true_ms(self.now))?;
                }
            }
        }
        Ok(())
    }
}
