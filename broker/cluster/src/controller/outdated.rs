//! Protects requests from automatic decisions that did not know of them.
//!
//! The controller plans on the decided metadata. Requests that are in flight at that moment come
//! before the plan's records in the log. A record that they have outdated is dropped, and the
//! controller plans again.

use crate::metadata::policy::is_policy;
use crate::metadata::record::ConfigScope;
use crate::metadata::{MetadataImage, MetadataRecord, TopicId};

/// Of the automatic `records` that were made for `planned`, those that still hold for `current`.
#[must_use]
pub fn drop_outdated(
    planned: &MetadataImage,
    current: &MetadataImage,
    mut records: Vec<MetadataRecord>,
) -> Vec<MetadataRecord> {
    let has_same_brokers = has_same_brokers(planned, current);
    let is_unchanged = |topic: &TopicId, index: &u32| {
        let before = planned.partition(*topic, *index);
        let now = current.partition(*topic, *index);
        before.zip(now).is_some_and(|(before, now)| {
            before.round == now.round && before.is_pinned == now.is_pinned
        })
    };
    records.retain(|record| match record {
        MetadataRecord::LeaderAssigned { topic, partition, .. } => is_unchanged(topic, partition),
        MetadataRecord::ReplicasChanged { topic, partition, .. } => {
            has_same_brokers && is_unchanged(topic, partition)
        }
        MetadataRecord::MembershipChanged { .. } => has_same_brokers,
        // This ends a rebalance. A request for another one sets the same flag again, which shows
        // only in the length of the log.
        MetadataRecord::ConfigRemoved { .. } => planned.end() == current.end(),
        // A broker may have declared a stronger value meanwhile.
        MetadataRecord::ConfigSet { name, .. } if is_policy(name) => planned.end() == current.end(),
        // The topic may have been restored.
        MetadataRecord::TopicDeleted { topic } => current.topic_by_id(*topic).is_none(),
        _ => true,
    });
    let mut ahead = current.clone();
    records.retain(|record| ahead.apply(ahead.end(), record).is_ok());
    records
}

/// Compares the membership and the brokers' settings, which hold drains, cordons and maintenance.
fn has_same_brokers(planned: &MetadataImage, current: &MetadataImage) -> bool {
    let mut scopes = current.brokers().map(|broker| ConfigScope::Broker(broker.id));
    planned.membership() == current.membership()
        && scopes.all(|scope| planned.configs(scope) == current.configs(scope))
}
