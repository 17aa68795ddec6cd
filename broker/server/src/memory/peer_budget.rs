//! The memory budget for messages received from peers and not yet processed.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::PEER_RECEIVED_SIZE;

/// How much of one connection may be in memory at once; beyond it the socket is not read.
#[derive(Clone, Debug)]
pub(crate) struct InboundBudget(Arc<Semaphore>);

/// The memory that received messages take; it is given back with the last clone, once they are
/// processed.
#[derive(Clone, Debug, Default)]
pub(crate) struct InboundShare {
    _permit: Option<Arc<OwnedSemaphorePermit>>,
}

impl InboundBudget {
    pub(crate) fn new() -> InboundBudget {
        InboundBudget(Arc::new(Semaphore::new(PEER_RECEIVED_SIZE as usize)))
    }

    /// Waits until the budget has `size` bytes free. What is larger than all there is takes all of
    /// it.
    pub(crate) async fn take(&self, size: usize) -> InboundShare {
        let size = u32::try_from(size).unwrap_or(u32::MAX).min(PEER_RECEIVED_SIZE);
        let permit = self.0.clone().acquire_many_owned(size).await.ok();
        InboundShare { _permit: permit.map(Arc::new) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn exhausted_budget_blocks_until_a_share_is_dropped() {
        let budget = InboundBudget::new();
        let all = budget.take(usize::MAX).await;
        assert!(budget.take(1).now_or_never().is_none());
        drop(all);
        let some = budget.take(PEER_RECEIVED_SIZE as usize - 1).await;
        assert!(budget.take(2).now_or_never().is_none());
        assert!(budget.take(1).now_or_never().is_some());
        drop(some);
        assert!(budget.take(2).now_or_never().is_some());
    }
}
