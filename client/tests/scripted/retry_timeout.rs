//! What does not pass is told, and not waited for without end.

use std::time::Duration;

use synod_client::Error;
use synod_client::admin::Admin;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, GroupConfig, Start};
use synod_client::wire::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use synod_client::wire::messages::list_groups::{ListGroupsResponse, ListedGroup};
use synod_client::wire::{ApiKey, ErrorCode};

use crate::consumer::{fetch, list_offsets};
use crate::fake::{Call, Fake, Reply, basics, cluster, config};

/// What a caller waits for something that may pass.
const RETRY_TIMEOUT: Duration = Duration::from_millis(200);

/// Catches what never ends; far shorter than the time-outs of [`config`].
const LIMIT: Duration = Duration::from_secs(15);

/// The error of the first poll, at a broker that answers fetches like this.
async fn first_error(answer: impl Fn(&Call) -> Reply + Send + 'static) -> Error {
    let (listener, address) = Fake::bind().await;
    let fake = Fake::run(listener, move |call| {
        basics(call, &[address], &[1]).unwrap_or_else(|| match call.key {
            ApiKey::LIST_OFFSETS => list_offsets(call, 0, 100),
            _ => answer(call),
        })
    });
    let config = ConsumerConfig::default().retry_timeout(Some(RETRY_TIMEOUT));
    let mut consumer = Consumer::new(cluster(fake.address).await, config).unwrap();
    consumer.assign([(TopicPartition::new("t", 0), Start::Offset(17))]).await.unwrap();
    consumer.poll(LIMIT).await.expect_err("not waited for")
}

#[tokio::test]
async fn records_that_no_replica_can_read_are_told_with_their_offset() {
    let error = first_error(|call| fetch(call, |_, _| Err(ErrorCode::CORRUPT_MESSAGE))).await;
    assert_eq!(error.code(), Some(ErrorCode::CORRUPT_MESSAGE));
    assert!(error.to_string().starts_with("t-0, offset 17: "), "{error}");
}

#[tokio::test]
async fn a_leader_that_fails_or_keeps_silent_is_told() {
    let error = first_error(|call| fetch(call, |_, _| Err(ErrorCode::KAFKA_STORAGE_ERROR))).await;
    assert_eq!(error.code(), Some(ErrorCode::KAFKA_STORAGE_ERROR));
    let error = first_error(|_| Reply::Close).await;
    assert!(matches!(error, Error::Disconnected { .. }), "{error}");
}

/// A group whose coordinator is somebody, nobody, or silent once it was found.
async fn group_error(code: ErrorCode) -> Error {
    let (listener, address) = Fake::bind().await;
    let fake = Fake::run(listener, move |call| {
        basics(call, &[address], &[1]).unwrap_or_else(|| match call.key {
            ApiKey::FIND_COORDINATOR => {
                let request: FindCoordinatorRequest = call.request();
                let found = Coordinator {
                    key: request.coordinator_keys[0].clone(),
                    node_id: 1,
                    host: address.ip().to_string().into(),
                    port: i32::from(address.port()),
                    error_code: code,
                    ..Coordinator::default()
                };
                let coordinators = vec![found];
                call.answer(&FindCoordinatorResponse { coordinators, ..Default::default() })
            }
            _ => Reply::Close,
        })
    });
    let group = GroupConfig::new("g");
    let config = ConsumerConfig::default().retry_timeout(Some(RETRY_TIMEOUT)).group(group);
    let mut consumer = Consumer::new(cluster(fake.address).await, config).unwrap();
    consumer.subscribe(["t"]).unwrap();
    let error = consumer.poll(LIMIT).await.expect_err("not waited for");
    consumer.close().await;
    error
}

#[tokio::test]
async fn a_group_without_its_coordinator_is_told() {
    let error = group_error(ErrorCode::COORDINATOR_NOT_AVAILABLE).await;
    assert_eq!(error.code(), Some(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    assert!(error.to_string().contains("group g"), "{error}");
    let error = group_error(ErrorCode::NONE).await;
    assert!(matches!(error, Error::Disconnected { .. }), "{error}");
}

#[tokio::test]
async fn what_passes_in_time_is_not_told() {
    let (listener, address) = Fake::bind().await;
    let mut failures = 0;
    let fake = Fake::run(listener, move |call| {
        basics(call, &[address], &[1]).unwrap_or_else(|| match call.key {
            ApiKey::LIST_OFFSETS => list_offsets(call, 0, 100),
            _ => fetch(call, |_, offset| {
                failures += 1;
                match failures % 3 {
                    0 => Ok(crate::consumer::batch(offset, synod_client::Compression::None)),
                    _ => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
                }
            }),
        })
    });
    let config = ConsumerConfig::default().retry_timeout(Some(LIMIT));
    let mut consumer = Consumer::new(cluster(fake.address).await, config).unwrap();
    consumer.assign_topic("t", Start::Beginning).await.unwrap();
    for expected in 0..20 {
        assert_eq!(consumer.next().await.unwrap().offset, expected);
    }
}

#[tokio::test]
async fn groups_of_a_coordinator_that_is_gone_are_known_to_be_missing() {
    let (gone, gone_address) = Fake::bind().await;
    drop(gone);
    let (listener, address) = Fake::bind().await;
    let fake = Fake::run(listener, move |call| {
        basics(call, &[address, gone_address], &[1]).unwrap_or_else(|| {
            let group = ListedGroup { group_id: "g".into(), ..ListedGroup::default() };
            call.answer(&ListGroupsResponse { groups: vec![group], ..Default::default() })
        })
    });
    let config = config(fake.address).operation_timeout(RETRY_TIMEOUT);
    let admin = Admin::new(synod_client::Cluster::connect(config).await.unwrap());
    let found = admin.reachable_groups().await;
    assert_eq!((found.groups.len(), found.groups[0].coordinator), (1, 1));
    assert_eq!(found.silent.keys().collect::<Vec<_>>(), [&2]);
    assert!(found.silent[&2].to_string().contains(&gone_address.to_string()));
    assert!(admin.groups().await.is_err(), "the list would not be whole");
}
