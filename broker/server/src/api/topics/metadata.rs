//! Metadata: the brokers, topics and partition leaders.
//!
//! Version 0 has no null list, so its empty list means all topics. A requested topic that does not
//! exist is created if the client and the configuration allow it. The response waits until the new
//! topic is usable, so that the client's first produce need not be retried. A response that would
//! name a leader which has just failed also waits: see `succession`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use synod_node::controller::request::{CreateTopics, NewTopic};
use synod_node::controller::validate_topic_name;
use synod_node::metadata::image::BrokerImage;
use synod_node::metadata::{
    AdminError, AdminErrorKind, BrokerId, MetadataImage, PartitionImage, TopicId, TopicImage,
    is_internal,
};
use synod_wire::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker,
    MetadataResponsePartition, MetadataResponseTopic,
};
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ApiKey, ErrorCode, RequestHeader, Str, Uuid};

use super::internal_topics::is_listed;
use super::mutations;
use super::mutations::sift;
use crate::api::error_codes::of_admin_error;
use crate::api::records::succession::carried_out_image;
use crate::api::security::operations;
use crate::api::{listing, rights};
use crate::context::Context;
use crate::handles::controller::ControllerHandle;
use crate::random::random_topic_id;

/// First version in which a client says whether topics may be created; before it always wants so.
const AUTO_CREATE_VERSION: i16 = 4;

/// First version in which topics can be asked for by id. Versions 10 and 11 have the field, and no
/// broker answers it.
const BY_ID_VERSION: i16 = 12;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: MetadataRequest,
) -> MetadataResponse {
    let version = header.api_version;
    let wanted = Wanted::of(&request, version);
    let image = context.image();
    let mut failed = Failed::new();
    let may_create = version < AUTO_CREATE_VERSION || request.allow_auto_topic_creation;
    if may_create && context.config().auto_create_topics {
        let creating = context.with_rights(rights(ApiKey::CREATE_TOPICS));
        let visible = wanted.creatable(&image).into_iter().filter(|name| context.may(Topic, name));
        let (missing, denied) =
            sift(visible.collect(), |name| mutations::judge(&creating, false)(name));
        failed.extend(denied);
        if !missing.is_empty() {
            mutations::charge(
                context,
                missing.iter().map(|_| context.config().num_partitions as usize),
            );
            let errors = create(context.controller(), missing).await;
            failed.extend(errors.into_iter().map(|(name, error)| (name, code_of(&error))));
            context.carried_out().await;
        }
    }
    let image = carried_out_image(context, |image, broker| wanted.is_led_by(image, broker)).await;
    let brokers: Vec<&BrokerImage> = match context.is_librdkafka() {
        true => context.broker().absences().told(&image, Instant::now()).collect(),
        false => listed(&image).collect(),
    };
    let mut response = cluster(&image, &brokers, context);
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = operations::of_cluster(context);
    }
    let (context, with_operations) = (context.clone(), request.include_topic_authorized_operations);
    response.topics = listing::build(wanted.count(&image), move || {
        let mut topics = wanted.answer(&Seen { image: &image, context: &context }, &failed);
        if with_operations {
            add_operations(&context, &mut topics);
        }
        topics
    })
    .await;
    response
}

fn add_operations(context: &Context, topics: &mut [MetadataResponseTopic]) {
    let refusals = [ErrorCode::TOPIC_AUTHORIZATION_FAILED, ErrorCode::INVALID_REQUEST];
    for topic in topics.iter_mut().filter(|it| !refusals.contains(&it.error_code)) {
        if let Some(name) = &topic.name {
            topic.topic_authorized_operations = operations::of_topic(context, name);
        }
    }
}

/// What answers are made of.
pub(crate) struct Seen<'a> {
    pub(crate) image: &'a MetadataImage,
    pub(crate) context: &'a Context,
}

/// The topics that could not be created.
type Failed = BTreeMap<Str, ErrorCode>;

/// What a client asks for.
#[derive(Debug)]
enum Wanted {
    All,
    /// Each once, in the request's order.
    These(Vec<Asked>),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Asked {
    Name(Str),
    Id(Uuid),
    /// By id in a version that does not answer ids, or by nothing; with the name, if any.
    Neither(Str, Uuid),
}

impl Wanted {
    fn of(request: &MetadataRequest, version: i16) -> Self {
        match &request.topics {
            None => Self::All,
            Some(topics) if topics.is_empty() && version == 0 => Self::All,
            Some(topics) => {
                let mut seen = BTreeSet::new();
                let asked = topics.iter().map(|topic| Asked::of(topic, version));
                Self::These(asked.filter(|topic| seen.insert(topic.clone())).collect())
            }
        }
    }

    /// Names that may be created: allowed, absent, and no internal topic's.
    fn creatable(&self, image: &MetadataImage) -> Vec<Str> {
        let Self::These(asked) = self else { return Vec::new() };
        let names = asked.iter().filter_map(|asked| match asked {
            Asked::Name(name) => Some(name),
            _ => None,
        });
        names
            .filter(|name| image.topic(name).is_none())
            .filter(|name| validate_topic_name(name).is_ok())
            .filter(|name| !is_internal(name))
            .cloned()
            .collect()
    }

    /// How many partitions the response lists; a topic that does not exist counts as one.
    fn count(&self, image: &MetadataImage) -> usize {
        let Self::These(asked) = self else { return image.partition_count() };
        asked.iter().map(|one| one.topic(image).map_or(1, |topic| topic.partitions.len())).sum()
    }

    /// Whether the answer would name the broker as a leader.
    fn is_led_by(&self, image: &MetadataImage, broker: BrokerId) -> bool {
        let leads = |topic: &TopicImage| topic.partitions.iter().any(|it| it.leader == broker);
        match self {
            Self::All => image.topics().any(|topic| leads(topic)),
            Self::These(asked) => asked.iter().filter_map(|one| one.topic(image)).any(leads),
        }
    }

    fn answer(&self, seen: &Seen<'_>, failed: &Failed) -> Vec<MetadataResponseTopic> {
        match self {
            Self::All => {
                let visible = seen.image.topics().filter(|it| seen.context.may(Topic, &it.name));
                let listed = visible.filter(|it| is_listed(seen.context, &it.name));
                listed.map(|topic| seen.topic(topic)).collect()
            }
            Self::These(asked) => asked.iter().map(|one| one.answer(seen, failed)).collect(),
        }
    }
}

impl Asked {
    fn of(topic: &MetadataRequestTopic, version: i16) -> Self {
        let by_id = version >= BY_ID_VERSION && !topic.topic_id.is_zero();
        match &topic.name {
            None if by_id => Self::Id(topic.topic_id),
            Some(name) if topic.topic_id.is_zero() => Self::Name(name.clone()),
            // An id beside the name says which of two topics of that name is meant.
            Some(_) if by_id => Self::Id(topic.topic_id),
            name => Self::Neither(name.clone().unwrap_or_default(), topic.topic_id),
        }
    }

    /// The topic that is asked for, if it exists.
    fn topic<'a>(&self, image: &'a MetadataImage) -> Option<&'a TopicImage> {
        let topic = match self {
            Self::Name(name) => image.topic(name),
            Self::Id(id) => image.topic_by_id(TopicId::from_bytes(id.0)),
            Self::Neither(..) => None,
        };
        topic.map(|topic| &**topic)
    }

    fn answer(&self, seen: &Seen<'_>, failed: &Failed) -> MetadataResponseTopic {
        let found = self.topic(seen.image);
        // Who may not see a topic is told nothing but what it has asked with.
        let (allowed, name, topic_id) = match (self, found) {
            (Self::Name(name), _) => (seen.context.check(Topic, name), Some(name), Uuid::default()),
            (Self::Id(id), Some(topic)) => (seen.context.check(Topic, &topic.name), None, *id),
            _ => (Ok(()), None, Uuid::default()),
        };
        if let Err(error_code) = allowed {
            return MetadataResponseTopic {
                error_code,
                name: name.cloned(),
                topic_id,
                ..Default::default()
            };
        }
        if let Some(topic) = found {
            return seen.topic(topic);
        }
        match self {
            Self::Name(name) => missing(name, failed),
            Self::Id(id) => MetadataResponseTopic {
                error_code: ErrorCode::UNKNOWN_TOPIC_ID,
                topic_id: *id,
                name: None,
                ..MetadataResponseTopic::default()
            },
            Self::Neither(name, id) => MetadataResponseTopic {
                error_code: ErrorCode::INVALID_REQUEST,
                topic_id: *id,
                name: Some(name.clone()),
                ..MetadataResponseTopic::default()
            },
        }
    }
}

fn missing(name: &Str, failed: &Failed) -> MetadataResponseTopic {
    let error_code = match validate_topic_name(name) {
        Ok(()) => failed.get(name).copied().unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        Err(_) => ErrorCode::INVALID_TOPIC_EXCEPTION,
    };
    let name = Some(name.clone());
    MetadataResponseTopic { error_code, name, ..MetadataResponseTopic::default() }
}

fn code_of(error: &AdminError) -> ErrorCode {
    use AdminErrorKind::{Busy, DiskFull, NotController, OutcomeUnknown, TopicExists};
    match error.kind {
        // Clients ask again after this one: it may well work, or have worked, by then.
        Busy | DiskFull | NotController | OutcomeUnknown | TopicExists => {
            ErrorCode::LEADER_NOT_AVAILABLE
        }
        _ => of_admin_error(error),
    }
}

/// Creates topics with the broker's defaults; returns those that could not be.
async fn create(controller: &ControllerHandle, names: Vec<Str>) -> Vec<(Str, AdminError)> {
    let fail_all = |names: Vec<Str>, error: AdminError| {
        names.into_iter().map(|name| (name, error.clone())).collect()
    };
    let drawn: Result<_, _> = names
        .iter()
        .map(|name| random_topic_id().map(|id| NewTopic::with_defaults(id, name.as_str())))
        .collect();
    let topics = match drawn {
        Ok(topics) => topics,
        Err(error) => return fail_all(names, error.into()),
    };
    match controller.create_topics(CreateTopics { topics, validate_only: false }).await {
        Err(error) => fail_all(names, error),
        Ok(outcomes) => {
            let failed = names.into_iter().zip(outcomes);
            failed.filter_map(|(name, outcome)| Some((name, outcome.err()?))).collect()
        }
    }
}

/// The answer without topics.
fn cluster(image: &MetadataImage, brokers: &[&BrokerImage], context: &Context) -> MetadataResponse {
    let brokers = brokers.iter().filter_map(|broker| {
        let (host, port) = context.address_of(broker)?;
        let rack = broker.rack.as_deref().map(Str::from);
        Some(MetadataResponseBroker { node_id: broker.id.as_wire(), host, port, rack })
    });
    MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: image.cluster_id().map(|id| Str::from(&**id)),
        controller_id: controller_id(context, image),
        ..MetadataResponse::default()
    }
}

/// The brokers that are there: those that are not lost, in the same words from each.
pub(crate) fn listed(image: &MetadataImage) -> impl Iterator<Item = &BrokerImage> {
    // Whoever answers although all are lost knows no better than to name them all.
    let none_is_live = image.brokers().all(|broker| broker.lost);
    image.brokers().filter(move |broker| !broker.lost || none_is_live)
}

/// A live broker to send administrative requests to; every broker passes them on.
pub(crate) fn controller_id(context: &Context, image: &MetadataImage) -> i32 {
    let controller = image.controller_id().and_then(|id| image.broker(id)).filter(|it| !it.lost);
    let mut all = controller.into_iter().chain(listed(image));
    all.find(|it| context.address_of(it).is_some()).map_or(-1, |it| it.id.as_wire())
}

impl Seen<'_> {
    fn topic(&self, topic: &TopicImage) -> MetadataResponseTopic {
        let partitions = topic.partitions.iter().zip(0..);
        let partitions = partitions.map(|(one, index)| self.partition(topic.id, one, index));
        MetadataResponseTopic {
            error_code: ErrorCode::NONE,
            name: Some(Str::from(&*topic.name)),
            topic_id: Uuid(topic.id.bytes()),
            is_internal: is_internal(&topic.name),
            partitions: partitions.collect(),
            ..MetadataResponseTopic::default()
        }
    }

    pub(crate) fn partition(
        &self,
        topic: TopicId,
        partition: &PartitionImage,
        index: u32,
    ) -> MetadataResponsePartition {
        let replicas = replicas(partition);
        let mut offline = replicas.clone();
        offline.retain(|broker| !self.image.is_live(*broker));
        // While a new listener is rolled out, some leaders cannot be reached by it.
        let leader = self.image.broker(partition.leader).filter(|it| !it.lost);
        let led =
            leader.is_some_and(|it| it.client_endpoint(self.context.listener_name()).is_some());
        let key = topic.partition(index);
        MetadataResponsePartition {
            error_code: if led { ErrorCode::NONE } else { ErrorCode::LEADER_NOT_AVAILABLE },
            partition_index: i32::try_from(index).unwrap_or(i32::MAX),
            leader_id: if led { partition.leader.as_wire() } else { -1 },
            leader_epoch: i32::try_from(partition.round).unwrap_or(i32::MAX),
            replica_nodes: wire_ids(&replicas),
            isr_nodes: wire_ids(
                &self.context.broker().isr_reports().in_sync(self.image, key, partition),
            ),
            offline_replicas: wire_ids(&offline),
        }
    }
}

/// A partition's replicas as clients see them: those that there shall be, then those that leave.
pub(crate) fn replicas(partition: &PartitionImage) -> Vec<BrokerId> {
    let mut all = partition.target().to_vec();
    let mut leaving = partition.reassignment().unwrap_or_default().1;
    // A directory that its broker's next one replaces is the same replica to them.
    leaving.retain(|it| all.iter().all(|other| other.number() != it.number()));
    all.extend(leaving);
    all
}

pub(crate) fn wire_ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.as_wire()).collect()
}
