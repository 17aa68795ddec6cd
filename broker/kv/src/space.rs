//! Keeping the store small: compaction of its history, and quotas.

use synod_etcd::messages::{Done, Quota};
use synod_etcd::{Error, KeyRange};

use super::Store;
use super::ask::Written;
use super::keys::Garbage;
use super::limits::{QUOTA_PREFIX_SIZE, QUOTAS, SWEPT_VERSIONS, TXN_READ_KEYS};
use super::record::Record;

/// Only says what may go. [`sweep`] removes it, a little at a time.
pub(super) fn compact(store: &Store, revision: i64) -> Written {
    if revision > store.revision() {
        return Err(Error::FUTURE_REVISION);
    }
    if revision < store.totals.compacted || (revision == store.totals.compacted && revision > 0) {
        return Err(Error::COMPACTED);
    }
    let records = (revision > 0).then_some(Record::Compacted(revision));
    Ok((records.into_iter().collect(), Done { header: store.header() }.into()))
}

/// Compacts the oldest revisions, as far as history is beyond its limit.
pub(super) fn compact_excess(store: &Store, first: Garbage, history_size: u64) -> Vec<Record> {
    let mut left = store.totals.history_size;
    let excess = store.garbage_from(first).take(TXN_READ_KEYS).take_while(|(_, size)| {
        left -= size;
        left + size > history_size
    });
    let revision = excess.last().map(|((revision, _), _)| revision.min(store.revision()));
    revision.filter(|it| *it > store.totals.compacted).map(Record::Compacted).into_iter().collect()
}

/// Removes some of the versions that the compaction of a revision has freed: more than were `added`
/// since the last time, so that history shrinks under load, too.
pub(super) fn sweep(store: &Store, first: Garbage, revision: i64, added: usize) -> Vec<Record> {
    let count = (SWEPT_VERSIONS.0 + added).min(SWEPT_VERSIONS.1);
    let freed = store.garbage_from(first).take_while(|((freed_by, _), _)| *freed_by <= revision);
    freed.take(count).map(|((_, place), _)| Record::Version(place, None)).collect()
}

pub(super) fn set_quota(store: &Store, Quota { prefix, limit, .. }: Quota) -> Written {
    let others = store.quotas.iter().filter(|quota| quota.prefix != prefix).count();
    if prefix.len() > QUOTA_PREFIX_SIZE || (limit > 0 && others >= QUOTAS) {
        return Err(Error::TOO_MANY_QUOTAS);
    }
    // Every replica sums up the keys of a new quota in one turn.
    let is_new = limit > 0 && others == store.quotas.len();
    if is_new && store.keys(&KeyRange::prefixed(&prefix)).nth(TXN_READ_KEYS).is_some() {
        return Err(Error::TOO_MANY_KEYS);
    }
    let record = Record::Quota(prefix, (limit > 0).then_some(limit));
    Ok((vec![record], Done { header: store.header() }.into()))
}
