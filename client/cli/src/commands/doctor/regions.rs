//! The round trips between brokers, and what would not survive the loss of a rack.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, join_all};
use synod_client::admin::Admin;
use synod_wire::messages::operate_cluster::OperateClusterRequest;
use tokio::time::timeout;

use super::finding::{CHECK_TIMEOUT, Finding, Status};
use super::name_some;
use crate::inspection::survey::{METADATA_TOPIC, Survey};

/// The brokers' timeouts allow for round trips up to this.
const LONGEST_ROUND_TRIP: Duration = Duration::from_millis(400);

/// What each broker has measured, by its id and the other broker's.
#[derive(Debug, Default)]
pub struct RoundTrips(pub BTreeMap<i32, BTreeMap<i32, Duration>>);

impl RoundTrips {
    /// Leaves out the brokers that do not respond in time, or do not know the operation.
    pub fn request(admin: &Admin, brokers: Vec<i32>, limit: Duration) -> LocalBoxFuture<'_, Self> {
        let of_broker = move |id: i32| async move {
            let operation = "\"round_trips\"".into();
            let request = OperateClusterRequest { operation, dry_run: true };
            let response = async { admin.cluster().broker(id).await?.send(&request).await };
            let response = timeout(limit, response).await.ok()?.ok()?;
            let micros: Vec<(i32, u64)> = serde_json::from_slice(&response.outlook).ok()?;
            let times =
                micros.into_iter().map(|(other, time)| (other, Duration::from_micros(time)));
            Some((id, times.collect()))
        };
        Box::pin(async move {
            let all = join_all(brokers.into_iter().map(of_broker)).await;
            RoundTrips(all.into_iter().flatten().collect())
        })
    }

    /// Such as `70.2 ms`.
    pub fn format(time: Duration) -> String {
        format!("{:.1} ms", time.as_secs_f64() * 1e3)
    }
}

/// One finding for each broker that has peers.
pub(super) async fn round_trips(admin: &Admin, survey: &Survey) -> Vec<Finding> {
    let RoundTrips(all) =
        RoundTrips::request(admin, survey.responding().collect(), CHECK_TIMEOUT).await;
    let finding = |(id, times): (i32, BTreeMap<i32, Duration>)| {
        let each = times
            .iter()
            .map(|(other, time)| format!("{} to broker {other}", RoundTrips::format(*time)));
        let detail = Vec::from_iter(each).join(", ");
        let subject = format!("broker {id}");
        Some(if *times.values().max()? > LONGEST_ROUND_TRIP {
            let detail = format!(
                "{detail}; above {LONGEST_ROUND_TRIP:?}, leaders may change without a fault"
            );
            Finding::new("round-trip", subject, Status::Warning, detail)
        } else {
            Finding::new("round-trip", subject, Status::Ok, detail)
        })
    };
    all.into_iter().filter_map(finding).collect()
}

/// Finds nothing unless the brokers are in several racks.
pub(super) async fn racks(admin: &Admin, survey: &Survey) -> Vec<Finding> {
    // Unlike Kafka's metadata, this list has the racks of brokers that are down.
    let brokers = admin.registered_brokers().await.unwrap_or_default();
    let mut racks: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for broker in &brokers {
        if let Some(rack) = &broker.rack {
            racks.entry(rack).or_default().insert(broker.id);
        }
    }
    if racks.len() < 2 {
        return Vec::new();
    }
    let finding = |(rack, members): (&&str, &BTreeSet<i32>)| {
        let topics = survey.topics.iter().filter(|topic| {
            topic.partitions.iter().any(|partition| loses_majority(&partition.replicas, members))
        });
        let metadata = loses_majority(&survey.voters, members).then_some(METADATA_TOPIC);
        let names = Vec::from_iter(metadata.into_iter().chain(topics.map(|topic| &*topic.name)));
        let detail = format!(
            "the loss of rack {rack} would stop {}; spread their replicas over three racks, with \
             synod cluster rebalance",
            name_some(&names)?
        );
        Some(Finding::new("racks", "cluster", Status::Warning, detail))
    };
    let mut findings = Vec::from_iter(racks.iter().filter_map(finding));
    if findings.is_empty() {
        let detail = format!("all topics survive the loss of any one of {} racks", racks.len());
        findings.push(Finding::new("racks", "cluster", Status::Ok, detail));
    }
    findings
}

fn loses_majority(replicas: &[i32], lost: &BTreeSet<i32>) -> bool {
    let lost_count = replicas.iter().filter(|replica| lost.contains(replica)).count();
    lost_count > 0 && 2 * lost_count >= replicas.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rack_with_half_of_the_replicas_or_more_takes_the_majority_with_it() {
        let rack = BTreeSet::from([1, 2]);
        for (replicas, is_lost) in [
            (&[1, 3, 4][..], false),
            (&[1, 2, 3], true),
            (&[1, 3], true),
            (&[3], false),
            (&[1, 2, 3, 4, 5], false),
            (&[], false),
        ] {
            assert_eq!(loses_majority(replicas, &rack), is_lost, "{replicas:?}");
        }
    }
}
