//! Values that are loaded from files, and reloaded when the files change.
//!
//! Changes are detected by content, not by modification time: mounted secrets are updated by
//! swapping symlinks, and copied files may keep their timestamps.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use synod_security::encoding::text_of_file;

use crate::limits::{RELOAD_INTERVAL, SECURITY_FILE_SIZE};
use crate::metrics::Metrics;

/// The value of the last files that could be used.
pub(super) struct Watched<T>(Arc<ArcSwap<T>>);

impl<T> Watched<T> {
    pub(super) fn current(&self) -> Arc<T> {
        self.0.load_full()
    }
}

impl<T> Clone for Watched<T> {
    fn clone(&self) -> Self {
        Watched(self.0.clone())
    }
}

impl<T> fmt::Debug for Watched<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Watched")
    }
}

/// A file as it was read.
#[derive(PartialEq)]
pub(super) struct Content {
    path: PathBuf,
    bytes: Vec<u8>,
}

impl Content {
    pub(super) fn read(path: &Path) -> Result<Content, String> {
        let mut bytes = Vec::new();
        let limit = SECURITY_FILE_SIZE as u64 + 1;
        match File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)) {
            Ok(..=SECURITY_FILE_SIZE) => Ok(Content { path: path.into(), bytes }),
            Ok(_) => {
                Err(format!("{}: the file is larger than {} MiB", path.display(), limit >> 20))
            }
            Err(error) => Err(format!("{}: {error}", path.display())),
        }
    }

    /// What `parse` makes of it; an error names the file.
    pub(super) fn parse<T>(
        &self,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Result<T, String> {
        parse(&self.bytes).map_err(|error| format!("{}: {error}", self.path.display()))
    }

    fn parse_text<T>(&self, parse: fn(&str) -> Result<T, String>) -> Result<T, String> {
        self.parse(|bytes| parse(&text_of_file(bytes).map_err(|it| it.to_string())?))
    }
}

/// Reads a file of text that is not watched.
pub(crate) fn read_file<T>(path: &Path, parse: fn(&str) -> Result<T, String>) -> Result<T, String> {
    Content::read(path)?.parse_text(parse)
}

/// When a value expires, in seconds since 1970.
type Expiry = Option<i64>;

/// Puts the value of these files in force.
type Replace = Box<dyn FnMut(&[Content]) -> Result<Expiry, String> + Send>;

struct Watch {
    in_force: Vec<Content>,
    expiry: Expiry,
    replace: Replace,
    /// Why the files as they are now are not in force.
    refusal: Option<String>,
}

/// Looks after all watched files.
#[derive(Default)]
pub(crate) struct Watcher(Vec<Watch>);

impl Watcher {
    pub(super) fn watch<T: Send + Sync + 'static>(
        &mut self,
        paths: &[&Path],
        mut make: impl FnMut(&[Content]) -> Result<(T, Expiry), String> + Send + 'static,
    ) -> Result<Watched<T>, String> {
        let in_force: Vec<_> =
            paths.iter().map(|it| Content::read(it)).collect::<Result<_, _>>()?;
        let (value, expiry) = make(&in_force)?;
        let current = Arc::new(ArcSwap::from_pointee(value));
        let watched = Watched(current.clone());
        let replace: Replace = Box::new(move |files| {
            let (value, expiry) = make(files)?;
            current.store(Arc::new(value));
            Ok(expiry)
        });
        self.0.push(Watch { in_force, expiry, replace, refusal: None });
        Ok(watched)
    }

    /// Watches one file of text.
    pub(super) fn watch_file<T: Send + Sync + 'static>(
        &mut self,
        path: &Path,
        parse: fn(&str) -> Result<T, String>,
    ) -> Result<Watched<T>, String> {
        self.watch(&[path], move |files| Ok((files[0].parse_text(parse)?, None)))
    }

    /// Works as long as the broker runs.
    pub(crate) async fn run(mut self, metrics: Arc<Metrics>) {
        while !self.0.is_empty() {
            let refused = self.0.iter().filter(|it| it.refusal.is_some()).count();
            let expiry = self.0.iter().filter_map(|it| it.expiry).min();
            metrics.security.files_refused.set(refused as i64);
            metrics.security.certificate_expiry.set(expiry.unwrap_or(0));
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let looked = tokio::task::spawn_blocking(move || {
                self.0.iter_mut().for_each(Watch::look);
                self
            });
            self = looked.await.unwrap_or_default();
        }
    }
}

impl Watch {
    fn look(&mut self) {
        let refusal = self.reload().err();
        if let Some(error) = refusal.as_ref().filter(|_| refusal != self.refusal) {
            tracing::error!("{error}; the previously loaded files stay in use");
        }
        self.refusal = refusal;
    }

    fn reload(&mut self) -> Result<(), String> {
        let files = self.in_force.iter().map(|it| Content::read(&it.path));
        let files: Vec<_> = files.collect::<Result<_, _>>()?;
        if let Some((changed, _)) = files.iter().zip(&self.in_force).find(|(new, old)| new != old) {
            self.expiry = (self.replace)(&files)?;
            tracing::info!("reloaded {} after it changed", changed.path.display());
            self.in_force = files;
        }
        Ok(())
    }
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Watcher").field(&self.0.len()).finish()
    }
}
