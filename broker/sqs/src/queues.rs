//! The operations on queues.

use serde_json::{Value, json};
use synod_server::gateway::{Counts, QueueImage, QueueInfo};
use synod_wire::ErrorCode;
use synod_wire::jobs::{JobError, Queue};
use synod_wire::queues::{Creation, Edits, FINISHED_RETENTION, QueueChange, is_fifo};

use crate::attributes::{
    self, Changes, Defaults, ENCRYPTION, MAX_MESSAGE_SIZE, MIN_AGE, OF_FIFO, UNSUPPORTED,
};
use crate::error::{Error, Kind, Result};
use crate::input::{Call, Input, NAME_RULE, Texts, is_name, required, within};
use crate::redrive::{self, ALLOW_POLICY};

/// SQS's defaults, where they differ from Kafka's or may do so.
const DEFAULTS: [(&str, &str); 3] =
    [("VisibilityTimeout", "30"), ("MessageRetentionPeriod", "345600"), ("RedrivePolicy", "")];

const COUNTS: [&str; 3] = [
    "ApproximateNumberOfMessages",
    "ApproximateNumberOfMessagesNotVisible",
    "ApproximateNumberOfMessagesDelayed",
];

/// Bytes of a batch besides its message.
const OVERHEAD: u64 = 64 << 10;

const PAGE_COUNT: u64 = 1000;

/// How long deleted messages stay in the topic. A mirror still has to copy them, and a new leader
/// of a FIFO queue reads the deduplication ids of five minutes.
const FINISHED_RETENTION_MS: u64 = 60_000;
const FIFO_FINISHED_RETENTION_MS: u64 = 360_000;

/// Space is released in whole segments.
const SEGMENT_SIZE: u64 = 32 << 20;

pub(crate) async fn create(call: &Call, input: Input) -> Result<Value> {
    let name = required("QueueName", input.queue_name.as_deref())?;
    let queue = Queue::named(name);
    let output = json!({"QueueUrl": call.url(name)});
    let wants_fifo =
        input.attributes.get("FifoQueue").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let stem = if wants_fifo { name.strip_suffix(".fifo") } else { Some(name) };
    if name.len() > 80 || !stem.is_some_and(is_name) {
        let message = format!("A queue's name {NAME_RULE}. With FifoQueue=true, it ends in .fifo.");
        return Err(Error::invalid(message));
    }
    let defaults = DEFAULTS.iter().map(|(name, value)| (name.to_string(), value.to_string()));
    let mut changes = Changes::of(name, &defaults.chain(input.attributes.clone()).collect())?;
    check_encryption(call, &changes)?;
    match call.session.queue(&queue).await {
        Err(JobError::NoQueue(_)) => {}
        found => return check_same(call, &found?, &input.attributes).map(|()| output),
    }
    changes.stored.insert("CreatedTimestamp".into(), (call.now_ms / 1000).to_string());
    let mut request = prepare(call, name, changes).await?;
    request.tags = added(input.tags);
    request.creation = Some(Creation {
        topics: [name.into()].into(),
        partitions: Some(1),
        topic_configs: topic_configs(name, request.retention_ms.take()),
        with_delays: false,
        is_exclusive: true,
    });
    match call.session.change(request).await {
        // Another request was faster.
        Err(JobError::Rejected(ErrorCode::TOPIC_ALREADY_EXISTS, message)) => {
            let found = call.session.queue(&queue).await.or(Err(JobError::Unavailable(message)))?;
            check_same(call, &found, &input.attributes)?;
        }
        result => result?,
    }
    Ok(output)
}

fn topic_configs(queue: &str, retention_ms: Option<u64>) -> Texts {
    let mut configs = vec![
        ("max.message.bytes", (MAX_MESSAGE_SIZE + OVERHEAD).to_string()),
        ("cleanup.policy", "delete".into()),
        // The age of a Kafka producer's record must not depend on its own timestamp.
        ("message.timestamp.type", "LogAppendTime".into()),
    ];
    configs.extend(retention_ms.map(|ms| ("retention.ms", ms.to_string())));
    let ms = if is_fifo(queue) { FIFO_FINISHED_RETENTION_MS } else { FINISHED_RETENTION_MS };
    configs.extend([
        (FINISHED_RETENTION, ms.to_string()),
        ("segment.bytes", SEGMENT_SIZE.to_string()),
    ]);
    configs.into_iter().map(|(name, value)| (name.into(), value)).collect()
}

fn added(tags: Texts) -> Edits {
    tags.into_iter().map(|(key, value)| (key, Some(value))).collect()
}

/// Compares the configs that attributes stand for, so that their spelling does not matter.
fn check_same(call: &Call, queue: &QueueInfo, wanted: &Texts) -> Result<()> {
    let present = attributes::read(queue, &call.arn(""));
    for (name, value) in wanted {
        let of = |value: &str| Changes::of(queue.name(), &[(name.clone(), value.into())].into());
        if of(value) != of(present.get(name).map_or("", String::as_str)) {
            return Err(
                Kind::QueueNameExists.error(format!("The queue exists with another {name}."))
            );
        }
    }
    Ok(())
}

fn check_encryption(call: &Call, changes: &Changes) -> Result<()> {
    if call.has_encrypted_disks
        || changes.stored.get(ENCRYPTION).is_none_or(|value| value != "true")
    {
        return Ok(());
    }
    Err(Kind::UnsupportedOperation.error(format!(
        "Synod does not encrypt messages itself. If the brokers' disks are encrypted, set \
         sqs.encrypted_disks = true on all brokers, which allows {ENCRYPTION}."
    )))
}

/// Checks the dead-letter queue, and adds what follows from the changed attributes.
async fn prepare(call: &Call, queue: &str, mut changes: Changes) -> Result<QueueChange> {
    if let Some(target) = changes.dead_letter_queue.as_deref().map(Queue::named) {
        let found = call.session.queue(&target).await.map_err(|error| match error {
            JobError::NoQueue(name) => {
                Error::invalid(format!("The dead-letter queue {name} does not exist."))
            }
            other => other.into(),
        })?;
        let name = found.name();
        let allow_policy = found.definition.attributes.get(ALLOW_POLICY);
        if allow_policy.is_some_and(|policy| !redrive::allows(policy, queue)) {
            return Err(Error::invalid(format!("The {ALLOW_POLICY} of {name} excludes {queue}.")));
        }
        if found.topic() != name {
            return Err(Error::invalid(format!(
                "The dead-letter queue {name} needs a topic of that name."
            )));
        }
    }
    // In a topic of their own, delayed messages would lose their order and their deduplication.
    if is_fifo(queue) && changes.stored.contains_key("DelaySeconds") {
        let delay = Defaults::new(true, &changes.stored).delay;
        let min_age = if delay > 0 { (1000 * delay).to_string() } else { String::new() };
        changes.group.push((MIN_AGE, min_age));
    }
    changes.stored.insert("LastModifiedTimestamp".into(), (call.now_ms / 1000).to_string());
    Ok(changes.into_request(queue))
}

async fn find(call: &Call, input: &Input) -> Result<(Queue, QueueInfo)> {
    let queue = input.queue()?;
    let info = call.session.queue(&queue).await?;
    Ok((queue, info))
}

pub(crate) async fn url(call: &Call, input: Input) -> Result<Value> {
    let queue = Queue::named(&required("QueueName", input.queue_name)?);
    Ok(json!({"QueueUrl": call.url(call.session.queue(&queue).await?.name())}))
}

pub(crate) async fn list(call: &Call, input: Input) -> Result<Value> {
    let prefix = input.queue_name_prefix.as_deref().unwrap_or_default();
    page(call, &input, "QueueUrls", |queue| queue.name.starts_with(prefix))
}

pub(crate) async fn list_sources(call: &Call, input: Input) -> Result<Value> {
    let (_, target) = find(call, &input).await?;
    page(call, &input, "queueUrls", |queue| {
        queue.dead_letter_topic().is_some_and(|topic| topic == target.topic())
    })
}

/// The token of a page is the name of its first queue.
fn page(
    call: &Call,
    input: &Input,
    field: &str,
    is_listed: impl Fn(&QueueImage) -> bool,
) -> Result<Value> {
    let count = within("MaxResults", input.max_results, 1..=PAGE_COUNT)?.unwrap_or(PAGE_COUNT);
    let queues = call.session.queues();
    let first = input.next_token.as_deref().unwrap_or_default();
    let mut names = queues
        .iter()
        .filter(|queue| *queue.name >= *first && is_listed(queue))
        .map(|queue| &*queue.name);
    let urls = Vec::from_iter(names.by_ref().take(count as usize).map(|name| call.url(name)));
    let mut output: Value = names.next().map(|name| ("NextToken", name)).into_iter().collect();
    if !urls.is_empty() {
        output[field] = urls.into();
    }
    Ok(output)
}

pub(crate) async fn read_attributes(call: &Call, input: Input) -> Result<Value> {
    let (queue, info) = find(call, &input).await?;
    let names = &input.attribute_names;
    let is_wanted = |name: &str| names.iter().any(|wanted| wanted == "All" || wanted == name);
    let mut all = attributes::read(&info, &call.arn(""));
    if COUNTS.into_iter().any(is_wanted) {
        let Counts { waiting, hidden, delayed } = call.session.counts(&queue).await?;
        let counts = COUNTS.into_iter().zip([waiting, hidden, delayed]);
        all.extend(counts.map(|(name, count)| (name.into(), count.to_string())));
    }
    if !call.has_encrypted_disks {
        all.insert(ENCRYPTION.into(), "false".into());
    }
    if let Some(name) = names.iter().find(|name| !all.contains_key(*name) && !is_optional(name)) {
        return Err(Kind::InvalidAttributeName.error(format!("There is no attribute {name}.")));
    }
    all.retain(|name, _| is_wanted(name));
    Ok(unless_empty("Attributes", all))
}

/// Whether a request may name this attribute although the queue does not have it.
fn is_optional(name: &str) -> bool {
    ["All", "RedrivePolicy", ALLOW_POLICY].contains(&name)
        || UNSUPPORTED.contains(&name)
        || OF_FIFO.iter().any(|(known, _)| *known == name)
}

pub(crate) async fn set_attributes(call: &Call, input: Input) -> Result<Value> {
    let (_, info) = find(call, &input).await?;
    let changes = Changes::of(info.name(), &input.attributes)?;
    check_encryption(call, &changes)?;
    call.session.change(prepare(call, info.name(), changes).await?).await?;
    Ok(json!({}))
}

pub(crate) async fn purge(call: &Call, input: Input) -> Result<Value> {
    let (queue, _) = find(call, &input).await?;
    call.session.purge(&queue).await?;
    Ok(json!({}))
}

pub(crate) async fn delete(call: &Call, input: Input) -> Result<Value> {
    let (_, info) = find(call, &input).await?;
    call.session.delete(info.name()).await?;
    Ok(json!({}))
}

pub(crate) async fn list_tags(call: &Call, input: Input) -> Result<Value> {
    let (_, info) = find(call, &input).await?;
    Ok(unless_empty("Tags", info.definition.tags.clone()))
}

pub(crate) async fn change_tags(call: &Call, input: Input) -> Result<Value> {
    let (Queue { group: name, .. }, _) = find(call, &input).await?;
    let tags = input.tag_keys.into_iter().map(|key| (key, None)).chain(added(input.tags)).collect();
    call.session.change(QueueChange { name, tags, ..QueueChange::default() }).await?;
    Ok(json!({}))
}

fn unless_empty(field: &str, texts: Texts) -> Value {
    if texts.is_empty() { json!({}) } else { json!({field: texts}) }
}
