//! The record formats, filters and schema decoding that the command line shares with the console.

mod filter;
#[cfg(test)]
pub(crate) mod fixtures;
pub(crate) mod format;
pub(crate) mod input;
pub(crate) mod json;
mod json_path;
mod json_text;
mod registry;
pub(crate) mod shape;

use std::io;
use std::sync::Arc;

use bytes::Bytes;
pub use filter::Filter;
pub use json_text::indent;
pub use registry::{DecodeError, Decoded, Registry};
use synod_client_core::consumer::{ConsumerRecord, Start};
use synod_client_core::producer::{ProducerRecord, Receipt};

use crate::arguments::offset_argument;

/// Parses a position as `consume --offset` takes it.
///
/// # Errors
/// The valid forms.
pub fn parse_position(text: &str) -> Result<Start, String> {
    offset_argument::parse(text)
}

/// Parses the input of `produce --json` into records and their line numbers.
///
/// # Errors
/// The first invalid line and the reason.
pub fn parse_lines(
    topic: Arc<str>,
    partition: Option<i32>,
    input: &Bytes,
    max_lines: usize,
) -> Result<Vec<(usize, ProducerRecord)>, String> {
    let mut shape = shape::Shape::json_lines(topic, partition);
    let text = input.strip_prefix("\u{feff}".as_bytes()).unwrap_or(input);
    let mut lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    // Records below a title or a comment would be written as plain values.
    if lines.next().is_some_and(|first| !first.starts_with(b"{"))
        && lines.next().is_some_and(|second| json::is_record(second) == Ok(true))
    {
        return Err("line 1: it is not a record, but line 2 is".into());
    }
    let mut records = Vec::new();
    for (number, line) in (1..).zip(text.split_inclusive(|byte| *byte == b'\n')) {
        if number > max_lines {
            return Err(format!("more than {max_lines} lines"));
        }
        let line = line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n")).unwrap_or(line);
        let record = shape.record(input.slice_ref(line));
        let record = record.map_err(|reason| format!("line {number}: {reason}"))?;
        records.extend(record.map(|record| (number, record)));
    }
    Ok(records)
}

/// Appends a record as a line of `consume --json`.
pub fn write_record(out: &mut Vec<u8>, record: &ConsumerRecord) {
    // Writing to memory cannot fail.
    let _: io::Result<()> = json::write_record(out, record);
}

/// Appends a receipt as a line of `produce --json`.
pub fn write_receipt(out: &mut Vec<u8>, receipt: &Receipt) {
    write_matched_receipt(out, receipt, None);
}

/// As [`write_receipt`], with whether the record's schedule id was pending.
#[doc(hidden)]
pub fn write_matched_receipt(out: &mut Vec<u8>, receipt: &Receipt, matched: Option<bool>) {
    // Writing to memory cannot fail.
    let _: io::Result<()> = json::write_receipt(out, receipt, matched);
}

/// Bytes of the keys, values and headers of these records.
pub fn size_of(records: &[ConsumerRecord]) -> usize {
    records.iter().map(ConsumerRecord::size).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_below_a_comment_are_an_error_and_not_plain_values() {
        let count =
            |text: &'static str| parse_lines("t".into(), None, &text.into(), 9).map(|it| it.len());
        assert_eq!(
            count("# orders\n{\"value\": \"a\"}\n").unwrap_err(),
            "line 1: it is not a record, but line 2 is"
        );
        assert_eq!((count("a\nb\n"), count("{\"id\": 1}\n{\"value\": 2}")), (Ok(2), Ok(2)));
    }
}
