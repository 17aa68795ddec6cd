//! A record in a list. It does not keep the fetched batch in memory.

use std::ops::Range;

use synod_cli::records::Part;
use synod_client::consumer::ConsumerRecord;

use super::Query;

/// Bytes of a key or value that a list shows.
const PREVIEW_SIZE: usize = 240;

/// Bytes that are shown before a match.
const CONTEXT_SIZE: usize = 24;

pub(crate) struct Row {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) key: Option<Preview>,
    pub(crate) value: Option<Preview>,
    /// Set if it is [not committed](super::uncommitted).
    pub(crate) state: Option<&'static str>,
}

/// The start of a key or value, or the part around a search's match.
pub(crate) struct Preview {
    pub(crate) bytes: Vec<u8>,
    pub(crate) found: Range<usize>,
    pub(crate) is_start: bool,
    pub(crate) is_cut: bool,
    /// The stored size.
    pub(crate) size: usize,
    /// The format that it was decoded from.
    pub(crate) format: Option<&'static str>,
}

impl Row {
    pub(crate) async fn new(record: &ConsumerRecord, query: &Query) -> Self {
        let preview = async |part: Part| {
            let stored = &part.of(record)?[..];
            let decoded = query.decoding.decode(record, part).await.and_then(Result::ok);
            let all = decoded.as_ref().map_or(stored, |decoded| decoded.json.as_bytes());
            let is_quick = !query.filter.is_slow() || all.len() <= super::scan::MAX_INLINE_SIZE;
            let found = is_quick.then(|| query.filter.find(all)).flatten();
            let (all, found) = found.unwrap_or((all.into(), 0..0));
            let mut context = found.start.saturating_sub(CONTEXT_SIZE)..found.start;
            let start = context.find(|at| all[*at] & 0xc0 != 0x80).unwrap_or(found.start);
            let end = all.len().min(start + PREVIEW_SIZE);
            Some(Preview {
                bytes: all[start..end].into(),
                found: found.start - start..found.end - start,
                is_start: start == 0,
                is_cut: end < all.len(),
                size: stored.len(),
                format: decoded.as_ref().map(|decoded| decoded.format),
            })
        };
        let ConsumerRecord { partition, offset, timestamp, .. } = *record;
        let (key, value) = (preview(Part::Key).await, preview(Part::Value).await);
        Self { partition, offset, timestamp, key, value, state: None }
    }
}
