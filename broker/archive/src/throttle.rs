//! A limit on the bytes per second of one direction.

use std::cell::Cell;

#[derive(Debug, Default)]
pub(crate) struct Throttle {
    rate: Cell<u64>,
    /// When the admitted bytes are paid for, in microseconds.
    next_us: Cell<u64>,
}

impl Throttle {
    /// Counts a transfer, and returns when it may start. A new rate cancels the backlog.
    pub(crate) fn charge(&self, size: u64, rate: u64, now_ms: u64) -> u64 {
        if self.rate.get() != rate {
            self.rate.set(rate);
            self.next_us.set(0);
        }
        let due_us = self.next_us.get().max(now_ms * 1000);
        self.next_us.set(due_us.saturating_add(size.saturating_mul(1_000_000) / rate.max(1)));
        due_us / 1000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfer_waits_for_earlier_ones_at_the_same_rate() {
        let throttle = Throttle::default();
        for (size, rate, now_ms, due_ms) in [
            (500, 1000, 10, 10),
            (0, 1000, 20, 510),
            (500, 1000, 20, 510),
            (500, 1000, 5000, 5000),
            (1 << 30, u64::MAX, 5001, 5001),
            (1 << 30, u64::MAX, 5001, 5001),
        ] {
            assert_eq!(throttle.charge(size, rate, now_ms), due_ms);
        }
    }
}
