//! Decides when clients are [redirected](crate::redirects): while the cluster may be working
//! without this broker.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::join_all;
use synod_cluster::config::HostPort;
use synod_cluster::metadata::BrokerId;
use synod_cluster::metadata::record::Listener;
use synod_paxos::NodeId;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::broker::Broker;
use crate::health::watchdog::CHECK_INTERVAL;
use crate::limits::GONE_AFTER;
use crate::net::resolve;

/// Consecutive checks that must agree. After a pause of the process, heartbeats resume sooner.
const CHECK_COUNT: u32 = 3;

pub(super) async fn redirect_clients(broker: Arc<Broker>) {
    let (redirects, connections) = (broker.redirects(), broker.open_connections());
    let mut count = 0u32;
    loop {
        sleep(CHECK_INTERVAL).await;
        let is_isolated = misses_metadata(&broker) || may_be_cut_off(&broker).await;
        count = if is_isolated { count.saturating_add(1) } else { 0 };
        if count < CHECK_COUNT {
            redirects.clear();
            continue;
        }
        let now = Instant::now();
        redirects.update(connections.page(0, usize::MAX).iter().map(|it| &**it), now);
        connections.shut_down(|client| redirects.must_close(client, now));
        if count == CHECK_COUNT {
            tracing::warn!(
                "this broker cannot follow the cluster's metadata; disconnecting producers and \
                 consumers that make no progress, so that they try other brokers"
            );
        }
    }
}

/// Whether this broker has lost its leaderships, and may not have learned who has them now.
fn misses_metadata(broker: &Broker) -> bool {
    let since = Instant::now().checked_sub(GONE_AFTER);
    let is_lost = since.is_some_and(|it| broker.was_reported_lost_since(it));
    let is_full = broker.watchdog().status().is_full;
    (is_lost || is_full) && broker.image().end() < broker.isr_reports().newest_end()
}

/// Whether this broker hears no majority, although the other voters could form one.
async fn may_be_cut_off(broker: &Broker) -> bool {
    // A disk stall that all brokers share can stop their heartbeats too.
    if broker.majority_lost().is_none() || broker.watchdog().longest_wait().time > GONE_AFTER / 2 {
        return false;
    }
    let membership = broker.membership();
    let others = membership.voters.iter().filter(|id| **id != broker.id());
    let exited = join_all(others.map(|id| timeout(CHECK_INTERVAL, has_exited(broker, *id)))).await;
    2 * exited.iter().filter(|it| **it != Ok(Some(true))).count() > membership.voters.len()
}

/// Whether both the peer port and the client port of a broker refuse connections. A firewall or a
/// proxy between the brokers explains only the first.
async fn has_exited(broker: &Broker, id: BrokerId) -> Option<bool> {
    broker.presences().borrow().get(&NodeId(id.0))?.departed()?;
    let endpoint = broker.image().broker(id)?.endpoint(Listener::Kafka)?.clone();
    let peer: HostPort = broker.membership().member(id)?.address.parse().ok()?;
    let address = endpoint
        .host
        .map_or(peer.with_port(endpoint.port), |host| HostPort::new(host, endpoint.port));
    let addresses = resolve(&address).await.ok()?;
    Some(TcpStream::connect(&addresses[..]).await.err()?.kind() == ErrorKind::ConnectionRefused)
}
