//! Keeps the jobs of one key in one partition while any of them is unfinished.

use synod_cluster::kafka_config::ShareSettings;
use synod_cluster::metadata::{AdminError, AdminErrorKind};
use synod_cluster::text::shown;

use super::{progress, target};
use crate::broker::Broker;

/// Checks that a topic may grow to `count` partitions. That moves keys to other partitions, and an
/// ordered queue would run their new jobs beside the unfinished ones.
pub(crate) async fn check_growth(
    broker: &Broker,
    topic: &str,
    count: i32,
) -> Result<(), AdminError> {
    let image = broker.image();
    // The controller rejects the other requests for their own reasons.
    let Some(found) = image.topic(topic).filter(|found| {
        found.mirror_state().is_none() && i64::from(count) > found.partitions.len() as i64
    }) else {
        return Ok(());
    };
    for queue in image.queues_reading(topic) {
        if !ShareSettings::new(&queue.name, &broker.config_view(&image)).ordered_by_key {
            continue;
        }
        let name = shown(&queue.name);
        let read = progress::read(broker, &queue.name, target::partitions(found).collect()).await;
        let summaries = read.map_err(|error| {
            let message = format!("Cannot count the jobs of the ordered queue {name}: {error}");
            AdminError::new(AdminErrorKind::OutcomeUnknown, message)
        })?;
        let unfinished = summaries.iter().flat_map(|(_, summary)| summary.unfinished());
        let job_count: u64 = unfinished.map(|offsets| offsets.end - offsets.start).sum();
        if job_count > 0 {
            let message = format!(
                "The ordered queue {name} has {job_count} unfinished jobs, and new partitions \
                 would let two jobs of one key run at once. Stop its producers, and add the \
                 partitions when its workers have emptied it."
            );
            return Err(AdminError::new(AdminErrorKind::InvalidRequest, message));
        }
    }
    Ok(())
}
