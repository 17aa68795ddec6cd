//! The record formats, filters and schema decoding that the command line shares with the console.

mod body;
mod decoding;
mod filter;
#[cfg(test)]
pub(crate) mod fixtures;
pub(crate) mod format;
mod import;
pub(crate) mod input;
pub(crate) mod json;
mod json_path;
mod json_text;
pub(crate) mod shape;

use std::io;

pub use body::{BodyFormat, parse_body};
pub use decoding::{Decoder, Decoding, Part};
pub use filter::Filter;
pub use import::ImportCheck;
pub use json_text::{indent, tokens};
use synod_client::consumer::{ConsumerRecord, Start};
use synod_client::producer::Receipt;

use crate::arguments::offset_argument;
pub use crate::registry::{DecodeError, Decoded, Encoding, Registry};

/// Parses a position as `consume --offset` takes it.
///
/// # Errors
/// The valid forms.
pub fn parse_position(text: &str) -> Result<Start, String> {
    offset_argument::parse(text)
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
pub fn write_matched_receipt(out: &mut Vec<u8>, receipt: &Receipt, matched: Option<bool>) {
    // Writing to memory cannot fail.
    let _: io::Result<()> = json::write_receipt(out, receipt, matched);
}

/// Bytes of the keys, values and headers of these records.
pub fn size_of(records: &[ConsumerRecord]) -> usize {
    records.iter().map(ConsumerRecord::size).sum()
}
