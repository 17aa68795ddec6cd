//! Admits produce requests as fast as this broker's disk and a majority of the replicas finish
//! them. A connection that must wait is not read, so the rest of the load stays in its client.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};

use synod_replica::device::{TARGET_MS, Window};

/// One [`Window`] for all connections of a broker.
pub struct Admission {
    state: Mutex<State>,
    now_ms: Box<dyn Fn() -> u64 + Send + Sync>,
}

#[derive(Debug)]
struct State {
    window: Window<u64>,
    /// The connections that wait, by their numbers.
    wakers: BTreeMap<u64, Waker>,
}

/// An admitted request is in flight until this is dropped.
#[derive(Debug)]
pub struct Permit {
    admission: Arc<Admission>,
    connection: u64,
    size: u64,
    began_ms: u64,
}

impl Admission {
    /// `bounds` are those of the bytes in flight, and `now_ms` is a monotonic clock.
    pub fn new(
        bounds: RangeInclusive<u64>,
        now_ms: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Arc<Admission> {
        let state = State { window: Window::new(bounds), wakers: BTreeMap::new() };
        Arc::new(Admission { state: Mutex::new(state), now_ms: Box::new(now_ms) })
    }

    /// Admits a connection's next request. A connection that waits holds up those behind it, so it
    /// must poll again when it is woken, or [withdraw](Admission::withdraw).
    pub fn poll_admit(self: &Arc<Self>, connection: u64, size: u64, waker: &Waker) -> Poll<Permit> {
        let began_ms = (self.now_ms)();
        self.change(|state| {
            if !state.window.request(connection, size) {
                state.wakers.insert(connection, waker.clone());
                return Poll::Pending;
            }
            state.wakers.remove(&connection);
            state.window.begin(connection, size);
            Poll::Ready(Permit { admission: self.clone(), connection, size, began_ms })
        })
    }

    /// Ends a connection's wait, if it waits.
    pub fn withdraw(&self, connection: u64) {
        self.change(|state| {
            state.wakers.remove(&connection);
            state.window.withdraw(connection);
        });
    }

    /// Applies a change, and then wakes the connection that is due.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let result = change(&mut state);
        let due = state.window.due().and_then(|connection| state.wakers.remove(&connection));
        drop(state);
        due.into_iter().for_each(Waker::wake);
        result
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let took_ms = (self.admission.now_ms)().saturating_sub(self.began_ms);
        // The connection's next request may be within its share now.
        let own = self.admission.change(|state| {
            state.window.adapt(self.size, took_ms, TARGET_MS);
            state.window.end(self.connection, self.size);
            state.wakers.remove(&self.connection)
        });
        own.into_iter().for_each(Waker::wake);
    }
}

impl fmt::Debug for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admission").field("state", &self.state).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};
    use std::task::Wake;

    use super::*;

    struct Connection(u64, Sender<u64>);

    impl Wake for Connection {
        fn wake(self: Arc<Self>) {
            self.1.send(self.0).unwrap();
        }
    }

    #[test]
    fn next_connection_is_woken_by_a_response_a_withdrawal_or_an_admission() {
        let admission = Admission::new(100..=100, || 0);
        let (sender, receiver) = channel();
        let woken = || Vec::from_iter(receiver.try_iter());
        let poll = |number, size| {
            admission.poll_admit(number, size, &Arc::new(Connection(number, sender.clone())).into())
        };
        let first = poll(1, 100);
        assert!(first.is_ready() && (2..=4).all(|number| poll(number, 60).is_pending()));
        assert!(woken().is_empty());
        drop(first);
        assert_eq!(woken(), [2]);
        admission.withdraw(2);
        assert_eq!(woken(), [3]);
        let third = poll(3, 60);
        assert!(third.is_ready());
        assert_eq!(woken(), [4]);
    }
}
