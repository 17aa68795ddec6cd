//! Logs each broker fault once when it begins and once when it ends.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use synod_replica::partition::ReplicaFault;
use tokio::task::spawn_blocking;

use crate::broker::Broker;
use crate::http::{Probe, Progress};

/// Time between two looks.
const INTERVAL: Duration = Duration::from_millis(500);

/// A shard is hung when it is blocked for this much longer than `storage.stall_timeout`.
const HANG_MARGIN: Duration = Duration::from_secs(15);

impl Probe for Broker {
    fn fault(&self) -> Option<String> {
        let condition = self.condition();
        (!condition.is_well()).then(|| condition.to_string())
    }

    fn is_fenced(&self) -> bool {
        *self.watchdog().fenced().borrow()
    }

    fn progress(&self) -> Progress {
        let timeout = self.config().storage.stall_timeout.saturating_add(HANG_MARGIN);
        Progress { counters: self.watchdog().last_ticks(), timeout }
    }
}

/// Goes on until the broker begins to stop.
pub(super) async fn report(broker: Arc<Broker>) {
    let mut stopping = broker.stopping();
    let mut told = (false, None, None, BTreeSet::new());
    while tokio::time::timeout(INTERVAL, stopping.wait_for(|stopping| *stopping)).await.is_err() {
        let looking = broker.clone();
        // It fails only if it panics, which then has been told.
        let Ok(condition) = spawn_blocking(move || looking.condition()).await else { return };
        broker.watchdog().status().is_catching_up = condition.count(ReplicaFault::Behind) > 0;
        let kinds = condition.faults.iter().map(|(_, fault)| *fault).collect();
        let now = (
            condition.stall.is_some(),
            condition.majority_lost.clone(),
            condition.metadata_fault,
            kinds,
        );
        if now == told {
            continue;
        }
        match condition.is_well() {
            true => tracing::info!("the broker is healthy again"),
            false => tracing::warn!("the broker is impaired: {condition}"),
        }
        told = now;
    }
}
