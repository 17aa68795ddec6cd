//! The position of a read in each partition, which the client keeps between requests.

use std::collections::BTreeMap;

use super::Ranges;
use crate::response::{Event, Problem};

/// Most partitions of a cursor in text form, which must fit into a URL.
const MAX_PARTITIONS: usize = 256;

/// An offset for each partition, written as `0:12,1:40`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cursor(pub(crate) BTreeMap<i32, i64>);

impl Cursor {
    pub(crate) fn at_starts(ranges: &Ranges) -> Self {
        Self(ranges.iter().map(|(partition, range)| (*partition, range.start)).collect())
    }

    pub(crate) fn parse(text: &str) -> Result<Self, Problem> {
        let entry = |entry: &str| {
            let (partition, offset) = entry.split_once(':')?;
            Some((partition.parse().ok()?, offset.parse().ok().filter(|offset| *offset >= 0)?))
        };
        let invalid = || Problem::bad_request("invalid cursor: expected PARTITION:OFFSET,…");
        text.split(',').map(entry).collect::<Option<_>>().map(Self).ok_or_else(invalid)
    }

    /// `None` if there are too many partitions.
    pub(crate) fn to_text(&self) -> Option<String> {
        let entries = self.0.iter().map(|(partition, offset)| format!("{partition}:{offset}"));
        (1..=MAX_PARTITIONS).contains(&self.0.len()).then(|| entries.collect::<Vec<_>>().join(","))
    }
}

impl Event {
    /// Makes a client that reconnects after this event resume at the cursor.
    pub(crate) fn at(self, cursor: &Cursor) -> Self {
        match cursor.to_text() {
            Some(id) => self.id(id),
            None => self,
        }
    }
}
