//! Describes the definitions and the recent workers of queues.

use synod_cluster::kafka_config::group_config_table::PAUSED;
use synod_cluster::metadata::MetadataImage;
use synod_cluster::metadata::queue::QueueImage;
use synod_wire::jobs::JobError;
use synod_wire::queues::{QueueDescription, QueueTopic, RecentWorker, TopicRole};
use synod_wire::security::Operation::{Describe, DescribeConfigs, Write};
use synod_wire::security::ResourceType::{Group, Topic};

use super::permissions::check;
use crate::api::listing;
use crate::context::Context;

/// Without a name, all queues that the client may describe.
pub(super) async fn describe(
    context: &Context,
    name: Option<String>,
) -> Result<Vec<QueueDescription>, JobError> {
    let image = context.image();
    if let Some(name) = name {
        // A sender needs to find the topic, as the HTTP API does for it.
        let mut topics = image.queue(&name).into_iter().flat_map(|queue| &queue.topics);
        if !topics.any(|topic| context.may_also(Write, Topic, topic)) {
            check(context, &[(Describe, Group)], &name)?;
        }
        return Ok(Vec::from_iter(
            image.queue(&name).map(|queue| description(context, &image, queue)),
        ));
    }
    let context = context.clone();
    let all = listing::build(image.partition_count(), move || {
        let visible = image.queues().filter(|queue| context.may_also(Describe, Group, &queue.name));
        visible.map(|queue| description(&context, &image, queue)).collect()
    });
    Ok(all.await)
}

fn description(context: &Context, image: &MetadataImage, queue: &QueueImage) -> QueueDescription {
    let owns = |name: &str| image.topic(name).is_some_and(|topic| queue.owns(topic));
    let mut topics = Vec::new();
    let mut add = |name: &str, role, owned| {
        if context.may_describe(name) {
            topics.push(QueueTopic { name: name.into(), role, owned });
        }
    };
    for name in &queue.topics {
        add(name, TopicRole::Jobs, owns(name));
        if let Some(delays) = image.delay_topic(name) {
            add(&delays.name, TopicRole::Delayed, owns(name));
        }
    }
    let former = queue.former_dead_letter_topics.iter().filter(|name| image.topic(name).is_some());
    for name in former.chain(queue.dead_letter_topic()) {
        add(name, TopicRole::DeadLetters, owns(name));
    }
    let shows_tags = context.may_also(DescribeConfigs, Group, &queue.name);
    let tags = if shows_tags { queue.tags.clone() } else { Default::default() };
    let is_paused = queue.settings.get(PAUSED).is_some_and(|value| value == "true");
    QueueDescription { name: queue.name.clone(), kind: queue.kind, topics, tags, is_paused }
}

/// Those that have used this broker.
pub(super) fn workers(context: &Context) -> Vec<RecentWorker> {
    let mut all = context.broker().recent_workers().list();
    all.retain(|worker| context.may_also(Describe, Group, &worker.queue));
    all
}
