//! The [`Store`] that `object_store.url` names: a directory, or a bucket through the
//! `object_store` crate.

mod backends;
mod credentials;
mod directory;
mod http;

use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt};
use synod_archive::{Store, StoreResult};
use synod_cluster::config::ObjectStoreConfig;

use crate::credentials::Credentials;
use crate::directory::Directory;

/// Enough for sixteen objects of 4 MiB that share 1 MB/s.
const TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone)]
struct Connection {
    backend: Arc<dyn ObjectStore>,
    credentials: Arc<Credentials>,
}

struct Client {
    config: ObjectStoreConfig,
    connection: RefCell<Option<Connection>>,
}

/// Makes no request, so a broker starts while its store is down. Requests need a tokio runtime.
///
/// # Errors
/// The credentials or the CAs are missing or invalid.
pub fn open(config: &ObjectStoreConfig) -> Result<Box<dyn Store>, String> {
    if let Some(root) = config.directory() {
        return Ok(Box::new(Directory(root.into())));
    }
    let client = Client { config: config.clone(), connection: RefCell::default() };
    client.connection()?;
    Ok(Box::new(client))
}

impl Client {
    /// Reads the credentials each time, so that they can be replaced before they expire.
    fn connection(&self) -> Result<Connection, String> {
        let (credentials, mut known) =
            (Credentials::read(&self.config)?, self.connection.borrow_mut());
        if let Some(known) = known.as_ref().filter(|it| *it.credentials == credentials) {
            return Ok(known.clone());
        }
        let backend = backends::build(&self.config, &credentials);
        let backend = backend.map_err(|error| {
            format!("cannot use object_store.url: {}", credentials.describe(&*error))
        })?;
        Ok(known.insert(Connection { backend, credentials: Arc::new(credentials) }).clone())
    }

    /// The request is a task, so it proceeds while its caller does something else.
    fn request<T: Send + 'static, F>(
        &self,
        name: &str,
        send: impl FnOnce(Arc<dyn ObjectStore>, Path) -> F,
    ) -> StoreResult<T>
    where
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let started = self.connection().map(|Connection { backend, credentials }| {
            (tokio::spawn(tokio::time::timeout(TIMEOUT, send(backend, name.into()))), credentials)
        });
        Box::pin(async {
            let (task, credentials) = started?;
            match task.await {
                Ok(Ok(result)) => result.map_err(|error| credentials.describe(&error)),
                Ok(Err(_)) => Err(format!("no response within {} s", TIMEOUT.as_secs())),
                Err(error) => Err(credentials.describe(&error)),
            }
        })
    }
}

impl Store for Client {
    fn put(&self, name: &str, parts: Vec<Bytes>) -> StoreResult<()> {
        self.request(name, |store, path| async move {
            store.put(&path, parts.into_iter().collect()).await.map(drop)
        })
    }

    fn get(&self, name: &str, max_size: u64) -> StoreResult<Option<Bytes>> {
        self.request(name, |store, path| async move {
            match store.get(&path).await {
                Err(Error::NotFound { .. }) => Ok(None),
                Ok(found) if found.meta.size > max_size => {
                    store.get_range(&path, 0..max_size + 1).await.map(Some)
                }
                found => found?.bytes().await.map(Some),
            }
        })
    }

    fn read_range(&self, name: &str, range: Range<u64>) -> StoreResult<Option<Bytes>> {
        self.request(name, |store, path| async move {
            match store.get_range(&path, range).await {
                Err(Error::NotFound { .. }) => Ok(None),
                found => found.map(Some),
            }
        })
    }

    fn list(&self, directory: &str) -> StoreResult<Vec<String>> {
        self.request(directory, |store, path| async move {
            let listed = store.list_with_delimiter(Some(&path)).await?;
            let paths = listed.objects.iter().map(|it| &it.location).chain(&listed.common_prefixes);
            Ok(paths.filter_map(Path::filename).map(Into::into).collect())
        })
    }

    fn delete(&self, name: &str) -> StoreResult<()> {
        self.request(name, |store, path| async move {
            match store.delete(&path).await {
                Err(Error::NotFound { .. }) => Ok(()),
                result => result,
            }
        })
    }
}
