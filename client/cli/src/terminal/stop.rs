//! Termination signals for commands.

use synod_system::CommandGuard;

use super::output::complain;

/// Starts the guard that kills the user's commands if this process is killed.
pub(crate) fn command_guard() -> CommandGuard {
    CommandGuard::start().unwrap_or_else(|error| {
        complain(&format!(
            "warning: cannot run /bin/sh, so commands would outlive a killed synod: {error}"
        ));
        CommandGuard::default()
    })
}

/// Waits for SIGINT, SIGTERM or SIGHUP. From the first call on none ends the process by itself.
pub(crate) async fn asked() {
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        () = terminated() => {}
    }
}

#[cfg(unix)]
async fn terminated() {
    use tokio::signal::unix::{SignalKind, signal};
    match signal(SignalKind::terminate()) {
        Ok(mut terminate) => tokio::select! {
            _ = terminate.recv() => {}
            () = synod_client::hangup::received() => {}
        },
        // Without a handler the signal ends the process.
        Err(_) => std::future::pending().await,
    }
}

#[cfg(not(unix))]
async fn terminated() {
    std::future::pending().await
}
