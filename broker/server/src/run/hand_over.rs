//! Handing leaderships over before the broker stops.

use std::time::Duration;

use synod_log::key::PartitionKey;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::broker::Broker;
use crate::limits::{
    CLIENT_MOVE_TIME, HAND_OVER_TIME_PER_PARTITION, HAND_OVER_TIMEOUT, MAX_HAND_OVER_TIMEOUT,
};
use synod_cluster::controller::request::ShutDown;
use synod_cluster::limits::MAX_ROUND_TRIP_MS;

/// Least time between two looks at whether the next leaders are there.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// To ask the controller, decide its records and spread them, and for a promise and an adoption.
const ROUND_TRIP_COUNT: u64 = 5;

/// Has the controller move this broker's leaderships to others, so that clients find the next
/// leader at once instead of missing one until the silence is noticed. Waits a moment at most:
/// without a controller the others help themselves.
pub(super) async fn hand_over(broker: &Broker) {
    if broker.membership().members.len() == 1 {
        return;
    }
    let led = led_with_others(broker);
    let deadline = Instant::now() + timeout(led.len(), broker.longest_round_trip_ms());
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
    if !led.is_empty() && broker.metrics().connections.open.value() > 0 {
        tracing::info!("waiting for clients to connect to the new leaders");
        sleep_until(deadline.min(Instant::now() + CLIENT_MOVE_TIME)).await;
    }
}

fn timeout(partition_count: usize, round_trip_ms: u64) -> Duration {
    let count = u32::try_from(partition_count).unwrap_or(u32::MAX);
    let ways = Duration::from_millis(ROUND_TRIP_COUNT * round_trip_ms.min(MAX_ROUND_TRIP_MS));
    (HAND_OVER_TIMEOUT + ways + HAND_OVER_TIME_PER_PARTITION * count).min(MAX_HAND_OVER_TIMEOUT)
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
        let began = Instant::now();
        let statuses = broker.replica_statuses().await;
        if led.iter().all(|key| statuses.get(key).is_none_or(|status| status.is_superseded())) {
            return;
        }
        // With many partitions, looking would take the time that the shards need to hand over.
        sleep(LOOK_INTERVAL.max(2 * began.elapsed())).await;
    }
}
