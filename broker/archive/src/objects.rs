//! Single objects, with checksums, retries and rate limits.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use serde::de::DeserializeOwned;
use synod_cluster::config::StoreAccess;
use synod_cluster::metadata::archive::{Extent, ObjectRef};
use synod_cluster::state_log::Now;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::fault::{Fault, Result, corrupt, unavailable};
use crate::format::{self, Data};
use crate::hub::Hub;
use crate::limits::Limits;
use crate::store::{Store, StoreResult};
use crate::throttle::Throttle;

/// The delays before the retries of a request.
const RETRY_MS: [u64; 3] = [50, 200, 800];

/// No reference makes a broker download more. Only the contents of a backup come near it.
pub(crate) const MAX_OBJECT_SIZE: u64 = 1 << 30;

#[derive(Clone, Copy)]
enum Direction {
    Upload,
    Download,
}

impl Direction {
    fn rate_setting(self) -> &'static str {
        match self {
            Direction::Upload => "remote.log.manager.copy.max.bytes.per.second",
            Direction::Download => "remote.log.manager.fetch.max.bytes.per.second",
        }
    }
}

/// The program that makes requests to a store: a broker, or a command that runs without one.
pub trait Host {
    /// The current time.
    fn now(&self) -> Now;
    /// Completes after at least this time.
    fn sleep(&self, ms: u64) -> LocalBoxFuture<'static, ()>;
    /// The bytes per second that a setting allows.
    fn rate(&self, _setting: &str) -> u64 {
        u64::MAX
    }
}

/// A store, with all that can be done in it without a cluster.
pub(crate) struct Objects {
    store: Box<dyn Store>,
    host: Box<dyn Host>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) access: StoreAccess,
    pub(crate) limits: Limits,
    /// Makes the names of new objects unique.
    pub(crate) random: u64,
    counter: Cell<u64>,
    transfers: Semaphore,
    /// By direction.
    throttles: [Throttle; 2],
}

impl Objects {
    pub(crate) fn new(
        store: Box<dyn Store>,
        host: Box<dyn Host>,
        hub: Arc<Hub>,
        access: StoreAccess,
        limits: Limits,
        random: u64,
    ) -> Objects {
        Objects {
            store,
            host,
            hub,
            access,
            limits,
            random,
            counter: Cell::default(),
            transfers: Semaphore::new(limits.transfer_count),
            throttles: Default::default(),
        }
    }

    pub(crate) fn now(&self) -> Now {
        self.host.now()
    }

    /// An ascending number.
    pub(crate) fn next_number(&self) -> u64 {
        self.counter.replace(self.counter.get() + 1) + 1
    }

    /// Reserves the memory for one data object. Waiters are served in order.
    pub(crate) async fn transfer(&self) -> Result<SemaphorePermit<'_>> {
        self.transfers.acquire().await.map_err(unavailable)
    }

    /// A time of 0 waits for the next tick or the next image.
    pub(crate) async fn sleep(&self, ms: u64) {
        self.host.sleep(ms).await;
    }

    pub(crate) async fn until(&self, condition: impl Fn() -> bool) {
        while !condition() {
            self.sleep(0).await;
        }
    }

    /// Fails unless `object_store.access` allows at least this much.
    pub(crate) fn require(&self, needed: StoreAccess) -> Result {
        match self.access {
            access if access == StoreAccess::Full || access == needed => Ok(()),
            access => Err(Fault::Rejected(format!(
                "object_store.access is {access}, which does not allow this"
            ))),
        }
    }

    /// Repeats a request until `check` accepts its response.
    async fn retry<T, R>(
        &self,
        action: &str,
        name: &str,
        send: impl Fn() -> StoreResult<T>,
        check: impl Fn(T) -> Result<R>,
    ) -> Result<R> {
        let mut delays = RETRY_MS.into_iter();
        loop {
            let failed = |error| {
                Fault::Unavailable(format!("cannot {action} {name} in the object store: {error}"))
            };
            let result = send().await.map_err(failed).and_then(&check);
            self.hub.stats().error_count += u64::from(result.is_err());
            match delays.next() {
                Some(ms) if result.is_err() => self.sleep(ms).await,
                _ => return result,
            }
        }
    }

    /// Waits until the rate limit allows a transfer. A new limit also applies to those that wait.
    async fn throttle(&self, direction: Direction, size: u64) {
        let setting = direction.rate_setting();
        loop {
            let rate = self.host.rate(setting);
            let due_ms = self.throttles[direction as usize].charge(size, rate, self.now().mono_ms);
            self.until(|| self.now().mono_ms >= due_ms || self.host.rate(setting) != rate).await;
            if self.now().mono_ms >= due_ms {
                return;
            }
        }
    }

    /// Waits for the download limit, and only then reserves memory, which uploads need too.
    pub(crate) async fn admit(&self, leaf: &Extent) -> Result<SemaphorePermit<'_>> {
        self.throttle(Direction::Download, MAX_OBJECT_SIZE.min(leaf.object.size)).await;
        self.transfer().await
    }

    /// Stores an object under a new name with this prefix. The name ends with the checksum, because
    /// two copies of a virtual machine's memory count the same numbers.
    pub(crate) async fn put(&self, prefix: &str, parts: Vec<Bytes>) -> Result<ObjectRef> {
        let nonce = self.random.wrapping_add(self.next_number());
        self.put_named(|crc32| format!("{prefix}{nonce:016x}{crc32:08x}"), parts).await
    }

    pub(crate) async fn put_as(&self, name: String, parts: Vec<Bytes>) -> Result<ObjectRef> {
        self.put_named(|_| name, parts).await
    }

    async fn put_named(
        &self,
        name_with: impl FnOnce(u32) -> String,
        parts: Vec<Bytes>,
    ) -> Result<ObjectRef> {
        self.require(StoreAccess::NoDelete)?;
        let mut hasher = crc32fast::Hasher::new();
        let size = parts.iter().map(|part| part.len() as u64).sum();
        parts.iter().for_each(|part| hasher.update(part));
        let crc32 = hasher.finalize();
        let name = name_with(crc32);
        self.throttle(Direction::Upload, size).await;
        self.retry("write", &name, || self.store.put(&name, parts.clone()), Ok).await?;
        self.hub.stats().uploaded_size += size;
        Ok(ObjectRef { name, size, crc32 })
    }

    /// Ignores the upload limit, for a tiny object that other work waits for.
    pub(crate) async fn put_at_once(&self, name: &str, bytes: Bytes) -> Result {
        self.require(StoreAccess::NoDelete)?;
        self.retry("write", name, || self.store.put(name, vec![bytes.clone()]), Ok).await
    }

    /// Ignores the download limit, because uploads read manifests and markers.
    pub(crate) async fn get(&self, ObjectRef { name, size, crc32 }: &ObjectRef) -> Result<Bytes> {
        let check = |bytes: Bytes| match bytes.len() as u64 {
            found if found < *size => {
                Err(corrupt(name, format_args!("is truncated to {found} of {size} bytes")))
            }
            _ if crc32fast::hash(&bytes) != *crc32 => Err(corrupt(name, "has a wrong checksum")),
            _ => Ok(bytes),
        };
        let size = MAX_OBJECT_SIZE.min(*size);
        self.read_checked(name, size, check).await?.ok_or_else(|| corrupt(name, "is missing"))
    }

    /// Downloads a part of an object within the download limit. `verify` gets exactly that part.
    pub(crate) async fn read_range<T>(
        &self,
        ObjectRef { name, size, .. }: &ObjectRef,
        range: Range<u64>,
        verify: impl Fn(Bytes) -> Result<T>,
    ) -> Result<T> {
        if range.is_empty() || *size > MAX_OBJECT_SIZE {
            return Err(corrupt(name, format_args!("has the invalid size {size} in its manifest")));
        }
        let check = |bytes: Bytes| {
            self.hub.stats().downloaded_size += bytes.len() as u64;
            match range.start + bytes.len() as u64 {
                end if end == range.end => verify(bytes),
                end => Err(corrupt(name, format_args!("is truncated to {end} of {size} bytes"))),
            }
        };
        self.throttle(Direction::Download, range.end - range.start).await;
        let send = || self.store.read_range(name, range.clone());
        let found = self.retry("read", name, send, |found| found.map(&check).transpose()).await?;
        found.ok_or_else(|| corrupt(name, "is missing"))
    }

    pub(crate) async fn read_checked<T>(
        &self,
        name: &str,
        max_size: u64,
        check: impl Fn(Bytes) -> Result<T>,
    ) -> Result<Option<T>> {
        let count = |bytes: &Bytes| self.hub.stats().downloaded_size += bytes.len() as u64;
        let check = |found: Option<Bytes>| found.inspect(count).map(&check).transpose();
        self.retry("read", name, || self.store.get(name, max_size), check).await
    }

    pub(crate) async fn read_decoded<T: DeserializeOwned>(&self, object: &ObjectRef) -> Result<T> {
        format::decode(&object.name, &self.get(object).await?)
    }

    /// Ignores the download limit: call [`Objects::admit`] first.
    pub(crate) async fn read_data(
        &self,
        Extent { object, start, end, .. }: &Extent,
    ) -> Result<Data> {
        let data = Data::decode(&object.name, self.get(object).await?)?;
        if data.covers(*start..*end) {
            Ok(data)
        } else {
            Err(corrupt(&object.name, "lacks offsets that its manifest lists"))
        }
    }

    pub(crate) async fn list(&self, directory: &str) -> Result<Vec<String>> {
        self.retry("list", directory, || self.store.list(directory), Ok).await
    }

    pub(crate) async fn delete(&self, name: &str) -> Result {
        self.require(StoreAccess::Full)?;
        self.retry("delete", name, || self.store.delete(name), Ok).await
    }
}
