//! Closes a client's connection, which is the only way to report an error for `acks=0`.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Wake};

use futures_util::task::AtomicWaker;

/// Asks one connection to end, from any thread. While nobody asks, it costs the connection no lock.
#[derive(Debug, Default)]
pub(crate) struct HangUp {
    asked: AtomicBool,
    connection: AtomicWaker,
}

impl HangUp {
    pub(crate) fn ask(&self) {
        self.asked.store(true, Ordering::Release);
        self.connection.wake();
    }

    /// Waits until somebody asks. For one task alone.
    pub(crate) async fn asked(&self) {
        poll_fn(|cx| {
            self.connection.register(cx.waker());
            if self.asked.load(Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

impl Wake for HangUp {
    fn wake(self: Arc<Self>) {
        self.ask();
    }
}
