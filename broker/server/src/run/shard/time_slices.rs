//! Keeps thousands of busy client connections from starving the other tasks of their thread.
//!
//! The runtime polls ready tasks in order, so the shard and its peer links would wait for all of
//! them. Instead, the connections pause together whenever they have used up a time slice.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::task::yield_now;

/// Shared by the client connections of one thread.
#[derive(Debug)]
pub(super) struct TimeSlices {
    length: Duration,
    used: Cell<Duration>,
    /// The connections that wait for the next slice, in order.
    paused: RefCell<Vec<Waker>>,
    used_up: Notify,
}

impl TimeSlices {
    pub(super) fn new(length: Duration) -> Rc<TimeSlices> {
        Rc::new(TimeSlices {
            length,
            used: Cell::default(),
            paused: RefCell::default(),
            used_up: Notify::new(),
        })
    }

    /// Begins each new slice after the thread's other tasks have run. Never returns.
    pub(super) async fn renew(self: Rc<Self>) {
        loop {
            self.used_up.notified().await;
            yield_now().await;
            self.used.set(Duration::ZERO);
            self.paused.borrow_mut().drain(..).for_each(Waker::wake);
        }
    }

    /// Runs a connection within the slices.
    pub(super) async fn run(self: Rc<Self>, connection: impl Future<Output = ()>) {
        let mut connection = pin!(connection);
        poll_fn(|context| {
            if self.is_used_up() {
                self.paused.borrow_mut().push(context.waker().clone());
                return Poll::Pending;
            }
            let began = Instant::now();
            let polled = connection.as_mut().poll(context);
            self.used.set(self.used.get() + began.elapsed());
            if self.is_used_up() {
                self.used_up.notify_one();
            }
            polled
        })
        .await
    }

    /// Waits behind the paused connections, until a slice has time left.
    pub(super) async fn wait_for_time(self: &Rc<Self>) {
        self.clone().run(async {}).await;
    }

    fn is_used_up(&self) -> bool {
        self.used.get() >= self.length
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::task::LocalSet;

    use super::*;

    #[tokio::test]
    async fn other_task_waits_for_one_slice_and_connections_keep_their_order() {
        let slices = TimeSlices::new(Duration::from_secs(1));
        let served = Rc::new(RefCell::new(Vec::new()));
        let tasks = LocalSet::new();
        tasks.spawn_local(slices.clone().renew());
        let connections = Vec::from_iter((0..200).map(|number| {
            let own = slices.clone();
            let served = served.clone();
            tasks.spawn_local(slices.clone().run(async move {
                own.used.set(own.length);
                served.borrow_mut().push(number);
            }))
        }));
        let seen = served.clone();
        let shard = tasks.spawn_local(async move { seen.borrow().len() });
        assert_eq!(tasks.run_until(shard).await.unwrap(), 1);
        tasks.run_until(join_all(connections)).await;
        assert_eq!(served.take(), Vec::from_iter(0..200));
    }
}
