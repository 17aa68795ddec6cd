//! Reading a range of keys, within bounds.

use std::cmp::Ordering;

use bytes::Bytes;
use synod_etcd::messages::{RangeRequest, RangeResponse, SortOrder, SortTarget};
use synod_etcd::{Error, KeyRange};

use super::Store;
use super::effort::Effort;
use super::limits::{ANSWER_SIZE, NUMBERS_SIZE, SEEK_KEYS};
use super::version::Version;

pub(super) fn range(
    store: &Store,
    request: &RangeRequest,
    effort: &mut Effort,
) -> Result<RangeResponse, Error> {
    let revision = match request.revision {
        ..=0 => store.revision(),
        revision if revision > store.revision() => return Err(Error::FUTURE_REVISION),
        revision if revision < store.totals.compacted => return Err(Error::COMPACTED),
        revision => revision,
    };
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
    // No answer holds as many, so that is as good as no limit.
    let limit = limit.unwrap_or(usize::MAX).min(ANSWER_SIZE / NUMBERS_SIZE);
    let mut response = RangeResponse { header: store.header(), ..RangeResponse::default() };
    let mut keep_first = |found: &mut Vec<Version>| {
        found.sort_by(|a, b| order(request, a, b));
        response.more |= found.len() > limit;
        found.truncate(limit);
    };
    let keys = KeyRange::new(&request.key, &request.range_end);
    let present = store.keys(&keys).map(|it| (1, it.filter(|it| it.mod_revision() <= revision)));
    let past = (revision < store.revision()).then(|| store.past_keys(&keys, revision));
    // Bytes of the values that were read to sort by them.
    let (mut found, mut read_size) = (Vec::new(), 0);
    for (cost, version) in present.chain(past.into_iter().flatten().map(|it| (SEEK_KEYS, it))) {
        effort.spend(cost)?;
        response.count += i64::from(version.is_some());
        let Some(mut version) = version.filter(|it| is_wanted(request, it)) else { continue };
        if request.sort_target == SortTarget::Value {
            read_size += version.value_size;
            version.value = Some(effort.value(store, &version)?);
        }
        found.push(version);
        if found.len() > 2 * limit || read_size > 2 * ANSWER_SIZE {
            keep_first(&mut found);
            read_size = read_size.min(found.iter().map(|it| it.value_size).sum());
            if read_size > ANSWER_SIZE {
                return Err(Error::ANSWER_TOO_LARGE);
            }
        }
    }
    keep_first(&mut found);
    for version in found {
        let value = if request.keys_only { Bytes::new() } else { effort.value(store, &version)? };
        response.kvs.push(effort.tell(version.with(value))?);
    }
    Ok(response)
}

fn is_wanted(request: &RangeRequest, version: &Version) -> bool {
    let within = |revision, min, max| revision >= min && (max == 0 || revision <= max);
    !request.count_only
        && within(version.mod_revision(), request.min_mod_revision, request.max_mod_revision)
        && within(version.create_revision, request.min_create_revision, request.max_create_revision)
}

/// Equals stand in the order of their keys.
fn order(request: &RangeRequest, a: &Version, b: &Version) -> Ordering {
    let ascending = match request.sort_target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.mod_revision().cmp(&b.mod_revision()),
        SortTarget::Value => a.value.cmp(&b.value),
    };
    let is_descending = request.sort_order == SortOrder::Descend;
    if is_descending { ascending.reverse() } else { ascending }.then_with(|| a.key.cmp(&b.key))
}
