//! Fetching from followers (KIP-392). The leader redirects a consumer that names its rack to a
//! follower in that rack. A consumer without a rack reads only from the leader.

use std::cmp::Reverse;

use synod_cluster::metadata::{BrokerId, TopicId};
use synod_replica::partition::PartitionView;
use synod_wire::ErrorCode;

use super::{Limits, PartitionRead, ResponseBudget, read};
use crate::api::records::produce::wire_offset;
use crate::context::Context;
use crate::fetch_sessions::Wanted;

/// Chooses the preferred read replica for a consumer in `rack`: among the in-sync followers in that
/// rack that have the offset, the one with the longest log.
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

/// Reads decided records from this follower. A later offset may be decided soon, so the fetch waits
/// for it. Any other failure sends the client to the leader.
///
/// # Errors
/// `OFFSET_NOT_AVAILABLE`: the offset is above this follower's high watermark, so wait.
/// `NOT_LEADER_OR_FOLLOWER`: the client must fetch from the leader.
pub(super) async fn read_here(
    context: &Context,
    view: &PartitionView,
    wanted: &Wanted,
    limits: &Limits<'_>,
    budget: ResponseBudget,
) -> Result<PartitionRead, ErrorCode> {
    if wanted.fetch_offset > wire_offset(view.high_watermark()) {
        return Err(ErrorCode::OFFSET_NOT_AVAILABLE);
    }
    match read(context, view, wanted, limits, budget).await {
        Ok(answer) if answer.data.diverging_epoch.end_offset < 0 => Ok(answer),
        _ => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
    }
}
