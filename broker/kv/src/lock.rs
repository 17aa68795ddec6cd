//! Locks and elections. They use the same transactions as etcd's client libraries, so contenders
//! that use either implementation share one queue.
//!
//! Each contender has a key `NAME/LEASE`. The oldest holds the lock, and the revision that created
//! its key is its fencing token. The others wait for the one before them.

use bytes::Bytes;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_etcd::KeyRange;
use synod_etcd::messages::{
    Compare, CompareTarget, DeleteRangeRequest, KeyValue, LeaderKey, PutRequest, RangeRequest,
    RequestOp, ResponseOp, SortOrder, SortTarget, TxnRequest, TxnResponse,
};

/// Where a contender stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockStatus {
    Holds,
    /// Behind the one with this key.
    Waits(Bytes),
    /// Its key is gone.
    Lost,
}

/// The keys of all contenders.
pub fn queue(name: &[u8]) -> KeyRange {
    KeyRange::prefixed(&[name, b"/"].concat())
}

/// Reads the key of the holder.
pub fn holder(name: &[u8]) -> RangeRequest {
    let (sort_target, sort_order) = (SortTarget::Create, SortOrder::Ascend);
    RangeRequest { sort_target, sort_order, limit: 1, ..queue(name).into() }
}

/// Takes the last place in the queue, or keeps the one that the lease has.
pub fn enqueue(name: &[u8], lease: i64, value: Bytes) -> TxnRequest {
    let key = Bytes::from([name, format!("/{lease:x}").as_bytes()].concat());
    let read = RangeRequest { key: key.clone(), keys_only: true, ..RangeRequest::default() };
    let put = PutRequest { key, value, lease, ..PutRequest::default() };
    TxnRequest { success: vec![put.into(), read.into()], ..TxnRequest::default() }
}

/// The contender that [`enqueue`] has made.
pub fn contender(name: Bytes, enqueued: &TxnResponse) -> Option<LeaderKey> {
    let KeyValue { key, create_revision: rev, lease, .. } = found(enqueued)?.clone();
    Some(LeaderKey { name, key, rev, lease })
}

/// Reads at one revision that the contender is still there, and who is before it.
pub fn look(contender: &LeaderKey) -> TxnRequest {
    let before = RangeRequest {
        sort_order: SortOrder::Descend,
        max_create_revision: contender.rev - 1,
        keys_only: true,
        ..holder(&contender.name)
    };
    let mut request = guarded(contender, before.into());
    if is_planted(PlantedBug::LockedWithoutLease) {
        request.compare.clear();
    }
    request
}

/// What [`look`] has seen.
pub fn status(seen: &TxnResponse) -> LockStatus {
    match found(seen) {
        _ if !seen.succeeded => LockStatus::Lost,
        Some(before) => LockStatus::Waits(before.key.clone()),
        None => LockStatus::Holds,
    }
}

pub fn proclaim(contender: &LeaderKey, value: Bytes) -> TxnRequest {
    let key = contender.key.clone();
    guarded(contender, PutRequest { key, value, ignore_lease: true, ..Default::default() }.into())
}

pub fn resign(contender: &LeaderKey) -> TxnRequest {
    let key = contender.key.clone();
    guarded(contender, DeleteRangeRequest { key, ..Default::default() }.into())
}

/// Leaves the queue for a client that has given up, if no other call with its lease, before or
/// since, has a part in the key: that one may have been told that it holds the lock.
pub fn withdraw(contender: &LeaderKey) -> TxnRequest {
    let mut request = resign(contender);
    request.compare.push(Compare { key: contender.key.clone(), version: 1, ..Compare::default() });
    request
}

/// Does something only while the contender is there.
fn guarded(contender: &LeaderKey, operation: RequestOp) -> TxnRequest {
    let (key, create_revision) = (contender.key.clone(), contender.rev);
    let compare =
        Compare { key, target: CompareTarget::Create, create_revision, ..Default::default() };
    TxnRequest { compare: vec![compare], success: vec![operation], failure: Vec::new() }
}

fn found(response: &TxnResponse) -> Option<&KeyValue> {
    match response.responses.last()? {
        ResponseOp::Range(range) => range.kvs.first(),
        _ => None,
    }
}
