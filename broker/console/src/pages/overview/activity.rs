//! The brokers' counters, and the charts of their rates. The history grows only while a user
//! watches; Prometheus is the place for a long one.

use std::collections::{BTreeMap, VecDeque};

use futures_util::future::join_all;
use jiff::Timestamp;
use maud::{Html, html};
use serde::Deserialize;
use synod_client::Cluster;
use synod_client::admin::RegisteredBroker;
use synod_client::wire::messages::operate_cluster::OperateClusterRequest;
use tokio::time::timeout;

use super::BROKER_TIMEOUT;
use crate::ui::{self, Series, format};

/// The time that the charts cover, in milliseconds.
const SPAN: i64 = 5 * 60_000;

/// Samples closer together than this are skipped, and further apart than `GAP` are not connected.
const STEP: i64 = 900;
const GAP: i64 = 10_000;

/// A broker's response to the `activity` operation. Other versions may omit fields.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Activity {
    produced_bytes: u64,
    fetched_bytes: u64,
    produced_records: u64,
    fetched_records: u64,
    /// The upper bound of each bucket in nanoseconds, and its count.
    produce_latency: Vec<(u64, u64)>,
    pub(super) connections: Option<i64>,
    pub(super) replicas: Option<i64>,
    pub(super) leaders: Option<i64>,
    pub(super) stored_bytes: Option<i64>,
    pub(super) disk_bytes: Option<i64>,
    pub(super) disk_free_bytes: Option<i64>,
    pub(super) disk_fault: Option<String>,
    pub(super) events: Vec<Event>,
}

impl Activity {
    fn counters(&self) -> [u64; 4] {
        [self.produced_bytes, self.fetched_bytes, self.produced_records, self.fetched_records]
    }
}

/// An entry of a broker's timeline.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Event {
    pub(super) id: String,
    pub(super) time_ms: i64,
    pub(super) kind: String,
    pub(super) title: String,
    pub(super) cause: String,
    pub(super) pause_ms: Option<i64>,
    pub(super) pause_is_minimum: bool,
    pub(super) partition_count: i64,
    pub(super) names: Vec<String>,
}

/// The report of each broker that responded. Older versions have none.
#[derive(Clone, Default)]
pub(super) struct Activities(pub(super) BTreeMap<i32, Activity>);

impl Activities {
    pub(super) async fn request(cluster: &Cluster, brokers: &[RegisteredBroker]) -> Self {
        let request = OperateClusterRequest { operation: "\"activity\"".into(), dry_run: true };
        let reports = brokers.iter().filter(|it| !it.lost).map(async |broker| {
            let response = async { cluster.broker(broker.id).await?.send(&request).await };
            let response = timeout(BROKER_TIMEOUT, response).await.ok()?.ok()?;
            Some((broker.id, serde_json::from_slice(&response.outlook).ok()?))
        });
        Self(join_all(reports).await.into_iter().flatten().collect())
    }
}

/// The rates of the counters, then the median and the 99th percentile of the produce latency.
type Sample = [f64; 6];

#[derive(Default)]
pub(super) struct History {
    last: (i64, Activities),
    samples: VecDeque<(i64, Sample)>,
}

impl History {
    pub(super) fn charts(&mut self, activities: &Activities) -> Html {
        self.add(Timestamp::now().as_millisecond(), activities);
        let chart = |title, first: usize, names: [&str; 2], format| {
            let series = [0, 1].map(|line| Series {
                name: names[line].into(),
                points: self.samples.iter().map(|it| (it.0, it.1[first + line])).collect(),
            });
            ui::card(title, ui::chart(&series, format))
        };
        html! {
            .columns {
                (chart("Throughput", 0, ["In", "Out"], byte_rate))
                (chart("Records per second", 2, ["In", "Out"], |it| format::count(it.round() as i64)))
                (chart("Produce latency", 4, ["Median", "p99"], milliseconds))
            }
        }
    }

    fn add(&mut self, now: i64, activities: &Activities) {
        let elapsed = now - self.last.0;
        if (0..STEP).contains(&elapsed) {
            return;
        }
        self.samples.retain(|sample| (now - SPAN..now).contains(&sample.0));
        if (STEP..GAP).contains(&elapsed) {
            self.samples
                .push_back((now, sample(&self.last.1, activities, elapsed as f64 / 1000.0)));
        } else if !self.samples.is_empty() {
            self.samples.push_back((now, [f64::NAN; 6]));
        }
        self.last = (now, activities.clone());
    }
}

fn sample(before: &Activities, after: &Activities, seconds: f64) -> Sample {
    let mut sample = [0.0; 6];
    let mut latencies: BTreeMap<u64, u64> = BTreeMap::new();
    for (broker, new) in &after.0 {
        let Some(old) = before.0.get(broker) else { continue };
        // The counters of a broker that has restarted begin again at zero.
        for ((rate, new), old) in sample.iter_mut().zip(new.counters()).zip(old.counters()) {
            *rate += new.saturating_sub(old) as f64 / seconds;
        }
        for (&(bound, new), &(_, old)) in new.produce_latency.iter().zip(&old.produce_latency) {
            *latencies.entry(bound).or_default() += new.saturating_sub(old);
        }
    }
    (sample[4], sample[5]) = (quantile(&latencies, 0.5), quantile(&latencies, 0.99));
    sample
}

/// Interpolates within a bucket, as Prometheus does. Bounds are nanoseconds, the result is
/// milliseconds, or NaN without any request.
fn quantile(buckets: &BTreeMap<u64, u64>, share: f64) -> f64 {
    let mut rank = share * buckets.values().sum::<u64>() as f64;
    let mut lower = 0.0;
    for (&upper, &count) in buckets {
        let (upper, count) = (upper as f64 / 1e6, count as f64);
        if count > 0.0 && rank <= count {
            return lower + (upper - lower) * rank / count;
        }
        (rank, lower) = (rank - count, upper);
    }
    f64::NAN
}

/// In decimal units, so that the axis has round numbers.
fn byte_rate(rate: f64) -> String {
    let units = [(1e9, "GB"), (1e6, "MB"), (1e3, "kB")];
    let (size, unit) = units.into_iter().find(|unit| rate >= unit.0).unwrap_or((1.0, "B"));
    let decimals = usize::from(size > 1.0 && rate < 10.0 * size);
    format!("{:.decimals$} {unit}/s", rate / size)
}

fn milliseconds(value: f64) -> String {
    let decimals = usize::from(value < 1.0) + usize::from(value < 10.0);
    format!("{value:.decimals$} ms")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(bytes: u64, slow_requests: u64) -> Activity {
        let produce_latency = vec![(1_000_000, 7), (3_000_000, slow_requests)];
        Activity { produced_bytes: bytes, produce_latency, ..Activity::default() }
    }

    #[test]
    fn rates_ignore_brokers_that_restarted_or_just_appeared() {
        let before = Activities([(1, report(100, 0)), (2, report(900, 50))].into());
        let after =
            Activities([(1, report(500, 10)), (2, report(5, 1)), (3, report(77, 9))].into());
        let [bytes, .., median, _] = sample(&before, &after, 2.0);
        assert_eq!((bytes, median), (200.0, 2.0));
        assert!(sample(&before, &before, 1.0)[5].is_nan());
    }

    #[test]
    fn history_is_bounded_and_interrupted_where_no_user_watched() {
        let (mut history, activities) = (History::default(), Activities::default());
        (100..1000).for_each(|second| history.add(second * 1000, &activities));
        assert_eq!(history.samples.len() as i64, SPAN / 1000 + 1);
        history.add(1_000_000 + GAP, &activities);
        assert!(history.samples.back().is_some_and(|sample| sample.1[0].is_nan()));
    }
}
