//! The sizes of this broker's tiered replicas in both tiers. DescribeLogDirs counts only the disk,
//! as in Kafka.
//!
//! The request is the operation `"tiered_sizes"` of OperateCluster. The response is a list of
//! `[topic, partition, bytes]`.

use crate::api::operations::{Request, Response};

pub(crate) async fn handle(Request { context, .. }: Request<'_>) -> Response {
    let image = context.image();
    let mut sizes = Vec::new();
    for (id, hosted) in context.partitions().all().iter() {
        let Some(topic) = image.topic_by_id(id) else { continue };
        let tiered = hosted.iter().filter(|(_, view)| view.uses_tiering());
        sizes.extend(tiered.map(|(index, view)| (&*topic.name, *index, view.reader().size())));
    }
    Ok(serde_json::to_vec(&sizes).unwrap_or_default().into())
}
