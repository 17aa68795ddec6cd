//! A member of the consumer protocol (KIP-848) against a coordinator that fences it or loses
//! responses.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, ConsumerEvent, GroupConfig, GroupProtocol};
use synod_client::wire::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use synod_client::wire::{ApiKey, ErrorCode, Uuid};
use tokio::time::timeout;

use crate::fake::{Fake, Reply, basics, cluster};
use crate::share::coordinator;

/// Time limit that detects a hang.
const WAIT: Duration = Duration::from_secs(20);

#[derive(Default)]
struct Group {
    /// The target assignment, sent only in response to a full request.
    target: Vec<i32>,
    /// The error for the next heartbeat; `NONE` closes the connection.
    fault: Option<ErrorCode>,
    /// The epoch and the owned partitions of each full request.
    reports: Vec<(i32, Vec<i32>)>,
}

async fn start(settings: GroupConfig) -> (Consumer, Arc<Mutex<Group>>, Fake) {
    let group = Arc::new(Mutex::new(Group { target: vec![0, 1], ..Group::default() }));
    let ((listener, address), shared) = (Fake::bind().await, group.clone());
    let fake = Fake::run(listener, move |call| match call.key {
        ApiKey::FIND_COORDINATOR => coordinator(call),
        ApiKey::CONSUMER_GROUP_HEARTBEAT => {
            let mut group = shared.lock().unwrap();
            let request: ConsumerGroupHeartbeatRequest = call.request();
            let assignment = request.topic_partitions.map(|owned| {
                let owned = owned.into_iter().flat_map(|topic| topic.partitions).collect();
                group.reports.push((request.member_epoch, owned));
                let partitions = group.target.clone();
                Assignment {
                    topic_partitions: vec![TopicPartitions { topic_id: Uuid::ZERO, partitions }],
                }
            });
            match group.fault.take() {
                Some(ErrorCode::NONE) => Reply::Close,
                fault => call.answer(&ConsumerGroupHeartbeatResponse {
                    error_code: fault.unwrap_or_default(),
                    member_epoch: 7,
                    heartbeat_interval_ms: 5,
                    assignment,
                    ..Default::default()
                }),
            }
        }
        // Without start offsets the consumer fetches nothing.
        _ => basics(call, &[address], &[1, 1]).unwrap_or(Reply::Close),
    });
    let settings = settings.protocol(GroupProtocol::Consumer).auto_commit(None);
    let config = ConsumerConfig::default().group(settings);
    let mut consumer = Consumer::new(cluster(address).await, config).unwrap();
    consumer.subscribe(["t"]).unwrap();
    assert_eq!(event(&mut consumer).await, ConsumerEvent::Assigned(partitions(&[0, 1])));
    (consumer, group, fake)
}

fn partitions(indexes: &[i32]) -> Vec<TopicPartition> {
    indexes.iter().map(|&index| TopicPartition::new("t", index)).collect()
}

async fn event(consumer: &mut Consumer) -> ConsumerEvent {
    timeout(WAIT, consumer.next_event()).await.unwrap().unwrap()
}

/// Waits for the first full request.
async fn report(group: &Mutex<Group>) -> (i32, Vec<i32>) {
    let reported = async {
        loop {
            if let Some(report) = group.lock().unwrap().reports.first() {
                return report.clone();
            }
            tokio::task::yield_now().await;
        }
    };
    timeout(WAIT, reported).await.unwrap()
}

#[tokio::test]
async fn a_lost_revocation_is_requested_again_and_reported_only_after_the_application_saw_it() {
    let (mut consumer, group, _fake) = start(GroupConfig::new("g")).await;
    *group.lock().unwrap() =
        Group { target: vec![1], fault: Some(ErrorCode::NONE), reports: Vec::new() };
    assert_eq!(event(&mut consumer).await, ConsumerEvent::Revoking(partitions(&[0])));
    *group.lock().unwrap() =
        Group { target: vec![1], fault: Some(ErrorCode::NONE), reports: Vec::new() };
    assert_eq!(report(&group).await, (7, vec![0, 1]));
    while group.lock().unwrap().reports.last() != Some(&(7, vec![1])) {
        consumer.poll(Duration::from_millis(1)).await.unwrap();
    }
    assert_eq!(consumer.assignment().cloned().collect::<Vec<_>>(), partitions(&[1]));
}

#[tokio::test]
async fn a_fenced_member_loses_its_partitions_and_rejoins_without_them() {
    for code in [ErrorCode::FENCED_MEMBER_EPOCH, ErrorCode::UNKNOWN_MEMBER_ID] {
        let (mut consumer, group, _fake) = start(GroupConfig::new("g")).await;
        *group.lock().unwrap() = Group { target: vec![1], fault: Some(code), reports: Vec::new() };
        assert_eq!(event(&mut consumer).await, ConsumerEvent::Lost(partitions(&[0, 1])));
        assert_eq!(event(&mut consumer).await, ConsumerEvent::Assigned(partitions(&[1])));
        assert!(group.lock().unwrap().reports.contains(&(0, Vec::new())));
    }
}

#[tokio::test]
async fn a_member_that_cannot_reach_the_coordinator_loses_its_partitions() {
    let settings = GroupConfig::new("g").heartbeat_interval(Duration::from_millis(5));
    let (mut consumer, _, fake) = start(settings.session_timeout(Duration::from_millis(100))).await;
    drop(fake);
    assert_eq!(event(&mut consumer).await, ConsumerEvent::Lost(partitions(&[0, 1])));
}
