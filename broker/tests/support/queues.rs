//! The progress of a share group.

use synod_client::admin::Admin;
use synod_client::cluster::TopicPartition;

/// The group's start offset in a partition, if it has one and its coordinator responds.
pub(crate) async fn start_offset(admin: &Admin, group: &str, at: &TopicPartition) -> Option<i64> {
    admin.share_group_offsets(group).await.ok()?.remove(at)?.ok()?.start_offset
}
