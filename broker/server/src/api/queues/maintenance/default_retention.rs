//! Deletes the records that partitions report as older than the default retention.
//!
//! A partition cannot do this by itself, because only the group coordinators know which jobs are
//! finished. It reports again at each retention check, so a trim that fails is repeated.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use synod_cluster::metadata::{MetadataImage, named};
use synod_replica::partition::PartitionView;
use tokio::time::sleep;

use super::holds;
use crate::broker::Broker;

const PASS_INTERVAL: Duration = Duration::from_secs(1);

/// Partitions that are trimmed at once.
const CONCURRENCY: usize = 256;

pub(super) async fn run(broker: &Broker) {
    loop {
        sleep(PASS_INTERVAL).await;
        let mut reported = take_reported(broker);
        // Plain topics come first, so that they do not wait for a coordinator that is down.
        reported.sort_by_cached_key(|(view, _)| holds::has_queues(view.key(), &broker.image()));
        let trim = |(view, end)| trim(broker, view, end);
        stream::iter(reported).for_each_concurrent(CONCURRENCY, trim).await;
    }
}

/// The partitions that this broker leads, each with the end of its old records.
fn take_reported(broker: &Broker) -> Vec<(Arc<PartitionView>, u64)> {
    let topics = broker.directory().all();
    let views = topics.values().flat_map(|partitions| partitions.iter()).map(|(_, view)| view);
    let reported = views.filter_map(|view| {
        let end = view.take_old_end();
        (end > 0 && view.leading_round().is_some()).then(|| (view.clone(), end))
    });
    reported.collect()
}

async fn trim(broker: &Broker, view: Arc<PartitionView>, end: u64) {
    let applies = |_: &MetadataImage| view.config().has_default_retention && view.config().delete;
    if let Err(error) = holds::trim(broker, &view, end, applies).await {
        tracing::info!(
            partition = %named(view.key()), %error,
            "cannot apply the default retention now; keeping the records and retrying later"
        );
    }
}
