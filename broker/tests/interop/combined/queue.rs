//! All clients work on the input in one share group, ordered by key and with dead letters. They
//! reject every seventh record, and release another seventh once.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::Deserialize;
use synod_client::Cluster;
use synod_client::admin::Admin;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::ConsumerRecord;

use super::driver::Observed;
use super::judge::read;
use super::progress::Progress;
use super::{INPUT, PARTITIONS};
use crate::chaos::cluster::{LOOK_PAUSE, TestCluster};
use crate::support::queues::start_offset;

pub(super) const GROUP: &str = "workers";
const DEAD_LETTERS: &str = "dlq.workers";

const ACCEPT: u8 = 1;
const RELEASE: u8 = 2;
const REJECT: u8 = 3;

/// Partition and offset.
type Place = (i32, i64);

/// A record that a worker received and acknowledged. Times are in ms since 1970.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct Delivery {
    partition: i32,
    offset: i64,
    acknowledgement: u8,
    is_confirmed: bool,
    polled_at: i64,
    ended_at: i64,
}

impl Delivery {
    fn place(&self) -> Place {
        (self.partition, self.offset)
    }
}

pub(super) async fn set_up(cluster: &TestCluster) {
    let enabled = [("errors.deadletterqueue.group.enable", "true")];
    cluster.create_with(&[(DEAD_LETTERS, PARTITIONS)], 3, &enabled).await;
    let options = "--ordering key --backoff 20ms --max-deliveries 10";
    cluster.run(&format!("queue create {GROUP} --topic {INPUT} {options}"));
}

/// Waits until the group's start offsets have passed `ends`, and calls `check` meanwhile.
pub(super) async fn wait_until_finished(
    admin: &Admin,
    ends: &[(TopicPartition, i64)],
    mut check: impl FnMut(),
) {
    for (at, end) in ends {
        let mut progress = Progress::new(GROUP);
        while let start = start_offset(admin, GROUP, at).await
            && start <= Some(*end)
        {
            check();
            progress.check(start.unwrap_or(0), (at, end));
            tokio::time::sleep(10 * LOOK_PAUSE).await;
        }
    }
}

/// Fails the test on any anomaly among the records before `ends`. Returns a summary.
pub(super) async fn judge(
    cluster: &Cluster,
    clients: &[Observed],
    ends: &[(TopicPartition, i64)],
) -> String {
    let is_due = |it: &ConsumerRecord| {
        ends.iter().any(|(at, end)| at.partition == it.partition && it.offset < *end)
    };
    let input = read(cluster, INPUT).await.into_iter().filter(is_due);
    let keys = input.map(|it| ((it.partition, it.offset), it.key.expect("a key"))).collect();
    let dead: BTreeSet<Place> = read(cluster, DEAD_LETTERS).await.iter().map(origin).collect();
    let workers: Vec<&[Delivery]> = clients.iter().map(|it| &it.jobs[..]).collect();
    let anomalies = anomalies(&keys, &dead, &workers);
    assert!(anomalies.is_empty(), "{GROUP}: {anomalies:#?}");
    let counts: Vec<usize> = workers.iter().map(|it| it.len()).collect();
    assert!(!counts.contains(&0) && !dead.is_empty(), "deliveries {counts:?}, dead {dead:?}");
    format!("{} jobs in {counts:?} deliveries, {} dead", keys.len(), dead.len())
}

fn origin(dead_letter: &ConsumerRecord) -> Place {
    let number = |name: &str| -> i64 {
        let header = dead_letter.headers.iter().find(|it| &*it.0 == name);
        let value = header.and_then(|it| it.1.as_deref()).expect("a header");
        String::from_utf8_lossy(value).parse().expect("a number")
    };
    (number("__dlq.errors.partition") as i32, number("__dlq.errors.offset"))
}

fn anomalies(
    keys: &BTreeMap<Place, Bytes>,
    dead: &BTreeSet<Place>,
    workers: &[&[Delivery]],
) -> Vec<(&'static str, Place)> {
    let all = || workers.iter().copied().flatten();
    let accepted: BTreeSet<Place> =
        all().filter(|it| it.acknowledgement == ACCEPT).map(Delivery::place).collect();
    let rejected: BTreeSet<Place> =
        all().filter(|it| it.acknowledgement == REJECT).map(Delivery::place).collect();
    let mut anomalies = Vec::new();
    for place in keys.keys() {
        match (accepted.contains(place), dead.contains(place)) {
            (false, false) => anomalies.push(("lost", *place)),
            (_, true) if !rejected.contains(place) => {
                anomalies.push(("dead without cause", *place))
            }
            _ => {}
        }
    }
    let mut by_key = BTreeMap::<_, Vec<_>>::new();
    for (fetched_at, it) in workers.iter().flat_map(|it| with_fetch_times(it)) {
        // Without a confirmation, this may be a deposed leader's response, which can be of any age.
        if let Some(key) = keys.get(&it.place()).filter(|_| it.is_confirmed) {
            by_key.entry((it.partition, key)).or_default().push((fetched_at, it));
        }
    }
    for deliveries in by_key.values() {
        for (fetched_at, it) in deliveries {
            for (_, other) in deliveries.iter().filter(|other| other.1.ended_at < *fetched_at) {
                if other.offset > it.offset {
                    anomalies.push(("out of order", it.place()));
                } else if other.offset == it.offset && other.acknowledgement != RELEASE {
                    anomalies.push(("delivered after its end", it.place()));
                }
            }
        }
    }
    for poll in workers.iter().flat_map(|it| it.chunk_by(|a, b| a.polled_at == b.polled_at)) {
        let mut seen = BTreeSet::new();
        for it in poll.iter().filter(|it| it.is_confirmed) {
            if keys.get(&it.place()).is_some_and(|key| !seen.insert((it.partition, key))) {
                anomalies.push(("two of a key at once", it.place()));
            }
        }
    }
    anomalies
}

/// Each delivery with the earliest time at which its fetch can have been sent. Clients fetch ahead,
/// but only once they have handed over the partition's previous records.
fn with_fetch_times(deliveries: &[Delivery]) -> Vec<(i64, &Delivery)> {
    let (mut previous, mut timed) = (BTreeMap::new(), Vec::new());
    for poll in deliveries.chunk_by(|a, b| a.polled_at == b.polled_at) {
        timed.extend(poll.iter().map(|it| (*previous.get(&it.partition).unwrap_or(&0), it)));
        previous.extend(poll.iter().map(|it| (it.partition, it.polled_at)));
    }
    timed
}

#[test]
fn lost_repeated_and_reordered_jobs_are_anomalies() {
    let keys: BTreeMap<Place, Bytes> =
        (0..).zip(["a", "b", "a"]).map(|(offset, key)| ((0, offset), key.into())).collect();
    // Each step is an offset, its acknowledgement and the time of its poll.
    let found = |steps: &[(i64, u8, i64)], dead: &[Place]| -> Vec<&str> {
        let delivery = |&(offset, acknowledgement, polled_at): &(i64, u8, i64)| Delivery {
            partition: 0,
            offset,
            acknowledgement,
            is_confirmed: true,
            polled_at,
            ended_at: polled_at + 1,
        };
        let worker: Vec<Delivery> = steps.iter().map(delivery).collect();
        let dead = dead.iter().copied().collect();
        anomalies(&keys, &dead, &[&worker]).into_iter().map(|it| it.0).collect()
    };
    let good = [(0, RELEASE, 10), (1, REJECT, 20), (0, ACCEPT, 30), (2, ACCEPT, 40)];
    assert_eq!(found(&good, &[(0, 1)]), [""; 0]);
    assert_eq!(found(&good, &[]), ["lost"]);
    assert_eq!(found(&good, &[(0, 1), (0, 2)]), ["dead without cause"]);
    let again = [&good[..], &[(1, REJECT, 50)]].concat();
    assert_eq!(found(&again, &[(0, 1)]), ["delivered after its end"]);
    assert_eq!(found(&[(2, ACCEPT, 10), (1, ACCEPT, 20), (0, ACCEPT, 30)], &[]), ["out of order"]);
    let together = [(0, ACCEPT, 10), (1, ACCEPT, 10), (2, ACCEPT, 10)];
    assert_eq!(found(&together, &[]), ["two of a key at once"]);
}
