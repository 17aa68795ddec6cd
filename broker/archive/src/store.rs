//! The interface to an object store.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;

/// The error is a message without credentials.
pub type StoreResult<T> = LocalBoxFuture<'static, std::result::Result<T, String>>;

/// An object store. Each request is tried once, and has a timeout. A request that has failed may
/// still take effect later.
pub trait Store: Send {
    /// Stores the concatenation of the parts durably, whole or not at all.
    fn put(&self, name: &str, parts: Vec<Bytes>) -> StoreResult<()>;
    /// `None` if the object does not exist. The download may end once it exceeds `max_size`.
    fn get(&self, name: &str, max_size: u64) -> StoreResult<Option<Bytes>>;
    /// As [`Store::get`], for a range that is not empty. If the object ends before the range does,
    /// the result is shorter or an error. By default, it is cut from a download of all before it.
    fn read_range(&self, name: &str, range: Range<u64>) -> StoreResult<Option<Bytes>> {
        let download = self.get(name, range.end);
        let cut = move |bytes: Bytes| {
            let end = bytes.len().min(range.end as usize);
            bytes.slice(end.min(range.start as usize)..end)
        };
        Box::pin(async move { Ok(download.await?.map(cut)) })
    }
    /// The last parts of the names of the objects and directories in a directory, in any order.
    fn list(&self, directory: &str) -> StoreResult<Vec<String>>;
    /// A missing object is not an error.
    fn delete(&self, name: &str) -> StoreResult<()>;
}
