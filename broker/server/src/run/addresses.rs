//! The addresses that a broker listens on and gives to other brokers. It waits for DNS names that
//! are late or stale.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use synod_cluster::config::{Config, HostPort};

use crate::http::{Health, Readiness};
use crate::limits::FORMATION_REPORT;
use crate::net::{plain, resolve};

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

/// Where a broker listens for other brokers, and where they are to connect.
#[derive(Debug)]
pub(super) struct PeerAddresses {
    pub(super) listen: HostPort,
    /// Port 0 stands for the port that is bound.
    advertise: HostPort,
}

impl PeerAddresses {
    /// Where the settings leave it open, takes the address from which `others` are reached.
    pub(super) async fn choose(config: &Config, others: &[HostPort], health: &Health) -> Self {
        let mut own = config.peer_listen.clone();
        let mut listen = local_address(&own, "peer_listen", health).await;
        let listed = config.own_voter().map(|it| it.address.clone());
        // Loopback is the built-in default, and what many systems resolve their own name to.
        let is_unintended = listen.is_loopback()
            && !config.chosen.contains(&"peer_listen")
            && config.peer_advertise.is_none()
            && !listed.as_ref().is_some_and(HostPort::is_loopback);
        let told = config.peer_advertise.clone().or(listed);
        if is_unintended {
            let routed = route_to(others, None, health).await;
            if let Some(routed) = routed.filter(|it| !it.is_loopback()) {
                own = routed.with_port(listen.port());
                listen = own.clone();
            }
        } else if listen.is_unspecified() && told.is_none() {
            let for_clients = config.advertise.clone();
            let others = if !config.joins() && for_clients.is_some() { &[] } else { others };
            own = route_to(others, listen.ip(), health).await.or(for_clients).unwrap_or(own);
        }
        PeerAddresses { listen, advertise: told.unwrap_or(own.with_port(0)) }
    }

    pub(super) fn advertised(&self, bound: SocketAddr) -> HostPort {
        match self.advertise.port() {
            0 => self.advertise.with_port(bound.port()),
            _ => self.advertise.clone(),
        }
    }
}

/// This machine's address on the route to any of `others`, other than loopback if possible; `None`
/// if there are no others. `wildcard` restricts the address family.
async fn route_to(
    others: &[HostPort],
    wildcard: Option<IpAddr>,
    health: &Health,
) -> Option<HostPort> {
    let first = others.first()?;
    let route = |target: SocketAddr| {
        let any = if target.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let socket = UdpSocket::bind((wildcard.unwrap_or(any), 0)).ok()?;
        // This only asks the routing table; nothing is sent.
        socket.connect(target).ok()?;
        Some(HostPort::from(plain(socket.local_addr().ok()?)))
    };
    let attempt = async || {
        let targets = join_all(others.iter().map(resolve)).await;
        let reason = match &targets[0] {
            Ok(_) => format!("no route to {first}"),
            Err(error) => error.to_string(),
        };
        let routes = targets.into_iter().flatten().flatten().filter_map(route);
        let waiting = || format!("waiting for the address of another broker: {reason}");
        routes.min_by_key(HostPort::is_loopback).ok_or_else(waiting)
    };
    Some(retry(health, attempt).await)
}
