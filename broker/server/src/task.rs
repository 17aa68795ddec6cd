//! Spawns a detached task.

use futures_util::future::FutureExt;

/// Like [`tokio::spawn`], whose code is compiled again for each type of future. This boxes the
/// future, so that all callers share one copy, which shortens the build.
pub(crate) fn spawn(task: impl Future + Send + 'static) {
    tokio::spawn(task.map(drop).boxed());
}
