//! Request validation that does not depend on the store's contents.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_etcd::messages::{PutRequest, RequestOp, TxnRequest};
use synod_etcd::{Error, KeyRange};

use super::Ask;
use super::limits::{MAX_TTL, TXN_OPERATIONS};

pub(super) fn check(ask: &Ask) -> Result<(), Error> {
    match ask {
        Ask::Range(request) => check_key(&request.key),
        Ask::Put(request) => check_put(request),
        Ask::DeleteRange(request) => check_key(&request.key),
        Ask::Txn(request) => {
            check_txn(request, TXN_OPERATIONS).and_then(|()| writes_of(request).map(drop))
        }
        Ask::Grant(request) if request.ttl > MAX_TTL => Err(Error::TTL_TOO_LARGE),
        _ => Ok(()),
    }
}

fn check_key(key: &[u8]) -> Result<(), Error> {
    if key.is_empty() { Err(Error::EMPTY_KEY) } else { Ok(()) }
}

fn check_put(request: &PutRequest) -> Result<(), Error> {
    check_key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(Error::VALUE_PROVIDED);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(Error::LEASE_PROVIDED);
    }
    Ok(())
}

/// A nested transaction may have as many operations as those around it have left.
fn check_txn(request: &TxnRequest, allowed: usize) -> Result<(), Error> {
    let TxnRequest { compare, success, failure } = request;
    let count = compare.len().max(success.len()).max(failure.len());
    let left = allowed.checked_sub(count).ok_or(Error::TOO_MANY_OPERATIONS)?;
    compare.iter().try_for_each(|compare| check_key(&compare.key))?;
    success.iter().chain(failure).try_for_each(|operation| match operation {
        RequestOp::Range(request) => check_key(&request.key),
        RequestOp::Put(request) => check_put(request),
        RequestOp::DeleteRange(request) => check_key(&request.key),
        RequestOp::Txn(nested) => check_txn(nested, left),
        RequestOp::Unknown => Err(Error::KEY_NOT_FOUND),
    })
}

/// What some operations may write.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a Bytes>,
    deletes: Vec<KeyRange>,
}

impl<'a> Writes<'a> {
    fn add(&mut self, other: Writes<'a>) {
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
    }

    fn deletes_any(&self, keys: &BTreeSet<&Bytes>) -> bool {
        let first = |range: &KeyRange| keys.range::<Bytes, _>(&range.key..).next();
        self.deletes.iter().any(|range| first(range).is_some_and(|key| range.contains(key)))
    }
}

/// No way through a transaction may put a key twice, or put and delete it: a key has at most one
/// version in a revision.
fn writes_of(request: &TxnRequest) -> Result<Writes<'_>, Error> {
    let mut either = writes_of_branch(&request.success)?;
    either.add(writes_of_branch(&request.failure)?);
    Ok(either)
}

fn writes_of_branch(operations: &[RequestOp]) -> Result<Writes<'_>, Error> {
    let mut all = Writes::default();
    for operation in operations {
        let mut own = Writes::default();
        match operation {
            RequestOp::Put(put) => own.puts.extend([&put.key]),
            RequestOp::DeleteRange(it) => own.deletes.push(KeyRange::new(&it.key, &it.range_end)),
            RequestOp::Txn(nested) => own = writes_of(nested)?,
            RequestOp::Range(_) | RequestOp::Unknown => continue,
        }
        if !all.puts.is_disjoint(&own.puts)
            || all.deletes_any(&own.puts)
            || own.deletes_any(&all.puts)
        {
            return Err(Error::DUPLICATE_KEY);
        }
        all.add(own);
    }
    Ok(all)
}
