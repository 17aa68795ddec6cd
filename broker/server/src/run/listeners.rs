//! The broker's listening sockets and advertised endpoints.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use futures_util::future::OptionFuture;
use synod_cluster::config::{Config, HostPort, ListenerConfig};
use synod_cluster::metadata::record::{Endpoint, Listener};

use super::ServeError;
use super::addresses::local_address;
use crate::http::{Health, HttpServer};
use crate::metrics::Metrics;
use crate::peers::Peers;
use crate::security::{self, HttpSecurity};

/// The sockets for clients and for other brokers.
#[derive(Debug)]
pub(super) struct Listeners {
    /// Never empty.
    pub(super) kafka: Vec<Bound>,
    /// For etcd's clients.
    pub(super) kv: Option<Bound>,
    pub(super) sqs: Option<Bound>,
    pub(super) registry: Option<Bound>,
    pub(super) peer: TcpListener,
    pub(super) peer_address: SocketAddr,
}

#[derive(Debug)]
pub(super) struct ServicePorts {
    pub(super) kv: Option<Bound>,
    pub(super) sqs: Option<Bound>,
    pub(super) registry: Option<Bound>,
}

impl ServicePorts {
    pub(super) fn all(&self) -> impl Iterator<Item = &Bound> {
        [&self.kv, &self.sqs, &self.registry].into_iter().flatten()
    }
}

/// The socket of one listener for clients.
#[derive(Clone, Debug)]
pub(super) struct Bound {
    pub(super) listener: Arc<security::Listener>,
    pub(super) address: SocketAddr,
    socket: Arc<TcpListener>,
}

impl Bound {
    /// The socket, for this runtime.
    pub(super) fn socket(&self) -> io::Result<tokio::net::TcpListener> {
        tokio::net::TcpListener::from_std(self.socket.try_clone()?)
    }
}

impl Listeners {
    pub(super) async fn bind(
        config: &Config,
        listeners: Vec<Arc<security::Listener>>,
        [kv, sqs, registry]: [Option<Arc<security::Listener>>; 3],
        peer_listen: &HostPort,
        health: &Health,
    ) -> Result<Listeners, ServeError> {
        let setting = if config.listeners.is_empty() { "listen" } else { "listeners" };
        let bound = async |listener: Arc<security::Listener>, setting| {
            let address = local_address(&listener.config.address, setting, health).await;
            let (socket, address) = bind(&address, setting)?;
            Ok::<_, ServeError>(Bound { listener, address, socket: Arc::new(socket) })
        };
        let mut kafka = Vec::new();
        for listener in listeners {
            kafka.push(bound(listener, setting).await?);
        }
        let kv = OptionFuture::from(kv.map(|it| bound(it, "kv_listen"))).await.transpose()?;
        let sqs = OptionFuture::from(sqs.map(|it| bound(it, "sqs_listen"))).await.transpose()?;
        let registry = OptionFuture::from(registry.map(|port| bound(port, "registry_listen")));
        let registry = registry.await.transpose()?;
        let (peer, peer_address) = bind(peer_listen, "peer_listen")?;
        Ok(Listeners { kafka, kv, sqs, registry, peer, peer_address })
    }

    /// The ports of the services beside Kafka's protocol.
    pub(super) fn services(&self) -> ServicePorts {
        ServicePorts { kv: self.kv.clone(), sqs: self.sqs.clone(), registry: self.registry.clone() }
    }
}

fn bind(
    address: &HostPort,
    setting: &'static str,
) -> Result<(TcpListener, SocketAddr), ServeError> {
    let failed = |source| ServeError::Listen { address: address.to_string(), setting, source };
    let listener = TcpListener::bind((address.host(), address.port())).map_err(failed)?;
    // All clients of a broker that has died come at once. The system's own limit caps this.
    rustix::net::listen(&listener, i32::MAX).map_err(|error| failed(error.into()))?;
    listener.set_nonblocking(true).map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound))
}

pub(super) async fn start_http(
    config: &Config,
    metrics: &Arc<Metrics>,
    health: &Health,
    security: HttpSecurity,
) -> Result<HttpServer, ServeError> {
    let setting = "http_listen";
    let address = local_address(&config.http_listen, setting, health).await;
    HttpServer::start_with(&address, metrics.clone(), health.clone(), security).map_err(|source| {
        ServeError::Listen { address: config.http_listen.to_string(), setting, source }
    })
}

/// Where the broker says that it can be reached.
pub(super) fn endpoints(
    config: &Config,
    peers: &Peers,
    listeners: &Listeners,
    http: SocketAddr,
) -> Vec<Endpoint> {
    let is_local =
        |it: &Bound| it.address.ip().is_loopback() && it.listener.config.advertise.is_none();
    let has_remote_peers = peers.membership().members.len() > 1 && !peers.address().is_loopback();
    if has_remote_peers && !config.start_drained && listeners.kafka.iter().all(is_local) {
        tracing::warn!(
            "this broker listens for clients only on loopback, so clients on other machines \
             cannot use the partitions that it leads; set --listen, for example to 0.0.0.0:9092"
        );
    }
    let kafka = listeners.kafka.iter().map(|bound| {
        let ListenerConfig { name, advertise, .. } = &bound.listener.config;
        Endpoint {
            listener: Listener::Kafka,
            name: (name != ListenerConfig::PLAINTEXT).then(|| name.clone()),
            host: kafka_host(peers, advertise.as_ref(), bound.address),
            port: advertise.as_ref().map_or(bound.address.port(), HostPort::port),
        }
    });
    let of = |listener, address: SocketAddr| Endpoint {
        listener,
        name: None,
        host: Some(address.ip().to_canonical().to_string()),
        port: address.port(),
    };
    let kv = listeners.kv.iter().map(|bound| {
        let ListenerConfig { advertise, protocol, .. } = &bound.listener.config;
        let host = kafka_host(peers, advertise.as_ref(), bound.address);
        let port = advertise.as_ref().map_or(bound.address.port(), HostPort::port);
        Endpoint::of_kv(protocol.has_tls(), host, port)
    });
    kafka
        .chain([of(Listener::Peer, listeners.peer_address), of(Listener::Http, http)])
        .chain(kv)
        .collect()
}

/// The host that clients are told; `None`: the one that each connected to. In a cluster clients
/// connect to one broker and are led to others, so there is always one; a broker that listens
/// everywhere is reached where the other brokers reach it.
fn kafka_host(peers: &Peers, advertise: Option<&HostPort>, bound: SocketAddr) -> Option<String> {
    match advertise {
        Some(address) => Some(address.host().to_owned()),
        None if peers.membership().members.len() == 1 => None,
        None if bound.ip().is_unspecified() => Some(peers.address().host().to_owned()),
        None => Some(bound.ip().to_canonical().to_string()),
    }
}
