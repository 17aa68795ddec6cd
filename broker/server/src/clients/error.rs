//! Errors that close a client connection, with their metrics and log messages.

use std::io;

use crate::api::ApiError;
use crate::context::Context;
use crate::net::{Dismissed, FrameError};
use crate::security::Failure;
use crate::security::audit::{AUDIT, field};

#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Api(#[from] ApiError),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Dismissed(#[from] Dismissed),
    #[error(
        "connection rate limit exceeded (connection_creation_rate or max.connection.creation.rate)"
    )]
    OverQuota,
    #[error(
        "librdkafka began to add offsets to a transaction, and did not send them; it continues \
         when it has reconnected, and no action is needed"
    )]
    OffsetsMissing,
    #[error("closed the connection of a deleted user")]
    UserDeleted,
    /// The first field is the name of the mechanism.
    #[error("authentication failed")]
    Login(&'static str, Failure),
}

impl ConnectionError {
    /// Counts the error in the metrics and logs it.
    pub(super) fn report(&self, context: &Context) {
        use FrameError::{Idle, Io, NoMemory, SlowFrame, Stalled};
        let (metrics, peer) = (context.broker().metrics(), context.peer());
        let counters = &metrics.connections;
        let (counter, is_news) = match self {
            Self::Frame(Io(error)) | Self::Io(error) => {
                return tracing::debug!(%peer, %error, "client connection lost");
            }
            Self::Login(mechanism, Failure { user, reason, .. }) => {
                metrics.security.failed_logins.add(1);
                let (user, reason, listener) =
                    (field(user), field(reason), context.listener_name());
                let host = peer.ip();
                return tracing::info!(target: AUDIT, user, %host, listener, mechanism, reason, "{self}");
            }
            Self::UserDeleted => {
                let principal = field(context.principal());
                return tracing::info!(target: AUDIT, principal, host = %peer.ip(), "{self}");
            }
            Self::Frame(Idle(_)) => (&counters.idle_closed, false),
            Self::Dismissed(Dismissed::Late) => (&counters.stalled_closed, false),
            Self::Dismissed(Dismissed::Crowded) | Self::OverQuota => (&counters.refused, false),
            Self::Api(ApiError::UnanswerableRefusal) => (&counters.refusal_closed, true),
            Self::Frame(NoMemory { .. }) => (&counters.refused, true),
            Self::Frame(SlowFrame | Stalled) | Self::OffsetsMissing => {
                (&counters.stalled_closed, true)
            }
            Self::Frame(_) | Self::Api(_) => (&counters.invalid_closed, true),
        };
        counter.add(1);
        match is_news {
            true => {
                tracing::warn!(
                    %peer, client = context.client(), error = %self,
                    "closed a client connection after an error"
                )
            }
            false => tracing::debug!(%peer, error = %self, "closed a client connection"),
        }
    }
}
