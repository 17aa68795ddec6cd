//! The process's file descriptor limit, and its division between connections and files.
//!
//! The kernel assigns the lowest free number, so a new descriptor's number is a lower bound on the
//! descriptors in use, and no counter is needed. The number decides what may keep it open:
//!
//! | descriptors | for |
//! |---|---|
//! | the first quarter | every use, including files that are only read |
//! | the second quarter | connections, and files that are written to |
//! | the third quarter | files that are written to |
//! | the seventh eighth | further written files, each only until its next sync |
//! | the last eighth | some connections, and briefly opened files |
//!
//! So neither connections nor files can take all, and a sync of a directory always finds one.
//! Files that are only read are closed soon, so they do not count against connections.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _};
use std::sync::Once;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::idle_files;
use crate::storage::Stay;

/// How many descriptors this process may have at once.
#[must_use]
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the limit as far as the system lets this process, and returns it.
///
/// # Errors
/// Any IO error; the limit stays as it was.
pub fn raise_limit() -> io::Result<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let highest = synod_system::max_descriptor_limit();
    if current != highest {
        setrlimit(Resource::Nofile, Rlimit { current: highest, maximum })?;
    }
    Ok(limit())
}

/// Whether a connection with this descriptor may stay open, given `count` other connections.
pub fn may_keep_connection(descriptor: impl AsFd, count: usize) -> bool {
    let limit = limit();
    (count as u64) < limit / 8 || number(descriptor) < limit / 2 + idle_files::read_count()
}

/// Whether a file with this descriptor may stay open.
pub(crate) fn may_keep_file(descriptor: impl AsFd, stay: Stay) -> bool {
    let limit = limit();
    let end = match stay {
        Stay::ForReads => limit / 4,
        Stay::BetweenWrites => limit / 2,
        Stay::ForWrites => limit / 4 * 3,
        Stay::ForSync => limit / 8 * 7,
    };
    let may_stay = number(descriptor) < end;
    if stay == Stay::ForWrites && !may_stay {
        static TELL: Once = Once::new();
        TELL.call_once(|| {
            tracing::warn!(
                limit,
                "the active partitions need more file descriptors than the limit allows, which \
                 slows down writes; raise the hard limit (ulimit -Hn, LimitNOFILE)"
            );
        });
    }
    may_stay
}

fn number(descriptor: impl AsFd) -> u64 {
    descriptor.as_fd().as_raw_fd().unsigned_abs().into()
}
