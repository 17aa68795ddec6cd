//! Limits the memory of incomplete requests and unread responses, per connection and in total.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::limits::{LOGIN_FRAME_SIZE, STALL_TIMEOUT};

/// What a request counts for that waits although nobody has let it in.
const WAITING_SIZE: usize = 4 << 10;

/// A connection may always hold so much, whatever the others do.
const OWN_SIZE: usize = 256 << 10;

/// A connection that holds so much gets no more.
const CONNECTION_SIZE: usize = 128 << 20;

/// The same for all connections together.
const PORT_SIZE: usize = 512 << 20;

/// Bytes that one connection holds, and all.
#[derive(Clone, Debug, Default)]
pub(super) struct Memory {
    own: Arc<Own>,
    all: Arc<AtomicUsize>,
}

#[derive(Debug, Default)]
struct Own {
    size: AtomicUsize,
    /// Bytes that it has given back so far.
    freed: AtomicUsize,
    /// It has come to hold more than its own share.
    grown: Notify,
    /// Until it is known who the client is, it gets what a login takes.
    is_known: AtomicBool,
}

/// Counts until it is dropped.
#[derive(Debug)]
pub(super) struct Held(Memory, usize);

struct HeldBytes {
    bytes: Vec<u8>,
    _held: Held,
}

impl Memory {
    pub(super) fn of_new_connection(&self) -> Memory {
        Memory { own: Arc::default(), all: self.all.clone() }
    }

    pub(super) fn note_known(&self) {
        self.own.is_known.store(true, Relaxed);
    }

    pub(super) fn hold(&self, size: usize) -> Option<Held> {
        let (own, all) =
            (self.own.size.fetch_add(size, Relaxed), self.all.fetch_add(size, Relaxed));
        let fits = match self.own.is_known.load(Relaxed) {
            true => own + size <= OWN_SIZE || (own < CONNECTION_SIZE && all < PORT_SIZE),
            false => own + size <= LOGIN_FRAME_SIZE,
        };
        if fits && own + size > OWN_SIZE {
            self.own.grown.notify_one();
        }
        if !fits {
            self.own.size.fetch_sub(size, Relaxed);
            self.all.fetch_sub(size, Relaxed);
        }
        fits.then(|| Held(self.clone(), size))
    }

    /// Waits until the connection holds much and gets nowhere with it, while others find no space.
    pub(super) async fn stalled(&self) {
        loop {
            self.own.grown.notified().await;
            while self.own.size.load(Relaxed) > OWN_SIZE {
                let freed = self.own.freed.load(Relaxed);
                sleep(STALL_TIMEOUT).await;
                let is_moving = self.own.freed.load(Relaxed) - freed > OWN_SIZE;
                let is_large = self.own.size.load(Relaxed) > OWN_SIZE;
                if is_large && !is_moving && self.all.load(Relaxed) >= PORT_SIZE {
                    return;
                }
            }
        }
    }

    /// Counts a request that anybody may make.
    pub(super) fn hold_waiting(&self) -> Option<Held> {
        self.hold(WAITING_SIZE)
    }

    /// Counts the bytes until they are sent.
    pub(super) fn hold_bytes(&self, bytes: Vec<u8>) -> Option<Bytes> {
        Some(Bytes::from_owner(HeldBytes { _held: self.hold(bytes.len())?, bytes }))
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.own.size.fetch_sub(self.1, Relaxed);
        self.0.own.freed.fetch_add(self.1, Relaxed);
        self.0.all.fetch_sub(self.1, Relaxed);
    }
}

impl AsRef<[u8]> for HeldBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_connection_keeps_its_reserve_when_the_shared_budget_is_exhausted() {
        let port = Memory::default();
        let known = || Some(port.of_new_connection()).inspect(Memory::note_known).unwrap();
        let greedy: Vec<_> = (0..PORT_SIZE / CONNECTION_SIZE).map(|_| known()).collect();
        let hoard =
            |it: &Memory| it.hold(CONNECTION_SIZE).filter(|_| it.hold(1).is_none()).unwrap();
        let held: Vec<_> = greedy.iter().map(hoard).collect();
        let modest = known();
        assert!(modest.hold(OWN_SIZE).is_some() && modest.hold(OWN_SIZE + 1).is_none());
        drop(held);
        assert!(modest.hold(OWN_SIZE + 1).is_some() && greedy[0].hold(1).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn slow_reader_counts_as_stalled_only_while_the_shared_budget_is_exhausted() {
        let port = Memory::default();
        let known = || Some(port.of_new_connection()).inspect(Memory::note_known).unwrap();
        let stalls = async |it: &Memory| {
            tokio::time::timeout(10 * STALL_TIMEOUT, it.stalled()).await.is_ok()
        };
        let (first, second, modest) = (known(), known(), known());
        let _held = (first.hold(PORT_SIZE / 2), modest.hold(OWN_SIZE));
        assert!(!stalls(&first).await);
        let _more = second.hold(PORT_SIZE / 2);
        assert!(stalls(&second).await && !stalls(&modest).await);
    }

    #[test]
    fn an_unauthenticated_connection_holds_only_what_authentication_needs() {
        let anonymous = Memory::default().of_new_connection();
        let waiting: Vec<Held> = (0..1000).filter_map(|_| anonymous.hold_waiting()).collect();
        assert!(waiting.len() == 16 && anonymous.hold(1).is_none());
        anonymous.note_known();
        assert!(anonymous.hold(OWN_SIZE).is_some());
    }
}
