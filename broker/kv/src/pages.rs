//! A range that is too large for one response, read in key order a page at a time.
//!
//! The leader keeps nothing between pages: each names its revision and its first key, so any later
//! leader can continue until that revision is compacted.

use bytes::Bytes;
use synod_etcd::messages::{KeyValue, RangeRequest, RangeResponse};
use synod_etcd::protobuf::{Message, delimited_size};
use synod_etcd::{Error, KeyRange};

use super::Store;
use super::effort::Effort;
use super::limits::{RANGE_PAGE_SIZE, SEEK_KEYS};
use super::range::{is_wanted, range, revision_of};
use super::version::Version;

synod_etcd::messages! {
    /// Requests all that a response has to state before its first key.
    OutlineRequest { 1 range: RangeRequest }
    Outline {
        /// Without its keys.
        1 response: RangeResponse,
        2 key_count: u64,
        /// Bytes that the keys add to the response in protobuf.
        3 size: u64,
    }

    /// Requests the first keys of a range. Its limit and its order are ignored.
    PageRequest { 1 range: RangeRequest }
    Page {
        1 kvs: Vec<KeyValue>,
        /// Where the next page begins, if there is one.
        2 next_key: Option<Bytes>,
    }
}

/// Reads no values.
pub(super) fn outline(
    store: &Store,
    request: &RangeRequest,
    effort: &mut Effort,
) -> Result<Outline, Error> {
    let response = range(store, &RangeRequest { count_only: true, ..request.clone() }, effort)?;
    let mut outline = Outline { response, ..Outline::default() };
    let mut next_key = Some(request.key.clone());
    while let Some(key) = next_key {
        let versions;
        (versions, next_key) = select(store, &RangeRequest { key, ..request.clone() }, effort)?;
        for version in versions {
            if request.limit > 0 && outline.key_count == request.limit.unsigned_abs() {
                outline.response.more = true;
                return Ok(outline);
            }
            let value_size =
                Some(version.value_size).filter(|it| *it > 0).map_or(0, delimited_size);
            let size = version.with(Bytes::new()).encode().len() + value_size;
            outline.key_count += 1;
            outline.size += delimited_size(size) as u64;
        }
    }
    Ok(outline)
}

pub(super) fn page(
    store: &Store,
    request: &RangeRequest,
    effort: &mut Effort,
) -> Result<Page, Error> {
    let (versions, next_key) = select(store, request, effort)?;
    Ok(Page { kvs: effort.tell(store, versions)?, next_key })
}

/// The versions of one page, and the first key of the next.
fn select(
    store: &Store,
    request: &RangeRequest,
    effort: &mut Effort,
) -> Result<(Vec<Version>, Option<Bytes>), Error> {
    let (revision, mut found) = (revision_of(store, request)?, Vec::new());
    let mut take = |versions: &mut dyn Iterator<Item = Option<Version>>, cost| {
        let mut size = 0;
        for version in versions {
            effort.spend(cost)?;
            let is_selected =
                |it: &Version| it.mod_revision() <= revision && is_wanted(request, it);
            let Some(version) = version.filter(is_selected) else { continue };
            if size >= RANGE_PAGE_SIZE {
                return Ok(Some(version.key));
            }
            let version = if request.keys_only { version.without_value() } else { version };
            size += version.size();
            found.push(version);
        }
        Ok::<_, Error>(None)
    };
    // Unchanged and changed keys are two sorted sequences. The page ends where the first is full.
    let mut keys = KeyRange::new(&request.key, &request.range_end);
    let mut next_key = take(&mut store.keys(&keys), 1)?;
    if revision < store.revision() {
        keys.end = next_key.clone().unwrap_or(keys.end);
        next_key = take(&mut store.past_keys(&keys, revision), SEEK_KEYS)?.or(next_key);
    }
    found.retain(|it| next_key.as_ref().is_none_or(|next| it.key < *next));
    found.sort_by(|a, b| a.key.cmp(&b.key));
    Ok((found, next_key))
}
