//! Random requests and faults, checked against what the members and the coordinator have seen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::Receiver;

use synod_cluster::planted::{PlantedBug, plant};
use synod_groups::groups::partition_state::StateError;
use synod_log::random::Random;
use synod_wire::ErrorCode;
use synod_wire::batch::Compression;

use super::world::{LOCK_MS, Waiting, World, acks, dead_letters, exactly, offsets_of};
use crate::queues::AckKind::{self, Accept, Reject, Release, Renew};
use crate::queues::context::Event;
use crate::queues::records::Records;
use crate::queues::{FetchLimits, Fetched, PAGE_SIZE, QueueError};
use synod_cluster::limits::OVERLAP_MS;

const MEMBERS: [&str; 3] = ["x", "y", "z"];
const MAX_LOCKS: usize = 12;

type Confirmation = Receiver<Result<(), QueueError>>;

struct Model {
    world: World,
    random: Random,
    /// Calls last so long that writes overlap.
    is_distant: bool,
    /// The key of each record that must be delivered.
    keys: BTreeMap<u64, char>,
    fetches: Vec<(&'static str, u64, Waiting)>,
    /// The holder of each record, and the time until which its lock certainly lasts.
    holders: BTreeMap<u64, (&'static str, u64)>,
    acks: Vec<(u64, AckKind, Confirmation)>,
    /// Records that a member has tried to accept; confirmed ends and what they were.
    attempted: BTreeSet<u64>,
    confirmed: BTreeMap<u64, AckKind>,
    /// Acknowledgements of expired locks. They apply to a new lock of the member's waiting fetch.
    late: BTreeSet<(&'static str, u64)>,
}

impl Model {
    fn new(seed: u64) -> Model {
        let mut random = Random::new(seed);
        let mut world = World::new(|it| {
            (it.read_committed, it.max_record_locks) = (true, MAX_LOCKS);
            (it.ordered_by_key, it.dead_letters) = (random.chance(60), dead_letters(true));
            it.delivery_count_limit = random.pick(&[2, 3, 5]);
            (it.retry_backoff_ms, it.retry_backoff_max_ms) = (random.pick(&[0, 300]), 1000);
            it.limits.in_flight = [None, None, Some(1), Some(4)][seed as usize % 4];
        });
        world.is_holding = true;
        world.partition.settings.page_size = random.pick(&[4, 16, PAGE_SIZE]);
        world.value_size = random.pick(&[8, 400]);
        world.codec = random.pick(&[Compression::None, Compression::Lz4]);
        let (keys, fetches, holders, acks, attempted, confirmed, late) = Default::default();
        let is_distant = seed % 3 == 2;
        Model {
            world,
            random,
            is_distant,
            keys,
            fetches,
            holders,
            acks,
            attempted,
            confirmed,
            late,
        }
    }

    fn act(&mut self) {
        let member = self.random.pick(&MEMBERS);
        match self.random.below(100) {
            0..10 => self.produce(),
            10..30 => self.fetch(member),
            30..55 => {
                let kind = self.random.pick(&[Accept, Accept, Accept, Release, Reject, Renew]);
                let held: Vec<u64> = self.holders.keys().copied().collect();
                if !held.is_empty() {
                    let offset = self.random.pick(&held);
                    self.acknowledge(offset, kind);
                }
            }
            55..88 => self.complete(),
            88..95 => {
                let ms = self.random.pick(&[5, 200, 200, LOCK_MS / 2]);
                self.pass(ms);
            }
            95..97 => {
                self.holders.retain(|_, (holder, _)| *holder != member);
                for (.., waiting) in self.fetches.extract_if(.., |it| it.0 == member) {
                    waiting.fetch.close();
                }
                self.world.crash(member);
            }
            97 => {
                self.holders.clear();
                self.world.fail_over();
            }
            _ => self.world.disk.set_resident(self.random.chance(70)),
        }
        self.observe();
        if self.is_distant {
            self.pass(OVERLAP_MS);
        }
    }

    fn produce(&mut self) {
        let count = 1 + self.random.below(8);
        let keys: String =
            (0..count).map(|_| self.random.pick(&['a', 'a', 'b', 'c', '-'])).collect();
        let (is_plain, is_commit) = (self.random.chance(70), self.random.chance(50));
        if is_plain || is_commit {
            self.keys.extend((self.world.log.end()..).zip(keys.chars()));
        }
        if is_plain { self.world.produce(&keys) } else { self.world.transact(&keys, is_commit) }
    }

    fn fetch(&mut self, member: &'static str) {
        let is_exact = self.random.chance(50);
        let limits = FetchLimits { is_exact, ..exactly(1 + self.random.below(6)) };
        if self.fetches.iter().all(|(waiter, ..)| *waiter != member) {
            self.late.retain(|it| it.0 != member);
            self.fetches.push((member, self.world.now.mono_ms, self.world.wait(member, limits)));
        }
    }

    fn acknowledge(&mut self, offset: u64, kind: AckKind) {
        let (member, until_ms) = self.holders[&offset];
        if kind != Renew {
            self.holders.remove(&offset);
        }
        if kind == Accept {
            self.attempted.insert(offset);
        }
        let response = self.world.begin_acks(member, acks(&[offset], kind));
        if self.world.now.mono_ms < until_ms {
            self.acks.push((offset, kind, response));
        } else {
            self.late.insert((member, offset));
        }
    }

    /// Completes a command, which may fail before or after it takes effect.
    fn complete(&mut self) {
        let (world, random) = (&mut self.world, &mut self.random);
        if world.commands.is_empty() {
            return;
        }
        let command = world.commands.remove(random.index(world.commands.len()));
        world.state_error = random.chance(5).then_some(StateError::Unavailable);
        world.append_error = random.chance(20).then_some(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        let event = match world.execute(command) {
            Event::Written(call, _) if random.chance(5) => {
                Event::Written(call, Err(StateError::Unavailable))
            }
            Event::Permitted(_) if random.chance(5) => {
                Event::Permitted(Err(StateError::Unavailable))
            }
            event => event,
        };
        (world.state_error, world.append_error) = (None, None);
        world.deliver(event);
        world.settle();
    }

    fn pass(&mut self, ms: u64) {
        self.world.pass(ms);
        self.observe();
    }

    /// A record is locked at least from the time at which its fetch was sent.
    fn observe(&mut self) {
        for (member, from_ms, waiting) in std::mem::take(&mut self.fetches) {
            let first = |mut it: Fetched| it.pop().map_or(Ok(Default::default()), |it| it.1);
            match waiting.response.try_recv().map(first) {
                Ok(Ok(acquired)) => {
                    for offset in offsets_of(&acquired) {
                        if self.late.contains(&(member, offset)) {
                            continue;
                        }
                        self.check_delivery(offset);
                        self.holders.insert(offset, (member, from_ms + LOCK_MS));
                    }
                }
                Ok(Err(error)) => assert_eq!(error, QueueError::NotLeader),
                Err(_) => self.fetches.push((member, from_ms, waiting)),
            }
        }
        let now_ms = self.world.now.mono_ms;
        let limit = self.world.partition.settings.share.limits.in_flight;
        let held_count = self.holders.values().filter(|it| it.1 > now_ms).count();
        assert!(held_count <= limit.map_or(MAX_LOCKS, |limit| limit as usize));
        for (offset, kind, response) in std::mem::take(&mut self.acks) {
            match response.try_recv() {
                Ok(Ok(())) if matches!(kind, Accept | Reject) => {
                    assert!(self.has_ended(offset), "{offset} is confirmed before it is durable");
                    self.confirmed.insert(offset, kind);
                }
                Ok(result) => assert_ne!(result, Err(QueueError::InvalidRecordState)),
                Err(_) => self.acks.push((offset, kind, response)),
            }
        }
    }

    /// Whether the stored state says that the record is never delivered again.
    fn has_ended(&self, offset: u64) -> bool {
        let state = self.world.stored.state.as_ref().unwrap();
        let (records, _) =
            Records::decode(state.start_offset, &state.data, self.world.now).unwrap();
        offset < records.end && records.next_open(offset).is_none_or(|it| it.start > offset)
    }

    fn check_delivery(&self, offset: u64) {
        let key = self.keys[&offset];
        assert!(!self.has_ended(offset), "{offset} is delivered after its end");
        let is_held = self.holders.get(&offset).is_some_and(|it| it.1 > self.world.now.mono_ms);
        assert!(!is_held, "{offset} has two holders");
        let before = self.keys.range(..offset).rfind(|it| *it.1 == key && key != '-');
        if let Some((before, _)) =
            before.filter(|_| self.world.partition.settings.share.ordered_by_key)
        {
            assert!(self.has_ended(*before), "{offset} overtakes {before}");
        }
    }

    /// Without faults, every record ends up either accepted or dead.
    fn drain(mut self) {
        self.world.is_holding = false;
        for _ in 0..self.keys.len() + 100 {
            self.fetch("x");
            self.pass(1000);
            while let Some((&offset, _)) = self.holders.first_key_value() {
                self.acknowledge(offset, Accept);
                self.observe();
            }
        }
        assert_eq!(self.world.stored.state.as_ref().unwrap().start_offset, self.world.log.end());
        assert!(self.world.pages.is_empty());
        let dead = BTreeSet::from_iter(self.world.dead_offsets());
        for offset in self.keys.keys() {
            match self.confirmed.get(offset) {
                Some(kind) => assert_eq!(dead.contains(offset), *kind == Reject, "{offset}"),
                None => {
                    assert!(dead.contains(offset) || self.attempted.contains(offset), "{offset}")
                }
            }
        }
    }
}

fn run(seed: u64) {
    println!("seed {seed}");
    let mut model = Model::new(seed);
    (0..400).for_each(|_| model.act());
    model.drain();
}

#[test]
fn every_record_has_one_holder_keeps_its_order_and_ends_accepted_or_dead() {
    (0..150).for_each(run);
}

#[test]
fn model_finds_planted_bugs() {
    // The model has no second leader, and no receipts, and checks neither backoffs nor isolation.
    // The simulator finds these.
    let unmodelled = [
        PlantedBug::DeliveryUnconfirmed,
        PlantedBug::LocksForgotten,
        PlantedBug::StaleReceiptAccepted,
        PlantedBug::DeduplicationIdsForgotten,
        PlantedBug::BackoffIgnored,
        PlantedBug::AbortedJobDelivered,
    ];
    for bug in PlantedBug::OF_QUEUES.into_iter().filter(|it| !unmodelled.contains(it)) {
        plant(Some(bug));
        let is_found = (0..30).any(|seed| std::panic::catch_unwind(|| run(seed)).is_err());
        assert!(is_found, "{bug:?}");
    }
}
