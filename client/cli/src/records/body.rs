//! The records in the body of an HTTP request.

use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use encoding_rs::Encoding;
use serde::de::IgnoredAny;
use synod_client::producer::ProducerRecord;
use synod_security::encoding::text_of_file;

use super::shape::{Form, Shape};

/// What the sender says that a body holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyFormat {
    /// Objects as `consume --json` prints them.
    Records,
    /// A value on each line.
    Lines,
    /// One value.
    Value,
}

impl FromStr for BodyFormat {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        match name {
            "records" => Ok(Self::Records),
            "lines" => Ok(Self::Lines),
            "value" => Ok(Self::Value),
            _ => Err("'format' must be records, lines or value"),
        }
    }
}

/// Returns the records and their line numbers. Without a format, the first line decides.
///
/// # Errors
/// The first invalid line and the reason.
pub fn parse_body(
    topic: Arc<str>,
    partition: Option<i32>,
    body: &Bytes,
    format: Option<BodyFormat>,
    max_lines: usize,
) -> Result<Vec<(usize, ProducerRecord)>, String> {
    let form = format.map(|it| if it == BodyFormat::Records { Form::Json } else { Form::Plain });
    let mut shape = Shape { form, topic, partition, ..Shape::default() };
    if format == Some(BodyFormat::Value) {
        return Ok(Vec::from_iter(shape.record(body.clone())?.map(|it| (1, it))));
    }
    let (mut rest, mut number, mut records) = (utf8(body)?, 1, Vec::new());
    if format.is_none() && indented_size(&rest).is_some() {
        shape.form = Some(Form::Json);
    }
    while !rest.is_empty() {
        if number > max_lines {
            return Err(format!("more than {max_lines} lines"));
        }
        let is_object = rest.iter().find(|it| !b" \t".contains(it)) == Some(&b'{');
        let is_record = is_object && shape.form == Some(Form::Json);
        let start = is_record.then(|| indented_size(&rest)).flatten().unwrap_or(0);
        let end = memchr::memchr(b'\n', &rest[start..]).map_or(rest.len(), |it| start + it + 1);
        let lines = rest.split_to(end);
        let piece = lines.strip_suffix(b"\r\n").or(lines.strip_suffix(b"\n")).unwrap_or(&lines);
        if piece == b"{" && shape.form == Some(Form::Text) {
            return Err(format!("line {number}: it begins an object, but line 1 does not"));
        }
        let record = shape.record(lines.slice_ref(piece));
        records
            .extend(record.map_err(|why| format!("line {number}: {why}"))?.map(|it| (number, it)));
        number += memchr::memchr_iter(b'\n', &lines).count();
    }
    Ok(records)
}

/// The size of the JSON object at the start, if it has several lines.
fn indented_size(text: &[u8]) -> Option<usize> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let object = text[..values.byte_offset()].trim_ascii();
    (object.starts_with(b"{") && object.contains(&b'\n')).then(|| values.byte_offset())
}

/// Binary values pass unchanged, but a body that cannot be split into lines is rejected.
fn utf8(body: &Bytes) -> Result<Bytes, String> {
    match body[..] {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] | [_, 0, _, 0, ..] | [0, _, 0, _, ..] => {
            Err("the body is binary, UTF-32, or UTF-16 without a byte order mark".into())
        }
        [0x1f, 0x8b, ..] => Err("the body is compressed".into()),
        _ if Encoding::for_bom(body).is_some() => {
            text_of_file(body).map(Bytes::from).map_err(|error| error.to_string())
        }
        _ => Ok(body.clone()),
    }
}
