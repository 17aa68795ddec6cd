//! Ends the jobs that are older than their queue's maximum age, also while no worker fetches.

use synod_cluster::kafka_config::ShareSettings;
use synod_cluster::metadata::TopicId;
use synod_log::key::PartitionKey;
use synod_queues::queues::{Change, FindTime, Update};
use synod_wire::jobs::JobError;

use super::leader;
use crate::broker::Broker;
use crate::clock;

/// The end of the records at a partition's start that are at least so old.
pub(crate) async fn end_of_older(
    broker: &Broker,
    key: PartitionKey,
    age_ms: u64,
) -> Result<u64, JobError> {
    let time_ms = clock::now().expiry_ms().saturating_sub_unsigned(age_ms);
    leader::repeat(broker, key, || FindTime(time_ms), leader::ready).await
}

/// It writes only if there are such jobs.
pub(crate) async fn expire(
    broker: &Broker,
    group: &str,
    key: PartitionKey,
) -> Result<(), JobError> {
    let image = broker.image();
    let max_age_ms = ShareSettings::new(group, &broker.config_view(&image)).max_age_ms;
    // A mirror copies the state from its source.
    let topic = image.topic_by_id(TopicId::of(key));
    let is_own = topic.is_some_and(|topic| topic.mirror_state().is_none());
    if max_age_ms == 0 || !is_own {
        return Ok(());
    }
    let end = end_of_older(broker, key, max_age_ms).await?;
    if end <= leader::offsets(broker, key).await?.start {
        return Ok(());
    }
    let state = leader::stored(broker, group, key).await?;
    if state.is_some_and(|state| state.start_offset < end) {
        let update = Update { group: group.into(), change: Change::Expire(end) };
        leader::update(broker, key, update).await?;
    }
    Ok(())
}
