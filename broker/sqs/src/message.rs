//! A message as a record: the body is its value, the group its key, and attributes are headers.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use md5::{Digest, Md5};
use serde_json::{Value, json};
use synod_wire::batch::Record;
use synod_wire::jobs::{DEAD_LETTER_PREFIX, DEDUPLICATION_ID, Job, NewJob};

use crate::attributes::Defaults;
use crate::error::{Error, Kind, Result};
use crate::input::{ACCOUNT, Attribute, Input, MAX_COUNT, Texts, required, within};
use crate::signature::{hex, sha256};

/// The time of sending. A delayed message and a dead letter have a later timestamp.
const SENT: &str = "synod-sqs-sent";

/// The data types other than `String`, as a JSON object.
const TYPES: &str = "synod-sqs-types";

const TRACE: &str = "synod-sqs-trace";
const TRACE_ATTRIBUTE: &str = "AWSTraceHeader";

/// The attribute of a message whose value is not text.
const ENCODING: &str = "synod-body-encoding";

/// Data types and values, by name.
type Values = BTreeMap<String, (String, Bytes)>;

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
    let is_allowed = |it| matches!(it, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
    str::from_utf8(bytes).ok().filter(|text| text.chars().all(is_allowed))
}

pub(crate) fn outgoing(mut input: Input, queue: &Defaults, now_ms: i64) -> Result<Outgoing> {
    let body = required("MessageBody", input.message_body.take().filter(|it| !it.is_empty()))?;
    if text(body.as_bytes()).is_none() {
        return Err(Kind::InvalidMessageContents.error("The body has a control character."));
    }
    let deduplication_id = deduplication_id(&input, &body, queue)?;
    let delay = match within("DelaySeconds", input.delay_seconds, 0..=queue.max_message_delay)? {
        Some(delay) if !queue.is_fifo => delay,
        _ => queue.delay,
    };
    let (own, mut system) =
        (values(input.message_attributes)?, values(input.message_system_attributes)?);
    let sizes = own.iter().map(|(name, (kind, value))| name.len() + kind.len() + value.len());
    let size = body.len() + sizes.sum::<usize>();
    if size > queue.max_size {
        return Err(Error::invalid(format!("A message has at most {} bytes.", queue.max_size)));
    }
    let mut digests = json!({"MD5OfMessageBody": hex(&Md5::digest(&body))});
    add_digest(&mut digests, "MD5OfMessageAttributes", &own);
    add_digest(&mut digests, "MD5OfMessageSystemAttributes", &system);
    let trace = system.remove(TRACE_ATTRIBUTE).map(|(_, value)| value);
    if !system.is_empty() {
        return Err(Error::invalid(format!("The only system attribute is {TRACE_ATTRIBUTE}.")));
    }
    let types = own.iter().map(|(name, (kind, _))| (name, kind)).filter(|it| it.1 != "String");
    let types = Some(BTreeMap::from_iter(types)).filter(|it| !it.is_empty());
    let added = [
        (SENT, Some(now_ms.to_string().into())),
        (TYPES, types.map(|types| json!(types).to_string().into())),
        (TRACE, trace),
    ];
    let added = added.into_iter().filter(|it| it.1.is_some()).map(|it| (it.0.into(), it.1));
    let job = NewJob {
        key: input.message_group_id.map(Bytes::from),
        value: Some(body.into()),
        headers: own.into_iter().map(|(name, it)| (name.into(), Some(it.1))).chain(added).collect(),
        delay_ms: delay * 1000,
        deduplication_id,
    };
    Ok(Outgoing { job, size, digests })
}

/// Also checks the group. If the id applies only within the group, that precedes it.
fn deduplication_id(input: &Input, body: &str, queue: &Defaults) -> Result<Option<String>> {
    let (group, id) = (&input.message_group_id, &input.message_deduplication_id);
    let is_valid =
        |it: &String| (1..=128).contains(&it.len()) && it.bytes().all(|it| it.is_ascii_graphic());
    if !group.iter().chain(id).all(is_valid) {
        let message = "MessageGroupId and MessageDeduplicationId have 1 to 128 letters, digits and \
                       punctuation marks.";
        return Err(Error::invalid(message));
    }
    if !queue.is_fifo {
        let unexpected =
            |_| Err(Error::invalid("Only a FIFO queue takes a MessageDeduplicationId."));
        return id.as_ref().map_or(Ok(None), unexpected);
    }
    let group = required("MessageGroupId", group.as_ref())?;
    let id = id.clone().or_else(|| queue.is_content_based.then(|| sha256(body.as_bytes())));
    let missing = "Give a MessageDeduplicationId, or enable ContentBasedDeduplication.";
    let id = id.ok_or_else(|| Error::invalid(missing))?;
    Ok(Some(if queue.is_scoped_by_group { format!("{group} {id}") } else { id }))
}

fn values(attributes: BTreeMap<String, Attribute>) -> Result<Values> {
    if attributes.len() > MAX_COUNT {
        return Err(Error::invalid("A message has at most 10 attributes."));
    }
    let check = |(name, Attribute { data_type, string_value, binary_value }): (String, _)| {
        let invalid = |reason| Error::invalid(format!("The attribute {name:.256} {reason}."));
        let is_word = |it: &str| {
            !it.is_empty() && it.chars().all(|it| it.is_alphanumeric() || "-_".contains(it))
        };
        let is_reserved = ["aws.", "amazon."].iter().any(|it| name.to_lowercase().starts_with(it));
        if name.len() > 256 || !name.split('.').all(is_word) || is_reserved || is_internal(&name) {
            return Err(invalid("has an invalid or reserved name"));
        }
        let value = match data_type.split('.').next().filter(|_| data_type.len() <= 256) {
            Some("String") => {
                string_value.filter(|it| text(it.as_bytes()).is_some()).map(Bytes::from)
            }
            Some("Number") => {
                string_value.filter(|it| it.parse().is_ok_and(f64::is_finite)).map(Bytes::from)
            }
            Some("Binary") => binary_value.and_then(|it| BASE64.decode(it).ok()).map(Bytes::from),
            _ => return Err(invalid("must have the type String, Number or Binary")),
        };
        let value =
            value.filter(|it| !it.is_empty()).ok_or_else(|| invalid("has no value of its type"))?;
        Ok((name, (data_type, value)))
    };
    attributes.into_iter().map(check).collect()
}

/// Adds the digest that SDKs compare, unless there are no attributes.
fn add_digest(output: &mut Value, field: &str, values: &Values) {
    let sized = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let mut digest = Md5::new();
    for (name, (kind, value)) in values {
        let transport = vec![if kind.starts_with("Binary") { 2 } else { 1 }];
        digest.update(
            [sized(name.as_bytes()), sized(kind.as_bytes()), transport, sized(value)].concat(),
        );
    }
    if !values.is_empty() {
        output[field] = hex(&digest.finalize()).into();
    }
}

pub(crate) fn sequence_number(offset: u64) -> String {
    (10u128.pow(19) + u128::from(offset)).to_string()
}

fn header<'a>(record: &'a Record, name: &str) -> Option<&'a str> {
    text(record.headers.iter().rfind(|it| it.0 == name)?.1.as_ref()?)
}

/// The message of a job, with the attributes that the request names. `arn` is that of a queue with
/// an empty name.
pub(crate) fn incoming(job: &Job, request: &Input, is_fifo: bool, arn: &str, now_ms: i64) -> Value {
    let mut values = attributes(&job.record, &request.message_attribute_names);
    let value = job.record.value.as_deref().unwrap_or_default();
    let body = text(value).map(str::to_owned).unwrap_or_else(|| {
        values.insert(ENCODING.into(), ("String".into(), "base64".into()));
        BASE64.encode(value)
    });
    let digest = hex(&Md5::digest(&body));
    let mut message =
        json!({"MessageId": job.id, "ReceiptHandle": job.receipt, "MD5OfBody": digest});
    message["Body"] = body.into();
    add_digest(&mut message, "MD5OfMessageAttributes", &values);
    for (name, (data_type, value)) in values {
        let is_binary = data_type.starts_with("Binary");
        let string_value = text(&value).filter(|_| !is_binary).map(str::to_owned);
        let binary_value = is_binary.then(|| BASE64.encode(&value));
        message["MessageAttributes"][name] =
            json!(Attribute { data_type, string_value, binary_value });
    }
    let wanted = request.attribute_names.iter().chain(&request.message_system_attribute_names);
    for (name, value) in system_attributes(job, is_fifo, arn, now_ms) {
        if let Some(value) = value.filter(|_| wanted.clone().any(|it| it == "All" || it == name)) {
            message["Attributes"][name] = value.into();
        }
    }
    message
}

fn attributes(record: &Record, wanted: &[String]) -> Values {
    let is_wanted = |name: &str| {
        let is_prefix = |it: &str| it.strip_suffix(".*").is_some_and(|it| name.starts_with(it));
        wanted.iter().any(|it| ["All", "*", name].contains(&it.as_str()) || is_prefix(it))
    };
    let types: Texts =
        header(record, TYPES).and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
    let headers = record.headers.iter().filter(|(name, _)| !is_internal(name) && is_wanted(name));
    let values = headers.filter_map(|(name, value)| {
        let value = value.clone().filter(|it| !it.is_empty())?;
        let kind = types.get(name.as_str()).map_or("String", String::as_str);
        let kind =
            if kind.starts_with("Binary") || text(&value).is_some() { kind } else { "Binary" };
        Some((name.to_string(), (kind.to_owned(), value)))
    });
    values.collect()
}

fn system_attributes(
    job: &Job,
    is_fifo: bool,
    arn: &str,
    now_ms: i64,
) -> [(&'static str, Option<String>); 9] {
    let Job { record, delivery_count, .. } = job;
    let sent_ms = header(record, SENT).and_then(|it| it.parse().ok()).unwrap_or(record.timestamp);
    // The time of the first delivery is not stored. It was no earlier than the append.
    let first_ms =
        if *delivery_count == 1 { now_ms.max(record.timestamp) } else { record.timestamp };
    let id = header(record, DEDUPLICATION_ID).and_then(|it| it.rsplit(' ').next());
    let group =
        record.key.as_deref().map(|key| text(key).map_or_else(|| BASE64.encode(key), Into::into));
    [
        ("SenderId", Some(ACCOUNT.into())),
        ("SentTimestamp", Some(sent_ms.to_string())),
        ("ApproximateReceiveCount", Some(delivery_count.to_string())),
        ("ApproximateFirstReceiveTimestamp", Some(first_ms.to_string())),
        ("MessageGroupId", group),
        ("MessageDeduplicationId", id.map(Into::into)),
        ("SequenceNumber", is_fifo.then(|| sequence_number(record.offset.cast_unsigned()))),
        (TRACE_ATTRIBUTE, header(record, TRACE).map(Into::into)),
        (
            "DeadLetterQueueSourceArn",
            header(record, "__dlq.errors.group").map(|it| [arn, it].concat()),
        ),
    ]
}
