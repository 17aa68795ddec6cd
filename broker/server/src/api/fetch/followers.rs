//! Consumers that say which rack they are in (KIP-392): the leader sends them to a follower there,
//! and followers answer them. Whoever names no rack reads from the leader alone.

use std::cmp::Reverse;

use synod_wire::ErrorCode;
use synod_wire::messages::fetch::PartitionData;

use super::{Limits, ResponseBudget, read};
use crate::api::produce::wire_offset;
use crate::context::Context;
use crate::fetch_sessions::Wanted;
use synod_node::metadata::{BrokerId, TopicId};
use synod_node::partition::PartitionView;

/// The follower that a consumer in `rack` should read from instead of this leader: of those there
/// that are in sync and have the offset, the one that has most.
pub(super) async fn preferred(
    context: &Context,
    view: &PartitionView,
    from: i64,
    rack: &str,
) -> Option<BrokerId> {
    context.config().replica_selector_class?;
    let (broker, image, key) = (context.broker(), context.image(), view.key());
    let is_there =
        |id: BrokerId| image.broker(id).is_some_and(|it| it.rack.as_deref() == Some(rack));
    if is_there(broker.id()) {
        return None;
    }
    let partition = image.partition(TopicId::of(key), key.partition)?;
    let mut in_sync = broker.isr_reports().in_sync(&image, key, partition);
    in_sync.retain(|id| is_there(*id));
    if in_sync.is_empty() {
        return None;
    }
    let followers = broker.followers(key).await.into_iter();
    let followers = followers.map(|(node, end)| (BrokerId(node.0), end));
    let able = followers.filter(|(id, end)| in_sync.contains(id) && wire_offset(*end) >= from);
    able.max_by_key(|(id, end)| (*end, Reverse(*id))).map(|(id, _)| id)
}

/// Reads from a follower what it knows to be decided. What is not, it may hear of in a moment; what
/// else it cannot serve is for the leader to judge.
///
/// # Errors
/// `OFFSET_NOT_AVAILABLE`: nothing before the offset is known to be missing, so wait.
/// `NOT_LEADER_OR_FOLLOWER`: ask the leader.
pub(super) async fn read_here(
    view: &PartitionView,
    wanted: &Wanted,
    limits: &Limits<'_>,
    budget: ResponseBudget,
) -> Result<PartitionData, ErrorCode> {
    if wanted.fetch_offset > wire_offset(view.high_watermark()) {
        return Err(ErrorCode::OFFSET_NOT_AVAILABLE);
    }
    match read(view, wanted, limits, budget).await {
        Ok(answer) if answer.diverging_epoch.end_offset < 0 => Ok(answer),
        _ => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
    }
}
