//! Mutex helpers.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, ignoring poisoning: the guarded data is never left partly updated.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Takes a lock that is held during syncs, and so is as slow as the disk.
pub(crate) fn lock_for_sync<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    crate::waiting::assert_allowed("a lock that is held during a sync");
    lock(mutex)
}
