//! A queue's next definition, and the topics that it needs.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_wire::jobs::{UNLIMITED_DELIVERIES, delay_topic};
use synod_wire::protection::can_lose_records;
use synod_wire::queues::{
    Creation, Edits, QueueChange, QueueDescription, QueueKind, Texts, TopicRole,
};
use synod_wire::schedule::TARGET;

use super::plan::{Plan, differences};
use super::{invalid, no_queue};
use crate::controller::deletion_protection::effective;
use crate::controller::group_configs::{self, SQS_TEXT_SIZE, changed_configs};
use crate::controller::request::{ConfigChange, ConfigOperation, NewTopic};
use crate::controller::validate_topic_name;
use crate::kafka_config::ConfigView;
use crate::kafka_config::group_config_table::{
    ACQUIRE_MODE, DEAD_LETTER_TOPIC, DELIVERY_LIMIT, OFFSET_RESET, ORDERING, SQS_ATTRIBUTES,
    SQS_TAGS,
};
use crate::kafka_config::topic_config_table::DEAD_LETTERS_ENABLE;
use crate::metadata::image::ConfigMap;
use crate::metadata::queue::QueueImage;
use crate::metadata::{
    AdminError, AdminErrorKind, MetadataImage, MetadataRecord, TopicId, is_internal,
};

const MAX_TOPIC_COUNT: usize = 1000;

/// As in SQS: the most tags of a queue, and the most characters of a tag's key and of its value.
const MAX_TAG_COUNT: usize = 50;
const TAG_KEY_LENGTH: usize = 128;
const TAG_VALUE_LENGTH: usize = 256;

pub(super) fn change(
    change: &QueueChange,
    creatable: &BTreeSet<String>,
    seed: TopicId,
    view: &ConfigView<'_>,
) -> Result<Plan, AdminError> {
    let image = view.image;
    let mut queue = match &change.creation {
        Some(creation) => created(&change.name, creation, image)?,
        None => QueueImage::clone(
            &*image.find_queue(&change.name).ok_or_else(|| no_queue(&change.name))?,
        ),
    };
    let changes = Vec::from_iter(change.settings.iter().map(|(name, value)| ConfigChange {
        name: name.clone(),
        operation: value.clone().map_or(ConfigOperation::Delete, ConfigOperation::Set),
    }));
    let configs = changed_configs(&queue.name, queue.group_configs(), &changes, view)?;
    check_objects(&configs)?;
    queue.set_group_configs(configs);
    edit(&mut queue.attributes, &change.attributes);
    edit(&mut queue.tags, &change.tags);
    check_tags(&queue.tags, &change.tags)?;
    if image.queue(&queue.name).is_none() {
        queue.choose_kind();
    }
    complete(&mut queue)?;

    let mut topics = Topics { plan: Plan::default(), queue, creatable, seed, view };
    if let Some(creation) = &change.creation {
        topics.add_job_topics(creation)?;
    }
    if change.settings.contains_key(DEAD_LETTER_TOPIC) || change.creation.is_some() {
        topics.add_dead_letter_topic(change.settings.contains_key(DEAD_LETTER_TOPIC))?;
    }
    if let Some(ms) = change.retention_ms {
        topics.set_retention(ms);
    }
    Ok(Plan { queue: records_for(image, topics.queue), ..topics.plan })
}

/// The queue with its added topics.
fn created(
    name: &str,
    creation: &Creation,
    image: &MetadataImage,
) -> Result<QueueImage, AdminError> {
    let has_topic =
        |queue: &Arc<QueueImage>| queue.topics.iter().any(|name| image.topic(name).is_some());
    if creation.is_exclusive && image.find_queue(name).as_ref().is_some_and(has_topic) {
        return Err(AdminError::new(AdminErrorKind::TopicExists, format!("Queue {name} exists.")));
    }
    let mut queue = match image.queue(name) {
        Some(queue) => QueueImage::clone(queue),
        None => first_definition(name, creation, image),
    };
    queue.topics.extend(creation.topics.iter().cloned());
    queue.owned.retain(|id| image.stored_topic(*id).is_some());
    if !(1..=MAX_TOPIC_COUNT).contains(&queue.topics.len()) {
        return Err(invalid(format!("A queue has 1 to {MAX_TOPIC_COUNT} topics.")));
    }
    if let Some(topic) = creation.topics.iter().find(|name| is_internal(name)) {
        return Err(invalid(format!("The internal topic {topic} cannot be a queue.")));
    }
    Ok(queue)
}

/// A new queue takes over the configs of its group, and the topics that a deleted queue with its
/// name has owned.
fn first_definition(name: &str, creation: &Creation, image: &MetadataImage) -> QueueImage {
    let deleted = image.deleted_queue(name);
    let mut queue = match image.implied_queue(name, BTreeSet::new()) {
        Some(implied) if !image.is_implied_dead_letter_queue(name) => implied,
        // SQS's CreateQueue starts from the defaults, whatever a deleted queue has left.
        _ if creation.is_exclusive && deleted.is_some_and(|deleted| deleted.has_left_configs) => {
            QueueImage::new(name, BTreeSet::new(), ConfigMap::new())
        }
        _ => QueueImage::new(name, BTreeSet::new(), image.group_configs(name).clone()),
    };
    queue.owned.extend(deleted.iter().flat_map(|deleted| &deleted.queue.owned));
    queue.settings.entry(ACQUIRE_MODE.into()).or_insert_with(|| "record_limit".into());
    queue
}

fn edit(texts: &mut Texts, edits: &Edits) {
    for (name, value) in edits {
        match value {
            Some(value) => texts.insert(name.clone(), value.clone()),
            None => texts.remove(name),
        };
    }
}

/// Tags that were accepted before can always be removed.
fn check_tags(all: &Texts, edits: &Edits) -> Result<(), AdminError> {
    let mut added = edits.iter().filter_map(|(key, value)| Some((key, value.as_ref()?))).peekable();
    let is_valid = |(key, value): (&String, &String)| {
        (1..=TAG_KEY_LENGTH).contains(&key.chars().count())
            && value.chars().count() <= TAG_VALUE_LENGTH
    };
    let fits =
        all.len() <= MAX_TAG_COUNT && serde_json::json!(all).to_string().len() <= SQS_TEXT_SIZE;
    if added.peek().is_none() || (fits && added.all(is_valid)) {
        return Ok(());
    }
    Err(invalid(format!(
        "A queue has at most {MAX_TAG_COUNT} tags, with {SQS_TEXT_SIZE} bytes together. A key has 1 to \
         {TAG_KEY_LENGTH} characters, and a value at most {TAG_VALUE_LENGTH}."
    )))
}

fn check_objects(configs: &ConfigMap) -> Result<(), AdminError> {
    let is_malformed =
        |text: &String| !text.is_empty() && serde_json::from_str::<Texts>(text).is_err();
    match [SQS_ATTRIBUTES, SQS_TAGS]
        .into_iter()
        .find(|name| configs.get(*name).is_some_and(is_malformed))
    {
        Some(name) => {
            Err(group_configs::invalid(format!("{name} must be a JSON object of strings.")))
        }
        None => Ok(()),
    }
}

/// Gives a queue these group configs, as far as its kind allows them.
pub(in crate::controller) fn configure(
    queue: &mut QueueImage,
    configs: ConfigMap,
) -> Result<(), AdminError> {
    check_objects(&configs)?;
    queue.set_group_configs(configs);
    complete(queue)
}

/// Adds the settings for which Kafka's defaults would lose or reorder the jobs of this kind.
fn complete(queue: &mut QueueImage) -> Result<(), AdminError> {
    queue.settings.entry(OFFSET_RESET.into()).or_insert_with(|| "earliest".into());
    if queue.kind != QueueKind::Jobs && queue.dead_letter_topic().is_none() {
        queue
            .settings
            .entry(DELIVERY_LIMIT.into())
            .or_insert_with(|| UNLIMITED_DELIVERIES.to_string());
    }
    if queue.kind == QueueKind::Fifo
        && queue.settings.entry(ORDERING.into()).or_insert_with(|| "key".into()) != "key"
    {
        let message = format!("A queue whose name ends in .fifo always has {ORDERING}=key.");
        return Err(group_configs::invalid(message));
    }
    match queue.dead_letter_topic().filter(|name| queue.topics.contains(*name)) {
        Some(topic) => {
            Err(group_configs::invalid(format!("{topic} cannot be its own dead-letter topic.")))
        }
        None => Ok(()),
    }
}

/// The record that makes this the queue of its name, unless it is that already.
pub(in crate::controller) fn records_for(
    image: &MetadataImage,
    mut queue: QueueImage,
) -> Vec<MetadataRecord> {
    let name = queue.name.clone();
    queue.former_dead_letter_topics = former_dead_letter_topics(image, &queue);
    if image.queue(&name).is_some_and(|known| **known == queue) {
        return Vec::new();
    }
    // `topic undelete --replace` still restores a queue that was deleted with its topics.
    let deleted = image.deleted_queue(&name).filter(|deleted| !deleted.topics.is_empty()).cloned();
    vec![MetadataRecord::QueueChanged { name, queue: Some(queue.into()), deleted }]
}

/// A topic that no longer gets a queue's dead letters stays a part of the queue while it exists or
/// can be restored, so that the dead letters in it are still listed, kept and redriven.
fn former_dead_letter_topics(image: &MetadataImage, next: &QueueImage) -> BTreeSet<String> {
    let known = image.queue(&next.name).into_iter().flat_map(|known| known.dead_letter_topics());
    let exists = |name: &str| {
        image.topic(name).is_some() || image.deleted_topics_named(name).next().is_some()
    };
    let is_former = |name: &&String| {
        next.dead_letter_topic() != Some(name) && !next.topics.contains(*name) && exists(name)
    };
    known.chain(&next.former_dead_letter_topics).filter(is_former).cloned().collect()
}

struct Topics<'a> {
    plan: Plan,
    queue: QueueImage,
    creatable: &'a BTreeSet<String>,
    seed: TopicId,
    view: &'a ConfigView<'a>,
}

impl Topics<'_> {
    fn add_job_topics(&mut self, creation: &Creation) -> Result<(), AdminError> {
        let image = self.view.image;
        for name in &creation.topics {
            if image.topic(name).is_none() {
                let mut configs = creation.topic_configs.clone();
                // The dead letters of a queue resume when its dead-letter queue is created again.
                if image
                    .configured_groups()
                    .any(|group| image.group_configs(group).get(DEAD_LETTER_TOPIC) == Some(name))
                {
                    configs.insert(DEAD_LETTERS_ENABLE.name.into(), "true".into());
                }
                self.create(name, creation.partitions, configs)?;
            }
            let helper = delay_topic(name);
            if creation.with_delays
                && validate_topic_name(&helper).is_ok()
                && !creation.topics.contains(&helper)
            {
                let delays = add_delays(name, self.next_id(), image);
                self.plan.created.extend(delays.created);
            }
        }
        Ok(())
    }

    /// Only a request that names the topic may open an existing one for dead letters.
    fn add_dead_letter_topic(&mut self, is_named: bool) -> Result<(), AdminError> {
        let Some(name) = self.queue.dead_letter_topic().cloned() else { return Ok(()) };
        let flag = DEAD_LETTERS_ENABLE.name;
        match self.view.image.topic(&name) {
            None if is_named || self.creatable.contains(&name) => {
                self.create(&name, None, [(flag.into(), "true".into())].into())?;
            }
            Some(topic)
                if is_named && topic.configs.get(flag).is_none_or(|value| value != "true") =>
            {
                self.plan.set_topic_config(&name, flag, "true".into());
            }
            _ => {}
        }
        Ok(())
    }

    fn set_retention(&mut self, ms: u64) {
        let image = self.view.image;
        for topic in self.queue.topics.iter().filter_map(|name| image.topic(name)) {
            let is_shared =
                image.queues_reading(&topic.name).any(|reader| reader.name != self.queue.name);
            let old = effective(self.view, &topic.configs, "retention.ms");
            let new = ms.to_string();
            // The default retention keeps the jobs of all queues, which no other value does.
            let is_longer = !can_lose_records("retention.ms", &old, &new)
                && topic.configs.contains_key("retention.ms");
            if (self.queue.owns(topic) && !is_shared) || is_longer {
                self.plan.set_topic_config(&topic.name, "retention.ms", new);
            }
        }
    }

    fn create(
        &mut self,
        name: &str,
        partition_count: Option<i32>,
        configs: Texts,
    ) -> Result<(), AdminError> {
        validate_topic_name(name)?;
        if !self.creatable.contains(name) {
            let message = format!("The topic '{name}' does not exist.");
            return Err(AdminError::new(AdminErrorKind::UnknownTopic, message));
        }
        let configs = configs.into_iter().map(|(name, value)| (name, Some(value))).collect();
        let topic =
            NewTopic { partition_count, configs, ..NewTopic::with_defaults(self.next_id(), name) };
        self.queue.owned.insert(topic.id);
        self.plan.created.push(topic);
        Ok(())
    }

    fn next_id(&self) -> TopicId {
        let number = u128::from_be_bytes(self.seed.bytes()) ^ self.plan.created.len() as u128;
        TopicId::from_bytes(number.to_be_bytes())
    }
}

pub(super) fn add_delays(topic: &str, id: TopicId, image: &MetadataImage) -> Plan {
    let name = delay_topic(topic);
    // With one partition, every client's cancellation finds its record.
    let missing = image.topic(&name).is_none().then(|| NewTopic {
        partition_count: Some(1),
        configs: vec![(TARGET.into(), Some(topic.into()))],
        ..NewTopic::with_defaults(id, name)
    });
    Plan { created: missing.into_iter().collect(), ..Plan::default() }
}

/// It changes no setting but the ordering of a FIFO queue, and so rejects none.
pub(super) fn adopt(name: &str, topics: &BTreeSet<String>, image: &MetadataImage) -> Plan {
    let implied = image.implied_queue(name, topics.clone()).filter(|_| image.queue(name).is_none());
    let Some(mut queue) = implied else { return Plan::default() };
    if queue.kind == QueueKind::Fifo {
        queue.settings.insert(ORDERING.into(), "key".into());
    }
    Plan::of_queue(records_for(image, queue))
}

pub(super) fn copy(
    source: &QueueDescription,
    configs: &ConfigMap,
    view: &ConfigView<'_>,
) -> Result<Plan, AdminError> {
    let image = view.image;
    let changes = differences(&ConfigMap::new(), configs);
    let mut queue =
        QueueImage { name: source.name.clone(), kind: source.kind, ..QueueImage::default() };
    queue.set_group_configs(changed_configs(&source.name, ConfigMap::new(), &changes, view)?);
    queue.topics = source.job_topics().take(MAX_TOPIC_COUNT).cloned().collect();
    queue.topics.iter().try_for_each(|name| validate_topic_name(name))?;
    let letters = source.topics.iter().filter(|topic| topic.role == TopicRole::DeadLetters);
    let letters =
        letters.filter_map(|topic| image.topic(&topic.name)).filter(|topic| topic.mirror.is_some());
    queue.former_dead_letter_topics = letters.map(|topic| topic.name.to_string()).collect();
    // A local topic that only has the same name is not the queue's.
    let owned =
        source.topics.iter().filter(|topic| topic.owned && topic.role != TopicRole::Delayed);
    let owned = owned.filter_map(|topic| image.topic(&topic.name));
    let was_owned = |topic| image.queue(&source.name).is_some_and(|known| known.owns(topic));
    queue.owned = owned
        .filter(|topic| topic.mirror.is_some() || was_owned(topic))
        .map(|topic| topic.id)
        .collect();
    queue.moves = image.queue(&source.name).map(|known| known.moves.clone()).unwrap_or_default();
    Ok(Plan::of_queue(records_for(image, queue)))
}
