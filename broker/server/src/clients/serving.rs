//! A client connection from its admission to its end.

use std::sync::Arc;
use std::time::Duration;

use synod_cluster::security::{Entity, QuotaKey};
use synod_wire::security::Protocol;

use super::connection::Connection;
use super::error::ConnectionError;
use super::listener::Accepted;
use crate::api::{self, ApiError};
use crate::broker::Broker;
use crate::context::Context;

/// Longest delay that the connection rate quota imposes. A connection that needs more is closed.
const CONNECTION_WAIT: Duration = Duration::from_secs(1);

/// How long a deleted user's connection stays open, for the response to its own deletion.
const LAST_RESPONSE_WAIT: Duration = Duration::from_millis(500);

/// Serves a connection until the client closes it, violates the protocol, or the broker stops.
pub(crate) async fn serve(accepted: Accepted, broker: Arc<Broker>) {
    let Accepted { socket, context, registration: _listed, listener, slot: _slot } = accepted;
    let _counted = broker.metrics().connection_opened();
    let peer = context.peer();
    let served = async {
        wait_for_quota(&context).await?;
        socket.attach()?;
        let open = Box::pin(Connection::open(socket.clone(), &context, &listener));
        let mut connection = match listener.config.protocol {
            Protocol::Plaintext => open.await?,
            _ => broker.unauthenticated().meet(peer.ip(), open).await??,
        };
        let revoked = async {
            context.user_deleted().await;
            tokio::time::sleep(LAST_RESPONSE_WAIT).await;
        };
        tokio::select! {
            biased;
            ended = connection.run() => ended,
            () = revoked => Err(ConnectionError::UserDeleted),
        }
    };
    match served.await {
        Ok(()) => tracing::debug!(%peer, "client connection closed"),
        Err(ConnectionError::Api(ApiError::Redirected | ApiError::ResponseDropped)) => {
            socket.reset()
        }
        Err(error) => error.report(&context),
    }
    socket.close();
    api::records::share::close_sessions(&context).await;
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
