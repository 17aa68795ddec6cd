//! Metadata: the brokers, topics and partition leaders.
//!
//! Version 0 has no null list, so its empty list means all topics. A requested topic that does not
//! exist is created if the client and the configuration allow it. The response waits until the new
//! topic is usable, so that the client's first produce need not be retried. A response that would
//! name a leader which has just failed also waits: see `succession`.

mod encoding;
mod topic_list;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use synod_cluster::controller::request::{CreateTopics, NewTopic};
use synod_cluster::controller::validate_topic_name;
use synod_cluster::metadata::image::BrokerImage;
use synod_cluster::metadata::{
    AdminError, AdminErrorKind, BrokerId, MetadataImage, PartitionImage, TopicId, TopicImage,
    is_internal,
};
use synod_log::key::PartitionKey;
use synod_wire::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker,
    MetadataResponsePartition, MetadataResponseTopic,
};
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ApiKey, ErrorCode, RequestHeader, Str, Uuid};

use self::encoding::EncodedMetadata;
use self::topic_list::{Entry, TopicList};
use super::internal_topics::is_listed;
use super::mutations;
use super::mutations::sift;
use crate::api::error_codes::of_admin_error;
use crate::api::records::succession::carried_out_image;
use crate::api::security::operations;
use crate::api::{listing, rights};
use crate::context::Context;
use crate::handles::controller::ControllerHandle;
use crate::health::isr::IsrSnapshot;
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
) -> EncodedMetadata {
    let version = header.api_version;
    let first_image = context.image();
    let mut wanted = Wanted::of(request.topics, version);
    wanted.resolve(&first_image);
    let mut failed = Failed::new();
    let may_create = version < AUTO_CREATE_VERSION || request.allow_auto_topic_creation;
    if may_create && context.config().auto_create_topics {
        let creating = context.with_rights(rights(ApiKey::CREATE_TOPICS));
        let visible = wanted.creatable().into_iter().filter(|name| context.may(Topic, name));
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
    if !Arc::ptr_eq(&image, &first_image) {
        wanted.resolve(&image);
    }
    let brokers: Vec<&BrokerImage> = match context.is_librdkafka() {
        true => context.broker().absences().told(&image, Instant::now()).collect(),
        false => listed(&image).collect(),
    };
    let mut response = cluster(&image, &brokers, context);
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = operations::of_cluster(context);
    }
    let context = context.clone();
    let with_operations = request.include_topic_authorized_operations;
    let list = listing::build(wanted.topic_count(&image), move || {
        let entries = wanted.into_entries(&context, &image, &failed);
        TopicList { context, image, version, with_operations, entries }
    });
    EncodedMetadata { cluster: response, topics: list.await.into_encoded().await }
}

/// The topics that could not be created.
type Failed = BTreeMap<Str, ErrorCode>;

/// What a client asks for.
#[derive(Debug)]
enum Wanted {
    All,
    /// Each once, in the request's order.
    These(Vec<Requested>),
}

#[derive(Debug)]
struct Requested {
    asked: Asked,
    /// Set by [`Wanted::resolve`], if the topic exists.
    found: Option<Arc<TopicImage>>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Asked {
    Name(Str),
    Id(Uuid),
    /// By id in a version that does not answer ids, or by nothing; with the name, if any.
    Neither(Str, Uuid),
}

impl Wanted {
    fn of(topics: Option<Vec<MetadataRequestTopic>>, version: i16) -> Self {
        match topics {
            None => Self::All,
            Some(topics) if topics.is_empty() && version == 0 => Self::All,
            Some(topics) => {
                let all: Vec<_> =
                    topics.into_iter().map(|topic| Asked::of(topic, version)).collect();
                let mut seen = HashSet::with_capacity(all.len());
                let is_first: Vec<bool> = all.iter().map(|asked| seen.insert(asked)).collect();
                let distinct = all.into_iter().zip(is_first).filter(|(_, is_first)| *is_first);
                Self::These(distinct.map(|(asked, _)| Requested { asked, found: None }).collect())
            }
        }
    }

    /// Looks up the requested topics.
    fn resolve(&mut self, image: &MetadataImage) {
        let Self::These(requested) = self else { return };
        for one in requested {
            one.found = one.asked.topic(image).cloned();
        }
    }

    /// Names that may be created: allowed, absent, and no internal topic's.
    fn creatable(&self) -> Vec<Str> {
        let Self::These(asked) = self else { return Vec::new() };
        let names = asked.iter().filter_map(|one| match &one.asked {
            Asked::Name(name) if one.found.is_none() => Some(name),
            _ => None,
        });
        names
            .filter(|name| validate_topic_name(name).is_ok())
            .filter(|name| !is_internal(name))
            .cloned()
            .collect()
    }

    fn topic_count(&self, image: &MetadataImage) -> usize {
        match self {
            Self::All => image.topic_count(),
            Self::These(requested) => requested.len(),
        }
    }

    /// Whether the answer would name the broker as a leader.
    fn is_led_by(&self, image: &MetadataImage, broker: BrokerId) -> bool {
        let leads = |topic: &Arc<TopicImage>| topic.partitions.iter().any(|it| it.leader == broker);
        match self {
            Self::All => image.topics().any(leads),
            Self::These(asked) => asked.iter().filter_map(|one| one.asked.topic(image)).any(leads),
        }
    }

    /// Authorizes each topic.
    fn into_entries(self, context: &Context, image: &MetadataImage, failed: &Failed) -> Vec<Entry> {
        let Self::These(requested) = self else {
            let visible = image.topics().filter(|topic| context.may(Topic, &topic.name));
            let listed = visible.filter(|topic| is_listed(context, &topic.name));
            return listed.cloned().map(Entry::Found).collect();
        };
        let entry =
            |Requested { asked, found }| match (asked.denial(context, found.as_deref()), found) {
                (Some(denial), _) => Entry::Failed(denial),
                (None, Some(topic)) => Entry::Found(topic),
                (None, None) => Entry::Failed(asked.not_found(failed)),
            };
        requested.into_iter().map(entry).collect()
    }
}

impl Asked {
    fn of(topic: MetadataRequestTopic, version: i16) -> Self {
        let by_id = version >= BY_ID_VERSION && !topic.topic_id.is_zero();
        match topic.name {
            None if by_id => Self::Id(topic.topic_id),
            Some(name) if topic.topic_id.is_zero() => Self::Name(name),
            // An id beside the name says which of two topics of that name is meant.
            Some(_) if by_id => Self::Id(topic.topic_id),
            name => Self::Neither(name.unwrap_or_default(), topic.topic_id),
        }
    }

    /// The topic that is asked for, if it exists.
    fn topic<'a>(&self, image: &'a MetadataImage) -> Option<&'a Arc<TopicImage>> {
        match self {
            Self::Name(name) => image.topic(name),
            Self::Id(id) => image.topic_by_id(TopicId::from_bytes(id.0)),
            Self::Neither(..) => None,
        }
    }

    /// The entry for a client that may not describe the topic. It repeats only what was requested.
    fn denial(
        &self,
        context: &Context,
        found: Option<&TopicImage>,
    ) -> Option<MetadataResponseTopic> {
        match self {
            Self::Name(name) => {
                let error_code = context.check(Topic, name).err()?;
                Some(MetadataResponseTopic {
                    error_code,
                    name: Some(name.clone()),
                    ..Default::default()
                })
            }
            Self::Id(id) => {
                let error_code = context.check(Topic, &found?.name).err()?;
                Some(MetadataResponseTopic {
                    error_code,
                    name: None,
                    topic_id: *id,
                    ..Default::default()
                })
            }
            Self::Neither(..) => None,
        }
    }

    fn not_found(&self, failed: &Failed) -> MetadataResponseTopic {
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

/// Describes the partitions of one response. It examines each broker only once.
pub(crate) struct PartitionDescriber<'a> {
    isr: IsrSnapshot<'a>,
    /// The live brokers that have the client's listener, sorted. Some lack a new one while it is
    /// rolled out.
    reachable: Vec<BrokerId>,
}

impl<'a> PartitionDescriber<'a> {
    pub(crate) fn new(context: &Context, image: &'a MetadataImage) -> PartitionDescriber<'a> {
        let listener = context.listener_name();
        let live = image.brokers().filter(|broker| !broker.lost);
        let reachable = live.filter(|broker| broker.client_endpoint(listener).is_some());
        PartitionDescriber {
            isr: context.broker().isr_reports().snapshot(image),
            reachable: reachable.map(|broker| broker.id).collect(),
        }
    }

    pub(crate) fn describe(
        &self,
        key: PartitionKey,
        partition: &PartitionImage,
    ) -> MetadataResponsePartition {
        let mut described = MetadataResponsePartition::default();
        self.describe_into(key, partition, &mut described);
        described
    }

    /// Overwrites all of `out`, and reuses the memory of its lists.
    fn describe_into(
        &self,
        key: PartitionKey,
        partition: &PartitionImage,
        out: &mut MetadataResponsePartition,
    ) {
        let is_led = self.reachable.binary_search(&partition.leader).is_ok();
        out.error_code = if is_led { ErrorCode::NONE } else { ErrorCode::LEADER_NOT_AVAILABLE };
        out.partition_index = i32::try_from(key.partition).unwrap_or(i32::MAX);
        out.leader_id = if is_led { partition.leader.as_wire() } else { -1 };
        out.leader_epoch = i32::try_from(partition.round).unwrap_or(i32::MAX);
        out.replica_nodes.clear();
        out.offline_replicas.clear();
        let reassigned = partition.change.is_some().then(|| replicas(partition));
        for &replica in reassigned.as_deref().unwrap_or(&partition.replicas) {
            out.replica_nodes.push(replica.as_wire());
            if !self.isr.is_live(replica) {
                out.offline_replicas.push(replica.as_wire());
            }
        }
        out.isr_nodes.clear();
        self.isr.each_in_sync(key, partition, |replica| out.isr_nodes.push(replica.as_wire()));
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
