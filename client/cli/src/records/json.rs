//! Records and delivery receipts as JSON, one object per line.

use std::collections::BTreeMap;
use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, Error as _, IgnoredAny};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::value::RawValue;
use synod_client::consumer::ConsumerRecord;
use synod_client::producer::Receipt;

use super::json_text::tokens;

#[derive(serde::Serialize)]
struct Line<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    headers: Vec<Header<'a>>,
    key: Option<Content<'a>>,
    value: Option<Content<'a>>,
}

#[derive(serde::Serialize)]
struct Header<'a> {
    name: &'a str,
    value: Option<Content<'a>>,
}

/// Bytes: a string where they are text, else `{"base64": "…"}`, so that nothing is lost.
struct Content<'a>(&'a [u8]);

impl Serialize for Content<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match std::str::from_utf8(self.0) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => {
                let mut map = serializer.serialize_map(Some(1))?;
                map.serialize_entry("base64", &BASE64.encode(self.0))?;
                map.end()
            }
        }
    }
}

#[derive(serde::Serialize)]
struct Place<'a> {
    topic: &'a str,
    partition: i32,
    offset: Option<i64>,
    timestamp: i64,
    /// Whether its schedule id was pending.
    #[serde(skip_serializing_if = "Option::is_none")]
    matched: Option<bool>,
}

/// Prints where a record went, and a line end.
pub(crate) fn write_receipt(
    out: &mut impl Write,
    receipt: &Receipt,
    matched: Option<bool>,
) -> io::Result<()> {
    let Receipt { topic, partition, offset, timestamp } = receipt;
    let (partition, offset, timestamp) = (*partition, *offset, *timestamp);
    serde_json::to_writer(&mut *out, &Place { topic, partition, offset, timestamp, matched })?;
    out.write_all(b"\n")
}

/// Prints a record and a line end.
pub(crate) fn write_record(out: &mut impl Write, record: &ConsumerRecord) -> io::Result<()> {
    serde_json::to_writer(&mut *out, &serializable(record))?;
    out.write_all(b"\n")
}

pub(crate) fn serializable(record: &ConsumerRecord) -> impl Serialize {
    Line {
        topic: &record.topic,
        partition: record.partition,
        offset: record.offset,
        timestamp: record.timestamp,
        headers: header_list(record),
        key: record.key.as_deref().map(Content),
        value: record.value.as_deref().map(Content),
    }
}

/// The headers of a record, as [`write_record`] prints them.
pub(crate) fn headers_of(record: &ConsumerRecord) -> Vec<u8> {
    // Strings and lists always serialize.
    serde_json::to_vec(&header_list(record)).unwrap_or_default()
}

fn header_list(record: &ConsumerRecord) -> Vec<Header<'_>> {
    let all = record.headers.iter();
    all.map(|(name, value)| Header { name, value: value.as_deref().map(Content) }).collect()
}

/// A record of the input; what it leaves out is chosen as for any other.
#[derive(Debug, Default, PartialEq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Given {
    #[serde(default, rename = "topic")]
    pub(crate) _topic: IgnoredAny,
    #[serde(default, rename = "offset")]
    pub(crate) _offset: IgnoredAny,
    #[serde(default)]
    pub(crate) partition: Option<i32>,
    #[serde(default)]
    pub(crate) timestamp: Option<i64>,
    #[serde(default, deserialize_with = "headers")]
    pub(crate) headers: Vec<(String, Option<Bytes>)>,
    #[serde(default, deserialize_with = "content")]
    pub(crate) key: Option<Bytes>,
    // Must be there, if only as null.
    #[serde(deserialize_with = "content")]
    pub(crate) value: Option<Bytes>,
}

/// Whether a line is a record as [`write_record`] prints it, or a value like any other.
///
/// # Errors
/// It begins like one and is no JSON, or begins a list of them.
pub(crate) fn is_record(line: &[u8]) -> Result<bool, String> {
    type Fields = BTreeMap<String, IgnoredAny>;
    let line = line.trim_ascii();
    if line.starts_with(b"{") {
        let fields: Fields = serde_json::from_slice(line).map_err(explain)?;
        return Ok(fields.contains_key("value"));
    }
    let listed = || serde_json::from_slice::<Vec<Fields>>(line).unwrap_or_default();
    if line == b"[" || listed().iter().any(|fields| fields.contains_key("value")) {
        return Err("found a JSON array; write one record per line, as `jq -c .[]` does".into());
    }
    Ok(false)
}

/// A record as [`write_record`] prints it.
///
/// # Errors
/// What is wrong with it.
pub(crate) fn parse_record(line: &[u8]) -> Result<Given, String> {
    serde_json::from_slice(line).map_err(explain)
}

fn explain(error: serde_json::Error) -> String {
    let (text, column) = (error.to_string(), error.column());
    // There is but one line, whose number the caller knows.
    let reason = text.split(" at line ").next().unwrap_or_default();
    format!("not a record in the format of consume --json: {reason}, column {column}")
}

/// Any JSON but a string, null and `{"base64": "…"}` is stored as its compact text.
fn content<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Bytes>, D::Error> {
    #[derive(serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Binary {
        base64: String,
    }
    let Some(json) = Option::<&RawValue>::deserialize(deserializer)?.map(RawValue::get) else {
        return Ok(None);
    };
    Ok(Some(if json.starts_with('"') {
        serde_json::from_str::<String>(json).map_err(D::Error::custom)?.into()
    } else if json.starts_with('{')
        && let Ok(Binary { base64 }) = serde_json::from_str(json)
    {
        BASE64.decode(base64).map_err(D::Error::custom)?.into()
    } else {
        String::from_iter(tokens(json)).into()
    }))
}

fn headers<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<(String, Option<Bytes>)>, D::Error> {
    #[derive(serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Header {
        name: String,
        #[serde(default, deserialize_with = "content")]
        value: Option<Bytes>,
    }
    let headers = Vec::<Header>::deserialize(deserializer)?;
    Ok(headers.into_iter().map(|header| (header.name, header.value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::fixtures::record;

    #[test]
    fn printed_record_round_trips() {
        let mut record = record("t", 1, 2, Some("k\u{0}"), None);
        record.timestamp = 17;
        record.headers = vec![("h".into(), Some(vec![0xff, 0xfe].into())), ("n".into(), None)];
        let mut out = Vec::new();
        write_record(&mut out, &record).unwrap();
        assert_eq!(is_record(&out), Ok(true));
        let expected = Given {
            partition: Some(1),
            timestamp: Some(17),
            headers: vec![("h".into(), Some(vec![0xff, 0xfe].into())), ("n".into(), None)],
            key: Some("k\u{0}".into()),
            ..Given::default()
        };
        assert_eq!(parse_record(&out), Ok(expected));
    }

    #[test]
    fn non_record_lines_are_plain_values_or_errors() {
        for value in ["", "a", "17", "[1]", r#"{"id": 1}"#, "\"value\"", r#"[{"id": 1}]"#] {
            assert_eq!(is_record(value.as_bytes()), Ok(false), "{value}");
        }
        for error in [r#"{"value": "a"#, "[", r#"[{"value": "a"}]"#] {
            assert!(is_record(error.as_bytes()).is_err(), "{error}");
        }
        for (line, word) in [
            (r#"{"key": "a"}"#, "missing field `value`"),
            (r#"{"value": {"base64": "?"}}"#, "column"),
            (r#"{"value": null, "vlaue": 3}"#, "vlaue"),
            (r#"{"value": null, "partition": "x"}"#, "expected i32"),
        ] {
            let error = parse_record(line.as_bytes()).unwrap_err();
            assert!(error.contains(word) && !error.contains("at line"), "{line}: {error}");
        }
    }

    #[test]
    fn utf8_is_printed_as_text_and_binary_data_is_preserved() {
        let mut record = record("t", 1, 2, None, Some("a \"quoted\"\nline"));
        record.headers = vec![("h".into(), Some(vec![0xff].into())), ("n".into(), None)];
        let mut out = Vec::new();
        write_record(&mut out, &record).unwrap();
        let line = String::from_utf8(out).unwrap();
        assert_eq!(
            line,
            concat!(
                r#"{"topic":"t","partition":1,"offset":2,"timestamp":0,"#,
                r#""headers":[{"name":"h","value":{"base64":"/w=="}},{"name":"n","value":null}],"#,
                r#""key":null,"value":"a \"quoted\"\nline"}"#,
                "\n"
            )
        );
    }
}
