//! Records are scheduled up to two seconds ahead, and some are cancelled. All clients read the
//! target topic in one KIP-848 group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime};

use synod_client::Cluster;
use synod_client::admin::Admin;
use synod_client::consumer::ConsumerRecord;
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_log::random::Random;
use synod_wire::schedule::{DELIVER_AT, SCHEDULE_ID, TARGET};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::driver::{Observed, Row};
use super::judge::{read, row};
use super::{PARTITIONS, ends, pace_ms};
use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};

const SCHEDULED: &str = "scheduled";
const DELIVERED: &str = "delivered";
pub(super) const GROUP: &str = "followers";

const LONGEST_DELAY_MS: u64 = 2_000;

/// An acknowledged record. Its value is its index among all of them.
#[derive(Clone, Copy, Debug)]
struct Timer {
    due: i64,
    /// When its cancellation was acknowledged.
    cancelled_at: Option<i64>,
}

/// The producer of the scheduled records.
#[derive(Debug)]
pub(super) struct Schedule {
    stop: watch::Sender<bool>,
    task: JoinHandle<Vec<Timer>>,
}

#[derive(Debug)]
pub(super) struct Scheduled(Vec<Timer>);

pub(super) async fn set_up(cluster: &TestCluster) {
    cluster.create(&[(DELIVERED, PARTITIONS)], 3).await;
    cluster.create_with(&[(SCHEDULED, PARTITIONS)], 3, &[(TARGET, DELIVERED)]).await;
}

fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("a time after 1970").as_millis() as i64
}

impl Schedule {
    pub(super) fn start(cluster: &Cluster, seed: u64) -> Schedule {
        let producer = Producer::new(cluster.clone(), ProducerConfig::default());
        let (producer, (stop, stopped)) = (producer.expect("a producer"), watch::channel(false));
        let task = tokio::spawn(async move {
            let (mut random, mut timers) = (Random::new(seed), Vec::new());
            while !*stopped.borrow() {
                let id = timers.len().to_string();
                let due = now_ms() + random.below(LONGEST_DELAY_MS) as i64;
                let record = ProducerRecord::new(SCHEDULED).key(id.clone());
                let record = record.header(SCHEDULE_ID, Some(id.clone().into()));
                let timer =
                    record.clone().value(id).header(DELIVER_AT, Some(due.to_string().into()));
                producer.write(timer).await.expect("a scheduled record");
                let mut cancelled_at = None;
                if random.chance(20) {
                    producer.write(record).await.expect("a cancellation");
                    cancelled_at = Some(now_ms());
                }
                timers.push(Timer { due, cancelled_at });
                tokio::time::sleep(Duration::from_millis(pace_ms())).await;
            }
            timers
        });
        Schedule { stop, task }
    }

    pub(super) async fn stop(self) -> Scheduled {
        self.stop.send_replace(true);
        Scheduled(self.task.await.expect("every record is acknowledged"))
    }
}

impl Scheduled {
    /// Waits until the records are delivered and the group has committed them, and calls `check`
    /// meanwhile. Returns the target topic's records.
    pub(super) async fn wait_until_consumed(
        &self,
        admin: &Admin,
        mut check: impl FnMut(),
    ) -> Vec<ConsumerRecord> {
        let started = Instant::now();
        loop {
            let delivered = read(admin.cluster(), DELIVERED).await;
            let mut missing = self.anomalies(&deliveries(&delivered));
            missing.retain(|it| it.0 == "lost");
            let ends = ends(admin.cluster(), DELIVERED).await;
            let offsets = admin.group_offsets(GROUP).await.unwrap_or_default();
            let is_committed = |(at, end): &_| offsets.get(at).is_some_and(|it| it.offset == *end);
            if missing.is_empty() && ends.iter().all(is_committed) {
                return delivered;
            }
            check();
            let is_late = started.elapsed() > WAIT_TIMEOUT;
            assert!(!is_late, "{missing:?}; {GROUP} stays at {offsets:?} of {ends:?}");
            tokio::time::sleep(Duration::from_millis(LONGEST_DELAY_MS / 4)).await;
        }
    }

    /// Fails the test on any anomaly. Returns a summary.
    pub(super) fn judge(&self, delivered: &[ConsumerRecord], clients: &[Observed]) -> String {
        let anomalies = self.anomalies(&deliveries(delivered));
        assert!(anomalies.is_empty() && !delivered.is_empty(), "{SCHEDULED}: {anomalies:?}");
        let followed: Vec<&Row> = clients.iter().flat_map(|it| &it.followed).collect();
        let distinct: BTreeSet<&Row> = followed.iter().copied().collect();
        let skipped: Vec<Row> =
            delivered.iter().map(row).filter(|it| !distinct.contains(it)).collect();
        assert!(skipped.is_empty(), "{GROUP} has skipped {skipped:?}");
        let (count, repeated) = (self.0.len(), followed.len() - distinct.len());
        format!("{} of {count} scheduled records due, {repeated} read twice", delivered.len())
    }

    /// Takes the index and the delivery time of each record in the target topic.
    fn anomalies(&self, deliveries: &[(usize, i64)]) -> Vec<(&'static str, usize)> {
        let mut times = BTreeMap::<usize, Vec<i64>>::new();
        for (index, time) in deliveries {
            times.entry(*index).or_default().push(*time);
        }
        let anomaly = |(index, timer): (usize, &Timer)| {
            let kind = match (times.get(&index).map(Vec::as_slice), timer.cancelled_at) {
                (None, None) => "lost",
                (Some([_, _, ..]), _) => "duplicated",
                (Some([time]), _) if *time < timer.due => "early",
                (Some(_), Some(cancelled_at)) if cancelled_at < timer.due => "not cancelled",
                _ => return None,
            };
            Some((kind, index))
        };
        self.0.iter().enumerate().filter_map(anomaly).collect()
    }
}

fn deliveries(records: &[ConsumerRecord]) -> Vec<(usize, i64)> {
    let index = |record| row(record).3.parse().expect("a scheduled value");
    records.iter().map(|it| (index(it), it.timestamp)).collect()
}

#[test]
fn lost_duplicated_early_and_cancelled_deliveries_are_anomalies() {
    let timer = |cancelled_at| Timer { due: 10, cancelled_at };
    let scheduled = Scheduled(vec![timer(None), timer(Some(9)), timer(Some(11))]);
    assert_eq!(scheduled.anomalies(&[(0, 10)]), []);
    assert_eq!(scheduled.anomalies(&[(0, 10), (2, 10)]), [], "cancelled too late");
    assert_eq!(scheduled.anomalies(&[]), [("lost", 0)]);
    assert_eq!(scheduled.anomalies(&[(0, 10), (0, 11)]), [("duplicated", 0)]);
    assert_eq!(scheduled.anomalies(&[(0, 9)]), [("early", 0)]);
    assert_eq!(scheduled.anomalies(&[(0, 10), (1, 10)]), [("not cancelled", 1)]);
}
