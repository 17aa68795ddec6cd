//! A temporary limit on the bytes per second of a disk or a link.

use crate::agenda::{Micros, SECOND};

/// Transfers pass in order. The default has no limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Bandwidth {
    rate: u64,
    until: Micros,
    /// When the transfers so far have passed.
    free_at: Micros,
}

impl Bandwidth {
    pub(crate) fn limit(&mut self, rate: u64, until: Micros) {
        self.rate = rate;
        self.until = until;
    }

    pub(crate) fn is_limited(&self, now: Micros) -> bool {
        now < self.until
    }

    /// When a transfer that begins now has passed.
    pub(crate) fn pass(&mut self, size: u64, now: Micros) -> Micros {
        if !self.is_limited(now) {
            return now;
        }
        self.free_at = (self.free_at.max(now) + size * SECOND / self.rate).min(self.until);
        self.free_at
    }
}
