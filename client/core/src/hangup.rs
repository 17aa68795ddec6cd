//! SIGHUP as a request to stop, for the broker and the commands.

use tokio::signal::unix::{SignalKind, signal};

/// Handles SIGHUP from this call on; the future ends when it arrives. A process that inherited the
/// signal as ignored, as under `nohup`, goes on ignoring it.
pub fn received() -> impl Future<Output = ()> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    // The lowest bit is signal 1. Without `/proc` the signal keeps its inherited effect.
    let is_handled = ignored.is_some_and(|mask| mask & 1 == 0);
    let hangup = is_handled.then(|| signal(SignalKind::hangup()).ok()).flatten();
    async move {
        match hangup {
            Some(mut hangup) => drop(hangup.recv().await),
            None => std::future::pending().await,
        }
    }
}
