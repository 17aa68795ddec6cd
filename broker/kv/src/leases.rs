//! Handlers for lease requests and lease timers.

use std::sync::Arc;

use synod_etcd::Error;
use synod_etcd::messages::{
    Done, Header, LeaseGrantRequest, LeaseLeasesResponse, LeaseResponse, LeaseStatus,
    LeaseTimeToLiveRequest,
};

use super::Store;
use super::ask::Written;
use super::effort::Effort;
use super::expiry::Left;
use super::limits::{ANSWER_SIZE, CHORE_RECORDS, ENTRY_SIZE, MIN_TTL};
use super::record::{Lease, Place, Record};
use super::txn::deletion;

/// Bytes of a lease in a list, at most.
pub(super) const LISTED_SIZE: usize = 13;

/// The id is not 0: the broker that a client asks draws one.
pub(super) fn grant(store: &Store, request: &LeaseGrantRequest, store_size: u64) -> Written {
    let (id, ttl) = (request.id, request.ttl.max(MIN_TTL));
    if id == 0 || store.lease(id).is_some() {
        return Err(Error::LEASE_EXISTS);
    }
    if store.size() + ENTRY_SIZE > store_size {
        return Err(Error::NO_SPACE);
    }
    let lease = Lease { ttl, left: ttl, granted: store.totals.end };
    Ok((vec![Record::Lease(id, Some(lease))], response(store, id, ttl).into()))
}

pub(super) fn revoke(store: &Store, id: i64) -> Written {
    if store.lease(id).is_none() {
        return Err(Error::LEASE_NOT_FOUND);
    }
    let mut revision = store.revision();
    let records = ending(store, id, &mut revision);
    Ok((records, Done { header: Header::at(revision) }.into()))
}

/// `left` is what the timers said when the renewal came. One that comes too late ends the lease: no
/// later leader may keep what a client was told is gone.
pub(super) fn keep_alive(store: &Store, id: i64, left: Option<Left>) -> Written {
    let (records, ttl) = match store.lease(id) {
        None => (Vec::new(), 0),
        Some(lease) if left.is_some_and(|it| it.granted == lease.granted && it.ms == 0) => {
            (ending(store, id, &mut store.revision()), 0)
        }
        Some(lease) if lease.left < lease.ttl => {
            (vec![Record::Lease(id, Some(Lease { left: lease.ttl, ..lease }))], lease.ttl)
        }
        Some(lease) => (Vec::new(), lease.ttl),
    };
    Ok((records, response(store, id, ttl).into()))
}

/// Ends leases whose time is up, as many as make a chore, and logs what is left of the others.
pub(super) fn expire(store: &Store, due: &[(i64, Left)]) -> Vec<Record> {
    let (mut records, mut revision, mut size) = (Vec::new(), store.revision(), 0);
    for (id, left) in due {
        let Some(lease) = store.lease(*id).filter(|it| it.granted == left.granted) else {
            continue;
        };
        if left.ms > 0 {
            let left = left.ms.div_ceil(1000).cast_signed().max(MIN_TTL);
            records.push(Record::Lease(*id, Some(Lease { left, ..lease })));
        } else if size < CHORE_RECORDS as u64 * ENTRY_SIZE {
            size += ENTRY_SIZE + store.revocation_size(*id);
            records.extend(ending(store, *id, &mut revision));
        }
    }
    records
}

pub(super) fn time_to_live(
    store: &Store,
    request: &LeaseTimeToLiveRequest,
    left: Option<Left>,
    effort: &mut Effort,
) -> Result<LeaseResponse, Error> {
    let Some((lease, left)) = store.lease(request.id).zip(left) else {
        return Ok(response(store, request.id, -1));
    };
    let keys = store.keys_of(request.id).take_while(|_| request.keys);
    let keys = keys.map(|key| effort.look().map(|()| key)).collect::<Result<_, _>>()?;
    let ttl = (left.ms / 1000).cast_signed();
    Ok(LeaseResponse { granted_ttl: lease.ttl, keys, ..response(store, request.id, ttl) })
}

pub(super) fn list(store: &Store, effort: &mut Effort) -> Result<LeaseLeasesResponse, Error> {
    if store.totals.lease_count as usize * LISTED_SIZE > ANSWER_SIZE {
        return Err(Error::ANSWER_TOO_LARGE);
    }
    let mut leases = Vec::new();
    for (id, _) in store.leases_from(i64::MIN) {
        effort.look()?;
        leases.push(LeaseStatus { id });
    }
    Ok(LeaseLeasesResponse { header: store.header(), leases })
}

/// The records that end a lease. Its keys, if it has any, go in the revision after `revision`.
fn ending(store: &Store, id: i64, revision: &mut i64) -> Vec<Record> {
    *revision += i64::from(store.revocation_size(id) > 0);
    let revision = *revision;
    let deletions = store.keys_of(id).zip(0..).map(|(key, index)| {
        Record::Version(Place { revision, index }, Some(Arc::new(deletion(&key, revision))))
    });
    deletions.chain([Record::Lease(id, None)]).collect()
}

fn response(store: &Store, id: i64, ttl: i64) -> LeaseResponse {
    LeaseResponse { header: store.header(), id, ttl, ..LeaseResponse::default() }
}
