//! Large transfers take turns with all else on their thread.

use std::future::poll_fn;
use std::pin::pin;

use tokio::task::yield_now;

use crate::limits::TRANSFER_TURN_SIZE;

/// How much a connection has moved since others had their turn. A socket that always has more, or
/// always takes more, would keep its thread for as long as the whole transfer takes.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    moved: usize,
}

impl Pace {
    /// Awaits `ready`. If that has to wait, others have had their turn.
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

    /// Notes that so many bytes were read or written; lets others have their turn if it is due.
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
