//! Polling a future only after its own wake-up.
//!
//! A task polls all branches of a `select!` whenever one of them wakes it. For a timer, a watch
//! channel or a cancellation token, each such poll takes a lock or replaces a waker, and this would
//! happen for every message.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use tokio_util::sync::CancellationToken;

/// Awaits a future that is rarely ready, in a task that is often woken. It allocates when it is
/// first polled, so it should outlive the iterations of the task's loop.
pub(crate) async fn on_wake<T>(future: impl Future<Output = T>) -> T {
    let (mut future, mut current) = (pin!(future), None::<Arc<Flag>>);
    poll_fn(|context| {
        current.take_if(|it| !it.task.will_wake(context.waker()));
        let flag = current.get_or_insert_with(|| {
            Arc::new(Flag { is_woken: AtomicBool::new(true), task: context.waker().clone() })
        });
        if !flag.is_woken.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        future.as_mut().poll(&mut Context::from_waker(&flag.clone().into()))
    })
    .await
}

/// [`CancellationToken::run_until_cancelled`] for a future that is often woken.
pub(crate) async fn until_cancelled<T>(
    token: &CancellationToken,
    future: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        output = future, if !token.is_cancelled() => Some(output),
        () = on_wake(token.cancelled()) => None,
    }
}

struct Flag {
    is_woken: AtomicBool,
    task: Waker,
}

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.is_woken.swap(true, Ordering::AcqRel);
        self.task.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn other_wake_ups_of_the_task_do_not_poll_the_future() {
        let ((sender, mut receiver), polls) = (oneshot::channel(), Cell::new(0));
        let counted = poll_fn(|context| {
            polls.set(polls.get() + 1);
            receiver.poll_unpin(context)
        });
        let busy = async {
            for _ in 0..10 {
                tokio::task::yield_now().await;
            }
            sender.send(7)
        };
        assert_eq!(tokio::join!(on_wake(counted), busy), (Ok(7), Ok(())));
        assert_eq!(polls.get(), 2);
    }

    #[test]
    fn only_the_task_that_polled_last_is_woken() {
        let (sender, receiver) = oneshot::channel();
        let mut future = pin!(on_wake(receiver));
        let tasks = [(); 2].map(|()| {
            let task = Arc::new(Flag { is_woken: false.into(), task: Waker::noop().clone() });
            let waker = task.clone().into();
            assert!(future.poll_unpin(&mut Context::from_waker(&waker)).is_pending());
            task
        });
        assert_eq!(sender.send(()), Ok(()));
        assert_eq!(tasks.map(|it| it.is_woken.load(Ordering::Acquire)), [false, true]);
    }
}
