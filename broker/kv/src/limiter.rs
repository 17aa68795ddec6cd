//! A semaphore for code that cannot wait: work starts in order as permits come back.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_cluster::reply::Reply;

#[derive(Clone)]
pub(super) struct Limiter(Arc<Mutex<State>>);

struct State {
    free: usize,
    /// With their deadlines.
    waiting: VecDeque<(u64, Reply<Permit>)>,
    /// A thread is handing out permits. Work that ends at once must not recurse into that.
    is_granting: bool,
}

/// Is given back when it is dropped.
pub(super) struct Permit(Limiter);

impl Limiter {
    pub(super) fn new(permits: usize) -> Limiter {
        let state = State { free: permits, waiting: VecDeque::new(), is_granting: false };
        Limiter(Arc::new(Mutex::new(state)))
    }

    /// Sends a permit to `start`, now or later. Drops the work that is past its deadline, so the
    /// queue is bounded even if no permit comes back.
    pub(super) fn acquire(&self, now_ms: u64, timeout_ms: u64, start: Reply<Permit>) {
        let mut state = self.state();
        let expired_count = state.waiting.iter().take_while(|it| it.0 < now_ms).count();
        let expired: Vec<_> = state.waiting.drain(..expired_count).collect();
        state.waiting.push_back((now_ms + timeout_ms, start));
        self.grant(state);
        drop(expired);
    }

    fn grant<'a>(&'a self, mut state: MutexGuard<'a, State>) {
        if std::mem::replace(&mut state.is_granting, true) {
            return;
        }
        while state.free > 0
            && let Some((_, start)) = state.waiting.pop_front()
        {
            state.free -= 1;
            drop(state);
            start.send(Permit(self.clone()));
            state = self.state();
        }
        state.is_granting = false;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.free += 1;
        self.0.grant(state);
    }
}

impl fmt::Debug for Limiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Limiter")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::TryRecvError;

    use super::*;

    #[test]
    fn permits_go_out_in_order_and_expired_work_is_dropped() {
        let limiter = Limiter::new(1);
        let [first, expired, second, third] = [0, 0, 5, 11].map(|now_ms| {
            let (start, permit) = Reply::channel();
            limiter.acquire(now_ms, 10, start);
            permit
        });
        assert!(matches!(expired.try_recv(), Err(TryRecvError::Disconnected)));
        assert!(matches!(second.try_recv(), Err(TryRecvError::Empty)));
        (0..100_000).for_each(|_| limiter.acquire(11, 10, Reply::new(drop)));
        drop(first.try_recv().unwrap());
        assert!(matches!(third.try_recv(), Err(TryRecvError::Empty)));
        drop(second.try_recv().unwrap());
        drop(third.try_recv().unwrap());
        assert_eq!(limiter.state().free, 1);
    }
}
