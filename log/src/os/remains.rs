//! Gradual release of the disk space of large deleted files.
//!
//! A file system frees and discards all blocks of a deleted file when its last handle is closed.
//! For a gigabyte that took 430 ms on a virtual disk mounted with `discard`, and stalled other
//! files' syncs for up to 140 ms at a time. So the file is shrunk in steps, each followed by a
//! pause as long as the step.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use synod_system::is_sole_user;

/// Bytes freed per step. Files up to this size are removed at once.
const PIECE_SIZE: u64 = 2 << 20;

/// Limit on queued files, and on files that still have readers, because each holds a descriptor.
/// Further files are freed at once.
const MOST_FILES: usize = 128;

/// Interval at which deleted files are checked for remaining readers.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// Channel to the thread that frees the space; `None` if it could not be spawned.
static THREAD: LazyLock<Option<SyncSender<fs::File>>> = LazyLock::new(|| {
    let (sender, receiver) = sync_channel(MOST_FILES);
    let thread = thread::Builder::new().name("remains".to_owned());
    thread.spawn(move || run(&receiver)).ok().map(|_| sender)
});

/// Unlinks a file. Open handles and mappings stay valid; once they are gone, the space is freed in
/// the background.
pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    let remains = open_large(path);
    fs::remove_file(path)?;
    // The file may have another hard link, for example in a backup.
    if let Some(file) = remains
        && file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
        && let Some(thread) = &*THREAD
    {
        // If the queue is full, the file is closed and the kernel frees it at once.
        let _ = thread.try_send(file);
    }
    Ok(())
}

/// Opens `path` if it is a writable regular file that occupies more than `PIECE_SIZE`.
fn open_large(path: &Path) -> Option<fs::File> {
    let metadata = fs::symlink_metadata(path).ok()?;
    if !metadata.is_file() || metadata.blocks() * 512 <= PIECE_SIZE {
        return None;
    }
    fs::OpenOptions::new().write(true).custom_flags(libc::O_NOFOLLOW).open(path).ok()
}

fn run(arrivals: &Receiver<fs::File>) {
    let mut remains = Vec::new();
    loop {
        let arrival = if remains.is_empty() {
            arrivals.recv().map_err(RecvTimeoutError::from)
        } else {
            arrivals.recv_timeout(LOOK_INTERVAL)
        };
        match arrival {
            Ok(file) if remains.len() < MOST_FILES => remains.push(file),
            Ok(_) | Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        remains.retain(|file| match is_sole_user(file) {
            Ok(true) => {
                if let Err(error) = give_back(file) {
                    tracing::debug!(
                        %error,
                        "cannot shrink a deleted file gradually; freeing its space all at once"
                    );
                }
                false
            }
            Ok(false) => true,
            // It may still have readers, so close it and let the kernel free it.
            Err(_) => false,
        });
    }
}

/// Shrinks a file without other users to zero, step by step.
fn give_back(file: &fs::File) -> io::Result<()> {
    let mut size = file.metadata()?.len();
    while size > 0 {
        let begun = Instant::now();
        size = size.saturating_sub(PIECE_SIZE);
        file.set_len(size)?;
        thread::sleep(begun.elapsed());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd as _;
    use std::os::unix::fs::FileExt as _;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;
    use crate::mmap;

    fn large_file(path: &Path) -> fs::File {
        let file = fs::File::options().read(true).write(true).create_new(true).open(path).unwrap();
        file.write_all_at(&vec![7; PIECE_SIZE as usize + 4096], 0).unwrap();
        file
    }

    #[test]
    fn open_or_mapped_file_is_detected_as_in_use() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let reader = large_file(&path);
        let remains = open_large(&path).unwrap();
        fs::remove_file(&path).unwrap();
        match is_sole_user(&remains) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => return,
            answer => assert!(!answer.unwrap(), "open"),
        }
        let mut map = mmap::Map::default();
        map.extend(&reader, PIECE_SIZE as usize).unwrap();
        drop(reader);
        assert!(!is_sole_user(&remains).unwrap(), "mapped");
        let slice = map.bytes().slice(100..200);
        drop(map);
        assert!(!is_sole_user(&remains).unwrap(), "a slice of the map");
        assert_eq!(slice[..], [7; 100]);
        drop(slice);
        assert!(is_sole_user(&remains).unwrap());
        give_back(&remains).unwrap();
        let metadata = remains.metadata().unwrap();
        assert_eq!((metadata.len(), metadata.blocks()), (0, 0));
    }

    /// Another process may open it through `/proc`, or watch all files that are opened.
    #[test]
    fn concurrent_open_during_the_lease_check_does_not_kill_the_process() {
        let file = tempfile::tempfile().unwrap();
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    drop(fs::File::open(&path).unwrap());
                }
            });
            for _ in 0..20_000 {
                let _ = is_sole_user(&file);
            }
            is_done.store(true, Ordering::Relaxed);
        });
    }

    #[test]
    fn only_large_regular_files_are_shrunk_and_symlinks_are_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (large, small) = (dir.path().join("large"), dir.path().join("small"));
        drop(large_file(&large));
        fs::write(&small, [7; 100]).unwrap();
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(&large, &link).unwrap();
        assert!(open_large(&large).is_some());
        for not in [&small, &link, dir.path(), &dir.path().join("missing")] {
            assert!(open_large(not).is_none(), "{}", not.display());
        }
        remove_file(&link).unwrap();
        assert_eq!(fs::read(&large).unwrap().len(), PIECE_SIZE as usize + 4096);
        assert_eq!(remove_file(&link).unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
