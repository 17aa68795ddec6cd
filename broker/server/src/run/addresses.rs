//! The IP addresses that a broker listens on. It waits for DNS names that are late or stale.

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use synod_node::config::HostPort;

use crate::http::{Health, Readiness};
use crate::limits::FORMATION_REPORT;
use crate::net::resolve;

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Tries until it succeeds. Meanwhile the log and `/readyz` have the reason of the last failure.
pub(super) async fn retry<T>(
    health: &Health,
    mut attempt: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let mut warn_at = Instant::now();
    loop {
        let reason = match attempt().await {
            Ok(result) => return result,
            Err(reason) => reason,
        };
        if Instant::now() >= warn_at {
            warn_at = Instant::now() + FORMATION_REPORT;
            tracing::warn!("{reason}");
        }
        health.set(Readiness::Starting(reason));
        tokio::time::sleep(PAUSE).await;
    }
}

/// The address to bind for a setting. A DNS name has to lead to this machine first.
pub(super) async fn local_address(address: &HostPort, setting: &str, health: &Health) -> HostPort {
    if address.ip().is_some() {
        return address.clone();
    }
    let waiting = |reason| format!("waiting for DNS to listen on {address} ({setting}): {reason}");
    retry(health, async || {
        let found = resolve(address).await.map_err(|error| waiting(error.to_string()))?;
        let local = found.iter().find(|it| UdpSocket::bind((it.ip(), 0)).is_ok());
        let foreign = || waiting(format!("{} is not an address of this machine", found[0].ip()));
        local.map(|it| HostPort::from(*it)).ok_or_else(foreign)
    })
    .await
}
