//! The calls that differ between operating systems, in two versions with the same functions.
//!
//! | version | uses | for |
//! |---|---|---|
//! | `linux` | Linux's own calls and `/proc` | production |
//! | `portable` | POSIX, and the programs `ps`, `sh` and `sysctl` | development on macOS |
//!
//! The feature `portable` chooses the second one on Linux too. There the tests check both.

mod guard;
#[cfg(all(target_os = "linux", any(test, not(feature = "portable"))))]
mod linux;
#[cfg(any(test, feature = "portable", not(target_os = "linux")))]
mod portable;
#[cfg(test)]
mod tests;

pub use guard::CommandGuard;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::{files::*, memory::*, processes::*, sockets::*, timer::*};
#[cfg(any(feature = "portable", not(target_os = "linux")))]
pub use portable::{files::*, memory::*, processes::*, sockets::*, timer::*};

/// What a name in a directory stands for. Links are not followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A regular file.
    File {
        /// Its length in bytes.
        size: u64,
    },
    /// A directory.
    Directory,
    /// A link, a socket or a device.
    Other,
}

/// What a process uses. A value that the system does not report is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Usage {
    /// CPU time, in user and kernel mode.
    pub cpu_seconds: f64,
    /// Its start, in Unix seconds.
    pub start_time_seconds: Option<f64>,
    /// Resident bytes, with those of mapped files.
    pub resident_size: u64,
    /// Resident bytes without those of mapped files.
    pub own_size: Option<u64>,
    /// The most bytes that were ever resident.
    pub peak_resident_size: Option<u64>,
    /// Mapped bytes.
    pub virtual_size: u64,
    /// The number of its threads.
    pub thread_count: Option<u64>,
}
