//! The topics that stop while any one of their brokers restarts.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_client::admin::Admin;
use synod_client::cluster::Topic;
use synod_wire::messages::describe_configs::DescribeConfigsResult;

use super::survey::MOST_NAMED;
use super::topic_settings::{self, OWN};

/// Why a topic needs every one of its replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Risk {
    OneReplica,
    TwoReplicas,
    MinInSync,
}

/// A topic's `min.insync.replicas`.
#[derive(Clone, Copy, Debug, Default)]
struct MinInSync {
    count: usize,
    is_own: bool,
}

impl MinInSync {
    fn of(described: &DescribeConfigsResult) -> Option<Self> {
        let entry = described.configs.first()?;
        let count = entry.value.as_deref()?.parse().ok()?;
        Some(Self { count, is_own: entry.config_source == OWN })
    }
}

impl Risk {
    fn of(replica_count: usize, min_in_sync: MinInSync) -> Option<Risk> {
        match (replica_count, min_in_sync) {
            (1, _) => Some(Risk::OneReplica),
            (2, MinInSync { count: 1, is_own: true }) => None,
            (2, _) => Some(Risk::TwoReplicas),
            (_, MinInSync { count, .. }) => (count >= replica_count).then_some(Risk::MinInSync),
        }
    }

    fn describe(self, topics: &[&str]) -> String {
        let mut names = topics[..topics.len().min(MOST_NAMED)].join(", ");
        if topics.len() > MOST_NAMED {
            names += &format!(" and {} more", topics.len() - MOST_NAMED);
        }
        let cause = match self {
            Risk::OneReplica => "one replica",
            Risk::TwoReplicas => "two replicas, which must both acknowledge",
            Risk::MinInSync => "min.insync.replicas requires all replicas",
        };
        format!("restarting a broker stops these topics ({cause}): {names}")
    }
}

/// One warning for each cause. A topic whose settings cannot be read counts as having the defaults.
pub(crate) async fn warnings(admin: &Admin, topics: &[Arc<Topic>]) -> Vec<String> {
    let names = topics.iter().map(|topic| &*topic.name);
    let described = topic_settings::describe(admin, names, &["min.insync.replicas"]).await;
    let described = described.unwrap_or_default();
    let settings: BTreeMap<&str, MinInSync> = described
        .iter()
        .filter_map(|result| Some((&*result.resource_name, MinInSync::of(result)?)))
        .collect();
    let mut by_risk = BTreeMap::<Risk, Vec<&str>>::new();
    for topic in topics {
        let min_in_sync = settings.get(&*topic.name).copied().unwrap_or_default();
        let fewest = topic.partitions.iter().map(|partition| partition.replicas.len()).min();
        if let Some(risk) = fewest.and_then(|count| Risk::of(count, min_in_sync)) {
            by_risk.entry(risk).or_default().push(&topic.name);
        }
    }
    by_risk.into_iter().map(|(risk, topics)| risk.describe(&topics)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_is_at_risk_only_if_it_needs_all_its_replicas() {
        for (replica_count, count, is_own, expected) in [
            (1, 1, true, Some(Risk::OneReplica)),
            (2, 1, false, Some(Risk::TwoReplicas)),
            (2, 1, true, None),
            (2, 2, true, Some(Risk::TwoReplicas)),
            (3, 1, false, None),
            (3, 2, true, None),
            (3, 3, false, Some(Risk::MinInSync)),
        ] {
            assert_eq!(Risk::of(replica_count, MinInSync { count, is_own }), expected);
        }
    }
}
