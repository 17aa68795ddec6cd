//! Reading a range of keys, within bounds.

use std::cmp::Ordering;

use bytes::Bytes;
use synod_etcd::messages::{KeyValue, RangeRequest, RangeResponse, SortOrder, SortTarget};
use synod_etcd::{Error, KeyRange};

use super::Store;
use super::limits::{ANSWER_SIZE, NUMBERS_SIZE};

/// What a request may still look at, and answer.
#[derive(Debug)]
pub(super) struct Effort {
    key_count: usize,
    answer_size: usize,
}

impl Effort {
    pub(super) fn new(key_count: usize) -> Effort {
        Effort { key_count, answer_size: ANSWER_SIZE }
    }

    /// Counts a key that is looked at.
    pub(super) fn look(&mut self) -> Result<(), Error> {
        self.key_count = self.key_count.checked_sub(1).ok_or(Error::TOO_MANY_KEYS)?;
        Ok(())
    }

    /// Counts a version that goes into the answer.
    pub(super) fn tell(&mut self, version: KeyValue) -> Result<KeyValue, Error> {
        let left = self.answer_size.checked_sub(told_size(&version));
        self.answer_size = left.ok_or(Error::ANSWER_TOO_LARGE)?;
        Ok(version)
    }
}

/// Bytes of a version in an answer, at most.
pub(super) fn told_size(version: &KeyValue) -> usize {
    NUMBERS_SIZE + version.key.len() + version.value.len()
}

pub(super) fn range(
    store: &Store,
    request: &RangeRequest,
    effort: &mut Effort,
) -> Result<RangeResponse, Error> {
    let revision = match request.revision {
        ..=0 => store.revision(),
        revision if revision > store.revision() => return Err(Error::FUTURE_REVISION),
        revision if revision < store.compacted => return Err(Error::COMPACTED),
        revision => revision,
    };
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
    // No answer holds as many, so that is as good as no limit.
    let limit = limit.unwrap_or(usize::MAX).min(ANSWER_SIZE / NUMBERS_SIZE);
    let mut response = RangeResponse { header: store.header(), ..RangeResponse::default() };
    let mut found = Vec::new();
    let mut keep_first = |found: &mut Vec<&KeyValue>| {
        found.sort_by(|a, b| order(request, a, b));
        response.more |= found.len() > limit;
        found.truncate(limit);
    };
    for version in store.keys_at(KeyRange::new(&request.key, &request.range_end), revision) {
        effort.look()?;
        response.count += i64::from(version.is_some());
        found.extend(version.filter(|it| is_wanted(request, it)));
        if found.len() > 2 * limit {
            keep_first(&mut found);
        }
    }
    keep_first(&mut found);
    for version in found {
        let value = if request.keys_only { Bytes::new() } else { version.value.clone() };
        response.kvs.push(effort.tell(KeyValue { key: version.key.clone(), value, ..*version })?);
    }
    Ok(response)
}

fn is_wanted(request: &RangeRequest, version: &KeyValue) -> bool {
    let within = |revision, min, max| revision >= min && (max == 0 || revision <= max);
    !request.count_only
        && within(version.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(version.create_revision, request.min_create_revision, request.max_create_revision)
}

fn order(request: &RangeRequest, a: &KeyValue, b: &KeyValue) -> Ordering {
    let ascending = match request.sort_target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => a.value.cmp(&b.value),
    };
    if request.sort_order == SortOrder::Descend { ascending.reverse() } else { ascending }
}
