//! Creating topics.

use std::collections::BTreeMap;

use super::archive::check_tiering;
use super::deletion_protection::enforce_protection;
use super::draft::Draft;
use super::schedules::check_schedule;
use super::{ControllerContext, PARTITIONS_PER_REQUEST};
use crate::controller::placement::Placement;
use crate::controller::request::{CreateTopics, CreatedTopic, NewTopic, Outcomes};
use crate::kafka_config::config_key::nearest;
use crate::kafka_config::topic_config_table::{TOPIC_KEYS, check_together, topic_key};
use crate::limits::DEFAULT_REPLICAS;
use crate::metadata::archive::{Job, Task};
use crate::metadata::error::{AdminError, AdminErrorKind as Kind};
use crate::metadata::leader_racks::LeaderRacks;
use crate::metadata::record::ConfigScope;
use crate::metadata::replication_factor::growth;
use crate::metadata::{BrokerId, METADATA_TOPIC, MetadataImage, MetadataRecord, TopicId};

/// The longest topic name in bytes: with a partition's number it must still be a file name.
const NAME_SIZE: usize = 249;

/// Makes the records that create topics.
#[must_use]
pub fn create_topics(
    image: &MetadataImage,
    request: &CreateTopics,
    context: &ControllerContext,
) -> (Vec<MetadataRecord>, Outcomes<CreatedTopic>) {
    create(image, request, context, check_name_as_kafka)
}

/// As [`create_topics`], for names that Kafka's API has not chosen. They may differ from another
/// topic's only in `.` and `_`, because no metric of this broker confuses the two.
pub(super) fn create_topics_with_any_names(
    image: &MetadataImage,
    request: &CreateTopics,
    context: &ControllerContext,
) -> (Vec<MetadataRecord>, Outcomes<CreatedTopic>) {
    create(image, request, context, check_name)
}

fn create(
    image: &MetadataImage,
    request: &CreateTopics,
    context: &ControllerContext,
    check_name: fn(&MetadataImage, &str) -> Result<(), AdminError>,
) -> (Vec<MetadataRecord>, Outcomes<CreatedTopic>) {
    let mut draft = Draft::new(image);
    let mut placement = Placement::of(image).with_disks(&context.disks);
    let mut remaining = PARTITIONS_PER_REQUEST;
    let outcomes = request
        .topics
        .iter()
        .map(|topic| {
            check_name(draft.image(), &topic.name)?;
            let (records, partition_count) =
                topic_records(draft.image(), topic, context, &mut placement, remaining)?;
            draft.add(records)?;
            remaining -= partition_count;
            let created = draft.image().topic_by_id(topic.id);
            let missing = || AdminError::new(Kind::InvalidRequest, "the topic was not created");
            created.map(|topic| CreatedTopic::clone(topic)).ok_or_else(missing)
        })
        .collect();
    (draft.finish(request.validate_only), outcomes)
}

/// The records that create one topic, and how many partitions it has.
fn topic_records(
    image: &MetadataImage,
    topic: &NewTopic,
    context: &ControllerContext,
    placement: &mut Placement,
    remaining: usize,
) -> Result<(Vec<MetadataRecord>, usize), AdminError> {
    let mut records =
        vec![MetadataRecord::TopicCreated { topic: topic.id, name: topic.name.clone() }];
    records.extend(config_records(image, topic, context)?);
    let replica_sets = if topic.assignments.is_empty() {
        let count = partition_count(topic, context)?;
        let chosen = chosen_factor(image, topic, context)?;
        let replicas =
            chosen.unwrap_or_else(|| image.default_replication_factor(context.membership(image)));
        check_factor(replicas, placement.broker_count())?;
        records.extend(growth(topic.id, replicas, chosen.unwrap_or(DEFAULT_REPLICAS)));
        check_partition_limits(image, context, count, remaining)?;
        place(placement, topic.id, &[], count, replicas)?
    } else {
        check_partition_limits(image, context, topic.assignments.len(), remaining)?;
        let sets = manual_assignment(image, topic)?;
        sets.iter().for_each(|set| placement.count(set));
        sets
    };
    let partition_count = replica_sets.len();
    let round = image.first_round(&topic.name);
    let settings = records.iter().filter_map(|record| match record {
        MetadataRecord::ConfigSet { name, value, .. } => Some((name.clone(), value.clone())),
        _ => None,
    });
    let configs = settings.collect();
    let racks = image.leader_racks_with(&configs);
    records.extend(partition_records(image, placement, racks, topic.id, 0, round, replica_sets));
    records.extend(MetadataImage::pinning(topic.id, 0, topic.assignments.len()));
    Ok((records, partition_count))
}

pub(super) fn check_name(image: &MetadataImage, name: &str) -> Result<(), AdminError> {
    validate_topic_name(name)?;
    if name == METADATA_TOPIC {
        let message = format!("Creation of internal topic {METADATA_TOPIC} is prohibited.");
        return Err(AdminError::new(Kind::InvalidRequest, message));
    }
    if image.topic(name).is_some() {
        let message = format!("Topic '{name}' already exists.");
        return Err(AdminError::new(Kind::TopicExists, message));
    }
    let is_reserved = |job: &Job| match &job.task {
        Task::Backup { .. } => false,
        Task::RestoreCluster(_) => true,
        Task::RestoreTopic { name: restored, .. } => restored == name,
    };
    if image.catalog().state.job.as_ref().is_some_and(is_reserved) {
        let message = format!("Topic '{name}' is being restored from a backup.");
        return Err(AdminError::new(Kind::TopicExists, message));
    }
    Ok(())
}

/// Kafka's metric names turn '.' into '_', so it rejects two names that differ only in these.
fn check_name_as_kafka(image: &MetadataImage, name: &str) -> Result<(), AdminError> {
    check_name(image, name)?;
    if let Some(other) = with_same_metric_name(image, name) {
        let message = format!("Topic '{name}' collides with existing topic: {other}");
        return Err(AdminError::new(Kind::InvalidTopicName, message));
    }
    Ok(())
}

/// A topic whose name differs at most in '.' and '_'. Tries only spellings that some topic's name
/// begins with.
fn with_same_metric_name(image: &MetadataImage, name: &str) -> Option<String> {
    let mut parts = name.split(['.', '_']);
    let mut spellings = vec![parts.next()?.to_owned()];
    for part in parts {
        let longer = spellings.iter().flat_map(|it| ['.', '_'].map(|s| format!("{it}{s}{part}")));
        spellings = longer.filter(|it| image.has_topic_prefix(it)).collect();
    }
    spellings.into_iter().find(|it| image.topic(it).is_some())
}

/// Checks the rules for topic names: 1 to 249 ASCII letters, digits, `.`, `_` and `-`, and not `.`
/// or `..`.
///
/// # Errors
/// `InvalidTopicName` that says which rule is broken.
pub fn validate_topic_name(name: &str) -> Result<(), AdminError> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let broken = if name.is_empty() {
        "the empty string is not allowed".to_owned()
    } else if matches!(name, "." | "..") {
        format!("'{name}' is not allowed")
    } else if name.len() > NAME_SIZE {
        let shown: String = name.chars().take(NAME_SIZE + 1).collect();
        format!("the length of '{shown}' is longer than the max allowed length {NAME_SIZE}")
    } else if !name.chars().all(allowed) {
        format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' \
             and '-'"
        )
    } else {
        return Ok(());
    };
    Err(AdminError::new(Kind::InvalidTopicName, format!("Topic name is invalid: {broken}")))
}

fn partition_count(topic: &NewTopic, context: &ControllerContext) -> Result<usize, AdminError> {
    let count = match topic.partition_count {
        None => usize::try_from(context.partition_count).ok(),
        Some(count) => usize::try_from(count).ok().filter(|count| *count > 0),
    };
    count.ok_or_else(|| {
        let message = "Number of partitions was set to an invalid non-positive value.";
        AdminError::new(Kind::InvalidPartitionCount, message)
    })
}

/// The replication factor that the topic's creator or the operator has named.
fn chosen_factor(
    image: &MetadataImage,
    topic: &NewTopic,
    context: &ControllerContext,
) -> Result<Option<usize>, AdminError> {
    match topic.replication_factor {
        None => Ok(image.chosen_replication_factor(context.replication_factor).map(usize::from)),
        Some(factor @ 1..) => Ok(Some(factor.unsigned_abs().into())),
        Some(_) => {
            let message =
                "Replication factor must be larger than 0, or -1 to use the default value.";
            Err(AdminError::new(Kind::InvalidReplicationFactor, message))
        }
    }
}

fn check_factor(factor: usize, broker_count: usize) -> Result<(), AdminError> {
    if factor > broker_count {
        let message = format!(
            "Unable to replicate the partition {factor} time(s): The target replication factor of \
             {factor} cannot be reached because only {broker_count} broker(s) are registered."
        );
        return Err(AdminError::new(Kind::InvalidReplicationFactor, message));
    }
    Ok(())
}

/// Checks that `count` more partitions fit into the request and into the cluster.
pub(super) fn check_partition_limits(
    image: &MetadataImage,
    context: &ControllerContext,
    count: usize,
    remaining: usize,
) -> Result<(), AdminError> {
    if count > remaining {
        let message = format!(
            "Excessively large number of partitions per request: at most {PARTITIONS_PER_REQUEST}."
        );
        return Err(AdminError::new(Kind::LimitExceeded, message));
    }
    if image.partition_count().saturating_add(count) > context.partition_limit {
        let message = format!(
            "The cluster has {} partitions; {count} more would exceed its limit of {} \
             (limits.partitions).",
            image.partition_count(),
            context.partition_limit
        );
        return Err(AdminError::new(Kind::LimitExceeded, message));
    }
    Ok(())
}

/// Lets the controller choose replica sets for partitions besides the `existing` ones.
pub(super) fn place(
    placement: &mut Placement,
    topic: TopicId,
    existing: &[&[BrokerId]],
    added: usize,
    replicas: usize,
) -> Result<Vec<Vec<BrokerId>>, AdminError> {
    placement.place(topic, existing, added, replicas).ok_or_else(|| {
        let message = format!(
            "Unable to replicate the partition {replicas} time(s): only {} broker(s) are \
             registered, and a majority of the replicas must be on registered brokers.",
            placement.broker_count()
        );
        AdminError::new(Kind::InvalidReplicationFactor, message)
    })
}

/// The records of new partitions, each led by the first of its replicas that is live and, if
/// possible, has disk space and is in the best of the racks.
pub(super) fn partition_records(
    image: &MetadataImage,
    placement: &Placement,
    racks: LeaderRacks<'_>,
    topic: TopicId,
    first: usize,
    round: u32,
    replica_sets: Vec<Vec<BrokerId>>,
) -> impl Iterator<Item = MetadataRecord> {
    (first..).zip(replica_sets).filter_map(move |(index, replicas)| {
        let partition = u32::try_from(index).ok()?;
        let live = replicas.iter().filter(|broker| image.is_live(**broker));
        let best = live.min_by_key(|it| (placement.is_full(**it), racks.rank(image, **it)));
        let leader = *best.or(replicas.first())?;
        Some(MetadataRecord::PartitionCreated { topic, partition, replicas, leader, round })
    })
}

fn manual_assignment(
    image: &MetadataImage,
    topic: &NewTopic,
) -> Result<Vec<Vec<BrokerId>>, AdminError> {
    let contradiction = |field| {
        let message =
            format!("A manual partition assignment was specified, but {field} was not set to -1.");
        AdminError::new(Kind::InvalidRequest, message)
    };
    if topic.replication_factor.is_some() {
        return Err(contradiction("replication factor"));
    }
    if topic.partition_count.is_some() {
        return Err(contradiction("numPartitions"));
    }
    let refused = |message: String| AdminError::new(Kind::InvalidReplicaAssignment, message);
    let mut sets = BTreeMap::new();
    for (partition, brokers) in &topic.assignments {
        if sets.insert(*partition, brokers).is_some() {
            return Err(refused(format!(
                "Found multiple manual partition assignments for partition {partition}"
            )));
        }
    }
    let mut size = None;
    let mut checked = Vec::with_capacity(sets.len());
    for (expected, (partition, brokers)) in (0..).zip(sets) {
        checked.push(check_replica_set(image, brokers, &mut size)?);
        if partition != expected {
            return Err(refused(
                "partitions should be a consecutive 0-based integer sequence".into(),
            ));
        }
    }
    Ok(checked)
}

/// Checks a replica set that a client chose; `size` is that of the sets before it.
pub(super) fn check_replica_set(
    image: &MetadataImage,
    brokers: &[i32],
    size: &mut Option<usize>,
) -> Result<Vec<BrokerId>, AdminError> {
    let refused = |message: String| AdminError::new(Kind::InvalidReplicaAssignment, message);
    if brokers.is_empty() {
        return Err(refused(
            "The manual partition assignment includes an empty replica list.".into(),
        ));
    }
    let mut set = Vec::new();
    for id in brokers {
        let known = image.numbered(*id);
        let broker = known.ok_or_else(|| {
            refused(format!(
                "The manual partition assignment includes broker {id}, but no such broker is \
                 registered."
            ))
        })?;
        if set.contains(&broker) {
            return Err(refused(format!(
                "The manual partition assignment includes the broker {id} more than once."
            )));
        }
        set.push(broker);
    }
    let expected = *size.get_or_insert(set.len());
    if set.len() != expected {
        return Err(refused(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is \
             not consistent with previous partitions, which have {expected} replica(s).",
            set.len()
        )));
    }
    Ok(set)
}

/// Checks the topic's own settings; of a name given twice, the last value holds.
fn config_records(
    image: &MetadataImage,
    topic: &NewTopic,
    context: &ControllerContext,
) -> Result<Vec<MetadataRecord>, AdminError> {
    let view = context.configs(image);
    let mut values = BTreeMap::new();
    for (name, value) in &topic.configs {
        let key = topic_key(name).ok_or_else(|| unknown_topic_config(name))?;
        let value = value.as_deref().ok_or_else(|| {
            let message = format!("Null value not supported for topic configs: {name}");
            AdminError::new(Kind::InvalidConfig, message)
        })?;
        values.insert(key.name.to_owned(), key.canonical(value)?);
    }
    check_together(|key| values.get(key.name).cloned().or_else(|| view.topic_default(key).value))?;
    enforce_protection(&view, &topic.name, &mut values)?;
    check_schedule(image, &topic.name, &values)?;
    check_tiering(image, &topic.name, &values, context)?;
    let resource = ConfigScope::Topic(topic.id);
    let set = |(name, value)| MetadataRecord::ConfigSet { resource, name, value };
    Ok(values.into_iter().map(set).collect())
}

/// A setting that no topic has, with the nearest one that exists.
pub(super) fn unknown_topic_config(name: &str) -> AdminError {
    let known = TOPIC_KEYS.iter().map(|key| key.name);
    let hint = nearest(name, known).map(|near| format!("; did you mean {near}?"));
    let shown: String = name.chars().take(128).collect();
    let message = format!("Unknown topic config name: {shown}{}", hint.unwrap_or_default());
    AdminError::new(Kind::InvalidConfig, message)
}
