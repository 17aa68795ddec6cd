//! Handing leaderships over before the broker stops.

use std::time::Duration;

use synod_log::key::PartitionKey;
use tokio::time::{Instant, sleep, timeout_at};

use crate::broker::Broker;
use crate::limits::HAND_OVER_TIMEOUT;
use synod_node::controller::request::ShutDown;

/// Time between two looks at whether the next leaders are there.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// Has the controller move this broker's leaderships to others, so that clients find the next
/// leader at once instead of missing one until the silence is noticed. Waits a moment at most:
/// without a controller the others help themselves.
pub(super) async fn hand_over(broker: &Broker) {
    if broker.membership().members.len() == 1 {
        return;
    }
    let led = led_with_others(broker);
    let deadline = Instant::now() + HAND_OVER_TIMEOUT;
    let request = ShutDown { broker: broker.id(), incarnation: broker.incarnation() };
    match timeout_at(deadline, broker.controller().shut_down(request)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            return tracing::warn!(
                %error,
                "cannot transfer leaderships before shutdown; stopping anyway"
            );
        }
        Err(_) => {
            return tracing::warn!(
                "timed out waiting for the controller to transfer leaderships; stopping anyway"
            );
        }
    }
    match timeout_at(deadline, wait_for_successors(broker, &led)).await {
        Ok(()) => tracing::info!("transferred leaderships to other brokers"),
        Err(_) => {
            tracing::warn!("timed out waiting for new leaders of some partitions; stopping anyway")
        }
    }
}

/// The partitions that this broker leads and others have replicas of.
fn led_with_others(broker: &Broker) -> Vec<PartitionKey> {
    let mut led = Vec::new();
    for topic in broker.image().topics() {
        for (partition, known) in (0u32..).zip(&topic.partitions) {
            if known.leader == broker.id() && known.replicas.len() > 1 {
                led.push(topic.id.partition(partition));
            }
        }
    }
    led
}

/// Waits until every partition is led by somebody who has copied what only this broker had: the
/// latest records, as a rule.
async fn wait_for_successors(broker: &Broker, led: &[PartitionKey]) {
    loop {
        let statuses = broker.replica_statuses().await;
        if led.iter().all(|key| statuses.get(key).is_none_or(|status| status.is_superseded())) {
            return;
        }
        sleep(LOOK_INTERVAL).await;
    }
}
