//! A simulated administrator: creates and deletes topics through the controller, and tracks the
//! decided changes.

use std::sync::mpsc::{self, TryRecvError};

use synod_cluster::controller::request::{
    ChangeReplicas, CreateTopics, NewReplicas, NewTopic, TopicRef,
};
use synod_cluster::controller::{Answer, Ask, ControllerRequest};
use synod_cluster::metadata::TopicId;
use synod_cluster::state_log::NotDone;
use synod_groups::groups::OFFSETS_TOPIC;
use synod_groups::transactions::TRANSACTIONS_TOPIC;
use synod_log::key::PartitionKey;

use crate::agenda::{MS, Micros, SECOND};
use crate::cluster::process::Input;
use crate::workloads::archive::is_restored;
use crate::workloads::clients::key_of;
use crate::workloads::compaction::{
    COMPACTED_ID, COMPACTED_KEY, COMPACTED_TOPIC, RETENTION, is_compacted,
};
use crate::workloads::flags::Workload;
use crate::workloads::groups::{OFFSETS_ID, OFFSETS_PARTITIONS, is_of_groups};
use crate::workloads::kv::{FENCED_TOPIC, KV_TOPICS, LOCK, STORE_KEY};
use crate::workloads::mirror::is_mirrored;
use crate::workloads::queues::{JOBS_KEY, is_of_queues};
use crate::workloads::scheduled::{SOURCE_KEY, is_of_schedules};
use crate::workloads::schemas::SCHEMAS_KEY;
use crate::workloads::transactions::{self, DATA_ID, DATA_TOPIC, STATE_ID, is_transacted};
use crate::workloads::undelete::is_stand_in;
use crate::world::{Event, World};
use synod_cluster::metadata::SCHEMAS_TOPIC;

/// How often the administrator looks at what became of its requests.
const INTERVAL: Micros = 50 * MS;

/// Topics that come and go.
const PASSING: [&str; 2] = ["passing-a", "passing-b"];

/// Creates and deletes topics.
#[derive(Debug, Default)]
pub(crate) struct Admin {
    in_flight: Option<mpsc::Receiver<Result<Answer, NotDone>>>,
    /// When a passing topic is created or deleted next.
    due: Micros,
    created: u64,
    /// When a topic of a workload is deleted or restored next.
    pub(crate) undelete_due: Micros,
    /// When a partition gets other replicas next.
    move_due: Micros,
    /// Brokers start with the newer version from now on.
    pub(crate) is_upgrading: bool,
}

impl World {
    /// Has the lasting topic created, and others created and deleted.
    pub(crate) fn administer(&mut self) {
        self.agenda.add(self.now + INTERVAL, Event::Administer);
        if self.options.workload.moves {
            self.operate();
        }
        self.trim_schedules();
        if let Some(answer) = &mut self.admin.in_flight {
            if matches!(answer.try_recv(), Err(TryRecvError::Empty)) {
                return;
            }
            self.admin.in_flight = None;
        }
        if let Some(topic) = self.topic_to_restore() {
            return self.restore(&topic);
        }
        if self.controller.get(key_of(0)).is_none() {
            let count = self.options.partition_count as i32;
            let lasting = (key_of(0).topic, "lasting", count, self.options.replica_count);
            return self.ask(create(lasting));
        }
        let Workload { queues, scheduled, mirrors, .. } = self.options.workload;
        let needs_offsets = self.options.groups || queues || scheduled || mirrors;
        if needs_offsets && !self.has_offsets_topic() {
            let (count, replicas) = (OFFSETS_PARTITIONS as i32, self.options.replica_count);
            return self.ask(create((OFFSETS_ID, OFFSETS_TOPIC, count, replicas)));
        }
        if self.options.workload.transacts && !self.controller.has_topic(DATA_TOPIC) {
            let (count, replicas) = (transactions::PARTITIONS as i32, self.options.replica_count);
            let topic = match self.controller.has_topic(TRANSACTIONS_TOPIC) {
                false => (STATE_ID, TRANSACTIONS_TOPIC, count, replicas),
                true => (DATA_ID, DATA_TOPIC, count, replicas),
            };
            return self.ask(create(topic));
        }
        let missing = KV_TOPICS
            .iter()
            .find(|it| self.options.workload.kv && !self.controller.has_topic(it.1));
        if let Some((key, name)) = missing {
            let configs = if *name == FENCED_TOPIC { &[("fence.lock", LOCK)][..] } else { &[] };
            return self
                .ask(create_with((key.topic, name, 1, self.options.replica_count), configs));
        }
        if self.options.workload.schemas && !self.controller.has_topic(SCHEMAS_TOPIC) {
            return self.ask(create((
                SCHEMAS_KEY.topic,
                SCHEMAS_TOPIC,
                1,
                self.options.replica_count,
            )));
        }
        if self.options.workload.compacts && !self.controller.has_topic(COMPACTED_TOPIC) {
            let topic = (COMPACTED_ID, COMPACTED_TOPIC, 1, self.options.replica_count);
            let retention_ms = (RETENTION / MS).to_string();
            return self.ask(create_with(topic, &[("delete.retention.ms", &retention_ms)]));
        }
        let ask = queues.then(|| self.set_up_queues()).flatten();
        let ask = ask.or_else(|| scheduled.then(|| self.set_up_schedules()).flatten());
        if let Some(ask) = ask.or_else(|| mirrors.then(|| self.set_up_mirror()).flatten()) {
            return self.ask(ask);
        }
        if let Some(ask) = self.next_deletion() {
            return self.ask(ask);
        }
        if self.options.passing_topics && self.healed_at.is_none() && self.now >= self.admin.due {
            self.admin.due = self.now + self.random.range(200 * MS, SECOND);
            let ask = self.next_passing_topic();
            return self.ask(ask);
        }
        // Beyond the horizon the heal waits for the first one.
        let is_due = match self.now > self.options.horizon {
            true => !self.controller.has_moved_replicas() && !self.controller.is_moving(),
            false => self.now >= self.admin.move_due,
        };
        if self.options.workload.moves && self.healed_at.is_none() && is_due {
            self.admin.move_due = self.now + self.random.range(50 * MS, SECOND);
            let ask = self.next_move();
            self.ask(ask);
        }
    }

    /// The request that creates a short-lived topic, or deletes it if it exists.
    fn next_passing_topic(&mut self) -> Ask {
        let name = self.random.pick(&PASSING);
        match self.controller.has_topic(name) {
            true => Ask::DeleteTopics(vec![TopicRef::Name(name.into())]),
            false => {
                self.admin.created += 1;
                let mut id = *b"passing topic   ";
                id[13..].copy_from_slice(&self.admin.created.to_be_bytes()[5..]);
                let replicas = self.random.range(1, self.options.broker_count as u64);
                create((id, name, self.random.range(1, 2) as i32, replicas as usize))
            }
        }
    }

    /// Gives some partition other replicas, or takes that back.
    fn next_move(&mut self) -> Ask {
        let mut all: Vec<_> = self.controller.partitions().collect();
        let image = self.controller.image();
        let is_moving = |(name, index, _): &(String, i32, usize)| {
            image
                .topic(name)
                .is_some_and(|topic| topic.partitions[*index as usize].change.is_some())
        };
        // Some requests compete with a move that is in progress, which is often an automatic one.
        if all.iter().any(is_moving) && self.random.chance(25) {
            all.retain(is_moving);
        }
        let (topic, partition, count) = all[self.random.index(all.len())].clone();
        let replicas = (!self.random.chance(15)).then(|| {
            let mut brokers: Vec<i32> =
                self.controller.image().brokers().map(|it| it.id.as_wire()).collect();
            let any = self.random.range(1, brokers.len() as u64) as usize;
            // What is corrupt and not noticed yet must stay a minority.
            let key = self.controller.key_of(&topic, partition as u32);
            let keeps = key.is_none_or(|key| self.invariants.corruption.count(key) > 0);
            let count = if keeps || self.random.chance(70) { count } else { any };
            while brokers.len() > count {
                brokers.swap_remove(self.random.index(brokers.len()));
            }
            let first = self.random.index(brokers.len());
            brokers.rotate_left(first);
            brokers
        });
        let partitions = vec![NewReplicas { topic, partition, replicas }];
        Ask::ChangeReplicas(ChangeReplicas { partitions, may_change_count: true })
    }

    pub(crate) fn ask(&mut self, mut ask: Ask) {
        if let Ask::CreateTopics(request) = &mut ask {
            // Only a topic's own value lets one of two replicas continue alone.
            let min_in_sync = self.options.tuning.min_in_sync.to_string();
            for topic in request.topics.iter_mut().filter(|it| it.replication_factor == Some(2)) {
                topic.configs.push(("min.insync.replicas".into(), Some(min_in_sync.clone())));
            }
        }
        let (request, answer) = ControllerRequest::new(ask);
        self.admin.in_flight = Some(answer);
        self.hand_in(request);
    }

    /// Asks some broker.
    pub(crate) fn hand_in(&mut self, request: ControllerRequest) {
        let broker = self.random.index(self.machines.len());
        let up =
            (broker..self.machines.len()).chain(0..broker).find(|it| self.machines[*it].is_up());
        let broker = up.filter(|_| self.options.workload.moves).unwrap_or(broker);
        let at = self.now + self.random.range(100, MS);
        self.agenda.add(at, Event::Input { broker, pid: None, input: Input::Ask(request) });
    }

    /// Learns what a broker knows to be decided, as its clients do.
    pub(crate) fn learn(&mut self, broker: usize) {
        let process = self.machines[broker].process.as_ref();
        let Some(process) = process.filter(|process| process.introduction().is_some()) else {
            return;
        };
        let image = process.image();
        let news = self.controller.follow(&image, self.now);
        if self.options.is_restored {
            return;
        }
        if self.options.groups && news.created.iter().any(|key| is_of_groups(*key)) {
            self.begin_groups();
        }
        if news.created.iter().any(|key| is_transacted(*key)) {
            self.begin_transactions();
            if self.options.workload.third_party {
                self.begin_third_party();
            }
        }
        if news.created.contains(&STORE_KEY) {
            self.begin_kv();
        }
        if news.created.contains(&SCHEMAS_KEY) {
            self.begin_schemas();
        }
        if news.created.contains(&COMPACTED_KEY) {
            self.begin_compaction();
            if self.options.workload.third_party {
                self.begin_third_party_on_compacted();
            }
        }
        for key in [JOBS_KEY, SOURCE_KEY].into_iter().filter(|key| news.created.contains(key)) {
            self.begin_writers(key);
        }
        if news.created.iter().any(|key| is_mirrored(*key)) {
            self.begin_mirror();
        }
        let is_passing = |key: &PartitionKey| {
            key.topic != key_of(0).topic
                && !is_transacted(*key)
                && !is_compacted(*key)
                && !is_of_queues(*key)
                && !is_of_schedules(*key)
                && !is_mirrored(*key)
                && !is_restored(*key)
        };
        for key in news.created.into_iter().filter(is_passing) {
            let producer = self.clients.add_passing(key);
            self.agenda.add(self.now, Event::Send(producer));
        }
        for topic in news.deleted {
            self.clients.forget(topic);
        }
        // These are never restored.
        for topic in image.deleted_topics().filter(|it| is_stand_in(it)) {
            self.clients.forget(topic.id.partition(0).topic);
        }
    }
}

/// A request for one topic: its id, name, partitions and replicas of each.
fn create(topic: ([u8; 16], &str, i32, usize)) -> Ask {
    create_with(topic, &[])
}

pub(crate) fn create_with(
    (id, name, partitions, replicas): ([u8; 16], &str, i32, usize),
    configs: &[(&str, &str)],
) -> Ask {
    let topic = NewTopic {
        configs: configs.iter().map(|&(name, value)| (name.into(), Some(value.into()))).collect(),
        partition_count: Some(partitions),
        replication_factor: Some(replicas as i16),
        ..NewTopic::with_defaults(TopicId::from_bytes(id), name)
    };
    Ask::CreateTopics(CreateTopics { topics: vec![topic], validate_only: false })
}

/// What changed among the topics.
#[derive(Debug, Default)]
pub(crate) struct News {
    pub(crate) created: Vec<PartitionKey>,
    pub(crate) deleted: Vec<[u8; 16]>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::scenarios::run_scenario;

    #[test]
    fn passing_topics_are_created_written_and_deleted() {
        run_scenario(&Options { passing_topics: true, ..Options::calm(3, 3) }, |world| {
            for name in PASSING {
                world.reach("the topic has records", |world| {
                    let key = world.controller.key_of(name, 0);
                    key.is_some_and(|key| world.invariants.decided.end(key) > 0)
                });
                world.reach("the topic is deleted", |world| !world.controller.has_topic(name));
            }
        });
    }
}
