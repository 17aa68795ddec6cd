//! Long polls that wait for a partition to grow.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Wake, Waker};

/// The long polls waiting on one partition. All are woken when more records are decided.
#[derive(Debug, Default)]
pub struct Waiters {
    count: AtomicUsize,
    parked: Mutex<Parked>,
}

#[derive(Debug, Default)]
struct Parked {
    next_id: u64,
    by_id: BTreeMap<u64, Waker>,
}

/// Keeps a long poll registered with one partition until it is dropped.
#[derive(Debug)]
pub struct Registration {
    waiters: Arc<Waiters>,
    id: u64,
}

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        self.wake_all();
    }
}

impl Waiters {
    /// Wakes every waiter. Costs one atomic load if there is none.
    ///
    /// The caller must first store the new state with `SeqCst`. A waiter registers before it reads
    /// that state, so it either sees the new state or is woken here.
    pub fn wake_all(&self) {
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let parked = self.parked.lock().unwrap_or_else(PoisonError::into_inner);
        for waker in parked.by_id.values() {
            waker.wake_by_ref();
        }
    }

    fn add(&self, waker: Waker) -> u64 {
        let mut parked = self.parked.lock().unwrap_or_else(PoisonError::into_inner);
        let id = parked.next_id;
        parked.next_id += 1;
        parked.by_id.insert(id, waker);
        self.count.store(parked.by_id.len(), Ordering::SeqCst);
        id
    }

    fn remove(&self, id: u64) {
        let mut parked = self.parked.lock().unwrap_or_else(PoisonError::into_inner);
        parked.by_id.remove(&id);
        self.count.store(parked.by_id.len(), Ordering::SeqCst);
        if parked.by_id.is_empty() {
            // An emptied `BTreeMap` keeps its last node allocated.
            parked.by_id = BTreeMap::new();
        }
    }
}

impl Registration {
    /// Registers `waker` to be woken whenever the partition grows.
    pub fn new(waiters: Arc<Waiters>, waker: Waker) -> Registration {
        let id = waiters.add(waker);
        Registration { waiters, id }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.waiters.remove(self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Told(AtomicUsize);

    impl Wake for Told {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn wake_all_wakes_registered_waiters_and_skips_dropped_ones() {
        let waiters = Arc::new(Waiters::default());
        let (first, second) = (Arc::new(Told::default()), Arc::new(Told::default()));
        let told = || (first.0.load(Ordering::Relaxed), second.0.load(Ordering::Relaxed));
        let one = Registration::new(waiters.clone(), first.clone().into());
        let two = Registration::new(waiters.clone(), second.clone().into());
        waiters.wake_all();
        assert_eq!(told(), (1, 1));
        drop(one);
        waiters.wake_all();
        assert_eq!(told(), (1, 2));
        drop(two);
        waiters.wake_all();
        assert_eq!(told(), (1, 2));
        assert_eq!(waiters.count.load(Ordering::SeqCst), 0);
    }
}
