//! Timeouts of admin requests to the controller.

use std::future::Future;
use std::time::Duration;

use futures_util::FutureExt;

use synod_cluster::metadata::{AdminError, AdminErrorKind};

/// Waits up to `timeout_ms` for the controller's response. The operation may still complete after a
/// timeout, so the error reports an unknown outcome.
///
/// With a zero or negative timeout, the request is submitted but not awaited, as in Kafka.
pub(super) async fn within<T>(
    timeout_ms: i32,
    work: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, AdminError> {
    let limit = u64::try_from(timeout_ms).ok().filter(|limit| *limit > 0);
    let done = match limit {
        Some(limit) => tokio::time::timeout(Duration::from_millis(limit), work).await.ok(),
        None => work.now_or_never(),
    };
    done.unwrap_or_else(|| {
        let message = format!("The request was not completed within {} ms.", timeout_ms.max(0));
        Err(AdminError::new(AdminErrorKind::OutcomeUnknown, message))
    })
}
