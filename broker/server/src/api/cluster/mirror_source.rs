//! The queries of another cluster that mirrors this one.

use futures_util::future::try_join_all;
use serde_json::{Value, json};
use synod_cluster::metadata::TopicImage;
use synod_groups::groups::partition_state::{PartitionState, SCHEDULE_GROUP};
use synod_queues::{queues, schedule};
use synod_wire::jobs::{JobError, Queue};
use synod_wire::mirror::SourceQuery;

use crate::api::operations::{Request, Response};
use crate::api::queues::commands::respond;
use crate::api::queues::leader::{stored, unavailable};
use crate::api::queues::target::{FIND, INSPECT, open, partitions};
use crate::context::Context;

pub(crate) async fn handle(request: Request<'_>) -> Response {
    respond(run(request.context, request.parse()?).await)
}

async fn run(context: &Context, query: SourceQuery) -> Result<Value, JobError> {
    Ok(match query {
        SourceQuery::QueueStates { group, topic } => {
            let queue = Queue { group, topic };
            let topic = open(context, &queue, INSPECT)?;
            states(context, &queue.group, &topic, queues::exported).await?
        }
        SourceQuery::ScheduleStates { topic } => {
            let topic = open(context, &Queue::named(&topic), FIND)?;
            let states = states(context, SCHEDULE_GROUP, &topic, schedule::exported).await?;
            json!([schedule::is_paused(&topic), states])
        }
        SourceQuery::CopiedEpochs { topic } => {
            let topic = open(context, &Queue::named(&topic), FIND)?;
            topic.partitions.iter().map(|it| it.mirror.as_ref()?.last_copied_epoch()).collect()
        }
        SourceQuery::DivergentOffsets { topic } => {
            json!(open(context, &Queue::named(&topic), FIND)?.divergent_offsets())
        }
        SourceQuery::AllowsWithoutAcl => {
            context.image().allows_without_acls(&context.config().acl).into()
        }
    })
}

async fn states(
    context: &Context,
    group: &str,
    topic: &TopicImage,
    export: fn(&PartitionState) -> Option<PartitionState>,
) -> Result<Value, JobError> {
    let all =
        try_join_all(partitions(topic).map(|key| stored(context.broker(), group, key))).await?;
    let export = |state| export(&state).ok_or_else(|| unavailable("cannot decode a stored state"));
    all.into_iter().map(|state| Ok(json!(state.map(export).transpose()?))).collect()
}
