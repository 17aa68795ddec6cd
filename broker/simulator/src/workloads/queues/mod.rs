//! Share groups: each seed draws their configs, and workers consume a topic of jobs and, if the run
//! has one, the compacted topic. Group membership is left out, because it decides only which
//! partitions a worker fetches from.

mod receiver;
mod scripted;
mod worker;

use std::collections::BTreeSet;

use synod_cluster::controller::Ask;
use synod_cluster::controller::request::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ResourceChange,
};
use synod_cluster::kafka_config::DeliveryLimits;
use synod_cluster::metadata::{DEFAULTS_LEVEL, MetadataImage};
use synod_log::key::PartitionKey;
use synod_log::random::Random;
use synod_wire::jobs::UNLIMITED_DELIVERIES;

pub(crate) use self::receiver::MESSAGES;
use self::receiver::{MESSAGES_KEY, Receiver};
pub(crate) use self::scripted::fetch_from_deposed_leader;
use self::worker::Worker;
use crate::agenda::{MS, Micros};
use crate::checks::violation::{Checked, Violation};
use crate::invariants::s26_queues::{self, Ledger, Log, Rules};
use crate::invariants::s30_archive::aborted_in;
use crate::workloads::admin::create_with;
use crate::workloads::compaction::{COMPACTED_KEY, COMPACTED_TOPIC};
use crate::workloads::key_writers::{KeyWriters, NAMED_KEYS};
use crate::world::{Event, World};

pub(crate) const JOBS_KEY: PartitionKey =
    PartitionKey { topic: *b"jobs of a queue!", partition: 0 };
pub(crate) const JOBS_TOPIC: &str = "jobs";

const DEAD_KEY: PartitionKey = PartitionKey { topic: *b"the dead letters", partition: 0 };
const DEAD_TOPIC: &str = "dlq.jobs";

const GROUPS: usize = 2;

/// Workers of each group on each partition.
const WORKERS: usize = 3;

/// The broker settings that allow group configs which fit into a run.
pub(crate) const GROUP_BOUNDS: [(&str, &str); 1] =
    [("group.share.min.partition.max.record.locks", "1")];

/// Whether a partition holds jobs or dead letters.
pub(crate) fn is_of_queues(key: PartitionKey) -> bool {
    [JOBS_KEY, DEAD_KEY, MESSAGES_KEY].contains(&key)
}

/// All clients of the queues.
#[derive(Debug)]
pub(crate) struct Queues {
    pub(crate) writers: KeyWriters,
    groups: Vec<Rules>,
    workers: Vec<Worker>,
    receivers: Vec<Receiver>,
    message_count: u64,
    /// Until then the dead-letter topic is missing.
    dead_topic_due: Micros,
    member_count: u64,
    /// The factor of the clients' own times. Across regions, a delivery takes longer than a lock or
    /// a timeout for one site, and the workers finish only a few jobs a second.
    slowness: u64,
    random: Random,
}

impl Queues {
    pub(crate) fn new(seed: u64, is_across_regions: bool) -> Queues {
        let slowness = if is_across_regions { 10 } else { 1 };
        let mut random = Random::of(seed, 20);
        let mut limits = Random::of(seed, 96);
        let group = |index| {
            let has_dead_letters = random.chance(75);
            Rules {
                group: format!("queue {index}").into(),
                is_ordered: random.chance(50),
                read_committed: random.chance(50),
                has_dead_letters,
                // Without dead letters, a record that ran out of deliveries would look lost.
                delivery_limit: if has_dead_letters { random.pick(&[2, 3, 5]) } else { 200 },
                lock: random.pick(&[100, 300]) * slowness * MS,
                backoff: random.pick(&[0, 0, 40]) * MS,
                max_locks: random.pick(&[5, 100, 2_000]),
                limits: DeliveryLimits {
                    rate: limits.pick(&[None, None, None, Some(1_000)]),
                    in_flight: limits.pick(&[None, None, None, Some(6)]),
                },
            }
        };
        Queues {
            writers: KeyWriters::new(
                Random::of(seed, 21),
                u64::from(NAMED_KEYS) + 2,
                100 * slowness * MS,
            ),
            groups: (0..GROUPS).map(group).collect(),
            workers: Vec::new(),
            receivers: Vec::new(),
            message_count: 0,
            dead_topic_due: random.pick(&[0, 0, 2_000]) * MS,
            member_count: 0,
            slowness,
            random,
        }
    }

    fn are_configured(&self, image: &MetadataImage) -> bool {
        self.groups.iter().all(|it| !image.group_configs(&it.group).is_empty())
    }
}

fn configure(rules: &Rules) -> ResourceChange {
    let either = |is_set, set: &str, unset: &str| if is_set { set } else { unset }.to_owned();
    let configs = [
        ("share.auto.offset.reset", "earliest".into()),
        ("share.ordering", either(rules.is_ordered, "key", "none")),
        (
            "share.isolation.level",
            either(rules.read_committed, "read_committed", "read_uncommitted"),
        ),
        ("errors.deadletterqueue.topic.name", either(rules.has_dead_letters, DEAD_TOPIC, "")),
        ("errors.deadletterqueue.copy.record.enable", rules.is_ordered.to_string()),
        ("share.delivery.count.limit", rules.delivery_limit.to_string()),
        ("share.record.lock.duration.ms", (rules.lock / MS).to_string()),
        ("share.retry.backoff.ms", (rules.backoff / MS).to_string()),
        ("share.retry.backoff.max.ms", (4 * rules.backoff / MS).to_string()),
        ("share.partition.max.record.locks", rules.max_locks.to_string()),
    ];
    let limits = [
        ("share.max.records.per.second", rules.limits.rate),
        ("share.max.records.in.flight", rules.limits.in_flight),
    ];
    let limits = limits.into_iter().filter_map(|(name, limit)| Some((name, limit?.to_string())));
    let change = |(name, it): (&str, _)| ConfigChange {
        name: name.into(),
        operation: ConfigOperation::Set(it),
    };
    let changes = configs.into_iter().chain(limits).map(change);
    let resource = ConfigResource::Group(rules.group.to_string());
    ResourceChange { resource, replace: false, changes: changes.collect() }
}

impl World {
    /// The next request that sets the queues up. The workers start when the groups are configured.
    pub(crate) fn set_up_queues(&mut self) -> Option<Ask> {
        let (image, replicas) = (self.controller.image(), self.options.replica_count);
        if !self.controller.has_topic(JOBS_TOPIC) {
            return Some(create_with((JOBS_KEY.topic, JOBS_TOPIC, 1, replicas), &[]));
        }
        if !self.queues.are_configured(image) {
            // A cluster that is still being upgraded rejects limits.
            for rules in self.queues.groups.iter_mut().filter(|_| !image.has_level(DEFAULTS_LEVEL))
            {
                rules.limits = DeliveryLimits::default();
            }
            let resources = self.queues.groups.iter().map(configure).collect();
            return Some(Ask::AlterConfigs(AlterConfigs { resources, validate_only: false }));
        }
        if self.queues.workers.is_empty() {
            for (group, key) in self.share_partitions() {
                for _ in 0..WORKERS {
                    self.agenda.add(self.now, Event::Work(self.queues.workers.len()));
                    self.queues.workers.push(Worker::new(group, key));
                }
            }
        }
        let is_due = self.now >= self.queues.dead_topic_due;
        let enabled = [("errors.deadletterqueue.group.enable", "true")];
        (is_due && !self.controller.has_topic(DEAD_TOPIC))
            .then(|| create_with((DEAD_KEY.topic, DEAD_TOPIC, 1, replicas), &enabled))
            .or_else(|| self.set_up_receivers())
    }

    fn set_up_receivers(&mut self) -> Option<Ask> {
        let image = self.controller.image();
        if !self.controller.has_topic(MESSAGES) {
            let topic = (MESSAGES_KEY.topic, MESSAGES, 1, self.options.replica_count);
            return Some(create_with(topic, &[("retention.ms", "-1"), ("retention.bytes", "-1")]));
        }
        if image.group_configs(MESSAGES).is_empty() {
            let rules = Rules {
                group: MESSAGES.into(),
                delivery_limit: UNLIMITED_DELIVERIES,
                ..self.queues.groups[0]
            };
            return Some(Ask::AlterConfigs(AlterConfigs {
                resources: vec![configure(&rules)],
                validate_only: false,
            }));
        }
        for index in self.queues.receivers.len()..WORKERS {
            self.agenda.add(self.now, Event::Receive(index));
            self.queues.receivers.push(Receiver::default());
        }
        None
    }

    fn messages(&self) -> Result<Log, Violation> {
        if self.queues.receivers.is_empty() {
            Ok(Log::default())
        } else {
            self.read_log(MESSAGES_KEY)
        }
    }

    /// Each group's index with each partition that it consumes.
    fn share_partitions(&self) -> Vec<(usize, PartitionKey)> {
        let keys = [Some(JOBS_KEY), self.options.workload.compacts.then_some(COMPACTED_KEY)];
        keys.into_iter().flatten().flat_map(|key| (0..GROUPS).map(move |it| (it, key))).collect()
    }

    fn check_in_flight(&self, group: usize) -> Checked {
        let rules = &self.queues.groups[group];
        if rules.limits.in_flight.is_none() {
            return Ok(());
        }
        let own = self.invariants.queues.iter().filter(|((index, _), _)| *index == group);
        let counts = own.filter_map(|((_, key), ledger)| {
            let round = self.view(self.leader(*key)?, *key)?.leading_round()?;
            Some(ledger.held_count(round, self.now))
        });
        rules.check_in_flight(counts.sum())
    }

    /// Once all replicas are equal: fails if a record is not finished. The caller allows time for
    /// that, but not for the errors of [`World::check_queues`].
    pub(crate) fn check_queues_are_drained(&self) -> Checked {
        self.invariants.messages.check_finished(&self.messages()?)?;
        self.for_each_queue(Ledger::check_finished)
    }

    /// What can only be checked at the end.
    pub(crate) fn check_queues(&self) -> Checked {
        self.invariants.messages.check_end(&self.messages()?)?;
        self.for_each_queue(Ledger::check_end)
    }

    fn for_each_queue(
        &self,
        check: impl Fn(&Ledger, &Rules, &Log, &BTreeSet<u64>) -> Checked,
    ) -> Checked {
        if !self.options.workload.queues {
            return Ok(());
        }
        let dead_letters = self.read_log(DEAD_KEY)?;
        let unused = Ledger::default();
        self.share_partitions().into_iter().try_for_each(|(group, key)| {
            let rules = &self.queues.groups[group];
            let topic = if key == JOBS_KEY { JOBS_TOPIC } else { COMPACTED_TOPIC };
            let dead = dead_letters.dead_offsets(&rules.group, topic)?;
            let ledger = self.invariants.queues.get(&(group, key)).unwrap_or(&unused);
            check(ledger, rules, &self.read_log(key)?, &dead)
        })
    }

    fn read_log(&self, key: PartitionKey) -> Result<Log, Violation> {
        let found = self.leader(key).and_then(|it| Some((it, self.view(it, key)?)));
        let missing = || Violation::new(s26_queues::FINISHED, format!("{key} has no leader"));
        let (broker, view) = found.ok_or_else(missing)?;
        let end = self.invariants.decided.end(key);
        let bytes = self.bytes_of(broker, key, 0, end)?;
        let aborted = if view.uses_tiering() {
            aborted_in(&bytes)
        } else {
            view.log().aborted_transactions(0, end)
        };
        Log::parse([bytes], aborted)
    }
}
