//! Single objects, with checksums, retries and rate limits.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use synod_node::kafka_config::ConfigView;
use synod_node::metadata::archive::{Extent, ObjectRef};

use crate::context::Archive;
use crate::fault::{Fault, Result, corrupt};
use crate::format::{self, Data};
use crate::store::StoreResult;

/// The delays before the retries of a request.
const RETRY_MS: [u64; 3] = [50, 200, 800];

/// No reference makes a broker download more. Only the contents of a backup come near it.
const MAX_OBJECT_SIZE: u64 = 1 << 30;

const UPLOAD: (usize, &str) = (0, "remote.log.manager.copy.max.bytes.per.second");
const DOWNLOAD: (usize, &str) = (1, "remote.log.manager.fetch.max.bytes.per.second");

impl Archive {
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

    async fn throttle(&self, (index, setting): (usize, &str), size: u64) {
        let (image, broker) = (self.image(), self.calls.broker());
        let rate =
            ConfigView { image: &image, statics: &self.statics, broker }.changeable_number(setting);
        let (next_us, now_us) = (&self.throttles[index], self.now().mono_ms * 1000);
        let cost_us = size.saturating_mul(1_000_000) / rate.max(1);
        let due_us = if cost_us == 0 { now_us } else { next_us.get().max(now_us) };
        next_us.set(due_us + cost_us);
        // A request without a limit releases those that wait.
        self.until(|| self.now().mono_ms * 1000 >= due_us.min(next_us.get())).await;
    }

    /// Stores an object under a new name with this prefix.
    pub(crate) async fn put(&self, prefix: &str, parts: Vec<Bytes>) -> Result<ObjectRef> {
        let name = format!("{prefix}{:016x}", self.random.wrapping_add(self.next_number()));
        self.put_as(name, parts).await
    }

    pub(crate) async fn put_as(&self, name: String, parts: Vec<Bytes>) -> Result<ObjectRef> {
        let (mut hasher, size) =
            (crc32fast::Hasher::new(), parts.iter().map(|it| it.len() as u64).sum());
        parts.iter().for_each(|it| hasher.update(it));
        self.throttle(UPLOAD, size).await;
        self.retry("write", &name, || self.store.put(&name, parts.clone()), Ok).await?;
        self.hub.stats().uploaded_size += size;
        Ok(ObjectRef { name, size, crc32: hasher.finalize() })
    }

    pub(crate) async fn get(&self, ObjectRef { name, size, crc32 }: &ObjectRef) -> Result<Bytes> {
        let check = |bytes: Bytes| match bytes.len() as u64 {
            found if found < *size => {
                Err(corrupt(name, format_args!("is truncated to {found} of {size} bytes")))
            }
            _ if crc32fast::hash(&bytes) != *crc32 => Err(corrupt(name, "has a wrong checksum")),
            _ => Ok(bytes),
        };
        let size = MAX_OBJECT_SIZE.min(*size);
        self.throttle(DOWNLOAD, size).await;
        self.read_checked(name, size, check).await?.ok_or_else(|| corrupt(name, "is missing"))
    }

    pub(crate) async fn read_checked<T>(
        &self,
        name: &str,
        max_size: u64,
        check: impl Fn(Bytes) -> Result<T>,
    ) -> Result<Option<T>> {
        let count = |it: &Bytes| self.hub.stats().downloaded_size += it.len() as u64;
        let check = |it: Option<Bytes>| it.inspect(count).map(&check).transpose();
        self.retry("read", name, || self.store.get(name, max_size), check).await
    }

    pub(crate) async fn read_decoded<T: DeserializeOwned>(&self, object: &ObjectRef) -> Result<T> {
        format::decode(&object.name, &self.get(object).await?)
    }

    pub(crate) async fn read_data(
        &self,
        Extent { object, start, end, .. }: &Extent,
    ) -> Result<Data> {
        let data = Data::decode(&object.name, self.get(object).await?)?;
        match data.covers(*start..*end) {
            true => Ok(data),
            false => Err(corrupt(&object.name, "lacks offsets that its manifest lists")),
        }
    }

    pub(crate) async fn list(&self, directory: &str) -> Result<Vec<String>> {
        self.retry("list", directory, || self.store.list(directory), Ok).await
    }

    pub(crate) async fn delete(&self, name: &str) -> Result {
        self.retry("delete", name, || self.store.delete(name), Ok).await
    }
}
