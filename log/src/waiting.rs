//! Marks the code that must not wait for the disk, so that tests notice when it does.
//!
//! The simulator [forbids](forbid) waiting during a shard's turn. The simulated disk then panics at
//! a sync, and at a read of a file that is not in its page cache. The exceptions in the broker call
//! [`allow`], and `docs/internals/storage.md` lists them.

use std::backtrace::Backtrace;
use std::cell::Cell;

thread_local! {
    static IS_FORBIDDEN: Cell<bool> = const { Cell::new(false) };
}

/// Restores the thread's previous rule when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Scope {
    was_forbidden: bool,
}

/// Forbids this thread to wait for the disk.
pub fn forbid() -> Scope {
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

impl Drop for Scope {
    fn drop(&mut self) {
        IS_FORBIDDEN.set(self.was_forbidden);
    }
}
