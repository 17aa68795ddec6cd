//! The parameters of requests.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use synod_server::gateway::Session;
use synod_wire::jobs::Queue;

use crate::error::{Error, Kind, Result};

/// The account in URLs and ARNs. Requests may name any other.
pub(crate) const ACCOUNT: &str = "000000000000";

/// Most entries of a batch, messages of a receive, and attributes of a message.
pub(crate) const MAX_COUNT: usize = 10;

/// Most values in a request. Each can take far more memory than its text.
pub(crate) const MAX_VALUES: usize = 2000;

pub(crate) type Texts = BTreeMap<String, String>;

/// An authenticated request.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) session: Session,
    /// The scheme and the host by which the client has reached this broker.
    pub(crate) endpoint: String,
    pub(crate) region: String,
    pub(crate) now_ms: i64,
    /// The HTTP header that AWS X-Ray adds.
    pub(crate) trace: Option<String>,
    pub(crate) has_encrypted_disks: bool,
}

impl Call {
    pub(crate) fn url(&self, queue: &str) -> String {
        format!("{}/{ACCOUNT}/{queue}", self.endpoint)
    }

    pub(crate) fn arn(&self, queue: &str) -> String {
        format!("arn:aws:sqs:{}:{ACCOUNT}:{queue}", self.region)
    }
}

/// The parameters of all operations, and of the entries of their batches.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Input {
    queue_url: Option<String>,
    pub(crate) queue_name: Option<String>,
    pub(crate) queue_name_prefix: Option<String>,
    pub(crate) max_results: Option<i64>,
    pub(crate) next_token: Option<String>,
    pub(crate) attributes: Texts,
    pub(crate) attribute_names: Vec<String>,
    #[serde(alias = "tags")]
    pub(crate) tags: Texts,
    pub(crate) tag_keys: Vec<String>,
    entries: Vec<Input>,
    pub(crate) id: String,
    pub(crate) message_body: Option<String>,
    pub(crate) delay_seconds: Option<i64>,
    pub(crate) message_attributes: BTreeMap<String, Attribute>,
    pub(crate) message_system_attributes: BTreeMap<String, Attribute>,
    pub(crate) message_deduplication_id: Option<String>,
    pub(crate) message_group_id: Option<String>,
    pub(crate) message_attribute_names: Vec<String>,
    pub(crate) message_system_attribute_names: Vec<String>,
    pub(crate) max_number_of_messages: Option<i64>,
    pub(crate) visibility_timeout: Option<i64>,
    pub(crate) wait_time_seconds: Option<i64>,
    pub(crate) receive_request_attempt_id: Option<String>,
    pub(crate) receipt_handle: Option<String>,
    pub(crate) source_arn: Option<String>,
    pub(crate) destination_arn: Option<String>,
    pub(crate) max_number_of_messages_per_second: Option<i64>,
    pub(crate) task_handle: Option<String>,
}

/// An attribute of a message.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Attribute {
    pub(crate) data_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) string_value: Option<String>,
    /// Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) binary_value: Option<String>,
}

impl Input {
    pub(crate) fn parse(body: &[u8]) -> Result<Input> {
        match body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii() {
            [] => Ok(Input::default()),
            body if value_count(body) > MAX_VALUES => Err(malformed("too many JSON values")),
            body @ [b'{', 1..=255, ..] => {
                serde_json::from_slice(body).map_err(|error| malformed(&error.to_string()))
            }
            _ => Err(malformed("the body is not a JSON object in UTF-8")),
        }
    }

    /// The queue that the last segment of the URL names.
    pub(crate) fn queue(&self) -> Result<Queue> {
        let url = required("QueueUrl", self.queue_url.as_deref())?.trim_end_matches('/');
        Ok(Queue::named(url.rsplit('/').next().unwrap_or(url)))
    }

    /// The entries of a batch, or the request as its only entry.
    pub(crate) fn into_entries(self, is_batch: bool) -> Result<Vec<Input>> {
        if !is_batch {
            return Ok(vec![self]);
        }
        if self.entries.is_empty() {
            return Err(Kind::EmptyBatchRequest.error("The batch has no entries."));
        }
        if self.entries.len() > MAX_COUNT {
            return Err(Kind::TooManyEntriesInBatchRequest.error("A batch has at most 10 entries."));
        }
        let ids = BTreeSet::from_iter(self.entries.iter().map(|entry| &entry.id));
        if !ids.iter().all(|id| is_name(id)) {
            return Err(Kind::InvalidBatchEntryId.error(format!("The id of an entry {NAME_RULE}.")));
        }
        if ids.len() < self.entries.len() {
            return Err(Kind::BatchEntryIdsNotDistinct.error("Two entries have the same id."));
        }
        Ok(self.entries)
    }
}

pub(crate) fn malformed(reason: &str) -> Error {
    Kind::SerializationException.error(format!("Malformed request: {reason}."))
}

pub(crate) const NAME_RULE: &str = "has 1 to 80 letters, digits, hyphens and underscores";

pub(crate) fn is_name(text: &str) -> bool {
    (1..=80).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

pub(crate) fn required<T>(name: &str, value: Option<T>) -> Result<T> {
    value.ok_or_else(|| Kind::MissingParameter.error(format!("The parameter {name} is missing.")))
}

pub(crate) fn within(
    name: &str,
    value: Option<i64>,
    range: RangeInclusive<u64>,
) -> Result<Option<u64>> {
    let invalid =
        || Error::invalid(format!("{name} must be from {} to {}.", range.start(), range.end()));
    let check =
        |value| u64::try_from(value).ok().filter(|value| range.contains(value)).ok_or_else(invalid);
    value.map(check).transpose()
}

/// The commas and opening brackets outside of strings.
fn value_count(json: &[u8]) -> usize {
    let mut bytes = json.iter();
    let mut is_quoted = false;
    let mut count = 0;
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => is_quoted = !is_quoted,
            b',' | b'[' | b'{' if !is_quoted => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn batch_has_one_to_ten_entries_with_distinct_ids() {
        for (ids, expected) in [
            (&["a", "b"][..], None),
            (&[], Some(Kind::EmptyBatchRequest)),
            (&["a"; 11], Some(Kind::TooManyEntriesInBatchRequest)),
            (&["a", "b c"], Some(Kind::InvalidBatchEntryId)),
            (&["a", "a"], Some(Kind::BatchEntryIdsNotDistinct)),
        ] {
            let entries = Vec::from_iter(ids.iter().map(|id| json!({"Id": id})));
            let input = Input::parse(json!({"Entries": entries}).to_string().as_bytes()).unwrap();
            assert_eq!(input.into_entries(true).err().map(|error| error.kind), expected, "{ids:?}");
        }
    }

    #[test]
    fn body_is_a_json_object_in_utf8_with_an_optional_byte_order_mark() {
        assert!(Input::parse("\u{feff} {}\r\n".as_bytes()).is_ok());
        assert!(Input::parse(b"").is_ok());
        for body in [&b"[]"[..], b"{\0}\0", b"{\"Id\":"] {
            assert_eq!(Input::parse(body).unwrap_err().kind, Kind::SerializationException);
        }
    }

    #[test]
    fn commas_in_strings_do_not_count_as_values() {
        assert_eq!(value_count(br#"{"a":[1,2],"b":"\",[{"}"#), 4);
    }
}
