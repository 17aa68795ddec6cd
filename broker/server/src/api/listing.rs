//! Responses that list many partitions are built off the shard's thread. That thread also serves
//! producers and followers, which a long listing there would delay.

use std::future::pending;
use std::panic::resume_unwind;

use tokio::task::spawn_blocking;

use crate::limits::INLINE_LISTING_COUNT;

/// Builds a response that lists about `count` topics or partitions.
pub(crate) async fn build<T: Send + 'static>(
    count: usize,
    list: impl FnOnce() -> T + Send + 'static,
) -> T {
    if count <= INLINE_LISTING_COUNT {
        return list();
    }
    match spawn_blocking(list).await.map_err(|error| error.try_into_panic()) {
        Ok(listed) => listed,
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_)) => pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::thread::current;

    use super::*;

    #[tokio::test]
    async fn only_long_listings_are_built_on_another_thread() {
        assert_eq!(build(INLINE_LISTING_COUNT, || current().id()).await, current().id());
        assert_ne!(build(INLINE_LISTING_COUNT + 1, || current().id()).await, current().id());
    }
}
