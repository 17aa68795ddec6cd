//! The background work for queues, and the default retention, which must spare their jobs.

mod default_retention;
mod holds;
mod passes;

use crate::broker::Broker;

/// Never returns, and may be dropped at any time.
pub(super) async fn run(broker: &Broker) {
    tokio::join!(passes::run(broker), default_retention::run(broker));
}
