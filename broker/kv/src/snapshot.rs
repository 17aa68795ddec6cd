//! A snapshot of the store for a backup, one part per request.

use synod_etcd::messages::{Header, RangeRequest, SnapshotLease, SnapshotPart, SnapshotRequest};
use synod_etcd::{Error, KeyRange};

use super::Store;
use super::effort::Effort;
use super::limits::SNAPSHOT_LEASES;
use super::pages::{Page, page};
use super::range::revision_of;

/// Leases have no history, so a later part may lack one that had keys at the revision.
pub(super) fn part(
    store: &Store,
    request: &SnapshotRequest,
    effort: &mut Effort,
) -> Result<SnapshotPart, Error> {
    let mut range = RangeRequest { revision: request.revision, ..KeyRange::ALL.into() };
    let revision = revision_of(store, &range)?;
    let mut part = SnapshotPart { header: Header::at(revision), ..SnapshotPart::default() };
    let mut next_lease = request.next_lease;
    if request.revision <= 0 {
        (part.quotas, next_lease) = (store.quotas.to_vec(), Some(i64::MIN));
    }
    for (id, lease) in next_lease.into_iter().flat_map(|id| store.leases_from(id)) {
        effort.look()?;
        if part.leases.len() == SNAPSHOT_LEASES {
            let next = SnapshotRequest { revision, next_lease: Some(id), ..Default::default() };
            return Ok(SnapshotPart { next: Some(next), ..part });
        }
        part.leases.push(SnapshotLease { id, ttl: lease.ttl });
    }
    range.key = range.key.max(request.next_key.clone());
    let Page { kvs, next_key } = page(store, &range, effort)?;
    let next = next_key.map(|next_key| SnapshotRequest { revision, next_lease: None, next_key });
    Ok(SnapshotPart { kvs, next, ..part })
}
