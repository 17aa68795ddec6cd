//! Marks the code that must not wait for the disk, so that tests notice when it does.
//!
//! The simulator [forbids](forbid) waiting during a shard's turn. The simulated disk then panics at
//! a sync, and at a read of a file that is not in its page cache. The exceptions in the broker call
//! [`allow`], and `docs/internals/storage.md` lists them.
//!
//! A development build of the server also forbids waiting in the tasks of client connections. A
//! test cannot control the real page cache, so a real file panics at any read that no check of the
//! cache has preceded.

use std::backtrace::Backtrace;
use std::cell::Cell;

thread_local! {
    static IS_FORBIDDEN: Cell<bool> = const { Cell::new(false) };
    /// The page cache was checked since waiting was forbidden.
    static IS_CHECKED: Cell<bool> = const { Cell::new(false) };
}

/// Restores the thread's previous rule when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Scope {
    was_forbidden: bool,
}

/// Forbids this thread to wait for the disk.
pub fn forbid() -> Scope {
    IS_CHECKED.set(false);
    Scope { was_forbidden: IS_FORBIDDEN.replace(true) }
}

/// Allows this thread to wait for the disk.
pub fn allow() -> Scope {
    Scope { was_forbidden: IS_FORBIDDEN.replace(false) }
}

pub(crate) fn assert_allowed(operation: &str) {
    assert!(
        !IS_FORBIDDEN.get(),
        "a shard waits for the disk: {operation}\n{}",
        Backtrace::force_capture()
    );
}

pub(crate) fn note_cache_check() {
    IS_CHECKED.set(true);
}

pub(crate) fn assert_checked() {
    if !IS_CHECKED.get() {
        assert_allowed("a read without a check of the page cache");
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        IS_FORBIDDEN.set(self.was_forbidden);
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;
    use crate::os::OsStorage;
    use crate::storage::Storage;

    #[test]
    fn real_file_panics_at_a_sync_and_at_an_unchecked_read() {
        let dir = tempfile::tempdir().unwrap();
        let file = OsStorage.create_file(&dir.path().join("file")).unwrap();
        file.zero(0..10).unwrap();
        let _handler = forbid();
        assert!(catch_unwind(AssertUnwindSafe(|| file.read(0..10))).is_err());
        note_cache_check();
        file.read(0..10).unwrap();
        assert!(catch_unwind(AssertUnwindSafe(|| file.sync())).is_err());
    }
}
