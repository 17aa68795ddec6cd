//! Queues for clients that do not speak Kafka's protocol: the HTTP API and the SQS API.
//!
//! A [`Session`] acts for one user, with that user's ACLs and quotas. Nothing in it outlives a
//! request: locks are kept by the partitions' leaders, so a client may use any broker for each.

mod admin;
mod appender;
mod ids;
mod moves;
mod port;
mod receive;
mod schemas;
mod send;
mod session;
mod watch;

use std::sync::Arc;
use std::time::Duration;

pub use admin::{Counts, QueueInfo};
pub use port::{Client, Request, Service};
pub use session::Session;
use session::{Interface, Shared};
pub use synod_cluster::metadata::queue::{MoveStatus, MoveTask, QueueImage};
use synod_wire::jobs::JobsOf;

use super::maintenance;
use crate::broker::Broker;
use crate::http::Health;
use crate::security::Listener;

/// How long a stopping broker waits for the operations in flight.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Gateway(Arc<Shared>);

impl Gateway {
    /// Its users are authorized like the clients of `listener`.
    pub(crate) fn new(broker: Arc<Broker>, listener: Arc<Listener>) -> Gateway {
        Gateway(Arc::new(Shared::new(broker, listener)))
    }

    pub(crate) fn jobs(&self) -> JobsOf {
        let shared = self.0.clone();
        Arc::new(move |user, groups, peer| {
            let session = Session::new(&shared, Interface::HTTP, user, peer);
            session.context.set_groups(groups.into());
            Box::new(session)
        })
    }

    pub(crate) fn port(
        &self,
        listener: Arc<Listener>,
        service: Service,
        health: Health,
    ) -> port::Port {
        port::Port::new(self.0.clone(), listener, service, health)
    }

    /// Does the background work for queues, and applies the default retention. It never returns,
    /// and may be dropped at any time.
    pub(crate) async fn maintain(&self) {
        tokio::join!(maintenance::run(&self.0.broker), moves::run(&self.0));
    }

    /// Ends the long polls, rejects new operations, and waits for the others.
    pub(crate) async fn stop(&self) {
        self.0.stop.cancel();
        self.0.operations.close();
        let _ = tokio::time::timeout(STOP_TIMEOUT, self.0.operations.wait()).await;
    }
}
