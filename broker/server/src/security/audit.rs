//! The audit log: one line for each decision about a client. No password, key or token reaches it.

use std::net::IpAddr;

use super::{Failure, Listener};
use crate::metrics::Metrics;

pub use synod_cluster::security::AUDIT;

/// Longest text in a line, in characters.
const TEXT_LENGTH: usize = 512;

/// A client's text as a field of a line, which both formats quote and escape.
pub(crate) fn field(text: &str) -> &str {
    text.char_indices().nth(TEXT_LENGTH).map_or(text, |(end, _)| &text[..end])
}

/// Counts and logs the outcome of an authentication on an HTTP port. Returns the user.
pub(crate) fn note_login(
    metrics: &Metrics,
    listener: &Listener,
    host: IpAddr,
    mechanism: &str,
    outcome: Result<String, Failure>,
) -> Option<String> {
    let metrics = &metrics.security;
    let listener = &listener.config.name;
    match &outcome {
        Ok(user) => {
            metrics.logins.add(1);
            let principal = format!("User:{user}");
            let principal = field(&principal);
            tracing::debug!(target: AUDIT, principal, %host, listener, mechanism, "authenticated");
        }
        Err(Failure { user, reason, .. }) => {
            metrics.failed_logins.add(1);
            let (user, reason) = (field(user), field(reason));
            tracing::info!(target: AUDIT, user, %host, listener, mechanism, reason, "authentication failed");
        }
    }
    outcome.ok()
}
