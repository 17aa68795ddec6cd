//! A worker's share group: which topics it reads, and when it has nothing left.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_client::Error;
use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::consumer::ShareConsumer;
use tokio::time::{Instant, sleep};

use super::configure::own_configs;
use super::settings::DEAD_LETTER_TOPIC;
use crate::terminal::output::Failure;

/// How often an idle worker checks whether the queue is empty.
const IDLE_CHECK: Duration = Duration::from_millis(500);

/// A partition whose lag is unknown counts as empty after fetching nothing for this long.
const UNKNOWN_LAG_WAIT: Duration = Duration::from_secs(10);

/// The topics to work on: all of the queue, or only `chosen`. Fails unless the queue exists, since
/// a new share group would repeat finished jobs, and a plain one would drop those that fail.
pub(super) async fn topics_to_work_on(
    admin: &Admin,
    group: &str,
    chosen: Option<&str>,
) -> Result<BTreeSet<String>, Failure> {
    let topics = match admin.queue_definitions(Some(group)).await?.remove(group) {
        Some(queue) => queue.job_topics().cloned().collect(),
        None if is_queue_without_definition(admin, group).await? => {
            topics_with_offsets(admin, group).await?
        }
        None => BTreeSet::new(),
    };
    let create = || {
        let topic = chosen.map(|topic| format!(" --topic {topic}")).unwrap_or_default();
        format!("`synod queue create {group}{topic}`")
    };
    match chosen {
        _ if topics.is_empty() => Err(Failure::failed(format!(
            "queue {group} does not exist; `synod queue list` shows the queues, and {} creates \
             one, or turns a plain share group into one",
            create()
        ))),
        None => Ok(topics),
        Some(topic) if topics.contains(topic) => Ok([topic.to_owned()].into()),
        Some(topic) => Err(Failure::failed(format!(
            "queue {group} does not read {topic}, but {}; {} adds the topic",
            Vec::from_iter(topics).join(", "),
            create()
        ))),
    }
}

/// Apache Kafka has no definitions, nor have the queues of Synod's early releases. Those have a
/// dead-letter topic by default.
async fn is_queue_without_definition(admin: &Admin, group: &str) -> Result<bool, Error> {
    if !admin.has_queue_commands().await? {
        return Ok(true);
    }
    match own_configs(admin, group).await {
        Err(error) if error.is_retriable() => Err(error),
        configs => Ok(configs.is_ok_and(|configs| {
            configs.get(DEAD_LETTER_TOPIC).is_some_and(|topic| !topic.is_empty())
        })),
    }
}

/// `queue create` stores start offsets, so a queue has them before its first worker joins.
async fn topics_with_offsets(admin: &Admin, group: &str) -> Result<BTreeSet<String>, Failure> {
    match admin.share_group_offsets(group).await {
        Err(Error::Unsupported { .. }) => Err(Failure::failed(
            "the cluster does not support share groups; they need Synod's cluster version 7 or \
             Apache Kafka 4.2",
        )),
        offsets => Ok(offsets?.into_keys().map(|at| at.topic.to_string()).collect()),
    }
}

/// Waits until the group has finished every record of these topics.
pub(super) async fn wait_until_empty(
    admin: &Admin,
    consumer: &ShareConsumer,
    group: &str,
    topics: &BTreeSet<String>,
) -> Result<(), Error> {
    // A group that is being created has no offsets to describe.
    while consumer.lock_duration().is_none() && admin.share_group(group).await.is_err() {
        sleep(IDLE_CHECK).await;
    }
    let idle_since = Instant::now();
    loop {
        sleep(IDLE_CHECK).await;
        let cluster = admin.cluster();
        let mut all = Vec::new();
        for name in topics {
            let topic = cluster.topic(name, false).await?;
            all.extend(topic.partitions.iter().map(|it| TopicPartition::new(&**name, it.index)));
        }
        let offsets = admin.share_group_offsets(group).await?;
        let lag = |partition: &TopicPartition| offsets.get(partition)?.as_ref().ok()?.lag;
        if all.iter().any(|partition| lag(partition).is_some_and(|lag| lag > 0)) {
            continue;
        }
        // The lag is unknown until the group has stored a start offset for the partition.
        let unknown = all.iter().filter(|partition| lag(partition).is_none()).cloned();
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
