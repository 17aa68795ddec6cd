//! Makes large transfers yield to the other tasks on their thread.

use std::future::poll_fn;
use std::pin::pin;

use tokio::task::yield_now;

use crate::limits::TRANSFER_TURN_SIZE;

/// Counts the bytes that a connection has transferred since it last yielded. A socket that is
/// always ready would otherwise occupy its thread for the whole transfer.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    moved: usize,
}

impl Pace {
    /// Awaits `ready`. Resets the count if it has to wait, because other tasks then run.
    pub(crate) async fn wait<T>(&mut self, ready: impl Future<Output = T>) -> T {
        let mut ready = pin!(ready);
        poll_fn(|context| {
            let polled = ready.as_mut().poll(context);
            if polled.is_pending() {
                self.moved = 0;
            }
            polled
        })
        .await
    }

    /// Counts `size` bytes as read or written, and yields after [`TRANSFER_TURN_SIZE`] bytes.
    pub(crate) async fn moved(&mut self, size: usize) {
        self.moved += size;
        if self.moved >= TRANSFER_TURN_SIZE {
            self.moved = 0;
            yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_a_transfer_that_never_waits_has_to_yield() {
        let mut pace = Pace::default();
        let yields = |pace: &mut Pace| pace.moved(TRANSFER_TURN_SIZE / 2).now_or_never().is_none();
        for _ in 0..3 {
            assert!(pace.wait(pending::<()>()).now_or_never().is_none());
            assert!(!yields(&mut pace));
        }
        pace.wait(ready(())).await;
        assert!(yields(&mut pace));
    }
}
