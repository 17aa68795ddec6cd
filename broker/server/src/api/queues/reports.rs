//! Describes the definitions and the recent workers of queues.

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
        return Ok(Vec::from_iter(image.queue(&name).map(|it| description(context, &image, it))));
    }
    let context = context.clone();
    let all = listing::build(image.partition_count(), move || {
        let visible = image.queues().filter(|it| context.may_also(Describe, Group, &it.name));
        visible.map(|it| description(&context, &image, it)).collect()
    });
    Ok(all.await)
}

fn description(context: &Context, image: &MetadataImage, queue: &QueueImage) -> QueueDescription {
    let owns = |name: &str| image.topic(name).is_some_and(|it| queue.owns(it));
    let topic = |name: &str, role, owned| QueueTopic { name: name.into(), role, owned };
    let mut topics = Vec::new();
    for name in &queue.topics {
        topics.push(topic(name, TopicRole::Jobs, owns(name)));
        topics.extend(
            image.delay_topic(name).map(|it| topic(&it.name, TopicRole::Delayed, owns(name))),
        );
    }
    let former = queue.former_dead_letter_topics.iter().filter(|it| image.topic(it).is_some());
    let letters = former.chain(queue.dead_letter_topic());
    topics.extend(letters.map(|it| topic(it, TopicRole::DeadLetters, owns(it))));
    topics.retain(|it| context.may_describe(&it.name));
    let shows_tags = context.may_also(DescribeConfigs, Group, &queue.name);
    let tags = if shows_tags { queue.tags.clone() } else { Default::default() };
    QueueDescription { name: queue.name.clone(), kind: queue.kind, topics, tags }
}

/// Those that have used this broker.
pub(super) fn workers(context: &Context) -> Vec<RecentWorker> {
    let mut all = context.broker().recent_workers().list();
    all.retain(|it| context.may_also(Describe, Group, &it.queue));
    all
}
