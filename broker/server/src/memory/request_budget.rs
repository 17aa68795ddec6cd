//! The global budget for bytes of requests held in memory.

use std::sync::Arc;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::admission::Ticket;
use crate::limits::FREE_FRAME_SIZE;

/// Part of the budget that is kept for small requests: an eighth.
const RESERVE_DIVISOR: usize = 8;

/// Bytes of client requests that may be in memory at once, over all connections.
///
/// A connection that cannot get its share waits and is not read meanwhile, so pressure reaches the
/// client through TCP instead of through this process's memory.
#[derive(Debug)]
pub struct Budget {
    free: Arc<Semaphore>,
    /// Where small requests find space while large ones hold all the rest, or wait for it.
    reserve: Arc<Semaphore>,
    free_size: usize,
    reserve_size: usize,
    /// Held once more by each request that waits for a share.
    waiting: Arc<()>,
    /// One more waits.
    asked: Notify,
}

/// A share of the [`Budget`], given back on drop.
#[derive(Debug)]
pub struct BudgetShare {
    _permit: OwnedSemaphorePermit,
    /// That of a produce request, once it is admitted.
    pub(crate) admitted: Option<Box<Ticket>>,
}

impl Budget {
    /// A budget of `total` bytes.
    pub fn new(total: usize) -> Budget {
        let total = total.min(Semaphore::MAX_PERMITS).min(u32::MAX as usize);
        let reserve_size = total / RESERVE_DIVISOR;
        let free_size = total - reserve_size;
        Budget {
            free: Arc::new(Semaphore::new(free_size)),
            reserve: Arc::new(Semaphore::new(reserve_size)),
            free_size,
            reserve_size,
            waiting: Arc::default(),
            asked: Notify::new(),
        }
    }

    /// Waits for `size` bytes; a size beyond what one request may have takes all of that.
    pub async fn take(&self, size: usize) -> BudgetShare {
        let share = u32::try_from(size.min(self.free_size)).unwrap_or(u32::MAX);
        if let Ok(permit) = self.free.clone().try_acquire_many_owned(share) {
            return BudgetShare { _permit: permit, admitted: None };
        }
        let is_small = size <= FREE_FRAME_SIZE.min(self.reserve_size);
        let pool = if is_small { &self.reserve } else { &self.free };
        let _waiting = self.waiting.clone();
        self.asked.notify_waiters();
        match pool.clone().acquire_many_owned(share).await {
            Ok(permit) => BudgetShare { _permit: permit, admitted: None },
            Err(_) => unreachable!("the budget's semaphores are never closed"),
        }
    }

    /// Waits until some request waits for its share.
    pub(crate) async fn wanted(&self) {
        loop {
            let asked = self.asked.notified();
            if Arc::strong_count(&self.waiting) > 1 {
                return;
            }
            asked.await;
        }
    }

    /// Bytes held at this moment.
    pub(crate) fn used(&self) -> usize {
        self.total() - self.free.available_permits() - self.reserve.available_permits()
    }

    /// Bytes in all.
    pub(crate) fn total(&self) -> usize {
        self.free_size + self.reserve_size
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_share_is_held_until_dropped_and_the_next_waits() {
        let budget = Budget::new(100);
        let first = budget.take(60).now_or_never().expect("free");
        assert_eq!(budget.used(), 60);
        let mut wanted = Box::pin(budget.wanted());
        assert!(wanted.as_mut().now_or_never().is_none());
        let mut second = Box::pin(budget.take(41));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(wanted.now_or_never().is_some());
        drop(first);
        drop(second.now_or_never().expect("its turn"));
        assert!(budget.wanted().now_or_never().is_none());
        let all = budget.take(1 << 40).now_or_never().expect("an oversized request takes all");
        assert_eq!(budget.used(), 88);
        drop(all);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn small_requests_use_the_reserve_while_large_ones_wait() {
        let budget = Budget::new(100);
        let _all = budget.take(88).now_or_never().expect("free");
        let mut large = Box::pin(budget.take(50));
        assert!(large.as_mut().now_or_never().is_none());
        let small = [(); 3].map(|()| budget.take(4).now_or_never().expect("space in the reserve"));
        assert_eq!(budget.used(), 100);
        assert!(budget.take(1).now_or_never().is_none(), "the reserve has an end, too");
        drop(small);
        assert!(budget.take(12).now_or_never().is_some());
    }
}
