//! Files and directories.

use std::fs::{File, OpenOptions};
use std::io;
use std::mem::MaybeUninit;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use rustix::fs::{
    Advice, AtFlags, FallocateFlags, FileType, MemfdFlags, Mode, OFlags, RawDir, RawDirEntry,
    StatxFlags,
};
use rustix::io::Errno;

use crate::EntryKind;

/// Bytes of directory entries that are read at a time.
const LIST_SIZE: usize = 16 * 1024;

/// The position that ext4 reports after the last entry. It saves the call that returns no entry.
const END_OF_DIRECTORY: u64 = i64::MAX as u64;

/// `F_SETSIG` of `fcntl(2)`.
const SET_SIGNAL: libc::c_int = 10;

/// The entries of a directory, in any order. Bytes of a name that are not UTF-8 are replaced.
pub fn list(path: &Path) -> io::Result<Vec<(String, EntryKind)>> {
    // Unlike `fs::read_dir`, this needs no `fstat` and no large allocation for each directory.
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let directory = rustix::fs::open(path, flags, Mode::empty())?;
    let mut buffer = [MaybeUninit::uninit(); LIST_SIZE];
    let mut found = RawDir::new(&directory, &mut buffer);
    let mut entries = Vec::new();
    while let Some(entry) = found.next().transpose()? {
        if ![c".", c".."].contains(&entry.file_name())
            && let Some(kind) = kind_of(&directory, &entry)?
        {
            entries.push((entry.file_name().to_string_lossy().into_owned(), kind));
        }
        if entry.next_entry_cookie() == END_OF_DIRECTORY {
            break;
        }
    }
    Ok(entries)
}

/// `None` if the entry was removed since its directory was read.
fn kind_of(directory: &OwnedFd, entry: &RawDirEntry<'_>) -> io::Result<Option<EntryKind>> {
    if entry.file_type() == FileType::Directory {
        return Ok(Some(EntryKind::Directory));
    }
    match rustix::fs::statat(directory, entry.file_name(), AtFlags::SYMLINK_NOFOLLOW) {
        Ok(stat) => Ok(Some(match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile => EntryKind::File { size: stat.st_size.unsigned_abs() },
            FileType::Directory => EntryKind::Directory,
            _ => EntryKind::Other,
        })),
        Err(Errno::NOENT) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The length of a file, or `None` if it is not a regular one.
pub fn regular_file_size(file: &File) -> io::Result<Option<u64>> {
    // After a query of the timestamps, Linux 6.13 and later give the next write a fine-grained one,
    // which dirties the inode. That would happen often: each overlapping sync reopens its segment.
    let fields = StatxFlags::TYPE | StatxFlags::SIZE;
    match rustix::fs::statx(file, c"", AtFlags::EMPTY_PATH, fields) {
        Ok(stat) => {
            Ok(FileType::from_raw_mode(stat.stx_mode.into()).is_file().then_some(stat.stx_size))
        }
        // An old kernel lacks the call, or a sandbox forbids it.
        Err(_) => file.metadata().map(|metadata| metadata.is_file().then_some(metadata.len())),
    }
}

/// Whether the file's system is known to overwrite blocks in place, instead of copying them.
pub fn overwrites_in_place(file: &File) -> bool {
    let known = [libc::EXT4_SUPER_MAGIC, libc::XFS_SUPER_MAGIC, libc::TMPFS_MAGIC];
    rustix::fs::fstatfs(file).is_ok_and(|system| known.contains(&system.f_type))
}

/// Reserves space for a range, and extends the file to its end. Returns false if the caller has to
/// write zeros instead.
pub fn allocate(file: &File, range: Range<u64>) -> io::Result<bool> {
    let size = range.end.saturating_sub(range.start);
    let allocate = || rustix::fs::fallocate(file, FallocateFlags::empty(), range.start, size);
    match rustix::io::retry_on_intr(allocate) {
        Ok(()) => Ok(true),
        // The file system does not support it, or a sandbox forbids it.
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::PERM) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Frees the disk space of a range that holds only zeros, if the system can.
pub fn release(file: &File, range: Range<u64>) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(rustix::fs::fallocate(file, flags, range.start, range.end.saturating_sub(range.start))?)
}

/// Begins to read a range into the page cache, if the system can.
pub fn prefetch(file: &File, range: Range<u64>) -> io::Result<()> {
    advise(file, range, Advice::WillNeed)
}

/// Drops the clean pages of a range from the page cache, if the system can.
pub fn evict(file: &File, range: Range<u64>) -> io::Result<()> {
    advise(file, range, Advice::DontNeed)
}

fn advise(file: &File, range: Range<u64>, advice: Advice) -> io::Result<()> {
    let Some(size) = NonZeroU64::new(range.end.saturating_sub(range.start)) else { return Ok(()) };
    Ok(rustix::fs::fadvise(file, range.start, Some(size), advice)?)
}

/// Begins to write a file's dirty pages. The next sync reports the errors of those writes, and does
/// all the work if this call is not supported.
#[expect(unsafe_code, reason = "rustix lacks this call")]
pub fn start_writeback(file: &File) {
    // SAFETY: the descriptor is open, and the call does not access this process's memory.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

/// Opens the same file again, for writes that bypass the page cache.
pub fn reopen_direct(file: &File) -> io::Result<File> {
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    OpenOptions::new().write(true).custom_flags(libc::O_DIRECT).open(path)
}

/// Whether this is the only descriptor of the file, and nothing maps it, in any process. The system
/// grants a write lease on that condition only (`fcntl(2)`, `F_SETLEASE`).
///
/// # Errors
/// `Unsupported` unless the file system is ext4, XFS or Btrfs: on a stacked file system, a mapping
/// belongs to the underlying file and a lease does not detect it. Any other error means that the
/// kernel grants no lease.
#[expect(unsafe_code, reason = "rustix lacks leases")]
pub fn is_sole_user(file: &File) -> io::Result<bool> {
    let file_system = rustix::fs::fstatfs(file)?.f_type;
    if ![libc::EXT4_SUPER_MAGIC, libc::XFS_SUPER_MAGIC, libc::BTRFS_SUPER_MAGIC]
        .contains(&file_system)
    {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let control = |command: libc::c_int, argument: libc::c_int| {
        // SAFETY: the call takes three numbers and reads and writes no memory of this process.
        match unsafe { libc::fcntl(file.as_raw_fd(), command, argument) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    };
    // Opening the file while the lease is held raises a signal, which by default terminates the
    // process. SIGURG is ignored instead.
    control(SET_SIGNAL, libc::SIGURG)?;
    match control(libc::F_SETLEASE, libc::F_WRLCK) {
        // Release the lease at once, because holding it would block other opens of the file.
        Ok(()) => control(libc::F_SETLEASE, libc::F_UNLCK).map(|()| true),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
        Err(error) => Err(error),
    }
}

/// A new file without a name, which ends with its last descriptor.
pub fn anonymous_file() -> io::Result<File> {
    Ok(rustix::fs::memfd_create("synod", MemfdFlags::CLOEXEC)?.into())
}
