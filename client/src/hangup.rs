//! SIGHUP as a request to stop, for the broker and the commands.

use tokio::signal::unix::{SignalKind, signal};

/// Handles SIGHUP from this call on; the future ends when it arrives. A process that inherited the
/// signal as ignored, as under `nohup`, goes on ignoring it.
pub fn received() -> impl Future<Output = ()> {
    // In case of doubt the signal keeps its inherited effect.
    let is_handled = synod_system::ignores_hangup() == Some(false);
    let hangup = is_handled.then(|| signal(SignalKind::hangup()).ok()).flatten();
    async move {
        match hangup {
            Some(mut hangup) => drop(hangup.recv().await),
            None => std::future::pending().await,
        }
    }
}
