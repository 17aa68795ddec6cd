//! Executes puts, deletes and transactions. Each results in the records of one revision.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use synod_etcd::messages::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, DeleteRangeResponse, Header,
    KeyValue, PutRequest, PutResponse, RequestOp, TxnRequest, TxnResponse,
};
use synod_etcd::{Error, KeyRange};

use super::Store;
use super::effort::Effort;
use super::limits::REVISION_SIZE;
use super::range::range;
use super::record::{Place, Record};
use super::store::{deletion_size, size_of};
use super::version::Version;

/// The next revision of a store in the making. Its requests have passed `check`.
pub(super) struct Draft<'a> {
    base: &'a Store,
    versions: Vec<(Place, Arc<KeyValue>)>,
    size: u64,
    /// The store with so many of the versions. It is made only for an operation that reads them.
    ahead: Option<(Store, usize)>,
    effort: Effort,
}

impl<'a> Draft<'a> {
    pub(super) fn new(base: &'a Store, effort: Effort) -> Draft<'a> {
        Draft { base, versions: Vec::new(), size: 0, ahead: None, effort }
    }

    pub(super) fn put(&mut self, request: &PutRequest) -> Result<PutResponse, Error> {
        if request.lease != 0 && self.base.lease(request.lease).is_none() {
            return Err(Error::LEASE_NOT_FOUND);
        }
        // Nothing else in this revision touches the key.
        let (old, revision) = (self.base.key(&request.key), self.base.revision() + 1);
        let old = old.as_ref();
        let kept = || old.ok_or(Error::KEY_NOT_FOUND);
        let value = match request.ignore_value {
            true => self.effort.value(self.base, kept()?)?,
            false => request.value.clone(),
        };
        self.add(KeyValue {
            key: request.key.clone(),
            create_revision: old.map_or(revision, |old| old.create_revision),
            mod_revision: revision,
            version: old.map_or(1, |old| old.version + 1),
            value,
            lease: if request.ignore_lease { kept()?.lease } else { request.lease },
        })?;
        let told = old.filter(|_| request.prev_kv).into_iter().cloned().collect();
        Ok(PutResponse { prev_kv: self.effort.tell(self.base, told)?.pop(), header: self.header() })
    }

    pub(super) fn delete(
        &mut self,
        request: &DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Error> {
        let (mut deleted, mut told) = (0, Vec::new());
        for old in self.ahead().keys(&KeyRange::new(&request.key, &request.range_end)) {
            self.effort.look()?;
            let Some(old) = old else { continue };
            self.add(deletion(&old.key, self.base.revision() + 1))?;
            deleted += 1;
            told.extend(request.prev_kv.then_some(old));
        }
        let prev_kvs = self.effort.tell(self.base, told)?;
        Ok(DeleteRangeResponse { header: self.header(), deleted, prev_kvs })
    }

    pub(super) fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse, Error> {
        let response = self.nested_txn(request)?;
        Ok(TxnResponse { header: self.header(), ..response })
    }

    /// The records, unless they make the store, a prefix or a lease grow beyond its limit.
    pub(super) fn finish(self, store_size: u64) -> Result<Vec<Record>, Error> {
        let has_puts = self.versions.iter().any(|(_, version)| !version.is_deletion());
        if has_puts {
            self.check_size(&[], self.base.size(), store_size)?;
            for quota in self.base.quotas.iter() {
                self.check_size(&quota.prefix, quota.used, quota.limit)?;
            }
            self.check_leases()?;
        }
        Ok(self.versions.into_iter().map(|(place, it)| Record::Version(place, Some(it))).collect())
    }

    fn nested_txn(&mut self, request: &TxnRequest) -> Result<TxnResponse, Error> {
        let mut succeeded = true;
        for compare in &request.compare {
            succeeded = succeeded && self.holds(compare)?;
        }
        let operations = if succeeded { &request.success } else { &request.failure };
        let responses = operations.iter().map(|operation| match operation {
            RequestOp::Range(it) if it.revision > self.base.revision() => {
                Err(Error::FUTURE_REVISION)
            }
            RequestOp::Range(it) => range(&self.ahead(), it, &mut self.effort).map(Into::into),
            // Here etcd misses the key before it misses the lease.
            RequestOp::Put(it) if it.ignore_value && self.base.key(&it.key).is_none() => {
                Err(Error::KEY_NOT_FOUND)
            }
            RequestOp::Put(it) => self.put(it).map(Into::into),
            RequestOp::DeleteRange(it) => self.delete(it).map(Into::into),
            RequestOp::Txn(it) => self.nested_txn(it).map(Into::into),
            RequestOp::Unknown => Err(Error::KEY_NOT_FOUND),
        });
        let responses = responses.collect::<Result<_, _>>()?;
        Ok(TxnResponse { header: Header::default(), succeeded, responses })
    }

    /// Comparisons see the store as it was before the transaction, also nested ones.
    fn holds(&mut self, compare: &Compare) -> Result<bool, Error> {
        let is_of_values = compare.target == CompareTarget::Value;
        let mut has_keys = false;
        for version in self.base.keys(&KeyRange::new(&compare.key, &compare.range_end)) {
            self.effort.look()?;
            let Some(version) = version else { continue };
            let value = is_of_values.then(|| self.effort.value(self.base, &version)).transpose()?;
            if !holds_for(compare, &version.with(value.unwrap_or_default())) {
                return Ok(false);
            }
            has_keys = true;
        }
        Ok(has_keys || (!is_of_values && holds_for(compare, &KeyValue::default())))
    }

    fn add(&mut self, version: KeyValue) -> Result<(), Error> {
        self.size += size_of(&version);
        if self.size > REVISION_SIZE {
            return Err(Error::TOO_MANY_KEYS);
        }
        let place = Place { revision: version.mod_revision, index: self.versions.len() as u32 };
        self.versions.push((place, Arc::new(version)));
        Ok(())
    }

    fn ahead(&mut self) -> Store {
        let (store, count) = self.ahead.get_or_insert_with(|| (self.base.clone(), 0));
        for (place, version) in &self.versions[*count..] {
            // It has no offset yet, and needs none as long as its value is in memory.
            store.add_version(&Version::new(*place, 0, version));
        }
        *count = self.versions.len();
        store.clone()
    }

    fn header(&self) -> Header {
        Header::at(self.base.revision() + i64::from(!self.versions.is_empty()))
    }

    /// What does not grow passes, however full it is.
    fn check_size(&self, prefix: &[u8], used: u64, limit: u64) -> Result<(), Error> {
        if used + self.size <= limit {
            return Ok(());
        }
        let own = self.versions.iter().map(|(_, it)| &**it).filter(|it| it.key.starts_with(prefix));
        let added: u64 = own.clone().filter(|it| !it.is_deletion()).map(size_of).sum();
        let freed: u64 = own.filter_map(|it| self.base.key(&it.key)).map(|it| it.size()).sum();
        if added > freed && used + added - freed > limit { Err(Error::NO_SPACE) } else { Ok(()) }
    }

    /// All keys of a lease have to go in one revision.
    fn check_leases(&self) -> Result<(), Error> {
        let mut sizes = BTreeMap::new();
        for KeyValue { key, lease, .. } in self.versions.iter().map(|(_, it)| &**it) {
            if *lease != 0 && self.base.key(key).is_none_or(|old| old.lease != *lease) {
                let size = sizes.entry(lease).or_insert_with(|| self.base.revocation_size(*lease));
                *size += deletion_size(key);
            }
        }
        if sizes.values().all(|size| *size <= REVISION_SIZE) {
            Ok(())
        } else {
            Err(Error::LEASE_FULL)
        }
    }
}

pub(super) fn deletion(key: &Bytes, revision: i64) -> KeyValue {
    KeyValue { key: key.clone(), mod_revision: revision, ..KeyValue::default() }
}

fn holds_for(compare: &Compare, version: &KeyValue) -> bool {
    let order = match compare.target {
        CompareTarget::Version => version.version.cmp(&compare.version),
        CompareTarget::Create => version.create_revision.cmp(&compare.create_revision),
        CompareTarget::Mod => version.mod_revision.cmp(&compare.mod_revision),
        CompareTarget::Value => version.value.cmp(&compare.value),
        CompareTarget::Lease => version.lease.cmp(&compare.lease),
    };
    match compare.result {
        CompareResult::Equal => order.is_eq(),
        CompareResult::Greater => order.is_gt(),
        CompareResult::Less => order.is_lt(),
        CompareResult::NotEqual => order.is_ne(),
    }
}
