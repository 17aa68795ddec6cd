//! The setting `start_drained`.

use synod_cluster::controller::request::Operate;
use synod_wire::messages::operate_cluster::ClusterOperation;

use crate::broker::Broker;
use crate::limits::RELOAD_INTERVAL;

/// Waits until the controller has drained this broker, if its configuration says so.
pub(super) async fn drain_if_configured(broker: &Broker) {
    if !broker.config().start_drained || broker.image().is_drained(broker.id()) {
        return;
    }
    let drain = || Operate::new(ClusterOperation::Drain(broker.id().as_wire()), false);
    while let Err(error) = broker.controller().operate(drain()).await {
        tracing::warn!(%error, "cannot drain this broker yet (start_drained); retrying");
        tokio::time::sleep(RELOAD_INTERVAL).await;
    }
}
