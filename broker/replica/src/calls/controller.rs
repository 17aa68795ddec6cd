//! What services need from the controller: producer ids, and the topic of the group coordinators.

use std::ops::Range;

use synod_cluster::config::Config;
use synod_cluster::controller::request::{CreateTopics, NewTopic};
use synod_cluster::controller::{Answer, Ask, ControllerRequest};
use synod_cluster::metadata::internal_topics::{InternalTopic, OFFSETS_TOPIC, coordinator_key};
use synod_cluster::metadata::mirror::PRODUCER_ID_RANGE;
use synod_cluster::metadata::{AdminError, MetadataImage, TopicId};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::NotDone;
use synod_log::key::PartitionKey;

use super::{Calls, Job, lock};

/// Producer ids that one request to the controller allocates, as in Kafka.
const PRODUCER_ID_BLOCK: u32 = 1000;

type IdReply = Reply<Result<i64, AdminError>>;

#[derive(Default)]
pub(super) struct Requests {
    producer_ids: Range<u64>,
    /// A block is being allocated if this is not empty.
    waiting: Vec<IdReply>,
    is_creating: bool,
    creation_count: u128,
}

impl Calls {
    /// Obtains an id that no producer ever had. What a restart leaves of a block is never used.
    pub fn producer_id(&self, reply: IdReply) {
        let range = self.image().producer_id_end() / PRODUCER_ID_RANGE;
        let mut requests = lock(&self.0.controller);
        // The first mirror moves the cluster to another range.
        if let Some(id) = requests.producer_ids.next().filter(|id| id / PRODUCER_ID_RANGE >= range)
        {
            drop(requests);
            // The controller allocates ids below 2^63 only.
            return reply.send(Ok(i64::try_from(id).unwrap_or(i64::MAX)));
        }
        requests.waiting.push(reply);
        let is_first = requests.waiting.len() == 1;
        drop(requests);
        if is_first {
            let ask = Ask::AllocateProducerIds(self.broker(), PRODUCER_ID_BLOCK);
            self.ask_controller(ask, Calls::handle_producer_ids);
        }
    }

    fn handle_producer_ids(&self, answer: Result<Answer, NotDone>) {
        let block = match answer {
            Ok(Answer::ProducerIds(block)) => block,
            other => Err(other.err().unwrap_or(NotDone::Unknown).into()),
        };
        let mut requests = lock(&self.0.controller);
        if let Ok(block) = &block {
            requests.producer_ids = block.start..block.start + u64::from(block.count);
        }
        let waiting = std::mem::take(&mut requests.waiting);
        drop(requests);
        for reply in waiting {
            match &block {
                Ok(_) => self.producer_id(reply),
                Err(error) => reply.send(Err(error.clone())),
            }
        }
    }

    /// The partition whose leader coordinates a group. `None` if its topic does not exist: it is
    /// being created then, so try again later.
    pub fn group_coordinator(&self, group: &str) -> Option<PartitionKey> {
        let image = self.image();
        let key = coordinator_key(&image, OFFSETS_TOPIC, group);
        if key.is_none() {
            self.create_offsets_topic();
        }
        key
    }

    /// The request that creates an internal topic, with an id that no other topic has.
    pub fn internal_topic_request(&self, name: &str, validate_only: bool) -> Ask {
        let mut requests = lock(&self.0.controller);
        let id = loop {
            requests.creation_count += 1;
            // The incarnation's id is random, and the factor is odd.
            let step = requests.creation_count.wrapping_mul(u128::MAX / 3);
            let id = u128::from_be_bytes(self.0.parts.incarnation.0).wrapping_add(step);
            if let Some(id) = TopicId::new(id.to_be_bytes()) {
                break id;
            }
        };
        drop(requests);
        let topics = vec![internal_topic(&self.0.parts.config, &self.image(), name, id)];
        Ask::CreateTopics(CreateTopics { topics, validate_only })
    }

    fn create_offsets_topic(&self) {
        let ask = self.internal_topic_request(OFFSETS_TOPIC, false);
        if std::mem::replace(&mut lock(&self.0.controller).is_creating, true) {
            return;
        }
        self.ask_controller(ask, |calls, answer| {
            lock(&calls.0.controller).is_creating = false;
            if let Ok(Answer::TopicsCreated(outcomes)) = answer
                && let Some(Err(error)) = outcomes.first()
            {
                tracing::debug!(%error, "cannot create the internal topic {OFFSETS_TOPIC}");
            }
        });
    }

    fn ask_controller(&self, ask: Ask, handle: fn(&Calls, Result<Answer, NotDone>)) {
        let calls = self.clone();
        self.ask(ask, Reply::new(move |answer| handle(&calls, answer)));
    }

    /// Sends a request to the controller. `reply` gets exactly one result.
    pub fn ask(&self, ask: Ask, reply: Reply<Result<Answer, NotDone>>) {
        let reply = reply.or_if_dropped(Err(NotDone::Unknown));
        self.submit(0, Job::Controller(ControllerRequest { ask, reply }));
    }
}

/// The partitions and settings with which an internal topic is created.
///
/// # Panics
/// If no internal topic has that name.
pub fn internal_topic(config: &Config, image: &MetadataImage, name: &str, id: TopicId) -> NewTopic {
    let Some(topic) = InternalTopic::named(name) else { unreachable!("{name} is not internal") };
    let partition_count = (topic.partition_count)(config);
    let replication_factor = topic.replication_factor(config, image.hosting_broker_count());
    NewTopic {
        partition_count: Some(i32::try_from(partition_count).unwrap_or(i32::MAX)),
        replication_factor: i16::try_from(replication_factor).ok(),
        configs: topic.configs().into_iter().map(|(name, value)| (name, Some(value))).collect(),
        ..NewTopic::with_defaults(id, name)
    }
}
