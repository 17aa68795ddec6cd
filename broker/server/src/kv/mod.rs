//! The port for etcd's clients: gRPC and its JSON gateway.
//!
//! `connection` accepts clients, `routes` hands each request to its method, `exchange` reads and
//! writes either encoding. Most methods are one request to the store's leader.

mod access;
mod connection;
mod exchange;
mod large_range;
mod locks;
mod members;
mod memory;
mod probes;
mod routes;
mod watching;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use synod_cluster::metadata::AdminErrorKind;
use synod_etcd::Error;
use synod_kv::{Answer, Ask, KV_TOPIC};
use tokio::net::TcpListener;
use tokio::spawn;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::memory::Memory;
use self::watching::Feed;
use crate::api::topics::internal_topics::create;
use crate::broker::Broker;
use crate::connection_slots::ConnectionSlots;
use crate::context::Context;
use crate::http_port::HttpPort;
use crate::kv_leader;
use crate::metrics::http_ports::PortKind;
use crate::metrics::kv::PortMetrics;
use crate::security::Listener;

/// Pause before the broker tries something of its own again.
const PAUSE: Duration = Duration::from_millis(500);

/// What the connections of the port share.
#[derive(Debug)]
pub(crate) struct Port {
    broker: Arc<Broker>,
    listener: Arc<Listener>,
    feed: Feed,
    memory: Memory,
    /// When a failed request was last logged.
    failure_logged: Mutex<Option<Instant>>,
    http: HttpPort,
    stop: CancellationToken,
}

impl Port {
    pub(crate) fn new(
        broker: Arc<Broker>,
        listener: Arc<Listener>,
        stop: CancellationToken,
    ) -> Port {
        let (feed, memory, failure_logged) = Default::default();
        let metrics = broker.metrics().clone();
        let http = HttpPort::new(PortKind::Kv, metrics, stop.clone(), connection::END_TIMEOUT);
        Port { broker, listener, feed, memory, failure_logged, http, stop }
    }

    /// Serves until it is stopped.
    pub(crate) async fn serve(self, socket: TcpListener, slots: ConnectionSlots) {
        let port = Arc::new(self);
        port.metrics().watches.set(0);
        spawn(create_log(port.broker.clone()));
        spawn(watching::feed(port.clone()));
        connection::accept(port, socket, slots).await;
    }

    async fn ask<R>(&self, ask: impl Into<Ask>) -> Result<R, Error>
    where
        Option<R>: From<Answer>,
    {
        kv_leader::ask(&self.broker, ask).await
    }

    /// Reads, however long the store is without a leader.
    async fn read_with_retries<R>(&self, ask: impl Into<Ask> + Clone) -> Result<R, Error>
    where
        Option<R>: From<Answer>,
    {
        loop {
            match self.ask(ask.clone()).await {
                Err(error) if ask.clone().into().may_repeat(&error) => {}
                result => return result,
            }
        }
    }

    fn metrics(&self) -> &PortMetrics {
        self.broker.metrics().kv.port()
    }
}

/// The first broker with this port creates the store, once there are brokers for all its replicas.
async fn create_log(broker: Arc<Broker>) {
    let address = broker.kafka_address();
    let context = Context::new(broker, None, address, address);
    let mut logged = None;
    while context.image().topic(KV_TOPIC).is_none() {
        if let Err(error) = create(&context, KV_TOPIC).await
            && logged.replace(error.kind) != Some(error.kind)
        {
            use AdminErrorKind::{Busy, InvalidReplicationFactor, NotController, OutcomeUnknown};
            match error.kind {
                Busy | InvalidReplicationFactor | NotController | OutcomeUnknown => {
                    tracing::info!(
                        reason = %error,
                        "the KV store is waiting for more brokers to start"
                    );
                }
                _ => tracing::warn!(%error, "cannot create the topic {KV_TOPIC}; retrying"),
            }
        }
        sleep(PAUSE).await;
    }
}
