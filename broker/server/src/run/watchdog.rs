//! The tasks that watch the disk. They run on the main thread, which never waits for it.

use std::sync::Arc;
use std::time::Duration;

use synod_node::limits::REOPEN_FREE_SIZE;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::broker::Broker;
use crate::metrics::DiskSpace;

/// Time between two measurements.
const INTERVAL: Duration = Duration::from_millis(250);

/// Keeps the free space in the broker's status current.
pub(super) async fn measure_space(broker: Arc<Broker>) {
    loop {
        let config = broker.config().clone();
        if let Ok(Some(space)) = spawn_blocking(move || DiskSpace::of(&config.data_dir)).await {
            let is_full = space.total_size > 0 && space.free_size < REOPEN_FREE_SIZE;
            let is_full = is_full || broker.is_out_of_resources();
            let mut status = broker.watchdog().status();
            (status.free_size, status.total_size) = (space.free_size, space.total_size);
            status.is_full = is_full;
        }
        sleep(INTERVAL).await;
    }
}
