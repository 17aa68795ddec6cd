//! Cluster formation, controller takeover, broker registration and producer id allocation.

use super::ControllerContext;
use super::draft::Draft;
use crate::controller::request::{BeginControl, ProducerIdBlock, RegisterBroker};
use crate::metadata::membership::Member;
use crate::metadata::{
    BrokerId, MetadataImage, MetadataRecord,
    error::{AdminError, AdminErrorKind as Kind},
    image::BrokerImage,
};
use crate::metadata::{DEFAULTS_LEVEL, policy};
use crate::planted::{PlantedBug, is_planted};

/// Far more producer ids than the lost end of a metadata log has handed out.
const SKIPPED_PRODUCER_IDS: u32 = 1 << 30;

type Answer<T> = (Vec<MetadataRecord>, Result<T, AdminError>);

/// The first record of a controller's round, after the cluster's very first one if need be.
pub fn begin_control(
    image: &MetadataImage,
    request: &BeginControl,
    context: &ControllerContext,
) -> Answer<()> {
    if image.controller_round().is_some_and(|round| round >= request.round) {
        let message = "the metadata group has already reached this round or a newer one";
        return (Vec::new(), Err(AdminError::new(Kind::NotController, message)));
    }
    let mut records = Vec::new();
    if image.cluster_id().is_none() {
        records.push(MetadataRecord::ClusterFormed {
            cluster_id: request.new_cluster_id.clone(),
            version: context.level,
        });
    }
    let (broker, round) = (request.broker, request.round);
    records.push(MetadataRecord::ControllerElected { broker, round });
    let (membership, logged) = (&context.membership, image.membership().map(|it| it.version));
    // Only an operator makes a membership that the log does not have: the log's end may be lost.
    let is_recovered = membership.version > logged.unwrap_or(0);
    if is_recovered || logged.is_none() && !membership.is_small() {
        records.push(MetadataRecord::MembershipChanged { membership: membership.clone() });
    }
    if is_recovered {
        records.extend(allocate_producer_ids(image, broker, SKIPPED_PRODUCER_IDS).0);
    }
    (records, Ok(()))
}

/// Registers a broker. A new incarnation gets a new round for each partition that it leads,
/// because what its earlier incarnation appended without a sync may live on elsewhere.
///
/// An incarnation on an older copy of the broker's data is refused: one that does not go back to
/// the incarnation that is registered.
pub fn register_broker(image: &MetadataImage, request: &RegisterBroker) -> Answer<()> {
    if image.cluster_id().is_none() {
        let message = "the cluster has not been formed yet";
        return (Vec::new(), Err(AdminError::new(Kind::InvalidRequest, message)));
    }
    let broker = request.broker;
    if image.is_released(broker) {
        return (Vec::new(), Err(AdminError::released(broker)));
    }
    if request.level < image.least_level() {
        let message = format!(
            "the cluster version is {}, but this broker supports only up to {}: upgrade the broker",
            image.version(),
            request.level
        );
        return (Vec::new(), Err(AdminError::new(Kind::StaleIncarnation, message)));
    }
    let is_of_copy = |known: &BrokerImage| {
        let counted = is_planted(PlantedBug::StartsCounted) && known.start < request.start;
        known.incarnation != request.incarnation
            && !counted
            && !request.incarnation_history.has(known.registered())
    };
    if let Some(known) = image.broker(broker).filter(|known| is_of_copy(known)) {
        let message = format!(
            "incarnation {} of broker {broker} is registered, and used a newer copy of the data \
             directory than this incarnation {}",
            known.start, request.start
        );
        return (Vec::new(), Err(AdminError::new(Kind::StaleIncarnation, message)));
    }
    let registered = image.broker(broker).map(|known| known.incarnation);
    let mut records = vec![MetadataRecord::BrokerRegistered {
        broker,
        incarnation: request.incarnation,
        endpoints: request.endpoints.clone(),
        rack: request.rack.clone(),
        start: request.start,
        level: request.level,
    }];
    if registered.is_some_and(|incarnation| incarnation != request.incarnation)
        && image.topics_by_id().flat_map(|topic| &topic.partitions).any(|p| p.leader == broker)
    {
        records.push(MetadataRecord::LeadershipRenewed { broker });
    }
    if let (Some(membership), Some(address)) = (image.membership(), request.address.clone())
        && let Some(member) = membership.member(broker).filter(|it| it.address != address)
    {
        let mut membership = membership.next();
        membership.put(Member { address, ..member.clone() });
        records.push(membership.into());
    }
    match with_policy(image, records, request) {
        Ok(records) => (records, Ok(())),
        Err(error) => (Vec::new(), Err(error)),
    }
}

/// Adds the broker's declarations to its registration, so that it never serves without them.
fn with_policy(
    image: &MetadataImage,
    registration: Vec<MetadataRecord>,
    request: &RegisterBroker,
) -> Result<Vec<MetadataRecord>, AdminError> {
    let declarations = policy::declare(image, request.broker, &request.policy);
    if declarations.is_empty() || !image.has_level(DEFAULTS_LEVEL) {
        return Ok(registration);
    }
    let mut draft = Draft::new(image);
    draft.add(registration)?;
    draft.add(declarations)?;
    draft.add(policy::settle(draft.image()))?;
    Ok(draft.finish(false))
}

/// Hands out the next block of producer ids.
pub fn allocate_producer_ids(
    image: &MetadataImage,
    broker: BrokerId,
    count: u32,
) -> Answer<ProducerIdBlock> {
    let start = image.producer_id_end();
    // Producer ids are signed 64-bit numbers on the wire.
    let end = start.checked_add(u64::from(count)).filter(|end| i64::try_from(*end).is_ok());
    match end {
        Some(end) if count > 0 => (
            vec![MetadataRecord::ProducerIdsAllocated { broker, end, count }],
            Ok(ProducerIdBlock { start, count }),
        ),
        _ => {
            let message = format!("cannot allocate {count} producer ids starting at {start}");
            (Vec::new(), Err(AdminError::new(Kind::LimitExceeded, message)))
        }
    }
}
