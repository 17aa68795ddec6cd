//! Follows the metadata to fill the broker's timeline, and measures the pause of each change.

use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_cluster::metadata::TopicId;
use tokio::spawn;

use crate::broker::Broker;
use crate::clock::unix_time_ms;
use crate::timeline::{Change, Event, broker_events, partition_changes};

/// Time between two looks at whether this broker leads its new partitions.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The longest pause that is waited for.
const PAUSE_LIMIT: Duration = Duration::from_secs(10);

/// Runs until the broker stops.
pub(super) async fn record(broker: Arc<Broker>) {
    let mut reader = broker.image_reader().clone();
    let mut old = reader.image();
    while let Some(new) = reader.changed().await {
        let time_ms = unix_time_ms();
        for event in broker_events(&old, &new) {
            broker.timeline().record(Event { time_ms, ..event });
        }
        for mut change in partition_changes(&old, &new, broker.id()) {
            change.event.time_ms = time_ms;
            spawn(measure(broker.clone(), change));
        }
        old = new;
    }
}

/// Records a change when this broker serves its partitions. The pause began with the last
/// heartbeat of a failed leader, and otherwise with the assignment.
async fn measure(broker: Arc<Broker>, Change { mut event, failed, mut awaited }: Change) {
    let assigned = Instant::now();
    let last_heard = failed.and_then(|leader| broker.last_heard(leader));
    event.pause_is_minimum &= last_heard.is_none();
    while let Some(&(key, round)) = awaited.last() {
        let is_current = broker.image_reader().look(|image| {
            image
                .partition(TopicId::of(key), key.partition)
                .is_some_and(|it| it.leader == broker.id())
        });
        let view = broker.directory().partition(TopicId::of(key), key.partition);
        if !is_current || view.and_then(|view| view.leading_round()) >= Some(round) {
            event.pause_is_minimum |= !is_current;
            awaited.pop();
        } else if assigned.elapsed() < PAUSE_LIMIT {
            tokio::time::sleep(POLL_INTERVAL).await;
        } else {
            event.pause_is_minimum = true;
            break;
        }
        event.pause_ms = Some(last_heard.unwrap_or(assigned).elapsed().as_millis() as u64);
    }
    broker.timeline().record(event);
}
