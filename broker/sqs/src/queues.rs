//! The operations on queues.

use serde_json::{Value, json};
use synod_server::gateway::{Counts, QueueInfo};
use synod_wire::jobs::{JobError, Queue};

use crate::attributes::{
    self, Changes, DEAD_LETTER_TOPIC, MAX_MESSAGE_SIZE, OF_FIFO, STORED, TAGS, UNSUPPORTED,
    is_fifo, stored,
};
use crate::error::{Error, Kind, Result};
use crate::input::{Call, Input, NAME_RULE, Texts, is_name, required, within};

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

pub(crate) async fn create(call: &Call, input: Input) -> Result<Value> {
    let name = required("QueueName", input.queue_name.as_deref())?;
    let (queue, output) = (Queue::named(name), json!({"QueueUrl": call.url(name)}));
    let wants_fifo =
        input.attributes.get("FifoQueue").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    let stem = if wants_fifo { name.strip_suffix(".fifo") } else { Some(name) };
    if name.len() > 80 || !stem.is_some_and(is_name) {
        let message = format!("A queue's name {NAME_RULE}. With FifoQueue=true, it ends in .fifo.");
        return Err(Error::invalid(message));
    }
    let defaults = DEFAULTS.iter().map(|(name, value)| (name.to_string(), value.to_string()));
    let mut changes = Changes::of(name, &defaults.chain(input.attributes.clone()).collect())?;
    match call.session.queue(&queue).await {
        Err(JobError::NoQueue(_)) => {}
        found => return check_same(call, &found?, &input.attributes).map(|()| output),
    }
    changes.stored.insert("CreatedTimestamp".into(), (call.now_ms / 1000).to_string());
    changes.topic.extend([
        ("max.message.bytes", (MAX_MESSAGE_SIZE + OVERHEAD).to_string()),
        ("cleanup.policy", "delete".into()),
        // The age of a Kafka producer's record must not depend on its own timestamp.
        ("message.timestamp.type", "LogAppendTime".into()),
    ]);
    changes.group.extend([
        ("share.auto.offset.reset", "earliest".into()),
        ("share.acquire.mode", "record_limit".into()),
        ("share.ordering", if is_fifo(name) { "key" } else { "" }.into()),
        (TAGS, tags_config(&input.tags)),
    ]);
    prepare(call, &mut changes).await?;
    call.session.create(&queue, &changes.topic, &changes.group).await?;
    Ok(output)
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

/// Has the dead-letter queue accept dead letters, and adds the config of the stored attributes.
async fn prepare(call: &Call, changes: &mut Changes) -> Result<()> {
    if let Some(target) = changes.dead_letter_queue.as_deref().map(Queue::named) {
        if let Err(JobError::NoQueue(name)) = call.session.queue(&target).await {
            return Err(Error::invalid(format!("The dead-letter queue {name} does not exist.")));
        }
        let enable = [("errors.deadletterqueue.group.enable", "true".into())];
        call.session.configure(&target, &enable, &[]).await?;
    }
    changes.stored.insert("LastModifiedTimestamp".into(), (call.now_ms / 1000).to_string());
    changes.group.push((STORED, json!(changes.stored).to_string()));
    Ok(())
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
    page(call, &input, "QueueUrls", |it| it.name().starts_with(prefix))
}

pub(crate) async fn list_sources(call: &Call, input: Input) -> Result<Value> {
    let (_, target) = find(call, &input).await?;
    page(call, &input, "queueUrls", |it| it.config(DEAD_LETTER_TOPIC) == Some(target.name()))
}

/// The token of a page is the name of its first queue.
fn page(
    call: &Call,
    input: &Input,
    field: &str,
    is_listed: impl Fn(&QueueInfo) -> bool,
) -> Result<Value> {
    let count = within("MaxResults", input.max_results, 1..=PAGE_COUNT)?.unwrap_or(PAGE_COUNT);
    let (queues, first) = (call.session.queues(), input.next_token.as_deref().unwrap_or_default());
    let mut names =
        queues.iter().filter(|it| it.name() >= first && is_listed(it)).map(QueueInfo::name);
    let urls = Vec::from_iter(names.by_ref().take(count as usize).map(|name| call.url(name)));
    let mut output: Value = names.next().map(|name| ("NextToken", name)).into_iter().collect();
    if !urls.is_empty() {
        output[field] = urls.into();
    }
    Ok(output)
}

pub(crate) async fn read_attributes(call: &Call, input: Input) -> Result<Value> {
    let ((queue, info), names) = (find(call, &input).await?, &input.attribute_names);
    let is_wanted = |name: &str| names.iter().any(|it| it == "All" || it == name);
    let mut all = attributes::read(&info, &call.arn(""));
    if COUNTS.into_iter().any(is_wanted) {
        let Counts { waiting, hidden, delayed } = call.session.counts(&queue).await?;
        let counts = COUNTS.into_iter().zip([waiting, hidden, delayed]);
        all.extend(counts.map(|(name, count)| (name.into(), count.to_string())));
    }
    let optional = [&["All", "RedrivePolicy"][..], &UNSUPPORTED, &OF_FIFO.map(|it| it.0)].concat();
    if let Some(name) =
        names.iter().find(|it| !all.contains_key(*it) && !optional.contains(&it.as_str()))
    {
        return Err(Kind::InvalidAttributeName.error(format!("There is no attribute {name}.")));
    }
    all.retain(|name, _| is_wanted(name));
    Ok(unless_empty("Attributes", all))
}

pub(crate) async fn set_attributes(call: &Call, input: Input) -> Result<Value> {
    let (queue, info) = find(call, &input).await?;
    let mut changes = Changes::of(info.name(), &input.attributes)?;
    changes.stored = stored(&info, STORED).into_iter().chain(changes.stored).collect();
    prepare(call, &mut changes).await?;
    call.session.configure(&queue, &changes.topic, &changes.group).await?;
    Ok(json!({}))
}

pub(crate) async fn purge(call: &Call, input: Input) -> Result<Value> {
    call.session.purge(&find(call, &input).await?.0).await?;
    Ok(json!({}))
}

pub(crate) async fn delete(call: &Call, input: Input) -> Result<Value> {
    call.session.delete(&find(call, &input).await?.0).await?;
    Ok(json!({}))
}

pub(crate) async fn list_tags(call: &Call, input: Input) -> Result<Value> {
    Ok(unless_empty("Tags", stored(&find(call, &input).await?.1, TAGS)))
}

pub(crate) async fn change_tags(call: &Call, input: Input) -> Result<Value> {
    let (queue, info) = find(call, &input).await?;
    let mut tags = stored(&info, TAGS);
    tags.retain(|name, _| !input.tag_keys.contains(name));
    tags.extend(input.tags);
    call.session.configure(&queue, &[], &[(TAGS, tags_config(&tags))]).await?;
    Ok(json!({}))
}

fn tags_config(tags: &Texts) -> String {
    if tags.is_empty() { String::new() } else { json!(tags).to_string() }
}

fn unless_empty(field: &str, texts: Texts) -> Value {
    if texts.is_empty() { json!({}) } else { json!({field: texts}) }
}
