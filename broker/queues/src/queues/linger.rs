//! Fewer and larger deliveries for a busy queue without a backlog.
//!
//! Each delivery leads to an acknowledgement, and so to a sync on a majority. Fast workers would
//! take each batch as it arrives, and their syncs would slow the producers down.

/// After this many records within an interval, small deliveries wait for its end.
const BUSY_COUNT: u64 = 48;
const INTERVAL_MS: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct Linger {
    end_ms: u64,
    count: u64,
}

impl Linger {
    /// Until when a fetch that cannot be filled waits for more records.
    pub(super) fn until_ms(&self) -> u64 {
        if self.count >= BUSY_COUNT { self.end_ms } else { 0 }
    }

    pub(super) fn handle_delivered(&mut self, count: u64, now_ms: u64) {
        if now_ms >= self.end_ms {
            *self = Linger { end_ms: now_ms + INTERVAL_MS, count: 0 };
        }
        self.count += count;
    }
}
