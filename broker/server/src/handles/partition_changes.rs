//! Waiting for partitions to change.

use std::sync::Arc;
use std::task::Wake;

use tokio::sync::Notify;

/// Tells one task of changes; those before it waits are not missed.
#[derive(Debug, Default)]
pub(crate) struct News(Notify);

impl News {
    /// Waits for the next change.
    pub(crate) async fn notified(&self) {
        self.0.notified().await;
    }
}

impl Wake for News {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.notify_one();
    }
}
