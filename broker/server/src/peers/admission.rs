//! Admits a broker with an empty data directory to a running cluster. It sends a request to any
//! broker, which forwards it to the controller, and receives the membership that includes it.

use std::io;
use std::net::IpAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_cluster::config::{HostPort, Seed};
use synod_cluster::controller::request::Admit;
use synod_cluster::metadata::Membership;
use synod_log::DataDir;
use synod_log::identity::{ClusterId, DirectoryId};

use super::channel::Channel;
use super::dial::{DialError, ask, probe};
use super::frame::{FrameDecoder, Kind, encode_head};
use super::hello::{Hello, Introduction, decode};
use super::registry::PeerRegistry;
use crate::handles::controller::ControllerHandle;
use crate::limits::DIAL_BACK_TIMEOUT;

/// The cluster's id and its membership, or why there is no admission now.
#[derive(Serialize, Deserialize)]
struct Admission(Result<([u8; 16], String), String>);

impl Admission {
    fn encode(&self) -> io::Result<Bytes> {
        encode_head(Kind::Admission, 0, |head| postcard::to_extend(self, head))
            .map_err(io::Error::other)
    }
}

/// Asks one broker, once.
///
/// # Errors
/// Why this directory is not admitted now, for its operator.
pub(super) async fn apply(
    registry: &PeerRegistry,
    seed: &Seed,
    only_replaces: bool,
) -> Result<(ClusterId, Membership), String> {
    let mut hello = registry.hello(seed.node_id.unwrap_or(0), Channel::Join { only_replaces });
    hello.from.voters = format!("@{}", registry.address);
    let asked = ask(&seed.address, &hello, &registry.security, FrameDecoder::for_admission()).await;
    let (_, frame) = asked.map_err(|error| match error {
        DialError::Frame(_) => format!(
            "{error}; check that this is a broker's peer port (9192 by default) and that peers.tls \
             matches"
        ),
        DialError::Io(it) if it.kind() == io::ErrorKind::ConnectionRefused => {
            format!(
                "{it}; check that the broker is running and that other machines can reach its \
                 peer_listen"
            )
        }
        _ => error.to_string(),
    })?;
    let Admission(outcome) =
        decode(&frame, Kind::Admission).map_err(|_| "it runs an older release")?;
    let (cluster, membership) = outcome?;
    Ok((
        ClusterId(cluster),
        Membership::decode(membership.as_bytes()).ok_or("it sent an invalid cluster membership")?,
    ))
}

/// The answer to whoever asks this broker.
pub(super) async fn answer(
    registry: &PeerRegistry,
    (hello, remote): (&Hello, IpAddr),
    controller: Option<&ControllerHandle>,
) -> io::Result<Bytes> {
    let from = &hello.from;
    let outcome = async {
        let (cluster, controller) =
            registry.own().cluster.zip(controller).ok_or("it is starting")?;
        let address = from.address().ok_or("no address was given")?;
        let only_replaces = hello.channel == Channel::Join { only_replaces: true };
        if !only_replaces {
            check_addresses(registry, from, &address, remote).await?;
        }
        let request = Admit {
            number: Some(from.node).filter(|node| *node != DataDir::UNNUMBERED),
            directory: DirectoryId(from.directory).to_string(),
            address: address.to_string(),
            only_replaces,
        };
        Ok((cluster, controller.admit(request).await.map_err(|it| it.message)?.encode()))
    };
    Admission(outcome.await).encode()
}

/// The response to a broker that asks without a certificate where one is needed.
pub(super) fn reject_unauthenticated(registry: &PeerRegistry, remote: IpAddr) -> io::Result<Bytes> {
    let remedy = "set peers.tls = require on all brokers, or, if only trusted hosts can reach the \
                  peer port, peers.allow_unauthenticated_join = true on the running ones";
    if registry.log_limiter.is_due(&format!("join from {remote}"), "") {
        tracing::warn!(
            %remote,
            "rejected a broker that asked to join without mTLS; to admit it, {remedy}"
        );
    }
    let reason = "it authenticates clients, and so admits new brokers only by mTLS";
    Admission(Err(format!("{reason}; {remedy}"))).encode()
}

/// Checks that both brokers can connect to each other, before the new one takes an id for ever.
async fn check_addresses(
    registry: &PeerRegistry,
    from: &Introduction,
    address: &HostPort,
    remote: IpAddr,
) -> Result<(), String> {
    let (directory, membership) =
        (DirectoryId(from.directory).to_string(), registry.contacts.membership());
    let admitted = membership.members.iter().find(|it| it.directory.as_ref() == Some(&directory));
    if admitted.is_some_and(|it| it.address == address.to_string()) {
        // It asks again because the response was lost.
        return Ok(());
    }
    if registry.address.is_loopback() && !remote.is_loopback() {
        return Err(format!(
            "it advertises {} to other brokers, which they cannot reach from other machines; set \
             its peer_advertise",
            registry.address
        ));
    }
    let dial = probe(address, registry.own(), from.node, &registry.security);
    let reason = match tokio::time::timeout(DIAL_BACK_TIMEOUT, dial).await {
        Ok(Ok(reply)) if reply.from.directory == from.directory => return Ok(()),
        Ok(Ok(_)) => "another broker responded at that address".to_owned(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "no response".to_owned(),
    };
    Err(format!(
        "it cannot reach this broker at {address} ({reason}); set peer_listen, and behind NAT \
         peer_advertise, to an address that the other brokers can reach"
    ))
}
