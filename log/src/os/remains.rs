//! What is left of a large file when its name is gone: its space.
//!
//! A file system gives all of it back in one go when the last user lets go, and tells the device.
//! For a gigabyte that took 430 ms on a virtual disk mounted with `discard`, and other files' syncs
//! waited for up to 140 ms of it at a time. So the space goes back piece by piece, with as much
//! time for others between two pieces as each of them takes.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use crate::mmap;

/// Files that hold no more than this are removed as they are.
const PIECE_SIZE: u64 = 2 << 20;

/// Most files that wait for their turn, and most that are still read. More go back in one go: each
/// takes a descriptor.
const MOST_FILES: usize = 128;

/// Time between two looks at whether files are still read.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// The thread that gives space back; `None` if the system had none to spare.
static THREAD: LazyLock<Option<SyncSender<fs::File>>> = LazyLock::new(|| {
    let (sender, receiver) = sync_channel(MOST_FILES);
    let thread = thread::Builder::new().name("remains".to_owned());
    thread.spawn(move || run(&receiver)).ok().map(|_| sender)
});

/// Removes a file's name. Whoever has it open or mapped keeps all of it; once nobody does, its
/// space goes back in the background.
pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    let remains = open_large(path);
    fs::remove_file(path)?;
    // It may have another name, such as in a backup made of links.
    if let Some(file) = remains
        && file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
        && let Some(thread) = &*THREAD
    {
        // Refused, the file is closed, and the system does it all at once.
        let _ = thread.try_send(file);
    }
    Ok(())
}

/// The file, if it is one, takes more than a piece, and may be opened.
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
        remains.retain(|file| match mmap::is_sole_user(file) {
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
            // Nobody can tell whether it is read, so it is left to the system.
            Err(_) => false,
        });
    }
}

/// Gives the space of a file back that nobody else uses.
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

    fn large_file(path: &Path) -> fs::File {
        let file = fs::File::options().read(true).write(true).create_new(true).open(path).unwrap();
        file.write_all_at(&vec![7; PIECE_SIZE as usize + 4096], 0).unwrap();
        file
    }

    #[test]
    fn what_somebody_has_open_or_mapped_is_not_given_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let reader = large_file(&path);
        let remains = open_large(&path).unwrap();
        fs::remove_file(&path).unwrap();
        match mmap::is_sole_user(&remains) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => return,
            answer => assert!(!answer.unwrap(), "open"),
        }
        let mut map = mmap::Map::default();
        map.extend(&reader, PIECE_SIZE as usize).unwrap();
        drop(reader);
        assert!(!mmap::is_sole_user(&remains).unwrap(), "mapped");
        let slice = map.bytes().slice(100..200);
        drop(map);
        assert!(!mmap::is_sole_user(&remains).unwrap(), "a slice of the map");
        assert_eq!(slice[..], [7; 100]);
        drop(slice);
        assert!(mmap::is_sole_user(&remains).unwrap());
        give_back(&remains).unwrap();
        let metadata = remains.metadata().unwrap();
        assert_eq!((metadata.len(), metadata.blocks()), (0, 0));
    }

    /// Another process may open it through `/proc`, or watch all files that are opened.
    #[test]
    fn whoever_opens_a_file_while_it_is_looked_at_does_no_harm() {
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
                let _ = mmap::is_sole_user(&file);
            }
            is_done.store(true, Ordering::Relaxed);
        });
    }

    #[test]
    fn only_large_files_are_worth_it_and_links_are_not_followed() {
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
