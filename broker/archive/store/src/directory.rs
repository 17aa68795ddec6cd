//! A store in a directory, with one file for each object.
//!
//! The `object_store` crate has one too. But its listing skips an entry whose `lstat` fails, as it
//! can on NFS, and its files are readable by all users.

use std::fs::{self, DirBuilder, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use synod_archive::{Store, StoreResult};

use crate::TIMEOUT;

const SETGID: u32 = 0o2000;

/// Only an upload creates the directory, so reading needs no permission to write.
pub(crate) struct Directory(pub(crate) PathBuf);

impl Directory {
    /// Runs an operation on the blocking pool, with the store's directory and the object's path.
    fn request<T: Send + 'static>(
        &self,
        name: &str,
        operation: impl FnOnce(&Path, &Path) -> io::Result<T> + Send + 'static,
    ) -> StoreResult<T> {
        let root = self.0.clone();
        // This escapes `..`, so no name leads out of the store.
        let path = root.join(object_store::path::Path::from(name).as_ref());
        let task = tokio::task::spawn_blocking(move || {
            operation(&root, &path).map_err(|error| describe(&root, &error))
        });
        let task = tokio::time::timeout(TIMEOUT, task);
        Box::pin(async {
            match task.await {
                Ok(Ok(result)) => result,
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err(format!("the file system has hung for {} s", TIMEOUT.as_secs())),
            }
        })
    }
}

impl Store for Directory {
    fn put(&self, name: &str, parts: Vec<Bytes>) -> StoreResult<()> {
        self.request(name, move |root, path| write(root, path, &parts))
    }

    fn get(&self, name: &str, max_size: u64) -> StoreResult<Option<Bytes>> {
        self.request(name, move |_, path| read(path, 0..max_size.saturating_add(1)))
    }

    fn read_range(&self, name: &str, range: Range<u64>) -> StoreResult<Option<Bytes>> {
        self.request(name, move |_, path| read(path, range))
    }

    fn list(&self, directory: &str) -> StoreResult<Vec<String>> {
        self.request(directory, |_, path| list(path))
    }

    fn delete(&self, name: &str) -> StoreResult<()> {
        self.request(name, delete)
    }
}

fn describe(root: &Path, error: &io::Error) -> String {
    let remedy = match error.kind() {
        ErrorKind::ReadOnlyFilesystem => {
            "; under systemd, create the directory and add it to the unit's ReadWritePaths="
        }
        ErrorKind::PermissionDenied if root.starts_with("/home") || root.starts_with("/root") => {
            "; check its owner, and note that the systemd unit hides home directories"
        }
        _ => "",
    };
    format!("{}: {error}{remedy}", root.display())
}

fn write(root: &Path, path: &Path, parts: &[Bytes]) -> io::Result<()> {
    // Backups have the users' keys. The setgid bit is how a directory is shared with a group.
    let is_shared = if_found(fs::metadata(root))?.is_some_and(|it| it.mode() & SETGID != 0);
    let mode = if is_shared { 0o770 } else { 0o700 };
    let directory = path.parent().unwrap_or(root);
    create_directories(directory, mode)?;
    let mut draft = path.as_os_str().to_owned();
    draft.push(format!("#{}", RandomState::new().hash_one(path)));
    let mut file = File::options().write(true).create_new(true).mode(mode & 0o666).open(&draft)?;
    let written = parts.iter().try_for_each(|it| file.write_all(it)).and_then(|()| file.sync_all());
    written.and_then(|()| fs::rename(&draft, path)).inspect_err(|_| {
        let _ = fs::remove_file(&draft);
    })?;
    // A concurrent upload may have created any of these directories, and not synced it yet.
    directory.ancestors().take_while(|it| it.starts_with(root)).try_for_each(sync)
}

fn create_directories(path: &Path, mode: u32) -> io::Result<()> {
    let missing_count = path.ancestors().take_while(|it| !it.exists()).count();
    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    path.ancestors().skip(1).take(missing_count).try_for_each(sync)
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

fn read(path: &Path, range: Range<u64>) -> io::Result<Option<Bytes>> {
    let Some(mut file) = if_found(File::open(path))? else { return Ok(None) };
    let max_size = range.end - range.start;
    file.seek(SeekFrom::Start(range.start))?;
    let mut bytes = Vec::with_capacity(file.metadata()?.len().min(max_size) as usize);
    file.take(max_size).read_to_end(&mut bytes)?;
    Ok(Some(bytes.into()))
}

/// Returns every entry or fails. It reads only the names, so an unreadable entry is listed too.
fn list(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in if_found(fs::read_dir(directory))?.into_iter().flatten() {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.retain(|it| !is_draft(it));
    Ok(names)
}

/// Whether a file is an unfinished upload. Earlier releases name them in the same way.
fn is_draft(name: &str) -> bool {
    name.split_once('#').is_some_and(|(_, number)| number.parse::<u64>().is_ok())
}

/// Also deletes the directories that become empty. An upload that needed one fails and is retried.
fn delete(root: &Path, path: &Path) -> io::Result<()> {
    if_found(fs::remove_file(path))?;
    for directory in path.ancestors().skip(1) {
        if directory == root || fs::remove_dir(directory).is_err() {
            // A backup's entry must not come back after a power cut, when its objects are gone.
            if_found(sync(directory))?;
            break;
        }
    }
    Ok(())
}

/// Only `ENOENT` means that a file does not exist.
fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn store() -> (Directory, tempfile::TempDir) {
        let parent = tempfile::tempdir().unwrap();
        (Directory(parent.path().join("store")), parent)
    }

    #[tokio::test]
    async fn object_is_written_read_listed_and_deleted_with_its_empty_directories() {
        let (store, _parent) = store();
        store.put("a/b/c", vec!["12".into(), "345".into()]).await.unwrap();
        fs::write(store.0.join("a/draft#1"), "").unwrap();
        assert_eq!(store.get("a/b/c", u64::MAX).await, Ok(Some("12345".into())));
        assert_eq!(store.get("a/b/c", 2).await, Ok(Some("123".into())));
        assert_eq!(store.read_range("a/b/c", 1..3).await, Ok(Some("23".into())));
        assert_eq!(store.read_range("a/b/c", 3..9).await, Ok(Some("45".into())));
        assert_eq!(store.list("a").await.unwrap(), ["b"]);
        assert_eq!(store.list("a/b/").await.unwrap(), ["c"]);
        store.delete("a/b/c").await.unwrap();
        assert_eq!(store.list("a").await, Ok(vec![]));
    }

    #[tokio::test]
    async fn only_an_upload_creates_the_directory() {
        let (store, _parent) = store();
        assert_eq!(store.get("a/b", 1).await, Ok(None));
        assert_eq!(store.list("a").await, Ok(vec![]));
        assert_eq!(store.delete("a/b").await, Ok(()));
        assert!(!store.0.exists());
    }

    #[tokio::test]
    async fn unreadable_entry_is_listed_and_never_reported_as_missing() {
        let (store, _parent) = store();
        fs::create_dir(&store.0).unwrap();
        // Every access to it fails, even for root.
        symlink("loop", store.0.join("loop")).unwrap();
        assert_eq!(store.list("").await.unwrap(), ["loop"]);
        assert!(store.list("loop").await.is_err());
        assert!(store.get("loop", 1).await.is_err());
    }

    #[tokio::test]
    async fn objects_are_private_unless_the_directory_is_shared_with_a_group() {
        for (root_mode, expected) in [(0o777, [0o700, 0o600]), (0o2777, [0o770, 0o660])] {
            let (store, _parent) = store();
            let mode = |name| fs::metadata(store.0.join(name)).unwrap().mode() & 0o777;
            fs::create_dir(&store.0).unwrap();
            let allowed_by_umask = mode("");
            fs::set_permissions(&store.0, Permissions::from_mode(root_mode)).unwrap();
            store.put("a/b", vec![]).await.unwrap();
            assert_eq!(["a", "a/b"].map(mode), expected.map(|it| it & allowed_by_umask));
        }
    }

    #[tokio::test]
    async fn name_cannot_lead_out_of_the_store() {
        let (store, parent) = store();
        let outside = parent.path().join("outside");
        for name in ["../outside", outside.to_str().unwrap()] {
            store.put(name, vec![]).await.unwrap();
            assert!(!outside.exists());
        }
    }
}
