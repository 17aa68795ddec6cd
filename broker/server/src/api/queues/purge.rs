//! Drops the jobs of a queue: all of them, or those that an operator has seen in a plan.
//!
//! The records are finished for this group alone. Delayed jobs are deleted, unless they are also
//! those of another queue.

use std::sync::Arc;

use futures_util::future::try_join_all;
use synod_cluster::metadata::{TopicId, TopicImage};
use synod_log::key::PartitionKey;
use synod_queues::queues::{Change, Update};
use synod_replica::calls::Trim;
use synod_wire::jobs::{JobError, PurgePlan, Purged, Queue, TopicEnds};
use synod_wire::{ErrorCode, RequestHeader};

use super::leader;
use super::target::{DISCARD, open, partitions};
use crate::api::deletion_log::Requester;
use crate::context::Context;

struct Topics {
    jobs: Arc<TopicImage>,
    delayed: Option<Arc<TopicImage>>,
}

pub(super) async fn plan(context: &Context, queue: &Queue) -> Result<PurgePlan, JobError> {
    let topics = topics(context, queue)?;
    let broker = context.broker();
    let mut plan = PurgePlan::default();
    if let Some(delayed) = &topics.delayed {
        let mut ends = Vec::new();
        for key in partitions(delayed) {
            ends.push(leader::offsets(broker, key).await?.end);
            plan.counts.delayed += leader::pending(broker, key, None).await?;
        }
        plan.ends.insert(delayed.id.to_string(), ends);
    }
    let summary = |key| leader::summary(broker, &queue.group, key);
    let summaries = try_join_all(partitions(&topics.jobs).map(summary)).await?;
    plan.counts.jobs = summaries.iter().map(|it| it.waiting_count() + it.hidden_count()).sum();
    plan.ends.insert(topics.jobs.id.to_string(), summaries.iter().map(|it| it.end()).collect());
    Ok(plan)
}

/// With the ends of a plan, it keeps the jobs that were sent or became due after that was made.
pub(super) async fn run(
    context: &Context,
    header: &RequestHeader,
    queue: &Queue,
    planned: Option<&TopicEnds>,
) -> Result<Purged, JobError> {
    let topics = topics(context, queue)?;
    let broker = context.broker();
    let logged =
        Requester(context, header).begin("queue purge", &queue.group).of(queue.topic.clone());
    let end_of = async |key| {
        let end = leader::offsets(broker, key).await?.end;
        Ok::<_, JobError>(planned.map_or(end, |planned| end.min(planned_end(planned, key))))
    };
    let mut purged = Purged::default();
    // These go first, or one could become due between the two steps.
    for key in topics.delayed.iter().flat_map(|delayed| partitions(delayed)) {
        let pending_count = leader::pending(broker, key, None).await?;
        let end = end_of(key).await?;
        leader::repeat(broker, key, || Trim(end), leader::ready).await?;
        let kept_count =
            if planned.is_some() { leader::pending(broker, key, None).await? } else { 0 };
        purged.delayed += pending_count.saturating_sub(kept_count);
    }
    let finish = async |key| {
        let change = Change::Finish(0..end_of(key).await?);
        leader::update(broker, key, Update { group: queue.group.as_str().into(), change }).await
    };
    let updates = try_join_all(partitions(&topics.jobs).map(finish)).await?;
    purged.jobs = updates.iter().map(|updated| updated.finished_count).sum();
    logged.finish(ErrorCode::NONE);
    Ok(purged)
}

/// A partition or a topic that is newer than the plan loses nothing.
fn planned_end(planned: &TopicEnds, key: PartitionKey) -> u64 {
    let ends = planned.get(&TopicId::of(key).to_string());
    ends.and_then(|ends| ends.get(key.partition as usize)).copied().unwrap_or(0)
}

/// The topics that a purge changes, if the client may purge them.
fn topics(context: &Context, queue: &Queue) -> Result<Topics, JobError> {
    let jobs = open(context, queue, DISCARD)?;
    let image = context.image();
    let is_shared = image.queues_reading(&queue.topic).any(|reader| reader.name != queue.group);
    let delayed = image.delay_topic(&queue.topic).filter(|_| !is_shared).cloned();
    if let Some(protected) = delayed.iter().chain([&jobs]).find(|it| it.has_record_protection()) {
        let name = &protected.name;
        return Err(JobError::Invalid(format!(
            "the records of topic {name} are protected; first run `synod topic alter {name} \
             --unset record.protection`"
        )));
    }
    Ok(Topics { jobs, delayed })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_covers_only_the_partitions_that_it_has_seen() {
        let seen = TopicId::from_bytes([1; 16]);
        let newer = TopicId::from_bytes([2; 16]);
        let planned = TopicEnds::from([(seen.to_string(), vec![7, 9])]);
        for (key, end) in [
            (seen.partition(0), 7),
            (seen.partition(1), 9),
            (seen.partition(2), 0),
            (newer.partition(0), 0),
        ] {
            assert_eq!(planned_end(&planned, key), end, "{key}");
        }
    }
}
