//! The tasks that watch the disk. They run on the main thread, which never waits for it.

use std::sync::Arc;
use std::time::Instant;

use synod_cluster::limits::REOPEN_FREE_SIZE;
use synod_log::data_dir::SpacePriority;
use synod_log::os::sync_count;
use tokio::spawn;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::broker::Broker;
use crate::health::watchdog::CHECK_INTERVAL;
use crate::metrics::DiskSpace;

pub(super) fn start(broker: &Arc<Broker>) {
    spawn(watch_stalls(broker.clone()));
    spawn(measure_space(broker.clone()));
}

/// Reports a stall in the broker's status, and disconnects all clients once a peer confirms that
/// this broker is lost. That decision was synced on a majority, so the clients have somewhere to
/// go. In a stall that all brokers share they stay connected.
async fn watch_stalls(broker: Arc<Broker>) {
    let (watchdog, mut healthy_at) = (broker.watchdog(), Instant::now());
    loop {
        let checked_at = Instant::now();
        let synced_before = sync_count();
        sleep(CHECK_INTERVAL).await;
        if sync_count() > synced_before {
            watchdog.note_progress();
        }
        watchdog.handle_check();
        let waited = watchdog.longest_wait().time;
        if waited <= CHECK_INTERVAL {
            healthy_at = checked_at;
        }
        let is_stalled = watchdog.stall(broker.config().storage.stall_timeout).is_some();
        watchdog.status().is_stalled = is_stalled;
        let is_fenced = is_stalled && broker.was_reported_lost_since(healthy_at);
        let was_fenced = watchdog.fenced().send_replace(is_fenced);
        if is_fenced {
            broker.open_connections().shut_down(|_| true);
        }
        if is_fenced && !was_fenced {
            tracing::error!(
                data_dir = %broker.config().data_dir.display(),
                "the disk is stalled and other brokers have taken over; closing all client \
                 connections until it responds again"
            );
        }
    }
}

/// Keeps the free space in the broker's status current.
async fn measure_space(broker: Arc<Broker>) {
    loop {
        let config = broker.config().clone();
        if let Ok(Some(space)) = spawn_blocking(move || DiskSpace::of(&config.data_dir)).await {
            let needed = SpacePriority::Records.reserved_size(space.total_size) + REOPEN_FREE_SIZE;
            let is_full = space.total_size > 0 && space.free_size < needed;
            let is_full = is_full || broker.is_out_of_resources();
            let mut status = broker.watchdog().status();
            (status.free_size, status.total_size) = (space.free_size, space.total_size);
            status.is_full = is_full;
        }
        sleep(CHECK_INTERVAL).await;
    }
}
