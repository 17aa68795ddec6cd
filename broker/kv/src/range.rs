//! Reading a range of keys, within bounds.

use std::cmp::Ordering;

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
    let revision = revision_of(store, request)?;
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
    let is_by_value = request.sort_target == SortTarget::Value;
    // Values count as soon as they are read to sort by them, or are sure to be told.
    let counts_values = is_by_value || (request.limit <= 0 && !request.keys_only);
    let size = |it: &Version| it.told_size() - if counts_values { 0 } else { it.value_size };
    let (mut found, mut found_size) = (Vec::new(), 0);
    for (cost, version) in present.chain(past.into_iter().flatten().map(|it| (SEEK_KEYS, it))) {
        effort.spend(cost)?;
        response.count += i64::from(version.is_some());
        let Some(mut version) = version.filter(|it| is_wanted(request, it)) else { continue };
        if is_by_value {
            version.value = Some(effort.value(store, &version)?);
        }
        found_size += size(&version);
        found.push(version);
        if found.len() > 2 * limit || found_size > ANSWER_SIZE + ANSWER_SIZE / 4 {
            keep_first(&mut found);
            found_size = found.iter().map(size).sum();
            if found_size > ANSWER_SIZE {
                return Err(Error::ANSWER_TOO_LARGE);
            }
        }
    }
    keep_first(&mut found);
    if request.keys_only {
        found = found.into_iter().map(Version::without_value).collect();
    }
    response.kvs = effort.tell(store, found)?;
    Ok(response)
}

/// The revision that a request reads.
pub(super) fn revision_of(store: &Store, request: &RangeRequest) -> Result<i64, Error> {
    match request.revision {
        ..=0 => Ok(store.revision()),
        revision if revision > store.revision() => Err(Error::FUTURE_REVISION),
        revision if revision < store.totals.compacted => Err(Error::COMPACTED),
        revision => Ok(revision),
    }
}

pub(super) fn is_wanted(request: &RangeRequest, version: &Version) -> bool {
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
