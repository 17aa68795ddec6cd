//! A worker's share group: where a new one starts, and when it has nothing left.

use std::time::Duration;

use synod_client_core::Error;
use synod_client_core::admin::{Admin, ConfigChange};
use synod_client_core::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client_core::consumer::ShareConsumer;
use synod_wire::ErrorCode;
use synod_wire::jobs::Queue;
use tokio::time::{Instant, sleep};

use super::configure::OFFSET_RESET;
use crate::terminal::output::{Failure, complain};

/// How often an idle worker checks whether the queue is empty.
const IDLE_CHECK: Duration = Duration::from_millis(500);

/// A partition whose lag is unknown counts as empty after fetching nothing for this long.
const UNKNOWN_LAG_WAIT: Duration = Duration::from_secs(10);

/// Kafka's default would skip the jobs that were queued before the first worker started.
pub(super) async fn start_new_group_at_earliest(
    admin: &Admin,
    Queue { group, topic }: &Queue,
) -> Result<(), Failure> {
    match admin.share_group(group).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => {}
        Err(Error::Unsupported { .. }) => {
            return Err(Failure::failed(
                "the cluster does not support share groups; they need Synod's cluster version 7 \
                 or Apache Kafka 4.2",
            ));
        }
        Err(error) if error.is_retriable() => return Err(error.into()),
        // Joining reports the errors that matter.
        Ok(_) | Err(_) => return Ok(()),
    }
    if admin.group(group).await.is_ok_and(|it| it.state != "Dead") {
        return Err(Failure::failed(format!(
            "group {group} is a consumer group, not a share group"
        )));
    }
    complain(&format!(
        "warning: group {group} is new, so it also gets the jobs of {topic} that other groups have \
         finished; `synod queue list` shows the queues"
    ));
    let configure = async {
        let configs = admin.group_configs(group).await?;
        if configs.iter().any(|it| it.name == OFFSET_RESET && it.is_default) {
            let change = ConfigChange::Set(OFFSET_RESET.into(), "earliest".into());
            admin.alter_group_configs(group, &[change], false).await?;
        }
        admin.wait_for_group_config(group, OFFSET_RESET).await
    };
    match configure.await {
        Err(error) if !error.is_retriable() => complain(&format!(
            "cannot set {OFFSET_RESET}=earliest, so the new group may skip existing records: {error}"
        )),
        result => result?,
    }
    Ok(())
}

/// Waits until the group has finished every record of the topic.
pub(super) async fn wait_until_empty(
    admin: &Admin,
    consumer: &ShareConsumer,
    queue: &Queue,
) -> Result<(), Error> {
    // A group that is being created has no offsets to describe.
    while consumer.lock_duration().is_none() && admin.share_group(&queue.group).await.is_err() {
        sleep(IDLE_CHECK).await;
    }
    let idle_since = Instant::now();
    loop {
        sleep(IDLE_CHECK).await;
        let cluster = admin.cluster();
        let topic = cluster.topic(&queue.topic, false).await?;
        let offsets = admin.share_group_offsets(&queue.group).await?;
        let lag = |partition: &TopicPartition| offsets.get(partition)?.as_ref().ok()?.lag;
        let all = topic.partitions.iter().map(|it| TopicPartition::new(&*topic.name, it.index));
        if all.clone().any(|partition| lag(&partition).is_some_and(|lag| lag > 0)) {
            continue;
        }
        // The lag is unknown until the group has stored a start offset for the partition.
        let unknown = all.filter(|partition| lag(partition).is_none());
        let list = |spec| cluster.list_offsets(unknown.clone(), spec, Isolation::ReadUncommitted);
        let (starts, ends) = (list(OffsetSpec::Beginning).await, list(OffsetSpec::End).await);
        let is_empty = starts.values().zip(ends.values()).all(
            |pair| matches!(pair, (Ok(Some(start)), Ok(Some(end))) if start.offset == end.offset),
        );
        let assigned = consumer.assignment();
        let has_no_records = idle_since.elapsed() > UNKNOWN_LAG_WAIT
            && unknown
                .clone()
                .all(|it| assigned.contains(&it) && !matches!(offsets.get(&it), Some(Err(_))))
            && ends.values().all(Result::is_ok);
        if is_empty || has_no_records {
            return Ok(());
        }
    }
}
