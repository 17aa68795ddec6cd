//! Bounds what unfinished requests and unread answers take, for each connection and for all.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;

/// A connection may always hold so much, whatever the others do.
const OWN_SIZE: usize = 256 << 10;

/// A connection that holds so much gets no more.
const CONNECTION_SIZE: usize = 128 << 20;

/// The same for all connections together.
const PORT_SIZE: usize = 512 << 20;

/// Bytes that one connection holds, and all.
#[derive(Clone, Debug, Default)]
pub(super) struct Memory {
    own: Arc<AtomicUsize>,
    all: Arc<AtomicUsize>,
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

    pub(super) fn hold(&self, size: usize) -> Option<Held> {
        let (own, all) = (self.own.fetch_add(size, Relaxed), self.all.fetch_add(size, Relaxed));
        let fits = own + size <= OWN_SIZE || (own < CONNECTION_SIZE && all < PORT_SIZE);
        Some(Held(self.clone(), size)).filter(|_| fits)
    }

    /// Counts the bytes until they are sent.
    pub(super) fn hold_bytes(&self, bytes: Vec<u8>) -> Option<Bytes> {
        Some(Bytes::from_owner(HeldBytes { _held: self.hold(bytes.len())?, bytes }))
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.own.fetch_sub(self.1, Relaxed);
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
    fn greedy_connections_leave_others_their_own_share() {
        let port = Memory::default();
        let greedy: Vec<_> =
            (0..PORT_SIZE / CONNECTION_SIZE).map(|_| port.of_new_connection()).collect();
        let hoard =
            |it: &Memory| it.hold(CONNECTION_SIZE).filter(|_| it.hold(1).is_none()).unwrap();
        let held: Vec<_> = greedy.iter().map(hoard).collect();
        let modest = port.of_new_connection();
        assert!(modest.hold(OWN_SIZE).is_some() && modest.hold(OWN_SIZE + 1).is_none());
        drop(held);
        assert!(modest.hold(OWN_SIZE + 1).is_some() && greedy[0].hold(1).is_some());
    }
}
