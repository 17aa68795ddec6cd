//! A message as a record: the body is its value, the group its key, and attributes are headers.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use md5::{Digest, Md5};
use serde_json::{Value, json};
use synod_wire::Str;
use synod_wire::batch::Record;
use synod_wire::jobs::{DEAD_LETTER_PREFIX, DEDUPLICATION_ID, Job, NewJob};

use crate::attributes::Defaults;
use crate::error::{Error, Kind, Result};
use crate::input::{ACCOUNT, Attribute, Input, MAX_COUNT, Texts, required, within};
use crate::signature::sha256;

/// The time of sending. A delayed message and a dead letter have a later timestamp.
const SENT: &str = "synod-sqs-sent";

/// When a delayed message is due.
const DUE: &str = "synod-sqs-due";

/// A record that was appended later after its due time is a copy, whose retention begins again.
const DELIVERY_MS: u64 = 5000;

/// The data types other than `String`, as a JSON object.
const TYPES: &str = "synod-sqs-types";

const TRACE: &str = "synod-sqs-trace";
const TRACE_ATTRIBUTE: &str = "AWSTraceHeader";

/// The attribute of a message whose value is not text.
const ENCODING: &str = "synod-body-encoding";

/// A valid attribute of a message.
#[derive(Debug)]
struct Typed {
    data_type: String,
    value: Bytes,
}

/// By name.
type Values = BTreeMap<String, Typed>;

/// A message that has passed SQS's checks.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) job: NewJob,
    /// The bytes that count towards the limits.
    pub(crate) size: usize,
    /// The digests of the response.
    pub(crate) digests: Value,
}

fn is_internal(header: &str) -> bool {
    header.starts_with("synod-") || header.starts_with(DEAD_LETTER_PREFIX)
}

/// The bytes as text, if SQS allows their characters.
fn text(bytes: &[u8]) -> Option<&str> {
    let is_allowed =
        |character| matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
    str::from_utf8(bytes).ok().filter(|text| text.chars().all(is_allowed))
}

/// `request_trace` applies unless the message has a trace header of its own.
pub(crate) fn outgoing(
    mut input: Input,
    queue: &Defaults,
    now_ms: i64,
    request_trace: Option<&str>,
) -> Result<Outgoing> {
    let body = required("MessageBody", input.message_body.take().filter(|body| !body.is_empty()))?;
    if text(body.as_bytes()).is_none() {
        return Err(Kind::InvalidMessageContents.error("The body has a control character."));
    }
    let deduplication_id = deduplication_id(&input, &body, queue)?;
    let delay = match within("DelaySeconds", input.delay_seconds, 0..=queue.max_message_delay)? {
        Some(delay) if !queue.is_fifo => delay,
        _ => queue.delay,
    };
    let own = values(input.message_attributes)?;
    let mut system = values(input.message_system_attributes)?;
    let size = body.len() + size_of_values(&own);
    if size > queue.max_size {
        return Err(Error::invalid(format!("A message has at most {} bytes.", queue.max_size)));
    }
    let mut digests = json!({"MD5OfMessageBody": hex::encode(Md5::digest(&body))});
    add_digest(&mut digests, "MD5OfMessageAttributes", &own);
    add_digest(&mut digests, "MD5OfMessageSystemAttributes", &system);
    let own_trace = system.remove(TRACE_ATTRIBUTE).map(|attribute| attribute.value);
    let trace = own_trace.or_else(|| request_trace.map(|trace| trace.to_owned().into()));
    if !system.is_empty() {
        return Err(Error::invalid(format!("The only system attribute is {TRACE_ATTRIBUTE}.")));
    }
    let mut headers = headers(own, now_ms, trace);
    if delay > 0 {
        let due_ms = now_ms.saturating_add_unsigned(delay * 1000);
        headers.push((DUE.into(), Some(due_ms.to_string().into())));
    }
    let job = NewJob {
        key: input.message_group_id.map(Bytes::from),
        value: Some(body.into()),
        headers,
        delay_ms: delay * 1000,
        deduplication_id,
    };
    Ok(Outgoing { job, size, digests })
}

fn size_of_values(values: &Values) -> usize {
    let size =
        |(name, typed): (&String, &Typed)| name.len() + typed.data_type.len() + typed.value.len();
    values.iter().map(size).sum()
}

/// One header for each attribute, and then Synod's own.
fn headers(values: Values, now_ms: i64, trace: Option<Bytes>) -> Vec<(Str, Option<Bytes>)> {
    let mut headers: Vec<(Str, Option<Bytes>)> = Vec::new();
    let mut types = Texts::new();
    for (name, Typed { data_type, value }) in values {
        if data_type != "String" {
            types.insert(name.clone(), data_type);
        }
        headers.push((name.into(), Some(value)));
    }
    headers.push((SENT.into(), Some(now_ms.to_string().into())));
    if !types.is_empty() {
        headers.push((TYPES.into(), Some(json!(types).to_string().into())));
    }
    if trace.is_some() {
        headers.push((TRACE.into(), trace));
    }
    headers
}

/// Also checks the group. If the id applies only within the group, that precedes it.
fn deduplication_id(input: &Input, body: &str, queue: &Defaults) -> Result<Option<String>> {
    let group = &input.message_group_id;
    let id = &input.message_deduplication_id;
    if !group.iter().chain(id).all(|id| is_valid_id(id)) {
        let message = "MessageGroupId and MessageDeduplicationId have 1 to 128 letters, digits and \
                       punctuation marks.";
        return Err(Error::invalid(message));
    }
    if !queue.is_fifo {
        return match id {
            Some(_) => Err(Error::invalid("Only a FIFO queue takes a MessageDeduplicationId.")),
            None => Ok(None),
        };
    }
    let group = required_ids(input, queue)?;
    let id = id.clone().unwrap_or_else(|| sha256(body.as_bytes()));
    Ok(Some(if queue.is_scoped_by_group { format!("{group} {id}") } else { id }))
}

fn is_valid_id(id: &str) -> bool {
    (1..=128).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Checks that a message for a FIFO queue has its two ids. Returns that of its group.
pub(crate) fn required_ids<'a>(input: &'a Input, queue: &Defaults) -> Result<&'a str> {
    let group = required("MessageGroupId", input.message_group_id.as_deref())?;
    if input.message_deduplication_id.is_none() && !queue.is_content_based {
        let message = "Give a MessageDeduplicationId, or enable ContentBasedDeduplication.";
        return Err(Error::invalid(message));
    }
    Ok(group)
}

fn values(attributes: BTreeMap<String, Attribute>) -> Result<Values> {
    if attributes.len() > MAX_COUNT {
        return Err(Error::invalid("A message has at most 10 attributes."));
    }
    let mut values = Values::new();
    for (name, attribute) in attributes {
        let typed = checked(&name, attribute)
            .map_err(|reason| Error::invalid(format!("The attribute {name:.256} {reason}.")))?;
        values.insert(name, typed);
    }
    Ok(values)
}

/// The error completes a sentence about the attribute.
fn checked(name: &str, attribute: Attribute) -> std::result::Result<Typed, &'static str> {
    let Attribute { data_type, string_value, binary_value } = attribute;
    if !is_attribute_name(name) {
        return Err("has an invalid or reserved name");
    }
    let is_text = |value: &String| text(value.as_bytes()).is_some();
    let is_number = |value: &String| value.parse().is_ok_and(f64::is_finite);
    // A label may follow, as in `Number.float`.
    let base_type = data_type.split('.').next().filter(|_| data_type.len() <= 256);
    let value = match base_type {
        Some("String") => string_value.filter(is_text).map(Bytes::from),
        Some("Number") => string_value.filter(is_number).map(Bytes::from),
        Some("Binary") => binary_value.and_then(|value| BASE64.decode(value).ok()).map(Bytes::from),
        _ => return Err("must have the type String, Number or Binary"),
    };
    match value {
        Some(value) if !value.is_empty() => Ok(Typed { data_type, value }),
        _ => Err("has no value of its type"),
    }
}

fn is_attribute_name(name: &str) -> bool {
    let is_letter = |character: char| character.is_alphanumeric() || "-_".contains(character);
    let is_word = |word: &str| !word.is_empty() && word.chars().all(is_letter);
    let lowercase = name.to_lowercase();
    let is_reserved = lowercase.starts_with("aws.") || lowercase.starts_with("amazon.");
    name.len() <= 256 && name.split('.').all(is_word) && !is_reserved && !is_internal(name)
}

/// Adds the digest that SDKs compare, unless there are no attributes.
fn add_digest(output: &mut Value, field: &str, values: &Values) {
    if values.is_empty() {
        return;
    }
    let sized = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let mut digest = Md5::new();
    for (name, Typed { data_type, value }) in values {
        let transport: u8 = if data_type.starts_with("Binary") { 2 } else { 1 };
        digest.update(sized(name.as_bytes()));
        digest.update(sized(data_type.as_bytes()));
        digest.update([transport]);
        digest.update(sized(value));
    }
    output[field] = hex::encode(digest.finalize()).into();
}

pub(crate) fn sequence_number(offset: u64) -> String {
    (10u128.pow(19) + u128::from(offset)).to_string()
}

fn header<'a>(record: &'a Record, name: &str) -> Option<&'a str> {
    let (_, value) = record.headers.iter().rfind(|(key, _)| *key == name)?;
    text(value.as_ref()?)
}

/// Whether a delayed message was sent longer ago than its queue retains messages. The queue itself
/// counts from the end of the delay, when the record was appended.
pub(crate) fn has_expired(record: &Record, retention_ms: u64, now_ms: i64) -> bool {
    let [Some(sent_ms), Some(due_ms)] =
        [SENT, DUE].map(|it| header(record, it)?.parse::<i64>().ok())
    else {
        return false;
    };
    retention_ms > 0
        && record.timestamp.abs_diff(due_ms) <= DELIVERY_MS
        && sent_ms.saturating_add_unsigned(retention_ms) < now_ms
}

/// The message of a job, with the attributes that the request names. `arn` is that of a queue with
/// an empty name.
pub(crate) fn incoming(job: &Job, request: &Input, is_fifo: bool, arn: &str, now_ms: i64) -> Value {
    let mut values = attributes(&job.record, &request.message_attribute_names);
    let value = job.record.value.as_deref().unwrap_or_default();
    let body = if let Some(text) = text(value) {
        text.to_owned()
    } else {
        let encoding = Typed { data_type: "String".into(), value: "base64".into() };
        values.insert(ENCODING.into(), encoding);
        BASE64.encode(value)
    };
    let digest = hex::encode(Md5::digest(&body));
    let mut message =
        json!({"MessageId": job.id, "ReceiptHandle": job.receipt, "MD5OfBody": digest});
    message["Body"] = body.into();
    add_digest(&mut message, "MD5OfMessageAttributes", &values);
    for (name, Typed { data_type, value }) in values {
        let is_binary = data_type.starts_with("Binary");
        let string_value = text(&value).filter(|_| !is_binary).map(str::to_owned);
        let binary_value = is_binary.then(|| BASE64.encode(&value));
        message["MessageAttributes"][name] =
            json!(Attribute { data_type, string_value, binary_value });
    }
    let wanted = request.attribute_names.iter().chain(&request.message_system_attribute_names);
    for (name, value) in system_attributes(job, is_fifo, arn, now_ms) {
        if let Some(value) =
            value.filter(|_| wanted.clone().any(|wanted| wanted == "All" || wanted == name))
        {
            message["Attributes"][name] = value.into();
        }
    }
    message
}

fn attributes(record: &Record, wanted: &[String]) -> Values {
    let is_wanted = |name: &str| {
        let is_prefix = |pattern: &str| {
            pattern.strip_suffix(".*").is_some_and(|prefix| name.starts_with(prefix))
        };
        wanted
            .iter()
            .any(|pattern| ["All", "*", name].contains(&pattern.as_str()) || is_prefix(pattern))
    };
    let types: Texts = header(record, TYPES)
        .and_then(|types| serde_json::from_str(types).ok())
        .unwrap_or_default();
    let headers = record.headers.iter().filter(|(name, _)| !is_internal(name) && is_wanted(name));
    let values = headers.filter_map(|(name, value)| {
        let value = value.clone().filter(|value| !value.is_empty())?;
        let kind = types.get(name.as_str()).map_or("String", String::as_str);
        let kind =
            if kind.starts_with("Binary") || text(&value).is_some() { kind } else { "Binary" };
        Some((name.to_string(), Typed { data_type: kind.to_owned(), value }))
    });
    values.collect()
}

/// A dead letter keeps the deliveries of the queues that it has failed in.
fn earlier_receive_count(record: &Record) -> u64 {
    let headers = record.headers.iter().filter(|(name, _)| *name == "__dlq.errors.delivery.count");
    let counts = headers.filter_map(|(_, value)| text(value.as_ref()?)?.parse().ok());
    counts.fold(0, u64::saturating_add)
}

fn system_attributes(
    job: &Job,
    is_fifo: bool,
    arn: &str,
    now_ms: i64,
) -> [(&'static str, Option<String>); 9] {
    let Job { record, delivery_count, .. } = job;
    let sent_ms =
        header(record, SENT).and_then(|sent| sent.parse().ok()).unwrap_or(record.timestamp);
    // The time of the first delivery is not stored. It was no earlier than the append.
    let first_ms =
        if *delivery_count == 1 { now_ms.max(record.timestamp) } else { record.timestamp };
    let source = header(record, "__dlq.errors.group");
    let id = match source {
        // With its old id, a dead letter that is sent back would be dropped as a duplicate.
        Some(_) if is_fifo => Some(job.id.as_str()),
        _ => header(record, DEDUPLICATION_ID).and_then(|id| id.rsplit(' ').next()),
    };
    let receive_count = earlier_receive_count(record).saturating_add((*delivery_count).into());
    let group =
        record.key.as_deref().map(|key| text(key).map_or_else(|| BASE64.encode(key), Into::into));
    [
        ("SenderId", Some(ACCOUNT.into())),
        ("SentTimestamp", Some(sent_ms.to_string())),
        ("ApproximateReceiveCount", Some(receive_count.to_string())),
        ("ApproximateFirstReceiveTimestamp", Some(first_ms.to_string())),
        ("MessageGroupId", group),
        ("MessageDeduplicationId", id.map(Into::into)),
        ("SequenceNumber", is_fifo.then(|| sequence_number(record.offset.cast_unsigned()))),
        (TRACE_ATTRIBUTE, header(record, TRACE).map(Into::into)),
        ("DeadLetterQueueSourceArn", source.map(|queue| [arn, queue].concat())),
    ]
}

#[cfg(test)]
mod tests;
