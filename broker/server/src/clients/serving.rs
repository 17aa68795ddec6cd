//! A connection's life on the threads of the shards: its admission, its moves and its end.

use std::sync::Arc;
use std::time::Duration;

use synod_node::security::{Entity, QuotaKey};
use synod_wire::security::Protocol;
use tokio::sync::{mpsc, oneshot};

use super::connection::{Connection, Moving};
use super::error::ConnectionError;
use super::listener::Accepted;
use super::placement::{Placement, ThreadUsage, Thresholds};
use crate::api::{self, ApiError};
use crate::broker::Broker;
use crate::context::Context;
use crate::security::Listener;

/// How a connection's time on another thread ended: by a move, or else for good.
type Served = Result<Option<Box<Moving>>, ConnectionError>;

/// A connection on its way to the thread that is to serve it.
#[derive(Debug)]
pub(crate) enum Incoming {
    Accepted(Accepted),
    Guest(Box<Guest>),
}

/// The threads that serve connections, by shard.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionThreads {
    pub(crate) queues: Arc<[mpsc::Sender<Incoming>]>,
    pub(crate) usage: Arc<[ThreadUsage]>,
}

/// A connection for a thread that is not its home.
#[derive(Debug)]
pub(crate) struct Guest {
    moving: Box<Moving>,
    context: Context,
    listener: Arc<Listener>,
    reply: oneshot::Sender<Served>,
}

/// Longest that a new connection waits for its address's quota; then it is closed.
const CONNECTION_WAIT: Duration = Duration::from_secs(1);

/// Serves one connection until the client closes it, breaks the protocol, or the broker stops.
pub(crate) async fn serve(incoming: Incoming, broker: Arc<Broker>) {
    match incoming {
        Incoming::Accepted(accepted) => serve_at_home(accepted, broker).await,
        Incoming::Guest(guest) => {
            let Guest { moving, context, listener, reply } = *guest;
            let served = async {
                let mut connection = Connection::attach(moving, &context, &listener)?;
                let to = connection.run().await?;
                Ok(to.map(|to| connection.detach(to)).transpose()?)
            };
            // Its home may be gone if the broker stops.
            let _ = reply.send(served.await);
        }
    }
}

/// This task lives as long as the connection, also while that runs on another thread.
async fn serve_at_home(accepted: Accepted, broker: Arc<Broker>) {
    let Accepted { socket, context, registration: _listed, listener, slot: _slot, threads, home } =
        accepted;
    let _counted = broker.metrics().connection_opened();
    let peer = context.peer();
    let served = async {
        wait_for_quota(&context).await?;
        let placement = Placement::new(Thresholds::IN_FORCE, threads.usage.clone(), home);
        socket.attach()?;
        let open = Box::pin(Connection::open(socket.clone(), &context, &listener, placement));
        let mut connection = match listener.config.protocol {
            Protocol::Plaintext => open.await?,
            _ => broker.unauthenticated().meet(peer.ip(), open).await??,
        };
        while let Some(to) = connection.run().await? {
            let moving = connection.detach(to)?;
            let Some(back) = visit(&threads, moving, &context, &listener).await? else { break };
            connection = Connection::attach(back, &context, &listener)?;
        }
        Ok::<(), ConnectionError>(())
    };
    match served.await {
        Ok(()) => tracing::debug!(%peer, "client connection closed"),
        Err(ConnectionError::Api(ApiError::Redirected)) => socket.reset(),
        Err(error) => error.report(&context),
    }
    socket.close();
    api::share::close_sessions(&context).await;
}

/// Has another thread serve the connection, until it ends or returns.
async fn visit(
    threads: &ConnectionThreads,
    moving: Box<Moving>,
    context: &Context,
    listener: &Arc<Listener>,
) -> Served {
    let (queue, (reply, served)) = (&threads.queues[moving.to], oneshot::channel());
    let guest = Guest { moving, context: context.clone(), listener: listener.clone(), reply };
    // If that thread has ended, the broker is stopping.
    let _ = queue.send(Incoming::Guest(Box::new(guest))).await;
    served.await.unwrap_or(Ok(None))
}

async fn wait_for_quota(context: &Context) -> Result<(), ConnectionError> {
    let broker = context.broker();
    let of_address = context.image().security().quotas.of_address(context.peer().ip());
    let of_all = broker.connection_rate().map(|quota| (quota, Entity::default()));
    let take = |count| {
        let take = |quota| broker.throttles().take(QuotaKey::ConnectionCreationRate, quota, count);
        of_address.iter().chain(&of_all).map(take).max().unwrap_or_default()
    };
    let wait = take(1.0);
    let is_refused = wait > CONNECTION_WAIT;
    if is_refused {
        take(-1.0);
    }
    if !wait.is_zero() {
        broker.metrics().security.throttled.add(1);
        tokio::time::sleep(wait.min(CONNECTION_WAIT)).await;
    }
    if is_refused { Err(ConnectionError::OverQuota) } else { Ok(()) }
}
