//! Lifecycle of a client connection: admission, moves between shard threads, and closing.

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

/// The result of serving a connection on another thread: `Some` if it moves, `None` if it closed.
type Served = Result<Option<Box<Moving>>, ConnectionError>;

/// A connection sent to the thread that will serve it.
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

/// A connection that moved away from its home thread, the one to which it was first assigned.
#[derive(Debug)]
pub(crate) struct Guest {
    moving: Box<Moving>,
    context: Context,
    listener: Arc<Listener>,
    reply: oneshot::Sender<Served>,
}

/// Longest delay that the connection rate quota imposes. A connection that needs more is closed.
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
            // The home thread's task may have ended if the broker is stopping.
            let _ = reply.send(served.await);
        }
    }
}

/// Serves a new connection. The task lasts until it closes, even if it moves to another thread.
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

/// Sends the connection to another thread, and waits until it closes or moves back.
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
