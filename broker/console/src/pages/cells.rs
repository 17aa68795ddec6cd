//! A record in the cells of a table.

use bytes::Bytes;

use crate::request::link;
use crate::ui::Cell;

/// Bytes of a key or a value that a table shows.
const SHOWN_BYTES: usize = 120;

/// The start of a key, a value or a header.
pub(super) fn excerpt(bytes: Option<&Bytes>) -> Cell {
    let bytes = bytes.map_or(&[][..], |it| it);
    let more = if bytes.len() > SHOWN_BYTES { "…" } else { "" };
    Cell::text(String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES)]) + more)
}

/// A link to the page of a record.
pub(super) fn record_link(topic: &str, partition: i32, offset: i64) -> String {
    let (partition, offset) = (partition.to_string(), offset.to_string());
    link("record", &[("name", topic), ("partition", &partition), ("offset", &offset)])
}
