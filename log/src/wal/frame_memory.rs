//! Counting the memory of frames. A frame stays in memory until all of its batches are written to
//! their segments.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

/// The memory of one WAL's frames.
#[derive(Debug)]
pub(super) struct FrameMemory {
    used: Arc<AtomicUsize>,
    limit: usize,
}

struct Counted {
    bytes: Vec<u8>,
    used: Arc<AtomicUsize>,
}

impl FrameMemory {
    pub(super) fn new(limit: usize) -> FrameMemory {
        FrameMemory { used: Arc::default(), limit }
    }

    /// Counts a frame until its last slice is dropped, on any thread.
    pub(super) fn count(&self, bytes: Vec<u8>) -> Bytes {
        self.used.fetch_add(bytes.capacity(), Ordering::Relaxed);
        Bytes::from_owner(Counted { bytes, used: self.used.clone() })
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.used.load(Ordering::Relaxed) > self.limit
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.used.fetch_sub(self.bytes.capacity(), Ordering::Relaxed);
    }
}
