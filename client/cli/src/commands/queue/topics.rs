//! The topics of a queue.

use std::collections::BTreeSet;

use synod_client::admin::Admin;

use super::configure::definition;
use crate::terminal::output::Failure;

/// The topics for which the group has a state, or else those of its definition. Fails if there
/// is none.
pub(super) async fn of(admin: &Admin, group: &str) -> Result<BTreeSet<String>, Failure> {
    let partitions = admin.share_group_offsets(group).await?.into_keys();
    let mut topics = BTreeSet::from_iter(partitions.map(|it| it.topic.to_string()));
    if topics.is_empty() {
        topics
            .extend(definition(admin, group).await?.iter().flat_map(|it| it.job_topics().cloned()));
    }
    if topics.is_empty() {
        return Err(Failure::failed(format!("queue {group} does not exist or has no topics")));
    }
    Ok(topics)
}
