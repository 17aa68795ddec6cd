//! Fetches over several partitions, and the limits on sessions and clients.

use std::collections::BTreeSet;
use std::time::Instant;

use kafka_protocol::messages::share_fetch_request::{FetchPartition, ForgottenTopic};
use kafka_protocol::messages::{ShareFetchRequest, ShareFetchResponse};

use super::{GROUP, TOPIC, available, produce, start, worker};
use crate::support::broker::Broker;
use crate::support::cli::printed;
use crate::support::random::seeded_random;
use crate::support::requests::until_ok;
use crate::support::share::{ACCEPT, Ack, Worker, acquired};
use crate::support::wire::{Connection, create_topic};

/// The next fetch of one record from partitions 0 to 3. It waits for the record.
fn poll_all(worker: &mut Worker) -> ShareFetchRequest {
    let mut request = worker.poll_request(&[]).with_max_records(1);
    let partitions = (0..4).map(|index| FetchPartition::default().with_partition_index(index));
    request.topics[0].partitions = partitions.collect();
    request
}

/// The partition of a response that has one record in its first delivery.
#[track_caller]
fn source(response: &ShareFetchResponse) -> i32 {
    let ranges = acquired(response);
    assert!(matches!(ranges[..], [(first, last, 1)] if first == last), "{ranges:?}");
    let mut partitions = response.responses[0].partitions.iter();
    partitions.find(|it| !it.acquired_records.is_empty()).expect("a partition").partition_index
}

#[test]
fn waiting_fetches_share_new_records_and_acquire_only_what_they_deliver() {
    let (broker, mut connection) = start(4, &[]);
    let mut workers = [(); 4].map(|()| worker(&broker));
    for worker in &mut workers {
        let request = poll_all(worker);
        worker.connection.send(1, &request).expect("the broker reads");
    }
    (0..4).for_each(|partition| produce(&mut connection, partition, &["job"]));
    let sources = workers.each_mut().map(|worker| {
        source(&worker.connection.receive::<ShareFetchRequest>(1).expect("a response").1)
    });
    assert_eq!(BTreeSet::from(sources), (0..4).collect());
}

#[test]
fn a_backlog_does_not_starve_other_partitions_and_a_forgotten_one_is_not_fetched() {
    let (broker, mut connection) = start(4, &[]);
    (0..120).for_each(|index| produce(&mut connection, index % 4, &["job"]));
    let worker = &mut worker(&broker);
    let mut sources = |forgotten: &[i32]| -> BTreeSet<i32> {
        let forgotten =
            ForgottenTopic::default().with_topic_id(worker.topic).with_partitions(forgotten.into());
        let fetch = |_| {
            let request = poll_all(worker).with_forgotten_topics_data(vec![forgotten.clone()]);
            source(&worker.connection.call(1, &request))
        };
        (0..24).map(fetch).collect()
    };
    assert_eq!(sources(&[]), [0, 1, 2, 3].into());
    assert_eq!(sources(&[0, 2]), [1, 3].into());
}

#[test]
fn a_session_beyond_the_limit_is_rejected_until_a_connection_closes() {
    let (broker, _) = start(1, &[]);
    printed(&broker, &["cluster", "config", "set", "group.share.max.share.sessions=200"]);
    let open = |worker: &mut Worker, member: usize| {
        (worker.member, worker.epoch) = (member.to_string(), 0);
        let request = worker.fetch_request(&[]).with_topics(Vec::new());
        worker.connection.call(1, &request).error_code
    };
    let (mut first, mut second) = (worker(&broker), worker(&broker));
    assert!((0..200).all(|member| open(&mut first, member) == 0));
    assert_eq!(open(&mut second, 200), 133);
    drop(first);
    until_ok(|| open(&mut second, 200));
}

#[test]
fn a_client_over_its_quota_acquires_nothing_but_may_acknowledge() {
    let (broker, mut connection) = start(1, &[]);
    let large = "x".repeat(10_000);
    (0..2).for_each(|_| produce(&mut connection, 0, &[&large]));
    printed(&broker, &["quota", "set", "--for-user", "ANONYMOUS", "consumer_byte_rate=100"]);
    let mut first = worker(&broker);
    assert_eq!(first.take(500), [(0, 0, 1)]);
    // The first connection is muted, and stays open so that the session does.
    let connection = Connection::open(broker.kafka());
    let _muted = std::mem::replace(&mut first.connection, connection);
    let request = first.poll_request(&[(0, 0, ACCEPT)]);
    let response = first.connection.call(1, &request);
    assert_eq!(response.responses[0].partitions[0].acknowledge_error_code, 0);
    assert_eq!((acquired(&response), response.throttle_time_ms > 100_000), (Vec::new(), true));
    printed(&broker, &["quota", "delete", "--for-user", "ANONYMOUS", "consumer_byte_rate"]);
    assert_eq!(available(&mut worker(&broker)), [(1, 1, 1)]);
}

#[test]
fn internal_topics_and_the_schedulers_group_are_rejected() {
    let (broker, _) = start(1, &[]);
    worker(&broker);
    let fetch = |group, topic| {
        let mut worker = Worker::new(Connection::open(broker.kafka()), group, topic);
        let request = worker.poll_request(&[]);
        worker.connection.call(1, &request)
    };
    assert_eq!(fetch(GROUP, "__consumer_offsets").responses[0].partitions[0].error_code, 17);
    assert_eq!(fetch("\0schedule", TOPIC).error_code, 24);
}

#[test]
fn random_acknowledgements_and_limits_never_end_the_session() {
    let (broker, mut connection) = start(1, &[]);
    (0..10).for_each(|_| produce(&mut connection, 0, &["job"; 5]));
    let (worker, mut random) = (&mut worker(&broker), seeded_random());
    worker.take(20);
    let mut pick = |values: &[i64]| values[random.below(values.len() as u64) as usize];
    let offsets = [i64::MIN, -1, 0, 1, 2, 4, 5, 9, 19, 20, 49, 50, i64::MAX];
    let limits = [i32::MIN, 0, 1, 7, i32::MAX].map(i64::from);
    for _ in 0..300 {
        let types = [(); 2].map(|()| pick(&[-1, 0, 1, 2, 2, 2, 3, 4, 5]) as i8);
        let (first, count) = (pick(&offsets), pick(&[1, 1, 1, 2]) as usize);
        let last = pick(&[first, first.saturating_add(1), 19, 49, i64::MAX]);
        let acks: [Ack<'_>; 1] = [(first, last, &types[..count])];
        let request = worker.fetch_request(&acks).with_max_records(pick(&limits) as i32);
        let request = request.with_max_bytes(pick(&limits) as i32);
        let response = worker.fetch_v2(&request, pick(&[0, 1]) as u8, false);
        let partition = &response.responses[0].partitions[0];
        assert_eq!((response.error_code, partition.error_code), (0, 0), "{request:?}");
        assert!([0, 42, 121].contains(&partition.acknowledge_error_code), "{request:?}");
    }
}

#[test]
fn fetch_at_the_memory_limit_waits_before_it_fails() {
    let broker = Broker::start_with(&["--set=memory.queues=64KiB"]);
    create_topic(&mut Connection::open(broker.kafka()), TOPIC, 40, &[]);
    let mut worker = worker(&broker);
    // The session keeps only the latest partition, but the others stay loaded.
    let mut fails = |partition, wait_ms| {
        worker.partition = partition;
        let earlier = ForgottenTopic::default().with_topic_id(worker.topic);
        let earlier = (partition > 0).then(|| earlier.with_partitions(vec![partition - 1]));
        let request = worker.fetch_request(&[]).with_forgotten_topics_data(Vec::from_iter(earlier));
        let response = worker.connection.call(1, &request.with_max_wait_ms(wait_ms));
        response.responses.iter().any(|it| it.partitions[0].error_code != 0)
    };
    let (rejected, began) = ((0..40).find(|it| fails(*it, 0)).expect("a limit"), Instant::now());
    assert!(fails(rejected, 300));
    assert!(began.elapsed().as_millis() >= 300, "a client would fetch again at once");
}
